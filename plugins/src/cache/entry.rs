//! A stored response, and the responses that are made of it: all of it, a range, or a 304.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::{Instant, SystemTime},
};

use bytes::Bytes;
use http::{StatusCode, header};
use octelium_http::{Body, Headers, Response};

use super::{
    fields, freshness::Freshness, invalidation::Generation, key::Variant, share::Holder, status::push_decimal,
};

/// About what an entry takes apart from its texts, with its place in the store.
pub(super) const OVERHEAD_BYTES: usize = 1024;
/// The same for a header line.
const LINE_OVERHEAD_BYTES: usize = 24;

/// A stored response.
pub(super) struct Entry {
    pub status: StatusCode,
    /// See [`stored_headers`].
    pub headers: Headers,
    pub body: Bytes,
    pub freshness: Freshness,
    /// `Last-Modified`, or else `Date`.
    pub modified: Option<SystemTime>,
    pub variant: Variant,
    pub provenance: Provenance,
}

/// The request that fetched an entry. All of it is noted before the upstream is asked, so that a purge also covers the
/// responses that are on their way.
pub(super) struct Provenance {
    /// The decoded path, as the caller asked for it.
    pub path: Box<str>,
    /// What the plugin's `key` made; empty without one.
    pub custom_key: Arc<str>,
    /// How many of the Service's purges are known not to concern the entry.
    pub purges_passed: AtomicU64,
    pub generation: Generation,
    pub sent: Instant,
    pub holder: Holder,
}

/// The headers that are stored of a response that arrived at `now`.
pub(super) fn stored_headers(headers: &Headers, now: SystemTime) -> Headers {
    let mut stored = Headers::new();
    for (name, value) in headers.iter() {
        if !matches!(name, b"age" | b"content-length" | b"x-cache" | b"x-request-id" | b"proxy-authentication-info")
            && let Ok(name) = header::HeaderName::from_bytes(name)
        {
            stored.try_append(&name, value);
        }
    }
    if !stored.contains_key("date") {
        stored.try_append(&header::DATE, httpdate::fmt_http_date(now).as_bytes());
    }
    stored.shrink_to_fit();
    stored
}

impl Entry {
    pub fn new(
        status: StatusCode,
        headers: Headers,
        body: Bytes,
        (freshness, variant): (Freshness, Variant),
        provenance: Provenance,
    ) -> Self {
        let modified = fields::date(&headers, "last-modified").or_else(|| fields::date(&headers, "date"));
        Self { status, headers, body, freshness, modified, variant, provenance }
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        let lines = self.headers.iter().map(|(name, value)| name.len() + value.len() + LINE_OVERHEAD_BYTES);
        let Provenance { path, custom_key, .. } = &self.provenance;
        OVERHEAD_BYTES + lines.sum::<usize>() + self.variant.bytes() + self.body.len() + path.len() + custom_key.len()
    }

    /// Whether the upstream gave it this tag.
    pub fn has_tag(&self, tag: &str) -> bool {
        let lines = self.headers.get_all("cache-tag").chain(self.headers.get_all("surrogate-key"));
        lines.flat_map(|line| line.split(|byte| matches!(byte, b',' | b' ' | b'\t'))).any(|own| own == tag.as_bytes())
    }

    /// Whether a 304 is about this entry (RFC 9111 §4.3.4).
    pub fn is_validated_by(&self, headers: &Headers) -> bool {
        self.headers.get("etag").zip(headers.get("etag")).is_none_or(|(own, other)| fields::is_weak_match(own, other))
    }

    /// Its headers, updated by those of a 304. Headers that describe the stored bytes stay (RFC 9111 §3.2).
    pub fn updated_headers(&self, update: &Headers) -> Headers {
        let mut update = update.clone();
        update.retain(|name, _| {
            !matches!(name, b"content-length" | b"content-encoding" | b"content-range" | b"content-md5" | b"etag")
        });
        let mut headers = self.headers.clone();
        headers.retain(|name, _| name != b"date" && !update.contains_key(String::from_utf8_lossy(name)));
        headers.extend(&update);
        headers
    }

    /// The response to a request with this method and these headers.
    pub fn response(&self, method: &http::Method, request: &Headers, now: Instant) -> Response {
        let mut headers = self.headers.clone();
        headers.append_with(&header::AGE, |value| push_decimal(value, self.freshness.age(now).as_secs()));
        let mut response = Response::new(self.status);
        response.headers = headers;
        if method.is_safe() && self.status.is_success() && self.is_known_to(request) {
            response.status = StatusCode::NOT_MODIFIED;
            response.headers.retain(|name, _| !matches!(name, b"content-type" | b"content-encoding"));
        } else if method == http::Method::HEAD {
            response.headers.append(&header::CONTENT_LENGTH, &self.body.len().into());
        } else if let Some(range) = self.range(request).filter(|_| method == http::Method::GET) {
            let mut part = "*".to_owned();
            if range.is_empty() {
                response = Response::new(StatusCode::RANGE_NOT_SATISFIABLE);
            } else {
                part = format!("{}-{}", range.start, range.end - 1);
                response.status = StatusCode::PARTIAL_CONTENT;
                response.headers.retain(|name, _| !matches!(name, b"content-digest" | b"content-md5"));
                response.body = Body::full(self.body.slice(range));
            }
            response.headers.try_append(&header::CONTENT_RANGE, format!("bytes {part}/{}", self.body.len()).as_bytes());
        } else {
            response.body = Body::full(self.body.clone());
        }
        response
    }

    /// Whether the caller's validators say that it has this response (RFC 9111 §4.3.2).
    fn is_known_to(&self, request: &Headers) -> bool {
        if request.contains_key("if-none-match") {
            let own = self.headers.get_one("etag");
            let matches = |tag: &[u8]| tag == b"*" || own.is_some_and(|own| fields::is_weak_match(own, tag));
            return fields::list(request, "if-none-match").any(matches);
        }
        fields::date(request, "if-modified-since").zip(self.modified).is_some_and(|(since, modified)| modified <= since)
    }

    fn range(&self, request: &Headers) -> Option<std::ops::Range<usize>> {
        let range = request.get_one("range").filter(|_| self.status == StatusCode::OK && !self.body.is_empty())?;
        // `If-Range` takes strong validators only (RFC 9110 §13.1.5).
        let is_same = request.get_all("if-range").all(|validator| {
            if validator.starts_with(b"\"") {
                return self.headers.get_one("etag") == Some(validator);
            }
            self.headers.get_one("last-modified") == Some(validator)
                && self.modified < fields::date(&self.headers, "date")
        });
        fields::byte_range(range, self.body.len()).filter(|_| is_same)
    }
}
