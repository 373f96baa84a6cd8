//! `http.path.isMount`: the callers' prefix stands for the upstream's, and for nothing outside it.

use percent_encoding::percent_decode_str;

use super::{PathRewrite, after, without_prefix};

/// Whether some upstream would read this canonical path as one outside the mount, or as another than the rules have seen.
pub fn is_left_by(escaped: &str, rules: &PathRewrite) -> bool {
    // Rules take `%2F` for the end of the prefix, but the rewrite doesn't.
    let rest = rules.remove_prefix.as_deref().and_then(|prefix| after(escaped, prefix));
    if rest.is_some_and(|rest| rest.starts_with("%2F") || rest.starts_with("%2f")) {
        return true;
    }
    // Only a second decoding can still bring dot segments up.
    let once = percent_decode_str(escaped).decode_utf8_lossy();
    let twice = percent_decode_str(&once).decode_utf8_lossy();
    twice.split(['/', '\\']).filter_map(|segment| segment.split(';').next()).any(|name| name.trim_end() == "..")
}

/// The callers' path for one of the upstream; `None` if it stays as it is.
pub(super) fn restore(path: &str, removed: &str, rules: &PathRewrite) -> Option<String> {
    let added = rules.add_prefix.as_deref().unwrap_or_default().trim_end_matches('/');
    // An upstream that reads `X-Forwarded-Prefix` has included it already.
    let is_callers = removed.len() > added.len() && without_prefix(path, removed).is_some();
    if is_callers || path.starts_with("/.octelium/") {
        return None;
    }
    let restored = format!("{removed}{}", without_prefix(path, added)?);
    Some(if restored.is_empty() { "/".to_owned() } else { restored })
}
