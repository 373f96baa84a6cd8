//! Converts headers to the form that `h2` sends.

use http::header::{CONTENT_TYPE, FORWARDED, HeaderMap, HeaderName, HeaderValue};
use octelium_http::Headers;

/// The engine adds `Content-Length` and `Date`.
const ADDED_MAX: usize = 2;

/// The same lines as a map.
///
/// The names that the gateway sets on every message need no parsing and no allocation. Values that never repeat are
/// kept out of the HPACK table, where they would evict those that do.
pub fn header_map(headers: &Headers) -> HeaderMap {
    let mut map = HeaderMap::with_capacity(headers.len() + ADDED_MAX);
    for (name, value) in headers.iter() {
        let (name, is_unique) = match name {
            b"x-request-id" => (Ok(const { HeaderName::from_static("x-request-id") }), true),
            b"traceparent" => (Ok(const { HeaderName::from_static("traceparent") }), true),
            b"grpc-timeout" => (Ok(const { HeaderName::from_static("grpc-timeout") }), true),
            b"forwarded" => (Ok(FORWARDED), true),
            b"cdn-loop" => (Ok(const { HeaderName::from_static("cdn-loop") }), false),
            b"content-type" => (Ok(CONTENT_TYPE), false),
            other => (HeaderName::from_bytes(other), false),
        };
        let value = match value {
            b"application/grpc" => Ok(const { HeaderValue::from_static("application/grpc") }),
            b"trailers" => Ok(const { HeaderValue::from_static("trailers") }),
            other => HeaderValue::from_bytes(other),
        };
        if let (Ok(name), Ok(mut value)) = (name, value) {
            value.set_sensitive(is_unique);
            map.append(name, value);
        }
    }
    map
}

/// Removes the headers whose names match. Usually none does, and one pass over the names costs less than a lookup for
/// each name that would.
pub(crate) fn remove_matching(headers: &mut HeaderMap, matches: impl Fn(&str) -> bool) {
    while let Some(name) = headers.keys().find(|name| matches(name.as_str())).cloned() {
        headers.remove(name);
    }
}

/// Whether a header belongs to one HTTP/1.1 connection (RFC 9113 §8.2.2).
pub(crate) fn is_connection_specific(name: &str) -> bool {
    matches!(name, "connection" | "transfer-encoding" | "upgrade" | "keep-alive" | "proxy-connection")
}
