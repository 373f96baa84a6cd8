//! Tells the caller what the cache did: `Cache-Status` (RFC 9211) and `X-Cache`.

use http::{HeaderName, HeaderValue, StatusCode};
use octelium_http::Headers;

const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");
const X_CACHE: HeaderName = HeaderName::from_static("x-cache");

/// The parameters of `Cache-Status`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct CacheStatus {
    /// Why the request went towards the upstream.
    pub forward: Option<&'static str>,
    /// What the upstream answered, where the caller gets something else.
    pub forward_status: Option<StatusCode>,
    /// The remaining freshness, if the response is made of a stored one.
    pub ttl: Option<i64>,
    /// Whether the response is stored, provided that its body arrives whole and fits.
    pub is_stored: bool,
    /// Whether another caller's request fetched the response.
    pub is_collapsed: bool,
    pub detail: Option<&'static str>,
}

impl CacheStatus {
    /// Adds this cache's member behind those of caches nearer to the origin.
    pub fn write(&self, headers: &mut Headers, uses_x_cache: bool) {
        headers.append_with(&CACHE_STATUS, |value| {
            value.extend_from_slice(b"octelium");
            if let Some(reason) = self.forward {
                value.extend_from_slice(b"; fwd=");
                value.extend_from_slice(reason.as_bytes());
            } else if self.ttl.is_some() {
                value.extend_from_slice(b"; hit");
            }
            if let Some(status) = self.forward_status {
                value.extend_from_slice(b"; fwd-status=");
                value.extend_from_slice(status.as_str().as_bytes());
            }
            if self.is_stored {
                value.extend_from_slice(b"; stored");
            }
            if self.is_collapsed {
                value.extend_from_slice(b"; collapsed");
            }
            if let Some(detail) = self.detail {
                value.extend_from_slice(b"; detail=");
                value.extend_from_slice(detail.as_bytes());
            }
            if let Some(ttl) = self.ttl {
                value.extend_from_slice(if ttl < 0 { b"; ttl=-" } else { b"; ttl=" });
                push_decimal(value, ttl.unsigned_abs());
            }
        });
        if uses_x_cache {
            headers.insert(&X_CACHE, &HeaderValue::from_static(if self.ttl.is_some() { "HIT" } else { "MISS" }));
        }
    }
}

pub(super) fn push_decimal(out: &mut Vec<u8>, number: u64) {
    if number >= 10 {
        push_decimal(out, number / 10);
    }
    out.push(b"0123456789"[(number % 10) as usize]);
}
