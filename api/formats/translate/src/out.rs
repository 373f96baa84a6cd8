//! Writes JSON from templates. Texts stay escaped from reader to writer, so that most of them are only copied.
//!
//! Whoever writes a member or an item puts a comma after it, and [`end`] takes the last one back.

use std::borrow::Cow;

use octelium_llm::json::{self, Json};

/// What stands between the quotes of a JSON string.
pub type Text<'a> = &'a [u8];

/// What can stand for a `$` of a template. Only [`Plain`] is escaped on its way.
pub trait Piece {
    fn put(&self, out: &mut Vec<u8>);
}

macro_rules! copied {
    ($($kind:ty),*) => {$(
        impl Piece for $kind {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.as_ref());
            }
        }
    )*};
}
copied!(&str, &[u8], Vec<u8>, Cow<'_, [u8]>);

impl<T: Piece> Piece for &T {
    fn put(&self, out: &mut Vec<u8>) {
        (*self).put(out);
    }
}

impl Piece for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(itoa::Buffer::new().format(*self).as_bytes());
    }
}

impl Piece for Json<'_> {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.is_set() { self.raw() } else { b"null" });
    }
}

/// A text that isn't escaped yet.
pub struct Plain<'a>(pub &'a [u8]);

impl Piece for Plain<'_> {
    fn put(&self, out: &mut Vec<u8>) {
        let mut rest = self.0;
        while let Some(at) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' ')) {
            out.extend_from_slice(&rest[..at]);
            match rest[at] {
                b'\n' => out.extend_from_slice(b"\\n"),
                control @ ..b' ' => out.extend_from_slice(format!("\\u{control:04x}").as_bytes()),
                sign => out.extend_from_slice(&[b'\\', sign]),
            }
            rest = &rest[at + 1..];
        }
        out.extend_from_slice(rest);
    }
}

/// Appends a template with a piece in place of each `$`.
macro_rules! put {
    ($out:expr, $template:expr $(, $piece:expr)* $(,)?) => {
        $crate::out::fill($out, $template, &[$(&$piece),*])
    };
}
pub(crate) use put;

pub fn fill(out: &mut Vec<u8>, template: &str, pieces: &[&dyn Piece]) {
    debug_assert_eq!(template.matches('$').count(), pieces.len(), "{template}");
    let mut rest = template.as_bytes();
    for piece in pieces {
        let at = memchr::memchr(b'$', rest).expect("a template has a place for each piece");
        out.extend_from_slice(&rest[..at]);
        piece.put(out);
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
}

/// Closes a list or an object.
pub fn end(out: &mut Vec<u8>, brackets: &str) {
    out.pop_if(|last| *last == b',');
    out.extend_from_slice(brackets.as_bytes());
}

/// A member, if it has a value.
pub fn member(out: &mut Vec<u8>, name: &str, value: Json<'_>) {
    if value.is_set() {
        put!(out, r#""$":$,"#, name, value);
    }
}

/// A member that is a string, unless that is empty.
pub fn text_member(out: &mut Vec<u8>, name: &str, text: Text<'_>) {
    if !text.is_empty() {
        put!(out, r#""$":"$","#, name, text);
    }
}

/// A member that is a list, unless that is empty.
pub fn list_member(out: &mut Vec<u8>, name: &str, items: impl FnOnce(&mut Vec<u8>)) {
    let before = out.len();
    put!(out, r#""$":["#, name);
    let empty = out.len();
    items(out);
    if out.len() == empty { out.truncate(before) } else { end(out, "],") }
}

/// A string's text. Any other value has none.
pub fn text(value: Json<'_>) -> Text<'_> {
    value.escaped().unwrap_or_default()
}

/// A string without its escapes, to compare it.
pub fn word(value: Json<'_>) -> Cow<'_, str> {
    value.text().unwrap_or_default()
}

pub fn escape(plain: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(plain.len() + plain.len() / 4);
    Plain(plain).put(&mut out);
    out
}

pub fn unescape(text: Text<'_>) -> Vec<u8> {
    word(Json::new(&[b"\"", text, b"\""].concat())).into_owned().into_bytes()
}

/// The JSON object that a text spells.
pub fn object_in(text: Text<'_>) -> Option<Vec<u8>> {
    Some(unescape(text)).filter(|plain| Json::new(plain).is_object() && json::check(plain).is_ok())
}

/// Whether a text has nothing but white space.
pub fn is_blank(mut text: Text<'_>) -> bool {
    while let [b' ', rest @ ..] | [b'\\', b'n' | b'r' | b't', rest @ ..] = text {
        text = rest;
    }
    text.is_empty()
}

/// Whether a value says anything. Clients send back the empty members of the messages that they have got.
pub fn is_filled(value: Json<'_>) -> bool {
    match value.raw() {
        [b'[' | b'{', inner @ .., _] => !inner.trim_ascii().is_empty(),
        _ => value.is_set(),
    }
}
