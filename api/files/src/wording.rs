//! Pieces of messages for a terminal.

use std::borrow::Cow;

use octelium_api::text::escape_controls;

/// `1 error`, `2 errors`.
pub fn count(number: usize, what: &str) -> String {
    if number == 1 { format!("1 {what}") } else { format!("{number} {what}s") }
}

/// `text` with its control characters escaped. Anybody who may name a resource could use them to control a terminal.
pub fn plain(text: &str) -> Cow<'_, str> {
    escape_controls(text, |c| c.escape_unicode().to_string())
}

/// As [`plain`], for a JSON document, whose meaning stays the same: such characters can only stand in its strings.
pub fn plain_json(text: &str) -> Cow<'_, str> {
    escape_controls(text, |c| format!("\\u{:04x}", u32::from(c)))
}
