//! On whose behalf a caller says it asks.

use std::sync::Arc;

use crate::json::Json;

/// The longest name of an end user.
pub const BYTES_MAX: usize = 128;

/// The end user that a text names, if any. A long name is cut, and ends with a hash that keeps it apart from others.
pub fn named(text: &str) -> Option<Arc<str>> {
    let text = text.trim();
    if text.is_empty() || is_conversation(text) {
        return None;
    }
    if text.len() <= BYTES_MAX {
        return Some(text.into());
    }
    // FNV-1a, which is the same in every release. Forging it gains nothing, as a caller can name anybody.
    let hash = text
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    let suffix = format!("~{hash:016x}");
    Some([&text[..text.floor_char_boundary(BYTES_MAX - suffix.len())], &suffix].concat().into())
}

/// The same for a string or a number.
pub(crate) fn read(value: Json<'_>) -> Option<Arc<str>> {
    named(&value.text().or_else(|| value.number().map(|_| String::from_utf8_lossy(value.raw())))?)
}

/// Claude Code names its installation and conversation, as JSON or as `user_…_account_…_session_…`. That is no person, and
/// would be a new end user at each start.
fn is_conversation(text: &str) -> bool {
    let has = |start, parts: [&str; 2]| text.starts_with(start) && parts.iter().all(|part| text.contains(part));
    has("{", ["\"device_id\"", "\"session_id\""]) || has("user_", ["_account_", "_session_"])
}
