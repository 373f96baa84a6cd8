//! Lone surrogates in JSON texts.
//!
//! JavaScript writes `"\ud83d"` for a string that was cut inside an emoji. The grammar allows it (RFC 8259 §8.2), but
//! `serde_json` refuses it. The gateway reads it as U+FFFD, like Go's `encoding/json`.

use std::borrow::Cow;

/// The length of an escape such as `\ud83d`.
pub const ESCAPE_BYTES: usize = 6;

/// `text` with `\ufffd` in place of each lone surrogate. It is copied only if it has one, and positions stay the same.
pub fn well_formed(text: &[u8]) -> Cow<'_, [u8]> {
    let mut replaced = Cow::Borrowed(text);
    for start in lone_surrogates(text) {
        replaced.to_mut()[start..start + ESCAPE_BYTES].copy_from_slice(br"\ufffd");
    }
    replaced
}

/// The offsets of the escapes in `text` that are half of a surrogate pair without the other half.
pub fn lone_surrogates(text: &[u8]) -> impl Iterator<Item = usize> {
    let mut offset = 0;
    std::iter::from_fn(move || {
        loop {
            let start = offset + memchr::memchr(b'\\', text.get(offset..)?)?;
            // Past the escaped character, which may be a backslash.
            offset = start + 2;
            match code_unit(text, start) {
                Some(0xd800..=0xdbff) if matches!(code_unit(text, start + ESCAPE_BYTES), Some(0xdc00..=0xdfff)) => {
                    offset = start + 2 * ESCAPE_BYTES;
                }
                Some(0xd800..=0xdfff) => return Some(start),
                _ => {}
            }
        }
    })
}

fn code_unit(text: &[u8], start: usize) -> Option<u32> {
    let digits = text.get(start..start + ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))
}
