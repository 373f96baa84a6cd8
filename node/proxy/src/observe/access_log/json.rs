//! Writes JSON straight into a buffer: a record for each request must not cost what a general serializer costs.

use octelium_actors::sessions::entry::Rendered;
use octelium_api::Reference;
use serde_json::Value;

use super::members::Members;
use crate::memo::Memo;

/// Appends the members of an object. Each ends with a comma, and the end of the object takes the last one's place.
pub struct Json<'a>(&'a mut Vec<u8>);

impl<'a> Json<'a> {
    /// Appends an object and a line end.
    #[inline]
    pub fn line(buffer: &'a mut Vec<u8>, members: impl FnOnce(&mut Self)) {
        let mut json = Self(buffer);
        json.0.push(b'{');
        members(&mut json);
        json.close(b"}\n");
    }

    #[inline(always)]
    fn close(&mut self, end: &[u8]) {
        self.0.pop_if(|last| *last == b',');
        self.0.extend_from_slice(end);
    }

    /// Writes a key and what follows it. Both are constants, which the compiler joins.
    #[inline(always)]
    fn key(&mut self, key: &'static str, after: &'static [u8]) {
        let (mut joined, end) = ([b'"'; 32], 1 + key.len());
        joined[1..end].copy_from_slice(key.as_bytes());
        joined[end..end + after.len()].copy_from_slice(after);
        self.0.extend_from_slice(&joined[..end + after.len()]);
    }

    #[inline(always)]
    fn raw(&mut self, key: &'static str, value: &str) {
        self.key(key, b"\":");
        self.raw_value(value);
    }

    // A record has a hundred members. With these inlined, its code alone would fill the processor's cache of instructions.
    #[inline(never)]
    fn raw_value(&mut self, value: &str) {
        self.0.extend_from_slice(value.as_bytes());
        self.0.push(b',');
    }

    #[inline(never)]
    fn number_value(&mut self, number: i64) {
        match number {
            0..=9 => self.0.extend_from_slice(&[b'0' + number as u8, b',']),
            _ => self.raw_value(itoa::Buffer::new().format(number)),
        }
    }

    /// Follows the opening quote, as does the next.
    #[inline(never)]
    fn plain_value(&mut self, text: &[u8]) {
        self.0.extend_from_slice(text);
        self.0.extend_from_slice(b"\",");
    }

    #[inline(never)]
    fn text_value(&mut self, text: &str) {
        let text = octelium_telemetry::truncate(text);
        if needs_escape(text.as_bytes()) { self.escaped_value(text) } else { self.plain_value(text.as_bytes()) }
    }

    #[cold]
    fn escaped_value(&mut self, text: &str) {
        self.raw_value(&visible(Value::from(text).to_string())[1..]);
    }
}

impl Members for Json<'_> {
    #[inline(always)]
    fn text(&mut self, key: &'static str, text: &str) {
        self.key(key, b"\":\"");
        self.text_value(text);
    }

    #[inline(always)]
    fn plain(&mut self, key: &'static str, text: &[u8]) {
        self.key(key, b"\":\"");
        self.plain_value(text);
    }

    #[inline(always)]
    fn number(&mut self, key: &'static str, number: i64) {
        self.key(key, b"\":");
        self.number_value(number);
    }

    #[inline(always)]
    fn boolean(&mut self, key: &'static str, is_so: bool) {
        self.raw(key, if is_so { "true" } else { "false" });
    }

    #[inline(always)]
    fn reference(&mut self, key: &'static str, reference: Option<&Reference>) {
        if let Some(reference) = reference {
            self.raw(key, reference.json());
        }
    }

    fn json(&mut self, key: &'static str, value: &Value) {
        self.raw(key, &visible(value.to_string()));
    }

    #[inline(always)]
    fn object(&mut self, key: &'static str, members: impl FnOnce(&mut Self)) {
        self.key(key, b"\":{");
        members(self);
        self.close(b"},");
    }

    #[inline(always)]
    fn cached(&mut self, key: &'static str, cache: &Rendered, members: impl FnOnce(&mut Self)) {
        if let Some(member) = cache.json.get() {
            return self.0.extend_from_slice(member);
        }
        let start = self.0.len();
        self.object(key, members);
        cache.json.get_or_init(|| self.0[start..].into());
    }

    fn remembered<K: PartialEq>(&mut self, memo: &Memo<K, Vec<u8>>, key: K, members: impl FnOnce(&mut Self)) {
        let text = memo.get(key, |_| {
            let start = self.0.len();
            members(self);
            self.0.split_off(start)
        });
        self.0.extend_from_slice(&text);
    }

    fn objects<T>(&mut self, key: &'static str, items: &[T], members: impl Fn(&mut Self, &T)) {
        self.key(key, b"\":[");
        for item in items {
            self.0.push(b'{');
            members(self, item);
            self.close(b"},");
        }
        self.close(b"],");
    }
}

/// Escapes what steers a terminal, ends a line, or hides or reorders text. In JSON, that can only stand in strings.
fn visible(json: String) -> String {
    let is_hidden = |sign: char| {
        matches!(
            u32::from(sign),
            0x7f..=0x9f | 0x61c | 0x200b..=0x200f | 0x2028..=0x202e | 0x2060..=0x206f | 0xfeff | 0xe0000..=0xe007f
        )
    };
    if !json.contains(is_hidden) {
        return json;
    }
    let mut out = String::with_capacity(json.len());
    for sign in json.chars() {
        match is_hidden(sign) {
            true => out.extend(sign.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}"))),
            false => out.push(sign),
        }
    }
    out
}

/// Whether there is anything but printable ASCII, or a quote or a backslash. Checks eight bytes at a time; the last eight may overlap
/// earlier ones.
fn needs_escape(text: &[u8]) -> bool {
    let word = |bytes: &[u8; 8]| is_special(u64::from_le_bytes(*bytes));
    let half = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
    match (text.last_chunk(), text.first_chunk(), text.last_chunk()) {
        (Some(last), ..) => text.as_chunks().0.iter().any(word) || word(last),
        (None, Some(first), Some(last)) => is_special(half(first) << 32 | half(last)),
        _ => text.iter().any(|byte| is_special(u64::from(*byte) | 0x2020_2020_2020_2000)),
    }
}

/// Whether one of the word's eight bytes needs an escape.
fn is_special(word: u64) -> bool {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const HIGHS: u64 = 0x8080_8080_8080_8080;
    // Marks bytes below `bound`. A borrow may also mark bytes above a match, which doesn't change whether there is one.
    let less = |word: u64, bound: u8| word.wrapping_sub(ONES * u64::from(bound)) & !word & HIGHS;
    let equals = |byte: u8| less(word ^ (ONES * u64::from(byte)), 1);
    (less(word, b' ') | equals(b'"') | equals(b'\\') | equals(0x7f) | (word & HIGHS)) != 0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::exchange::Id;

    fn written(write: impl Fn(&mut Json<'_>)) -> serde_json::Value {
        let mut buffer = Vec::new();
        Json::line(&mut buffer, |json| write(json));
        serde_json::from_slice::<Value>(&buffer).expect("JSON")["k"].take()
    }

    #[test]
    fn ids_have_all_their_digits() {
        let id = Id(0x0123_4567_89ab_cdef, 1);
        assert_eq!(written(|json| json.id("k", id)), id.to_string());
    }

    #[test]
    fn what_steers_a_terminal_is_escaped_in_texts_keys_and_values() {
        let (text, escaped) = ("ä\u{7f}\u{9b}\u{202e}\u{2028}\u{e0041}", r"ä\u007f\u009b\u202e\u2028\udb40\udc41");
        let mut line = Vec::new();
        Json::line(&mut line, |json| {
            json.text("a", text);
            json.json("b", &serde_json::json!({ text: [text] }));
            json.text("c", "\u{9b}");
        });
        let expected = format!(r#"{{"a":"{escaped}","b":{{"{escaped}":["{escaped}"]}},"c":"\u009b"}}"#);
        assert_eq!(String::from_utf8(line).unwrap().trim_end(), expected);
        assert_eq!(written(|json| json.text("k", text)), text);
    }

    proptest! {
        #[test]
        fn values_come_back_as_they_were(text in any::<String>(), number in any::<i64>(), bytes in any::<Vec<u8>>()) {
            prop_assert_eq!(written(|json| json.text("k", &text)), text.clone());
            let special = text.bytes().any(|byte| !(b' '..0x7f).contains(&byte) || matches!(byte, b'"' | b'\\'));
            prop_assert_eq!(needs_escape(text.as_bytes()), special);
            prop_assert_eq!(written(|json| json.number("k", number)), number);
            prop_assert_eq!(written(|json| json.bytes("k", &bytes)), String::from_utf8_lossy(&bytes).into_owned());
        }
    }
}
