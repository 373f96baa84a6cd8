//! Reads durations and times that are written as text.

use super::{
    scalar::{self, Scalar, found, quote},
    tree::Node,
};
use crate::{duration, meta};

/// A duration that is written as text, like `1m30s`.
pub(super) fn text_duration(node: &Node<'_>) -> Result<meta::Duration, String> {
    let time = match scalar::scalar(node) {
        Some(Scalar::Text(text)) => duration::parse(text),
        _ => None,
    };
    let expected = "expected a duration like `90s`, `1m30s`, `30d` or `{seconds: 90}`";
    let time = time.ok_or_else(|| format!("{expected}, found {}", found(node, false)))?;
    let stored = duration::from_std(time);
    match duration::to_std(&stored) == Some(time) {
        true => Ok(stored),
        false => Err(format!("{} can't be stored exactly; use larger units", found(node, false))),
    }
}

/// RFC 3339, from year 1 to 9999.
pub(super) fn timestamp(node: &Node<'_>) -> Result<prost_types::Timestamp, String> {
    const EXPECTED: &str = "expected a time like `2026-01-31T12:00:00Z`";
    let Some(Scalar::Text(text)) = scalar::scalar(node) else {
        return Err(format!("{EXPECTED}, found {}", found(node, false)));
    };
    let time = chrono::DateTime::parse_from_rfc3339(text).map_err(|_| format!("{EXPECTED}, found {}", quote(text)))?;
    let timestamp = prost_types::Timestamp {
        seconds: time.timestamp(),
        // A leap second is cut to the end of the second before it.
        nanos: i32::try_from(time.timestamp_subsec_nanos().min(999_999_999)).unwrap_or_default(),
    };
    if crate::validate::is_valid_timestamp(&timestamp) {
        Ok(timestamp)
    } else {
        Err(format!("{} is out of range; expected the years 1 to 9999", quote(text)))
    }
}
