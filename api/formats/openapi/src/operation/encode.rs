//! Writes values as parameters and bodies. They stay JSON text throughout, so that numbers keep their digits.

use std::{borrow::Cow, collections::BTreeMap};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use http::{HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::value::RawValue;

use super::{Kind, Media, Parameter, Style};
use crate::mismatch::Flaw;

pub(super) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Brackets repeat their keys, so a form can be far longer than its arguments.
const PAIRS_BYTES_MAX: usize = 8 << 20;
/// So often a value for a path is decoded to see what it could become.
const DECODINGS_MAX: usize = 4;

pub(super) enum Shape<'a> {
    Null,
    Text(Cow<'a, str>),
    List(Vec<&'a RawValue>),
    Map(BTreeMap<String, &'a RawValue>),
}

pub(super) fn shape(value: &RawValue) -> Shape<'_> {
    let json = value.get();
    match json.as_bytes().first() {
        Some(b'n') => Ok(Shape::Null),
        Some(b'"') => serde_json::from_str(json).map(Shape::Text),
        Some(b'[') => serde_json::from_str(json).map(Shape::List),
        Some(b'{') => serde_json::from_str(json).map(Shape::Map),
        _ => Ok(Shape::Text(json.into())),
    }
    .unwrap_or(Shape::Text(json.into()))
}

/// A string's text, and anything else as JSON.
pub(super) fn text(value: &RawValue) -> Cow<'_, str> {
    serde_json::from_str(value.get()).unwrap_or(value.get().into())
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// Joins a value's texts after `encode` has seen each. An object gives its keys too, with `=` if `is_exploded`.
fn join(
    value: &RawValue,
    (between, is_exploded): (&str, bool),
    encode: &dyn Fn(&str) -> Result<String, Flaw>,
) -> Result<String, Flaw> {
    // The server would split there, escaped or not.
    let piece = |text: &str| match between.chars().next().filter(|sign| text.contains(*sign)) {
        Some(sign) => Err(Flaw::new(format!("must not have `{sign}` within an item"))),
        None => encode(text),
    };
    let within = if is_exploded { "=" } else { between };
    let pieces: Result<Vec<_>, _> = match shape(value) {
        Shape::Null => return encode("null"),
        Shape::Text(text) => return encode(&text),
        Shape::List(items) => items.into_iter().map(|item| piece(&text(item))).collect(),
        Shape::Map(members) => members
            .into_iter()
            .map(|(key, value)| Ok([&piece(&key)?, within, &piece(&text(value))?].concat()))
            .collect(),
    };
    Ok(pieces?.join(between))
}

/// Decoded names with their escaped values.
#[derive(Default)]
pub(super) struct Pairs {
    pub list: Vec<(String, String)>,
    bytes: usize,
}

impl Pairs {
    fn push(&mut self, name: &str, escaped: String) -> Result<(), Flaw> {
        self.bytes += name.len() + escaped.len() + 64;
        self.list.push((name.to_owned(), escaped));
        if self.bytes > PAIRS_BYTES_MAX { Err(Flaw::new("is too long")) } else { Ok(()) }
    }

    /// With `is_spread`, an exploded object's members become names. Otherwise it is JSON, as a form has it.
    pub fn add(
        &mut self,
        name: &str,
        value: &RawValue,
        (style, is_exploded): (Style, bool),
        is_spread: bool,
    ) -> Result<(), Flaw> {
        match (shape(value), style.delimiter(is_exploded)) {
            _ if style == Style::Json => self.push(name, escape(value.get())),
            (Shape::Null, _) => Ok(()),
            (Shape::Text(text), _) => self.push(name, escape(&text)),
            (Shape::List(items), _) if style == Style::Deep => {
                items.into_iter().enumerate().try_for_each(|(index, item)| {
                    let index = if item.get().starts_with(['{', '[']) { index.to_string() } else { String::new() };
                    self.add(&format!("{name}[{index}]"), item, (style, true), false)
                })
            }
            (Shape::Map(members), _) if style == Style::Deep => members.into_iter().try_for_each(|(key, member)| {
                if key.is_empty() || key.contains(['[', ']']) {
                    return Err(Flaw::new("must have a name without brackets").within(&key));
                }
                self.add(&format!("{name}[{key}]"), member, (style, true), false)
            }),
            (_, Some(sign)) => {
                let joined = join(value, (sign.encode_utf8(&mut [0; 4]), false), &|text| Ok(escape(text)))?;
                self.push(name, joined.replace(' ', "%20").replace('|', "%7C"))
            }
            (Shape::List(items), None) => items.into_iter().try_for_each(|item| self.push(name, escape(&text(item)))),
            (Shape::Map(members), None) if is_spread => {
                members.into_iter().try_for_each(|(key, member)| self.add(&key, member, (Style::Form, true), false))
            }
            (Shape::Map(_), None) => self.push(name, escape(value.get())),
        }
    }

    pub fn joined(&self, between: &str) -> String {
        self.list.iter().map(|(name, value)| [&escape(name), "=", value].concat()).collect::<Vec<_>>().join(between)
    }
}

/// Refuses what a server, or one behind it, could take for a way to another path.
fn check_segment(text: &str) -> Result<(), Flaw> {
    let mut text = Cow::Borrowed(text);
    for _ in 0..DECODINGS_MAX {
        // Tomcat drops what follows a semicolon.
        if matches!(text.split(';').next().unwrap_or_default().trim(), "." | "..") || text.is_empty() {
            return Err(Flaw::new("must not be empty, `.` or `..`"));
        }
        if text.contains(|c: char| c.is_control() || c == '/' || c == '\\') {
            return Err(Flaw::new("must have no escaped slash, backslash or control character"));
        }
        match percent_decode_str(&text).decode_utf8_lossy() {
            decoded if decoded == text => return Ok(()),
            decoded => text = decoded.into_owned().into(),
        }
    }
    Err(Flaw::new("must not be escaped"))
}

pub(super) fn in_path(parameter: &Parameter, value: &RawValue, is_multi: bool) -> Result<String, Flaw> {
    let encode = |text: &str| {
        let segments = text.split('/').map(|segment| check_segment(segment).map(|()| escape(segment)));
        Ok(segments.collect::<Result<Vec<_>, Flaw>>()?.join(if is_multi { "/" } else { "%2F" }))
    };
    let named = format!(";{}=", escape(&parameter.name));
    let (prefix, between) = match (parameter.style, parameter.is_exploded) {
        (Style::Json, _) => return encode(value.get()),
        (Style::Label, true) => (".", "."),
        (Style::Label, false) => (".", ","),
        (Style::Matrix, true) if value.get().starts_with('{') => (";", ";"),
        (Style::Matrix, true) => (&*named, &*named),
        (Style::Matrix, false) => (&*named, ","),
        _ => ("", ","),
    };
    match join(value, (between, parameter.is_exploded), &encode)? {
        joined if joined.is_empty() => Err(Flaw::new("must not be empty, `.` or `..`")),
        joined => Ok([prefix, &joined].concat()),
    }
}

pub(super) fn in_header(parameter: &Parameter, value: &RawValue) -> Result<(HeaderName, HeaderValue), Flaw> {
    let text = match parameter.style {
        // Line breaks stand only between its tokens.
        Style::Json => value.get().replace(['\r', '\n'], " "),
        _ => join(value, (",", parameter.is_exploded), &|text| Ok(text.to_owned()))?,
    };
    let name = HeaderName::try_from(&parameter.key).map_err(|_| Flaw::new("is no name of a header"))?;
    let value = HeaderValue::try_from(text.trim_matches(' ')).ok().filter(|_| !text.contains(char::is_control));
    Ok((name, value.ok_or_else(|| Flaw::new("must have no control character"))?))
}

pub(super) fn in_body(media: &Media, value: &RawValue) -> Result<Vec<u8>, Flaw> {
    match (media.kind, shape_for(media.kind, value)) {
        (Kind::Json, _) => Ok(value.get().into()),
        (Kind::Form, Shape::Map(members)) => {
            let mut pairs = Pairs::default();
            for (name, member) in members {
                pairs.add(&name, member, media.encoding(&name), false).map_err(|flaw| flaw.within(&name))?;
            }
            Ok(pairs.joined("&").into())
        }
        (Kind::Form, _) => Err(Flaw::new("must be an object")),
        (Kind::Text, Shape::Text(text)) => Ok(text.as_bytes().to_vec()),
        // JSON is YAML too.
        (Kind::Text, Shape::Map(_)) if media.name.ends_with("yaml") => Ok(value.get().into()),
        (Kind::Binary, Shape::Text(text)) => from_base64(&text),
        _ => Err(Flaw::new("must be a string")),
    }
}

pub(super) fn from_base64(text: &str) -> Result<Vec<u8>, Flaw> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=')).map_err(|_| Flaw::new("must be Base64"))
}

/// JSON is sent as it is, and needn't be read.
fn shape_for(kind: Kind, value: &RawValue) -> Shape<'_> {
    if kind == Kind::Json { Shape::Null } else { shape(value) }
}

impl Media {
    /// The `Content-Type` of a request made here, without a boundary.
    pub fn sent(&self) -> Cow<'_, str> {
        match (self.kind, self.name.contains('*')) {
            (Kind::Multipart, _) => self.name.replace('*', "form-data").into(),
            (_, false) => Cow::Borrowed(&self.name),
            (Kind::Json, _) if self.name.ends_with("+json") => self.name.replace('*', "vnd.any").into(),
            (Kind::Json, _) => "application/json".into(),
            (Kind::Text, _) => self.name.replace('*', "plain").into(),
            _ => self.name.replace("*/", "application/").replace('*', "octet-stream").into(),
        }
    }
}
