//! Reads JSON in place. [`check`] validates a caller's body; [`Json`] then finds values in it, and is safe on any bytes.

mod check;
pub mod edit;
mod scan;
pub mod strict;

use std::{borrow::Cow, ops::Range};

pub use self::{
    check::{Found, Malformed, check, check_members, survey},
    scan::weigh_characters,
};

/// The longest name that a key can [resemble](resembled).
const NAME_BYTES_MAX: usize = 64;

/// The bytes of one value. A member that is missing, `null` or of another type reads as empty.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Json<'a>(&'a [u8]);

/// A member of an object.
#[derive(Debug, Clone)]
pub struct Member<'a> {
    /// Its key, without escapes.
    pub key: Cow<'a, [u8]>,
    /// Its value.
    pub value: Json<'a>,
    /// Where its value is in the object.
    pub span: Range<usize>,
}

impl<'a> Json<'a> {
    /// The value that these bytes hold.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes.trim_ascii())
    }

    /// Its bytes, as they were sent.
    #[inline]
    pub fn raw(self) -> &'a [u8] {
        self.0
    }

    /// Whether it exists and isn't `null`.
    #[inline]
    pub fn is_set(self) -> bool {
        !matches!(self.0, b"" | b"null")
    }

    /// Whether it is an object.
    #[inline]
    pub fn is_object(self) -> bool {
        self.0.starts_with(b"{")
    }

    /// Whether it is an array.
    #[inline]
    pub fn is_array(self) -> bool {
        self.0.starts_with(b"[")
    }

    /// The members of an object, in their order.
    #[inline]
    pub fn members(self) -> impl Iterator<Item = Member<'a>> {
        self.members_around(0..0)
    }

    /// The same without reading the value that is known to stand at `known`.
    #[inline]
    pub fn members_around(self, known: Range<usize>) -> impl Iterator<Item = Member<'a>> {
        let (bytes, mut at) = (if self.is_object() { self.0 } else { &[] }, 1);
        std::iter::from_fn(move || {
            let (key, value) = key_at(bytes, at)?;
            at = if value == known.start { known.end } else { value_end(bytes, value)? };
            Some(Member { key, value: Self(&bytes[value..at]), span: value..at })
        })
    }

    /// Shows `visit` the members of an object, or the items of an array with empty keys, and returns its length.
    ///
    /// Each value comes with all that follows it, and `visit` returns its length. So a nested value is read only once.
    pub fn walk(self, mut visit: impl FnMut(Cow<'a, [u8]>, Self) -> Option<usize>) -> Option<usize> {
        let (bytes, mut at) = (self.0, 1);
        loop {
            at = skip_separators(bytes, at);
            if matches!(bytes.get(at)?, b'}' | b']') {
                return Some(at + 1);
            }
            let (key, value) = if self.is_object() { key_at(bytes, at)? } else { (Cow::default(), at) };
            at = value + visit(key, Self(&bytes[value..]))?;
        }
    }

    /// A value without what follows it.
    #[inline]
    pub fn alone(self) -> Option<Self> {
        Some(Self(&self.0[..value_end(self.0, 0)?]))
    }

    /// The items of an array.
    #[inline]
    pub fn items(self) -> impl Iterator<Item = Self> {
        let (bytes, mut at) = (if self.is_array() { self.0 } else { &[] }, 1);
        std::iter::from_fn(move || {
            let start = skip_separators(bytes, at);
            at = value_end(bytes, start)?;
            Some(Self(&bytes[start..at]))
        })
    }

    /// The member of this name.
    #[must_use]
    pub fn get(self, name: &str) -> Self {
        self.members().find(|member| *member.key == *name.as_bytes()).map(|member| member.value).unwrap_or_default()
    }

    /// Several members, found in one pass.
    pub fn pick<const N: usize>(self, names: [&str; N]) -> [Self; N] {
        let mut found = [Self::default(); N];
        for Member { key, value, .. } in self.members() {
            if let Some(index) = names.iter().position(|name| name.as_bytes() == &*key) {
                found[index] = value;
            }
        }
        found
    }

    /// What stands between the quotes of a string, with its escapes.
    #[inline]
    pub fn escaped(self) -> Option<&'a [u8]> {
        self.0.strip_prefix(b"\"")?.strip_suffix(b"\"")
    }

    /// The text of a string.
    pub fn text(self) -> Option<Cow<'a, str>> {
        Some(match unescape(self.escaped()?) {
            // The strict check is much faster.
            Cow::Borrowed(bytes) => {
                str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
            }
            Cow::Owned(bytes) => String::from_utf8_lossy(&bytes).into_owned().into(),
        })
    }

    /// A number.
    pub fn number(self) -> Option<f64> {
        if let Some(count) = self.digits() {
            return Some(count as f64);
        }
        let is_number = self.0.first().is_some_and(|first| matches!(first, b'-' | b'0'..=b'9'));
        str::from_utf8(self.0).ok().filter(|_| is_number)?.parse().ok()
    }

    /// A whole number that isn't negative. `100.0` is one, as some languages write it so.
    #[inline]
    pub fn count(self) -> Option<u64> {
        self.digits().or_else(|| {
            self.number().filter(|number| *number >= 0.0 && number.fract() == 0.0).map(|number| number as u64)
        })
    }

    /// Most numbers are indexes and counts of tokens, which need no parser of floats.
    #[inline]
    fn digits(self) -> Option<u64> {
        let digits = Some(self.0).filter(|digits| (1..=f64::DIGITS as usize).contains(&digits.len()))?;
        digits.iter().try_fold(0, |count, digit| digit.is_ascii_digit().then(|| count * 10 + u64::from(digit - b'0')))
    }
}

/// The items of a list. In Google's APIs, a single one needs no brackets.
#[inline]
pub fn repeated(value: Json<'_>) -> impl Iterator<Item = Json<'_>> {
    value.items().chain((value.is_set() && !value.is_array()).then_some(value))
}

/// `text` as a JSON string.
pub fn string(text: &str) -> String {
    serde_json::to_string(text).expect("any text is a JSON string")
}

/// Which of `names` some server may take `key` for. Go ignores case, by Unicode's rules, and Google's APIs ignore underscores.
pub fn resembled<'n>(key: &[u8], names: impl IntoIterator<Item = &'n str>) -> Option<usize> {
    // An unusual key is read once, however many names there are.
    let is_usual = key.len() <= NAME_BYTES_MAX && key.is_ascii() && !key.starts_with(b"_");
    let key = if is_usual { Cow::Borrowed(key) } else { Cow::Owned(letters(key)?) };
    names.into_iter().position(|name| has_same_letters(&key, name.as_bytes()))
}

/// A key without underscores, and with ASCII for what Unicode folds to that; `None` if no name is so long.
#[cold]
fn letters(mut key: &[u8]) -> Option<Vec<u8>> {
    let mut letters = Vec::with_capacity(NAME_BYTES_MAX);
    while letters.len() <= NAME_BYTES_MAX {
        let letter;
        (letter, key) = match key {
            [] => return Some(letters),
            // The long s and the Kelvin sign.
            [0xc5, 0xbf, rest @ ..] => (b's', rest),
            [0xe2, 0x84, 0xaa, rest @ ..] => (b'k', rest),
            [byte, rest @ ..] => (*byte, rest),
        };
        if letter != b'_' {
            letters.push(letter);
        }
    }
    None
}

#[inline]
fn has_same_letters(mut key: &[u8], mut name: &[u8]) -> bool {
    loop {
        (key, name) = match (key, name) {
            ([a, key @ ..], [b, name @ ..]) if a == b || a ^ b == 0x20 && a.is_ascii_alphabetic() => (key, name),
            ([b'_', key @ ..], name) | (key, [b'_', name @ ..]) => (key, name),
            _ => return key.is_empty() && name.is_empty(),
        };
    }
}

/// The same for one name.
#[inline]
pub fn resembles(key: &[u8], name: &str) -> bool {
    resembled(key, [name]).is_some()
}

#[inline]
fn skip_separators(bytes: &[u8], mut at: usize) -> usize {
    while bytes.get(at).is_some_and(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | b',' | b':')) {
        at += 1;
    }
    at
}

/// The next key from `at` on, and where its value begins.
#[inline(always)]
fn key_at(bytes: &[u8], at: usize) -> Option<(Cow<'_, [u8]>, usize)> {
    let start = skip_separators(bytes, at) + 1;
    if *bytes.get(start - 1)? != b'"' {
        return None;
    }
    let plain = scan::plain_end(bytes, start);
    let (key, end) = if *bytes.get(plain)? == b'"' {
        (bytes[start..plain].into(), plain + 1)
    } else {
        let end = scan::string_end(bytes, plain)?;
        (unescape(&bytes[start..end - 1]), end)
    };
    Some((key, skip_separators(bytes, end)))
}

/// The position after the value that begins at `start`.
pub fn value_end(bytes: &[u8], start: usize) -> Option<usize> {
    match *bytes.get(start)? {
        b'"' => {
            let plain = scan::plain_end(bytes, start + 1);
            if *bytes.get(plain)? == b'"' { Some(plain + 1) } else { scan::string_end(bytes, plain) }
        }
        b'{' | b'[' => scan::container_end(bytes, start),
        _ => {
            let length = bytes[start..].iter().take_while(|byte| !matches!(byte, b',' | b'}' | b']' | ..=b' ')).count();
            (length > 0).then_some(start + length)
        }
    }
}

/// Half of a surrogate pair becomes U+FFFD: clients send those when they cut a text within an emoji.
#[inline]
fn unescape(escaped: &[u8]) -> Cow<'_, [u8]> {
    if escaped.iter().fold(false, |found, byte| found | (*byte == b'\\')) {
        replace_escapes(escaped).into()
    } else {
        escaped.into()
    }
}

fn replace_escapes(mut escaped: &[u8]) -> Vec<u8> {
    let unit = |bytes: &[u8]| u16::from_str_radix(str::from_utf8(bytes.strip_prefix(b"\\u")?.get(..4)?).ok()?, 16).ok();
    let mut text = Vec::with_capacity(escaped.len());
    while let Some(at) = memchr::memchr(b'\\', escaped) {
        text.extend_from_slice(&escaped[..at]);
        escaped = &escaped[at..];
        let length = if let Some(first) = unit(escaped) {
            let decoded = char::decode_utf16([first].into_iter().chain(unit(&escaped[6..]))).next();
            let character = decoded.and_then(Result::ok).unwrap_or(char::REPLACEMENT_CHARACTER);
            text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            6 * character.len_utf16()
        } else {
            text.extend(escaped.get(1).map(|sign| match sign {
                b'n' => b'\n',
                b't' => b'\t',
                b'r' => b'\r',
                b'b' => 8,
                b'f' => 12,
                other => *other,
            }));
            2
        };
        escaped = escaped.get(length..).unwrap_or_default();
    }
    text.extend_from_slice(escaped);
    text
}
