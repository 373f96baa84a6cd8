//! Makes characters visible that could hide text from a person, or reorder it.

use std::borrow::Cow;

/// `text` with an escape such as `\u{202e}` for each control, bidirectional, zero-width or tag character.
///
/// Line feeds and tabs stay. So do a single joiner between two characters outside ASCII, and a single variation selector of an
/// emoji, which Persian text and emoji need.
pub fn visible(text: &str) -> Cow<'_, str> {
    if !text.contains(is_invisible) {
        return Cow::Borrowed(text);
    }
    let is_letter = |c: Option<char>| c.is_some_and(|c| !c.is_ascii() && !is_invisible(c));
    let (mut out, mut kept, mut chars) = (String::with_capacity(text.len()), None, text.chars().peekable());
    while let Some(c) = chars.next() {
        let next = chars.peek().copied();
        let stays = match c {
            '\u{200c}' | '\u{200d}' => (is_letter(kept) || kept == Some('\u{fe0f}')) && is_letter(next),
            '\u{fe0e}' | '\u{fe0f}' => is_letter(kept) || next == Some('\u{20e3}'),
            _ => !is_invisible(c),
        };
        kept = stays.then_some(c);
        if stays { out.push(c) } else { out.extend(c.escape_unicode()) }
    }
    Cow::Owned(out)
}

/// Controls, separators of lines, and Unicode's `Default_Ignorable_Code_Point`.
fn is_invisible(c: char) -> bool {
    matches!(
        u32::from(c),
        0..=8 | 0xb..=0x1f | 0x7f..=0x9f | 0xad | 0x34f | 0x61c | 0x115f | 0x1160 | 0x17b4 | 0x17b5 | 0x180b..=0x180f
            | 0x200b..=0x200f | 0x2028..=0x202e | 0x2060..=0x206f | 0x3164 | 0xfe00..=0xfe0f | 0xfeff | 0xffa0
            | 0xfff0..=0xfffb | 0x1bca0..=0x1bca3 | 0x1d173..=0x1d17a | 0xe0000..=0xe0fff
    )
}

/// The first characters of `text` made [`visible`], with `…` if there are more.
fn visible_start(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => visible(&text[..end]).into_owned() + "…",
        None => visible(text).into_owned(),
    }
}

/// For a message of one line.
pub(crate) fn shown(text: &str, chars_max: usize) -> String {
    visible_start(text, chars_max).replace('\n', "\\n").replace('\t', "\\t")
}

/// For a description.
pub(crate) fn prose(text: &str, chars_max: usize) -> String {
    visible_start(&text.trim().replace("\r\n", "\n"), chars_max)
}
