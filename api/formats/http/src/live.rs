//! Recognises live streams: bodies whose parts are sent as they happen, and may be far apart.

use crate::Headers;

/// What the content types of gRPC, gRPC-Web and Connect's streams begin with.
const CALLS: [&str; 2] = ["application/grpc", "application/connect+"];
/// The same for other live streams.
const EVENTS: [&str; 8] = [
    "text/event-stream",
    "multipart/x-mixed-replace",
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/json-seq",
    "application/stream+json",
    "application/vnd.amazon.eventstream",
];

impl Headers {
    /// Whether there is one `Content-Type`, which is `wanted` with any parameters.
    pub fn has_media_type(&self, wanted: &str) -> bool {
        let name = self.get_one("content-type").and_then(|value| value.split(|byte| *byte == b';').next());
        name.is_some_and(|name| name.trim_ascii().eq_ignore_ascii_case(wanted.as_bytes()))
    }

    /// Whether the body consists of the messages of a call. Its response's head may wait for the first of them, and one
    /// direction may be silent while the other isn't.
    pub fn is_call(&self) -> bool {
        self.get("content-type").is_some_and(|found| begins_with_any(found, &CALLS))
    }

    /// Whether the body is a live stream: by its content type, or because its sender says so as it would to nginx.
    pub fn is_live(&self) -> bool {
        self.get("content-type").is_some_and(|found| begins_with_any(found, &CALLS) || begins_with_any(found, &EVENTS))
            || self.get("x-accel-buffering").is_some_and(|value| value.eq_ignore_ascii_case(b"no"))
    }

    /// Whether a response may be a watch or a long poll. Those of etcd, Kubernetes and Syncthing look like any JSON without a length.
    #[inline]
    pub fn may_be_watch(&self) -> bool {
        !self.contains_key("content-length")
            && self.get("content-type").is_some_and(|found| begins_with_any(found, &["application/json"]))
    }
}

#[inline]
fn begins_with_any(value: &[u8], prefixes: &[&str]) -> bool {
    prefixes.iter().map(|prefix| prefix.as_bytes()).any(|prefix| {
        // The types differ at their ends, so that is compared first.
        let Some(start) = value.get(..prefix.len()) else { return false };
        start.last().map(u8::to_ascii_lowercase) == prefix.last().copied()
            && (start == prefix || start.eq_ignore_ascii_case(prefix))
    })
}
