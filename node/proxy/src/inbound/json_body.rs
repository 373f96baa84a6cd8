//! Looks through JSON bodies without keeping them. A key that stands twice is refused: policy and upstream could read different ones.

use octelium_api::json::well_formed;
use octelium_json::strict::{self, Counts};
use octelium_policy::Value;

/// The most keys of nested objects together. Each is remembered until its object ends.
const KEYS_MAX: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };

/// Parses a JSON object.
///
/// # Errors
/// A sentence, if `bytes` aren't one JSON object, nest deeper than 128, or have a key twice.
pub fn object(bytes: &[u8]) -> Result<Value, String> {
    begins_object(bytes)?;
    Value::parse_object(&well_formed(bytes))
}

/// Estimates the memory that [`object`] needs for this text, rather too high.
pub fn object_bytes(text: &[u8]) -> usize {
    // Outside of strings, each of these characters stands before a value. That takes 24 bytes in a list, which may have
    // twice the capacity and is copied, and what the value points to.
    let (mut values, mut is_text, mut at) = (0_usize, false, 0);
    while let Some(byte) = text.get(at) {
        match byte {
            b'\\' => at += 1,
            b'"' => is_text = !is_text,
            b'[' | b'{' | b',' | b':' if !is_text => values += 1,
            _ if is_text => at += memchr::memchr2(b'"', b'\\', &text[at + 1..]).unwrap_or(text.len()),
            _ => {}
        }
        at += 1;
    }
    text.len().saturating_add(values.saturating_mul(100))
}

/// Refuses anything but an object unread: parsed, a list of empty values takes many times the memory of its text.
fn begins_object(bytes: &[u8]) -> Result<(), String> {
    let is_object = bytes.trim_ascii_start().first() == Some(&b'{');
    if is_object { Ok(()) } else { Err("not a JSON object".to_owned()) }
}

/// Checks that [`object`] would accept a body. It keeps only the keys of open objects.
///
/// # Errors
/// As there.
pub fn check(bytes: &[u8]) -> Result<(), String> {
    begins_object(bytes)?;
    shape(&well_formed(bytes)).map(drop)
}

/// What a JSON value takes once it is parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// The depth of nested arrays and objects.
    pub depth: usize,
    values: usize,
    objects: usize,
    members: usize,
    text: usize,
}

impl Shape {
    /// Estimates the memory as a `serde_json::Value`, rather too high: 32 bytes for each value, in a list that may have
    /// twice the capacity; a node with 11 entries for each object, half-filled ones for further members; and all text.
    pub fn bytes(&self) -> usize {
        let kinds = [(self.values, 64), (self.members, 110), (self.objects, 700), (self.text, 1)];
        kinds.iter().fold(0, |sum, (count, bytes)| sum.saturating_add(count.saturating_mul(*bytes)))
    }
}

/// Looks through any JSON value. Half of a surrogate pair is left for the parser to refuse.
///
/// # Errors
/// A sentence, if `bytes` aren't one JSON value, nest deeper than 128, or have a key twice.
pub fn shape(bytes: &[u8]) -> Result<Shape, String> {
    let Counts { depth, values, objects, members } =
        strict::check(bytes, KEYS_MAX).map_err(|error| error.to_string())?;
    Ok(Shape { depth, values, objects, members, text: bytes.len() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_read_and_all_else_refused() {
        let value =
            object(br#"{"age": 19, "list": [1, 2.5, null, true, "x"], "o": {"k": "v"}}"#).expect("a JSON object");
        assert_eq!(value.to_json()["list"][1], 2.5);
        for right in ["{}", " {\n}", r#"{"a":1,"b":{"a":[{"a":2},{"a":3}]}}"#, r#"{"\u0061":1,"b":-1.5e3}"#] {
            assert_eq!((object(right.as_bytes()).is_ok(), check(right.as_bytes())), (true, Ok(())), "{right}");
        }
        for wrong in ["", "[]", "1", "{", r#"{"a":1} x"#, r#"{"a":1,"a":2}"#, r#"{"o":{"b":1,"b":1}}"#, "\u{feff}{}"] {
            assert!(object(wrong.as_bytes()).is_err(), "{wrong}");
            assert!(check(wrong.as_bytes()).is_err(), "{wrong}");
        }
        for twice in [r#"{"a":1,"\u0061":2}"#, r#"{"o":[{"b":1,"b":1}]}"#] {
            assert!(check(twice.as_bytes()).is_err(), "{twice}");
        }
        // Not even looked into: it could be long.
        for other in ["[1,", "1 x", "text", ""] {
            let refused = Err("not a JSON object".to_owned());
            assert_eq!((object(other.as_bytes()).map(drop), check(other.as_bytes())), (refused.clone(), refused));
        }
        let shape = shape(br#"[{"a": [1, 2]}, {}, "x"]"#).unwrap();
        assert_eq!((shape.depth, shape.values, shape.objects), (3, 7, 2));
        let long = format!(r#"{{"{0}":1,"{0}":2}}"#, "k".repeat(1000));
        assert!(check(long.as_bytes()).unwrap_err().len() < 200);
        let deep = format!("{}{}", r#"{"a":"#.repeat(200), "1".to_owned() + &"}".repeat(200));
        assert!(object(deep.as_bytes()).is_err() && check(deep.as_bytes()).is_err());
    }

    #[test]
    fn keys_are_counted_where_they_are_open() {
        let keys = |count: usize| (0..count).map(|key| format!("\"{key:x}\":0")).collect::<Vec<_>>().join(",");
        let half = format!("{{{}}}", keys(KEYS_MAX / 2));
        assert_eq!(check(format!(r#"{{"l":[{half},{half},{half}]}}"#).as_bytes()), Ok(()), "one after the other");
        assert!(check(format!("{{{}}}", keys(KEYS_MAX + 1)).as_bytes()).is_err());
        assert!(check(format!(r#"{{{},"o":{half}}}"#, keys(KEYS_MAX / 2)).as_bytes()).is_err(), "in each other");
    }
}
