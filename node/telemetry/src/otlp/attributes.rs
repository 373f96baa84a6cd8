//! Lists of `KeyValue`: attributes, and the members of a map.

use std::sync::{Arc, OnceLock};

use serde_json::Value;

use super::protobuf::{Writer, delimited};
use crate::{TEXT_BYTES_MAX, truncate};

/// The fields of `KeyValue`.
const KEY: u8 = 1;
const VALUE: u8 = 2;
/// The fields of `AnyValue`.
const STRING: u8 = 1;
const BOOL: u8 = 2;
const INT: u8 = 3;
const DOUBLE: u8 = 4;
const ARRAY: u8 = 5;
const MAP: u8 = 6;
/// The field of `KeyValueList` and `ArrayValue`.
const VALUES: u8 = 1;
/// The most bytes before a short string: its key, and four tags with their lengths.
const HEAD_BYTES_MAX: usize = 40;

/// Appends keys with their values. The methods are inlined, since most keys are constants.
pub struct Attributes<'a> {
    out: Writer<'a>,
    field: u8,
    /// Longer strings are truncated.
    chars_max: usize,
}

impl<'a> Attributes<'a> {
    #[inline]
    pub(super) fn of(message: &'a mut Writer<'_>, field: u8) -> Self {
        Self { out: Writer(message.0), field, chars_max: usize::MAX }
    }

    /// Truncates strings to [`TEXT_BYTES_MAX`], and to `chars_max` characters.
    #[inline]
    pub(super) fn limited(self, chars_max: Option<u16>) -> Self {
        Self { chars_max: chars_max.map_or(TEXT_BYTES_MAX, |max| TEXT_BYTES_MAX.min(max.into())), ..self }
    }

    /// A map by itself, for [`Self::encoded`].
    pub fn encode_map(members: impl FnOnce(&mut Attributes<'_>)) -> Vec<u8> {
        let mut encoded = Vec::new();
        Writer(&mut encoded).message(VALUE, |value| map(value, members));
        encoded
    }

    /// A map that is encoded once, and then copied with its key. One `cache` serves one place in a record.
    pub fn cached_map(&mut self, key: &str, cache: &OnceLock<Arc<[u8]>>, members: impl FnOnce(&mut Self)) {
        if let Some(pair) = cache.get() {
            return self.out.0.extend_from_slice(pair);
        }
        let start = self.out.0.len();
        self.map(key, members);
        cache.get_or_init(|| self.out.0[start..].into());
    }

    /// A map that was encoded before.
    #[inline(always)]
    pub fn encoded(&mut self, key: &str, value: &[u8]) {
        let pair = self.open(key);
        self.out.0.extend_from_slice(value);
        self.out.close(pair);
    }

    /// A string.
    #[inline(always)]
    pub fn text(&mut self, key: &str, value: &str) {
        self.utf8(key, value.as_bytes());
    }

    /// A string whose bytes are known to be UTF-8. A receiver may refuse a whole request because of other bytes.
    #[inline(always)]
    pub fn utf8(&mut self, key: &str, value: &[u8]) {
        let length = key.len() + 8;
        if length > HEAD_BYTES_MAX || length - 2 + value.len() >= 0x80 || value.len() > self.chars_max {
            return self.long_text(key, value);
        }
        // All but the lengths that depend on the value: a constant if the key is one.
        let mut head = [0; HEAD_BYTES_MAX];
        head[2..4].copy_from_slice(&[delimited(KEY), key.len() as u8]);
        head[4..length - 4].copy_from_slice(key.as_bytes());
        head[length - 4..length].copy_from_slice(&[delimited(VALUE), 0, delimited(STRING), 0]);
        self.out.0.extend_from_slice(&head[..length]);
        self.end_short_text(length, value);
    }

    /// Completes the head of `length` bytes that was just appended, and appends the value. Each length fits into a byte.
    #[inline(never)]
    fn end_short_text(&mut self, length: usize, value: &[u8]) {
        let (start, size) = (self.out.0.len() - length, value.len() as u8);
        if let [tag, pair, .., any, _, text] = &mut self.out.0[start..] {
            (*tag, *pair, *any, *text) = (delimited(self.field), length as u8 - 2 + size, size + 2, size);
        }
        self.out.0.extend_from_slice(value);
    }

    #[inline(never)]
    fn long_text(&mut self, key: &str, mut text: &[u8]) {
        if text.len() > self.chars_max {
            let start = truncate(std::str::from_utf8(text).unwrap_or_default());
            text = &text[..start.char_indices().nth(self.chars_max).map_or(start.len(), |(end, _)| end)];
        }
        self.pair(key, |value| value.bytes(STRING, text));
    }

    /// A string that the caller has bounded, and that may exceed [`TEXT_BYTES_MAX`]. A lower limit that was configured still holds.
    pub fn large_text(&mut self, key: &str, text: &str) {
        if self.chars_max < TEXT_BYTES_MAX {
            return self.long_text(key, text.as_bytes());
        }
        self.pair(key, |value| value.bytes(STRING, text.as_bytes()));
    }

    /// An integer.
    #[inline(always)]
    pub fn number(&mut self, key: &str, number: i64) {
        self.pair(key, |value| value.varint(INT, number.cast_unsigned()));
    }

    /// A boolean.
    #[inline(always)]
    pub fn boolean(&mut self, key: &str, is_so: bool) {
        self.encoded(key, &[delimited(VALUE), 2, BOOL << 3, is_so.into()]);
    }

    /// A map with what `members` appends.
    #[inline(always)]
    pub fn map(&mut self, key: &str, members: impl FnOnce(&mut Self)) {
        let (pair, value, map) = (self.open(key), self.out.open(VALUE), self.out.open(MAP));
        let field = std::mem::replace(&mut self.field, VALUES);
        members(self);
        self.field = field;
        [map, value, pair].into_iter().for_each(|start| self.out.close(start));
    }

    /// A list with a map for each item.
    pub fn maps<T>(&mut self, key: &str, items: &[T], members: impl Fn(&mut Self, &T)) {
        let (pair, value, array) = (self.open(key), self.out.open(VALUE), self.out.open(ARRAY));
        let field = std::mem::replace(&mut self.field, VALUES);
        for item in items {
            let (value, map) = (self.out.open(VALUES), self.out.open(MAP));
            members(self, item);
            [map, value].into_iter().for_each(|start| self.out.close(start));
        }
        self.field = field;
        [array, value, pair].into_iter().for_each(|start| self.out.close(start));
    }

    /// Any JSON value.
    pub fn json(&mut self, key: &str, json: &Value) {
        self.pair(key, |value| any(value, json));
    }

    #[inline(always)]
    fn open(&mut self, key: &str) -> usize {
        let pair = self.out.open(self.field);
        self.out.bytes(KEY, key.as_bytes());
        pair
    }

    #[inline(always)]
    fn pair(&mut self, key: &str, value: impl FnOnce(&mut Writer<'a>)) {
        let pair = self.open(key);
        self.out.message(VALUE, value);
        self.out.close(pair);
    }
}

/// Fills an `AnyValue` with a map.
#[inline]
pub(super) fn map(value: &mut Writer<'_>, members: impl FnOnce(&mut Attributes<'_>)) {
    value.message(MAP, |map| members(&mut Attributes::of(map, VALUES)));
}

fn any(value: &mut Writer<'_>, json: &Value) {
    match json {
        Value::Null => {}
        Value::Bool(is_so) => value.varint(BOOL, (*is_so).into()),
        Value::Number(number) => match number.as_i64() {
            Some(whole) => value.varint(INT, whole.cast_unsigned()),
            None => value.double(DOUBLE, number.as_f64().unwrap_or(f64::NAN)),
        },
        Value::String(text) => value.bytes(STRING, text.as_bytes()),
        Value::Array(items) => value.message(ARRAY, |array| {
            items.iter().for_each(|item| array.message(VALUES, |value| any(value, item)));
        }),
        Value::Object(members) => map(value, |map| members.iter().for_each(|(key, member)| map.json(key, member))),
    }
}
