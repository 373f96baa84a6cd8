//! The escapes of JSON strings, in a form that can stop anywhere and can find a decoded position again.

use std::borrow::Cow;

/// The length and the character of the escape that `bytes` begin with; `None` if that depends on what follows. A backslash
/// that begins no escape stands for itself, and half of a surrogate pair for U+FFFD.
#[inline(always)]
pub(crate) fn escape(bytes: &[u8], is_last: bool) -> Option<(usize, char)> {
    let character = match bytes.get(1) {
        Some(b'n') => '\n',
        Some(b't') => '\t',
        Some(b'r') => '\r',
        Some(b'b') => '\u{8}',
        Some(b'f') => '\u{c}',
        Some(sign @ (b'"' | b'\\' | b'/')) => char::from(*sign),
        Some(b'u') => return unicode(bytes, is_last),
        None if !is_last => return None,
        _ => return Some((1, '\\')),
    };
    Some((2, character))
}

fn unicode(bytes: &[u8], is_last: bool) -> Option<(usize, char)> {
    let unit = |at: usize| {
        let Some(six) = bytes.get(at..at + 6) else { return is_last.then_some(None) };
        let digits = six.strip_prefix(b"\\u").unwrap_or(b"-");
        Some(digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16)))
    };
    let Some(first) = unit(0)? else { return Some((1, '\\')) };
    let second = if (0xd800..0xdc00).contains(&first) { unit(6)? } else { None };
    let character =
        char::decode_utf16([first].into_iter().chain(second)).next()?.unwrap_or(char::REPLACEMENT_CHARACTER);
    Some((6 * character.len_utf16(), character))
}

/// Decodes up to a quote, an unfinished escape or the end. Returns the text, and how many bytes it took.
pub(crate) fn decode(escaped: &str, is_last: bool) -> (Cow<'_, str>, usize) {
    let bytes = escaped.as_bytes();
    let stop = |at: usize| memchr::memchr2(b'\\', b'"', &bytes[at..]).map_or(bytes.len(), |offset| at + offset);
    let mut at = stop(0);
    if bytes.get(at) != Some(&b'\\') {
        return (escaped[..at].into(), at);
    }
    let mut text = String::with_capacity(escaped.len().min(at + 2048));
    text.push_str(&escaped[..at]);
    while bytes.get(at) == Some(&b'\\')
        && let Some((length, character)) = escape(&bytes[at..], is_last)
    {
        text.push(character);
        at += length;
        // Code and JSON have an escape every few bytes, for which a search and a copy of any length cost too much.
        let word =
            escaped.get(at..at + 8).and_then(|word| Some((word, u64::from_le_bytes(*word.as_bytes().first_chunk()?))));
        match word.map(|(word, number)| (word, plain_bytes(number))) {
            Some((word, plain @ ..8)) => {
                text.push_str(word);
                text.truncate(text.len() - 8 + plain);
                at += plain;
            }
            _ => {
                let end = stop(at);
                text.push_str(&escaped[at..end]);
                at = end;
            }
        }
    }
    (text.into(), at)
}

/// How many of these eight bytes come before a backslash or a quote.
#[inline]
fn plain_bytes(word: u64) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let zeros = |word: u64| word.wrapping_sub(ONES) & !word & (ONES << 7);
    (zeros(word ^ (ONES * u64::from(b'\\'))) | zeros(word ^ (ONES * u64::from(b'"')))).trailing_zeros() as usize / 8
}

/// How many bytes of `escaped` stand for its first `decoded` ones.
pub(crate) fn span(escaped: &[u8], mut decoded: usize) -> usize {
    let mut at = 0;
    while let Some(plain) = memchr::memchr(b'\\', &escaped[at..at + decoded]) {
        let (length, character) = escape(&escaped[at + plain..], true).unwrap_or((1, '\\'));
        (at, decoded) = (at + plain + length, decoded.saturating_sub(plain + character.len_utf8()));
    }
    at + decoded
}

/// What stands between the quotes of `text` as a JSON string.
pub(crate) fn encode(text: &str) -> String {
    let mut string = octelium_llm::json::string(text);
    string.pop();
    string.remove(0);
    string
}
