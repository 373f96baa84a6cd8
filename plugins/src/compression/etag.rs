//! Entity tags of compressed responses.
//!
//! A strong tag promises the same bytes (RFC 9110 §8.8.3.3), and a weak one never passes `If-Match`. So a compressed
//! response gets a strong tag of its own, the upstream's with a suffix, which is removed from the conditions of requests.
//! The suffix names the gateway: Apache and Caddy append a plain `-gzip` themselves, and need it back.

use http::{HeaderName, Method, StatusCode, header};
use octelium_http::{Headers, Response};

use super::Coding;

/// The conditions of WebDAV (RFC 4918 §10.4).
const IF: HeaderName = HeaderName::from_static("if");

fn suffix(coding: Coding) -> String {
    format!("-octelium-{}", coding.name())
}

/// The tag of the compressed response; `None` if it stays as it is, because it is weak.
fn encoded(tag: &[u8], coding: Coding) -> Option<Vec<u8>> {
    // Some upstreams leave out the quotes.
    let (start, quote) = tag.split_at(tag.len() - usize::from(tag.ends_with(b"\"")));
    (!tag.starts_with(b"W/")).then(|| [start, suffix(coding).as_bytes(), quote].concat())
}

/// Gives a response the tag of its compressed form.
pub(super) fn encode(headers: &mut Headers, coding: Coding) {
    if let Some(tag) = headers.get("etag").and_then(|tag| encoded(tag, coding)) {
        headers.remove(header::ETAG);
        headers.try_append(&header::ETAG, &tag);
    }
}

/// Removes the suffixes of these codings from a header. Returns its former value, if that had any.
#[cold]
fn decode(request: &mut Headers, name: &HeaderName, codings: &[Coding]) -> Option<Vec<u8>> {
    let sent = request.get_all(name.as_str()).collect::<Vec<_>>().join(&b',');
    let mut value = sent.clone();
    for suffix in codings.iter().copied().map(suffix) {
        let (mut rest, mut decoded) = (&value[..], Vec::new());
        while let Some(at) = memchr::memmem::find(rest, suffix.as_bytes()) {
            decoded.extend_from_slice(&rest[..at]);
            rest = &rest[at + suffix.len()..];
        }
        decoded.extend_from_slice(rest);
        value = decoded;
    }
    (value != sent).then(|| {
        request.remove(name);
        request.try_append(name, &value);
        sent
    })
}

/// The `If-None-Match` of a caller that has a compressed response, and its coding.
#[derive(Debug, Default)]
pub struct KnownTags(Option<Box<(Vec<u8>, Coding)>>);

impl KnownTags {
    /// Turns the tags in a request's conditions into the upstream's. `coding`: what its response would be compressed with.
    ///
    /// `If-Range` stays, and so never matches: ranges aren't compressed, and don't continue a response that was.
    #[inline]
    pub fn decode(&mut self, method: &Method, coding: Option<Coding>, request: &mut Headers) {
        // Also without `coding`: another configuration may have compressed the response that the caller read.
        if request.contains_key("if-match") {
            decode(request, &header::IF_MATCH, &Coding::ALL);
        }
        if request.contains_key("if") {
            decode(request, &IF, &Coding::ALL);
        }
        if request.contains_key("if-none-match") {
            self.decode_none_match(method, coding, request);
        }
    }

    fn decode_none_match(&mut self, method: &Method, coding: Option<Coding>, request: &mut Headers) {
        if !method.is_safe() {
            decode(request, &header::IF_NONE_MATCH, &Coding::ALL);
        // A 304 must not confirm a coding that this caller doesn't get: a cache in between asks with all its tags.
        } else if let Some(coding) = coding
            && let Some(sent) = decode(request, &header::IF_NONE_MATCH, &[coding])
        {
            self.0 = Some(Box::new((sent, coding)));
        }
    }

    /// Has a 304 name the response that the caller has.
    pub fn confirm(&self, response: &mut Response) {
        if let Some((sent, coding)) = self.0.as_deref().filter(|_| response.status == StatusCode::NOT_MODIFIED)
            && let Some(tag) = response.headers.get("etag").and_then(|tag| encoded(tag, *coding))
            && memchr::memmem::find(sent, &tag).is_some()
        {
            encode(&mut response.headers, *coding);
        }
    }
}
