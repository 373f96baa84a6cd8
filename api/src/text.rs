//! Decodes text files as editors save them, with a byte-order mark or in UTF-16, finds invisible characters, and prepares text
//! for messages.

use std::{borrow::Cow, fmt};

/// Decodes UTF-8, or UTF-16 with a byte-order mark, as Windows PowerShell writes it. The mark is removed.
///
/// # Errors
/// If the bytes aren't text.
pub fn decode(bytes: Vec<u8>) -> Result<String, DecodeError> {
    let unit: fn([u8; 2]) -> u16 = match bytes.get(..2) {
        Some([0xff, 0xfe]) => u16::from_le_bytes,
        Some([0xfe, 0xff]) => u16::from_be_bytes,
        _ => return utf_8(bytes),
    };
    let (pairs, odd) = bytes[2..].as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        text.push(character.map_err(|_| DecodeError::after(text.as_bytes(), "UTF-16"))?);
    }
    if odd.is_empty() { Ok(text) } else { Err(DecodeError::after(text.as_bytes(), "UTF-16")) }
}

/// As [`decode`], for YAML and JSON. They begin with ASCII, so a zero byte reveals UTF-16 without a mark (YAML 1.2 §5.2).
///
/// # Errors
/// If the bytes aren't text.
pub fn decode_yaml(bytes: Vec<u8>) -> Result<String, DecodeError> {
    match bytes[..] {
        [0, 1..0x80, ..] => decode([&[0xfe, 0xff][..], &bytes[..]].concat()),
        [1..0x80, 0, ..] => decode([&[0xff, 0xfe][..], &bytes[..]].concat()),
        [0, 0, ..] | [0xff, 0xfe, 0, 0, ..] => Err(DecodeError { line: 1, encoding: "UTF-8 or UTF-16" }),
        _ => decode(bytes),
    }
}

fn utf_8(mut bytes: Vec<u8>) -> Result<String, DecodeError> {
    if bytes.starts_with(BOM) {
        bytes.drain(..BOM.len());
    }
    String::from_utf8(bytes)
        .map_err(|error| DecodeError::after(&error.as_bytes()[..error.utf8_error().valid_up_to()], "UTF-8"))
}

/// UTF-8's byte-order mark.
pub const BOM: &[u8] = "\u{feff}".as_bytes();

/// PEM without byte-order marks, which hide the line that they begin. A bundle has one for each file that it was joined from.
pub fn pem(text: &str) -> Cow<'_, str> {
    if text.contains('\u{feff}') { text.replace('\u{feff}', "\n").into() } else { text.into() }
}

/// A Secret's text without what editors and shells add: a byte-order mark, and line breaks and blank lines at the end.
pub fn secret(bytes: &[u8]) -> &[u8] {
    let bytes = bytes.strip_prefix(BOM).unwrap_or(bytes);
    // Spaces before the first line break may belong to a password.
    let text = bytes.trim_ascii_end().len();
    let spaces = bytes[text..].iter().take_while(|byte| !matches!(byte, b'\r' | b'\n')).count();
    &bytes[..text + spaces]
}

/// Normalises bytes that may be text, such as a Secret's: text becomes UTF-8 without a byte-order mark, anything else stays as it
/// is.
pub fn plain(bytes: Vec<u8>) -> Vec<u8> {
    // A random key may begin with the bytes of a byte-order mark. So these bytes are text only if all the others are too.
    let is_control = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r');
    match bytes.as_slice() {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => match decode(bytes.clone()) {
            Ok(text) if !text.contains(is_control) && text.chars().filter(char::is_ascii).count() * 2 > text.len() => {
                text.into_bytes()
            }
            _ => bytes,
        },
        marked if marked.starts_with(BOM) => match std::str::from_utf8(marked) {
            Ok(text) if !text.contains(is_control) => marked[BOM.len()..].to_vec(),
            _ => bytes,
        },
        _ => bytes,
    }
}

/// The longest start of `text` that has at most `bytes_max` and ends with a whole character.
pub fn prefix(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// The [`prefix`] of `text`, followed by `…` if anything is left out.
pub fn shorten(text: &str, bytes_max: usize) -> String {
    [prefix(text, bytes_max), if text.len() > bytes_max { "…" } else { "" }].concat()
}

/// `text` with `escape` in place of each character that could control a terminal, or reorder what follows.
pub fn escape_controls(text: &str, escape: fn(char) -> String) -> Cow<'_, str> {
    let steers = |c: char| (c.is_control() && c != '\n' && c != '\t') || is_bidi_override(c);
    if !text.contains(steers) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().fold(String::with_capacity(text.len()), |mut out, c| {
        if steers(c) {
            out.push_str(&escape(c))
        } else {
            out.push(c)
        }
        out
    }))
}

/// Characters that show the text after them in another order than it is.
fn is_bidi_override(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The bytes aren't text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not {encoding}; save the file as UTF-8")]
pub struct DecodeError {
    line: usize,
    encoding: &'static str,
}

impl DecodeError {
    fn after(before: &[u8], encoding: &'static str) -> Self {
        Self { line: 1 + before.iter().filter(|byte| **byte == b'\n').count(), encoding }
    }
}

/// The most characters that a warning lists.
const SHOWN_MAX: usize = 5;

/// A character that is invisible or looks like a space. Displays as `12:5: U+200B (zero-width space)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invisible {
    /// From 1.
    pub line: u32,
    /// In characters, from 1.
    pub column: u32,
    /// Which one.
    pub character: char,
}

impl fmt::Display for Invisible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.line, self.column, self.character())
    }
}

impl Invisible {
    /// `U+200B (zero-width space)`
    pub fn character(&self) -> String {
        format!("U+{:04X} ({})", u32::from(self.character), name(self.character).unwrap_or("a character"))
    }
}

/// All invisible characters in `text`.
pub fn invisible(text: &str) -> impl Iterator<Item = Invisible> {
    (1..).zip(text.split('\n')).flat_map(|(line, text)| {
        // Most lines have none.
        let text = if text.is_ascii() { "" } else { text };
        let found = (1..).zip(text.chars()).filter(|(_, character)| name(*character).is_some());
        found.map(move |(column, character)| Invisible { line, column, character })
    })
}

/// The invisible characters in YAML outside of its comments. A parser doesn't take them for the spaces that they look like.
pub fn invisible_in_yaml(text: &str) -> impl Iterator<Item = Invisible> {
    invisible(text).filter(|found| {
        let at = |number: u32| usize::try_from(number - 1).unwrap_or(usize::MAX);
        let line = text.split('\n').nth(at(found.line)).unwrap_or_default();
        let before: String = line.chars().take(at(found.column)).collect();
        !before.trim_start().starts_with('#') && !before.contains(" #")
    })
}

/// A warning if `text`, which is kept as it is, has invisible characters.
pub fn invisible_warning(text: &str) -> Option<String> {
    let mut found = invisible(text);
    let shown: Vec<_> = found.by_ref().take(SHOWN_MAX).map(|found| found.to_string()).collect();
    let more = if found.next().is_some() { ", and more" } else { "" };
    (!shown.is_empty()).then(|| {
        format!("it holds characters that nobody sees, which stay in it: {}{more} (line:column)", shown.join(", "))
    })
}

fn name(character: char) -> Option<&'static str> {
    Some(match character {
        '\u{a0}' | '\u{202f}' => "no-break space",
        '\u{ad}' => "soft hyphen",
        '\u{200b}' => "zero-width space",
        '\u{200c}' | '\u{200d}' | '\u{2060}' => "zero-width joiner",
        '\u{feff}' => "byte-order mark",
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => "direction mark",
        '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => "space of another width",
        '\u{2028}' | '\u{2029}' => "line separator",
        '\u{180e}' | '\u{2061}'..='\u{2064}' => "invisible character",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_read_however_it_was_saved() {
        let text = "kind: Größe 🙂\n";
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            utf_16(text, u16::to_le_bytes),
            utf_16(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn yaml_in_utf_16_needs_no_mark() {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(decode_yaml(utf_16("kind: Größe\n", order).split_off(2)).as_deref(), Ok("kind: Größe\n"));
        }
    }

    #[test]
    fn what_is_no_text_is_said_with_its_line() {
        let mut odd = utf_16("a\nb", u16::to_le_bytes);
        odd.push(0);
        for (bytes, expected) in [
            (b"a: 1\nb: \xff\n".to_vec(), "line 2 is not UTF-8; save the file as UTF-8"),
            (odd, "line 2 is not UTF-16; save the file as UTF-8"),
            (b"\xff\xfe\x00\xd8".to_vec(), "line 1 is not UTF-16; save the file as UTF-8"),
        ] {
            assert_eq!(decode(bytes).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn marks_of_text_are_dropped_and_binary_stays() {
        let marked = |text: &str| format!("\u{feff}{text}").into_bytes();
        for (bytes, expected) in [
            (marked("sk-live\r\n"), b"sk-live\r\n".to_vec()),
            (utf_16("sk-live\r\n", u16::to_le_bytes), b"sk-live\r\n".to_vec()),
            (marked("key\0\x01"), marked("key\0\x01")),
            (b"\xef\xbb\xbf\xff\x01".to_vec(), b"\xef\xbb\xbf\xff\x01".to_vec()),
            (b"\xff\xfe\x12\x34\x56\x78\x9a\xbc".to_vec(), b"\xff\xfe\x12\x34\x56\x78\x9a\xbc".to_vec()),
            (b"\xff\xfe\x00".to_vec(), b"\xff\xfe\x00".to_vec()),
            (b"\x05\x02\0\0".to_vec(), b"\x05\x02\0\0".to_vec()),
        ] {
            assert_eq!(plain(bytes), expected);
        }
    }

    #[test]
    fn characters_that_nobody_sees_are_found() {
        let found: Vec<_> = invisible("a\u{a0}b\nü c\u{200b}\n").map(|found| found.to_string()).collect();
        assert_eq!(found, ["1:2: U+00A0 (no-break space)", "2:4: U+200B (zero-width space)"]);
        let found: Vec<_> =
            invisible_in_yaml("# a\u{a0}b\nc: d # e\u{a0}f\ng:\u{a0}h\n").map(|found| found.line).collect();
        assert_eq!(found, [3]);
    }
}
