//! Compression of responses.

use super::Report;
use crate::core::service::spec::config::http::{Compression, compression::Algorithm};

const ALGORITHMS_MAX: usize = 8;
const CONTENT_TYPES_MAX: usize = 64;

pub(super) fn check(path: &str, compression: &Compression, report: &mut Report) {
    if report.count(&format!("{path}.algorithms"), compression.algorithms.len(), ALGORITHMS_MAX)
        && let Some(index) = compression.algorithms.iter().position(|number| *number == Algorithm::Unset as i32)
    {
        report.add(&format!("{path}.algorithms[{index}]"), "needs one of ZSTD, BROTLI, GZIP");
    }
    if report.count(&format!("{path}.contentTypes"), compression.content_types.len(), CONTENT_TYPES_MAX) {
        for (index, name) in compression.content_types.iter().enumerate() {
            let path = format!("{path}.contentTypes[{index}]");
            if !name.split_once('/').is_some_and(|(main, sub)| is_name(main) && (sub == "*" || is_name(sub))) {
                report.add(&path, "not a media type without parameters, like `application/json` or `text/*`");
            } else if name.eq_ignore_ascii_case("text/event-stream") {
                report.add(&path, "event streams are never compressed; leave it out");
            }
        }
    }
}

/// RFC 6838 §4.2.
fn is_name(name: &str) -> bool {
    (1..=127).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
}
