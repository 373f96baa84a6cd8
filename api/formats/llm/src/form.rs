//! Reads `multipart/form-data` (RFC 7578) in place. Servers differ in what else they take for a boundary or a name, so only the
//! plain form that SDKs write is accepted: the provider must find the model that policies saw.

mod reader;

use memchr::memmem;

pub use self::reader::{Head, Piece, Reader};
use crate::Invalid;

const PARTS_MAX: usize = 256;
const HEAD_BYTES_MAX: usize = 4096;
const UNUSUAL_PART: Invalid =
    Invalid::Form("a part with unusual headers, or a file's name that has `; name=` or ends with `\\`");

/// A field or a file.
#[derive(Debug, Clone, Copy)]
pub struct Part<'a> {
    /// The name of its field.
    pub name: &'a str,
    /// Whether it has a file's name.
    pub is_file: bool,
    /// Its content.
    pub value: &'a [u8],
    /// Its headers, from the line end before them to the empty line.
    head: &'a [u8],
}

/// Whether a body is a form and not JSON.
pub fn is_form(body: &[u8]) -> bool {
    body.starts_with(b"--")
}

/// The first line of a form.
fn delimiter(body: &[u8]) -> Option<&[u8]> {
    let line = &body[..body.iter().take(73).position(|byte| *byte == b'\r')?];
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"'+_-.=:/".contains(byte);
    (is_form(line) && line.len() > 2 && line.iter().all(is_plain)).then_some(line)
}

/// Whether a `Content-Type` announces a form with the boundary that `body` begins with, and says nothing else.
pub fn is_announced(content_type: &[u8], body: &[u8]) -> bool {
    let mut items = content_type.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
    items.next().is_some_and(|media_type| media_type.eq_ignore_ascii_case(b"multipart/form-data"))
        && delimiter(body).is_some_and(|line| {
            let mut others = items.filter(|item| !item.eq_ignore_ascii_case(b"charset=utf-8"));
            others.next().and_then(|item| unquoted(item.strip_prefix(b"boundary=")?)) == Some(&line[2..])
                && others.next().is_none()
        })
}

fn unquoted(value: &[u8]) -> Option<&[u8]> {
    let inner = value.strip_prefix(b"\"").map_or(Some(value), |rest| rest.strip_suffix(b"\""))?;
    (!inner.contains(&b'"') && !inner.ends_with(b"\\")).then_some(inner)
}

/// The parts of a form, in their order.
///
/// # Errors
/// If some server might divide or name them differently.
pub fn parts(body: &[u8]) -> Result<Vec<Part<'_>>, Invalid> {
    let delimiter = delimiter(body).ok_or(Invalid::Form("no boundary in its first line"))?;
    let (mut rest, mut parts) = (&body[delimiter.len()..], Vec::new());
    while !matches!(rest, b"--" | b"--\r\n") {
        if parts.len() == PARTS_MAX {
            return Err(Invalid::Form("more than 256 parts"));
        }
        let end = memmem::find(rest, delimiter).ok_or(Invalid::Form("no last boundary"))?;
        let whole = rest[..end].strip_suffix(b"\r\n").filter(|whole| whole.starts_with(b"\r\n"));
        let whole = whole.ok_or(Invalid::Form("its boundary within a part"))?;
        parts.push(part(whole).ok_or(UNUSUAL_PART)?);
        rest = &rest[end + delimiter.len()..];
    }
    Ok(parts)
}

fn part(whole: &[u8]) -> Option<Part<'_>> {
    let length = memmem::find(&whole[..whole.len().min(HEAD_BYTES_MAX)], b"\r\n\r\n")?;
    let (head, value) = whole.split_at(length + 4);
    let mut disposition = None;
    for line in head.get(2..length + 2)?.split_inclusive(|byte| *byte == b'\n') {
        let line = line.strip_suffix(b"\r\n").filter(|line| !line.iter().any(u8::is_ascii_control))?;
        let (name, value) = line.split_at(memchr::memchr(b':', line)?);
        if name.eq_ignore_ascii_case(b"content-disposition") && disposition.is_none() {
            disposition = Some(&value[1..]);
        } else if !is_harmless(name, value[1..].trim_ascii()) {
            return None;
        }
    }
    let mut items = parameters(disposition?);
    items.next().filter(|kind| kind.eq_ignore_ascii_case(b"form-data"))?;
    let (mut name, mut is_file) = (None, false);
    for item in items {
        let (key, value) = item.split_at(memchr::memchr(b'=', item)?);
        match key {
            b"name" if name.is_none() => name = Some(unquoted(&value[1..])?),
            b"filename" | b"filename*" if is_file_name(&value[1..]) => is_file = true,
            _ => return None,
        }
    }
    let name = name.filter(|name| name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"_-.[]".contains(byte)))?;
    Some(Part { name: str::from_utf8(name).ok()?, is_file, value, head })
}

/// Splits a header at each `;` outside of quotes.
fn parameters(header: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_separator = move |byte: &u8| {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        *byte == b';' && !is_quoted
    };
    header.split(is_separator).map(<[u8]>::trim_ascii)
}

/// Whether a value is one token or quoted string, in which even a server that ignores quotes or escapes finds no field's name.
fn is_file_name(value: &[u8]) -> bool {
    let [b'"', inner @ .., b'"'] = value else { return unquoted(value).is_some() };
    let is_escaped = |at: usize| inner[..at].iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1;
    let rest = inner[memchr::memchr2(b';', b'"', inner).unwrap_or(inner.len())..].to_ascii_lowercase();
    memchr::memchr_iter(b'"', inner).all(is_escaped)
        && !inner.ends_with(b"\\")
        && memmem::find(&rest, b"name").is_none_or(|at| !rest[at..].contains(&b'='))
}

/// Whether a part's header leaves its name and its content as they are written.
fn is_harmless(name: &[u8], value: &[u8]) -> bool {
    let is_among = |text: &[u8], all: &[&str]| all.iter().any(|one| text.eq_ignore_ascii_case(one.as_bytes()));
    is_among(name, &["content-type", "content-length", "content-language", "content-description", "mime-version"])
        || is_among(name, &["content-transfer-encoding"]) && is_among(value, &["binary", "8bit", "7bit"])
}

/// A form with these fields set, or removed for `None`. It must have passed [`parts`].
pub fn with_fields(body: &[u8], fields: &[(&str, Option<&str>)]) -> Option<Vec<u8>> {
    let (delimiter, mut out) = (delimiter(body)?, Vec::with_capacity(body.len() + 512));
    let mut write = |head: &[u8], value: &[u8]| {
        [delimiter, head, value, b"\r\n"].iter().for_each(|piece| out.extend_from_slice(piece));
    };
    for (name, value) in fields.iter().filter_map(|(name, value)| Some((name, (*value)?))) {
        write(format!("\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n").as_bytes(), value.as_bytes());
    }
    for part in parts(body).ok()?.iter().filter(|part| fields.iter().all(|(name, _)| *name != part.name)) {
        write(part.head, part.value);
    }
    out.extend([delimiter, b"--\r\n"].concat());
    Some(out)
}
