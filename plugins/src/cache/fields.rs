//! Parses the headers that caching depends on. Callers and upstreams write them, so what is unclear is read in the way
//! that reuses less.

use std::{ops::Range, time::SystemTime};

use octelium_http::Headers;

/// Larger numbers of seconds are taken as this one (RFC 9111 §1.2.2).
pub(super) const SECONDS_MAX: u64 = 1 << 31;

/// The directives of `Cache-Control`, of a request or a response (RFC 9111 §5.2, RFC 5861).
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the directive of its name")]
pub struct CacheControl {
    pub no_store: bool,
    pub no_cache: bool,
    pub private: bool,
    pub public: bool,
    pub must_revalidate: bool,
    pub proxy_revalidate: bool,
    pub only_if_cached: bool,
    pub max_age: Option<u64>,
    pub s_maxage: Option<u64>,
    pub max_stale: Option<u64>,
    pub min_fresh: Option<u64>,
    pub stale_while_revalidate: Option<u64>,
    pub stale_if_error: Option<u64>,
}

impl CacheControl {
    /// Parses all lines. Of two numbers the smaller counts, and an invalid one is 0.
    pub fn of(headers: &Headers) -> Self {
        let mut control = Self::default();
        if !headers.contains_key("cache-control") {
            control.no_cache = list(headers, "pragma").any(|member| member.eq_ignore_ascii_case(b"no-cache"));
        }
        for line in headers.get_all("cache-control") {
            members(line).for_each(|directive| control.add(directive));
            // A stray quote or semicolon must not hide a prohibition.
            for word in line.split(|byte| !byte.is_ascii_alphanumeric() && *byte != b'-') {
                control.no_store |= word.eq_ignore_ascii_case(b"no-store");
                control.no_cache |= word.eq_ignore_ascii_case(b"no-cache");
                control.private |= word.eq_ignore_ascii_case(b"private");
            }
        }
        control
    }

    fn add(&mut self, directive: &[u8]) {
        let (name, value) = split_once(directive, b'=').map_or((directive, None), |(name, value)| (name, Some(value)));
        let lower = |known: &mut Option<u64>, default: u64| {
            let seconds = value.map_or(default, |value| number(unquoted(value)).unwrap_or(0));
            *known = Some(known.unwrap_or(SECONDS_MAX).min(seconds));
        };
        match name.trim_ascii().to_ascii_lowercase().as_slice() {
            b"public" => self.public = true,
            b"must-revalidate" => self.must_revalidate = true,
            b"proxy-revalidate" => self.proxy_revalidate = true,
            b"only-if-cached" => self.only_if_cached = true,
            b"max-age" => lower(&mut self.max_age, 0),
            b"s-maxage" => lower(&mut self.s_maxage, 0),
            b"max-stale" => lower(&mut self.max_stale, SECONDS_MAX),
            b"min-fresh" => lower(&mut self.min_fresh, 0),
            b"stale-while-revalidate" => lower(&mut self.stale_while_revalidate, 0),
            b"stale-if-error" => lower(&mut self.stale_if_error, 0),
            _ => {}
        }
    }
}

/// The members of a list over all its lines (RFC 9110 §5.6.1).
pub(super) fn list<'h>(headers: &'h Headers, name: &'h str) -> impl Iterator<Item = &'h [u8]> {
    headers.get_all(name).flat_map(members)
}

fn members(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_separator = move |byte: &u8| {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = is_quoted && !is_escaped && *byte == b'\\';
        *byte == b',' && !is_quoted
    };
    line.split(is_separator).map(<[u8]>::trim_ascii).filter(|member| !member.is_empty())
}

fn split_once(text: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    memchr::memchr(separator, text).map(|at| (&text[..at], &text[at + 1..]))
}

fn unquoted(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(text)
}

/// A decimal number. One that is too large saturates.
pub(super) fn number(digits: &[u8]) -> Option<u64> {
    let add = |sum: u64, digit: &u8| sum.saturating_mul(10).saturating_add(u64::from(digit - b'0'));
    (!digits.is_empty() && digits.iter().all(u8::is_ascii_digit)).then(|| digits.iter().fold(0, add))
}

/// The date in the only header of this name.
pub(super) fn date(headers: &Headers, name: &str) -> Option<SystemTime> {
    httpdate::parse_http_date(std::str::from_utf8(headers.get_one(name)?).ok()?).ok()
}

pub(super) fn has_validator(headers: &Headers) -> bool {
    headers.contains_key("etag") || headers.contains_key("last-modified")
}

/// Whether two entity tags are the same, weak or not (RFC 9110 §8.8.3.2).
pub(super) fn is_weak_match(one: &[u8], other: &[u8]) -> bool {
    one.strip_prefix(b"W/").unwrap_or(one) == other.strip_prefix(b"W/").unwrap_or(other)
}

/// Whether `Accept` or `Content-Type` names an event stream or gRPC.
pub(super) fn names_stream(headers: &Headers, name: &str) -> bool {
    list(headers, name).any(|media_type| {
        let begins = |with: &[u8]| media_type.get(..with.len()).is_some_and(|start| start.eq_ignore_ascii_case(with));
        begins(b"text/event-stream") || begins(b"application/grpc")
    })
}

/// The part of a body of `length` bytes that `Range` asks for; empty if it can't be satisfied. `None`: the header is
/// ignored, as it is invalid or has several ranges (RFC 9110 §14.2).
pub fn byte_range(value: &[u8], length: usize) -> Option<Range<usize>> {
    let (_, range) = split_once(value, b'=').filter(|(unit, _)| unit.eq_ignore_ascii_case(b"bytes"))?;
    let position = |digits| number(digits).map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    match split_once(range, b'-')? {
        (b"", suffix) => Some(length.saturating_sub(position(suffix)?)..length),
        (first, b"") => Some(position(first)?.min(length)..length),
        (first, last) => {
            let (first, last) = (position(first)?, position(last)?);
            (first <= last).then(|| first.min(length)..last.saturating_add(1).min(length))
        }
    }
}
