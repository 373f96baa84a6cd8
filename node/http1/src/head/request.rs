//! A request's head: from scanned bytes to method, target and headers, or to the status that refuses it.

use http::{Method, StatusCode, Version};
use memchr::{memchr, memrchr};

use super::framing::{self, BodyLength, FramingError};
use super::known_headers::KnownHeaders;
use super::{HEADERS_CAP, HeadError, header_slots, host, plain_line};
use crate::limits::Limits;
use crate::server::MalformedRequest;
use octelium_http::Headers;

/// A request as far as its head tells.
#[derive(Debug)]
pub(crate) struct RequestHead {
    pub(crate) method: Method,
    /// As [`host::normal`] returns it; empty if there is none (HTTP/1.0).
    pub(crate) host: String,
    /// Path and query, or `*`.
    pub(crate) target: String,
    pub(crate) version: Version,
    pub(crate) headers: Headers,
    pub(crate) body_length: BodyLength,
    pub(crate) keep_alive: bool,
    pub(crate) expects_continue: bool,
    pub(crate) wants_websocket: bool,
}

impl From<HeadError> for MalformedRequest {
    fn from(error: HeadError) -> Self {
        match error {
            HeadError::FirstLineTooLong => reject(StatusCode::URI_TOO_LONG, "request line is too long"),
            HeadError::TooLong => reject(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "head is too long"),
            HeadError::Malformed(reason) => bad_request(reason),
        }
    }
}

fn reject(status: StatusCode, reason: &'static str) -> MalformedRequest {
    MalformedRequest { status, reason }
}

fn bad_request(reason: &'static str) -> MalformedRequest {
    reject(StatusCode::BAD_REQUEST, reason)
}

/// Parses a complete, ordinary head at the beginning of `bytes`, and returns it with its length. Everything else,
/// malformed heads too, gives `None` and is left to the scan.
pub(crate) fn parse_fast(bytes: &[u8], limits: &Limits) -> Option<(usize, Result<RequestHead, MalformedRequest>)> {
    let bytes = &bytes[..bytes.len().min(limits.head_bytes_max)];
    let first = plain_line(bytes).filter(|line| line.len() <= limits.request_line_bytes_max)?;
    let words = first.strip_suffix(b" HTTP/1.1")?;
    let (method, target) = words.split_at(words.iter().position(|byte| *byte == b' ')?);
    let line = RequestLine::new(method, str::from_utf8(&target[1..]).ok()?, Version::HTTP_11).ok()?;
    let (length, headers) = Headers::of_plain_head(bytes, first.len() + 2, limits.headers_max.min(HEADERS_CAP))?;
    Some((length, line.with_headers(headers)))
}

/// Parses a head that the scan has accepted, final empty line included.
pub(crate) fn parse(head: &[u8], headers_max: usize) -> Result<RequestHead, MalformedRequest> {
    let line = RequestLine::split(head)?;
    let mut slots = header_slots();
    let mut parsed = httparse::Request::new(&mut []);
    match parsed.parse_with_uninit_headers(head, &mut slots[..headers_max.min(HEADERS_CAP)]) {
        Ok(httparse::Status::Complete(length)) if length == head.len() => {}
        Ok(_) => return Err(bad_request("head ends elsewhere")),
        Err(httparse::Error::TooManyHeaders) => {
            return Err(reject(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "too many headers"));
        }
        Err(httparse::Error::HeaderName) => return Err(bad_request("header name")),
        Err(httparse::Error::HeaderValue) => return Err(bad_request("header value")),
        Err(_) => return Err(bad_request("head is malformed")),
    }
    line.with_headers(Headers::of_head(head, parsed.headers))
}

struct RequestLine<'a> {
    method: Method,
    target: &'a str,
    version: Version,
}

impl<'a> RequestLine<'a> {
    fn split(head: &'a [u8]) -> Result<Self, MalformedRequest> {
        let line = &head[..memchr(b'\r', head).unwrap_or(head.len())];
        let (Some(first), Some(last)) = (memchr(b' ', line), memrchr(b' ', line)) else {
            return Err(bad_request("request line has no spaces"));
        };
        if first == last {
            return Err(bad_request("request line without version"));
        }
        let (method, target, version) = (&line[..first], &line[first + 1..last], &line[last + 1..]);
        let version = match version {
            b"HTTP/1.1" => Version::HTTP_11,
            b"HTTP/1.0" => Version::HTTP_10,
            [b'H', b'T', b'T', b'P', b'/', major, b'.', minor] if major.is_ascii_digit() && minor.is_ascii_digit() => {
                return Err(reject(StatusCode::HTTP_VERSION_NOT_SUPPORTED, "version is not supported"));
            }
            _ => return Err(bad_request("version is malformed")),
        };
        let target = std::str::from_utf8(target).map_err(|_| bad_request(INVISIBLE_BYTE))?;
        Self::new(method, target, version)
    }

    fn new(method: &[u8], target: &'a str, version: Version) -> Result<Self, MalformedRequest> {
        let method = Method::from_bytes(method).map_err(|_| bad_request("method is not a token"))?;
        check_method(&method)?;
        check_target(target.as_bytes())?;
        Ok(Self { method, target, version })
    }

    fn with_headers(self, headers: Headers) -> Result<RequestHead, MalformedRequest> {
        let Self { method, target, version } = self;
        let known = KnownHeaders::of(&headers);
        let host = host_header(&known, version)?;
        let body_length = framing::body_length(&known, version).map_err(|error| match error {
            FramingError::Ambiguous(reason) => bad_request(reason),
            FramingError::Coding(reason) => reject(StatusCode::NOT_IMPLEMENTED, reason),
        })?;
        let target = path_and_query(target, &method, host)?;
        let host = host.map(|(host, _)| host::normal(host)).unwrap_or_default();
        let keep_alive = known.keeps_alive(version);
        let expects_continue = expects_continue(&known, version)?;
        let wants_websocket = wants_websocket(&known, &method, version, body_length);
        Ok(RequestHead {
            method,
            host,
            target,
            version,
            headers,
            body_length,
            keep_alive,
            expects_continue,
            wants_websocket,
        })
    }
}

/// Refuses methods that aren't served. Lower-case letters are refused because some upstreams take `delete` for
/// `DELETE`, which a rule about `DELETE` wouldn't see.
#[inline]
pub fn check_method(method: &Method) -> Result<(), MalformedRequest> {
    if matches!(*method, Method::GET | Method::POST) {
        return Ok(());
    }
    if method == Method::CONNECT {
        return Err(reject(StatusCode::NOT_IMPLEMENTED, "CONNECT is not supported"));
    }
    // TRACE echoes the request, including the credential that the gateway adds.
    if method == Method::TRACE || method.as_str() == "TRACK" {
        return Err(reject(StatusCode::NOT_IMPLEMENTED, "TRACE is not supported"));
    }
    if method.as_str().bytes().any(|byte| byte.is_ascii_lowercase()) {
        return Err(bad_request("method has a lower-case letter"));
    }
    Ok(())
}

/// Refuses a target that isn't printable ASCII, or has a fragment.
#[inline]
pub fn check_target(target: &[u8]) -> Result<(), MalformedRequest> {
    let classes = target.iter().fold(0, |classes, byte| classes | CLASSES[usize::from(*byte)]);
    if target.is_empty() || classes & INVISIBLE != 0 {
        return Err(bad_request(INVISIBLE_BYTE));
    }
    if classes & FRAGMENT != 0 {
        return Err(bad_request("target has a fragment"));
    }
    Ok(())
}

fn host_header<'a>(
    known: &KnownHeaders<'a>,
    version: Version,
) -> Result<Option<(&'a str, Option<u16>)>, MalformedRequest> {
    match known.host.value {
        None if version == Version::HTTP_10 => Ok(None),
        None => Err(bad_request("host is missing")),
        Some(_) if known.host.is_repeated => Err(bad_request("several host headers")),
        Some(value) => host::split(value).map(Some).ok_or(bad_request("host is malformed")),
    }
}

fn expects_continue(known: &KnownHeaders<'_>, version: Version) -> Result<bool, MalformedRequest> {
    match known.expect.value {
        // HTTP/1.0 has no expectations (RFC 9110 §10.1.1).
        Some(value) if version == Version::HTTP_11 => {
            if known.expect.is_repeated || !value.eq_ignore_ascii_case(b"100-continue") {
                return Err(reject(StatusCode::EXPECTATION_FAILED, "expectation other than 100-continue"));
            }
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Any other protocol in `Upgrade` is an offer that needn't be taken (RFC 9110 §7.8): such a request is served as HTTP.
fn wants_websocket(known: &KnownHeaders<'_>, method: &Method, version: Version, body_length: BodyLength) -> bool {
    known.names_upgrade
        && known.upgrade.value.is_some_and(|value| value.eq_ignore_ascii_case(b"websocket"))
        && !known.upgrade.is_repeated
        && method == Method::GET
        && version == Version::HTTP_11
        && matches!(body_length, BodyLength::Unspecified | BodyLength::Exact(0))
}

/// The protocol other than WebSocket to which the handler may switch the connection of this request.
#[inline]
pub fn offered_upgrade(headers: &Headers, version: Version, has_body: bool) -> Option<&[u8]> {
    other_protocol(headers)
        .filter(|_| version == Version::HTTP_11 && !has_body && KnownHeaders::of(headers).names_upgrade)
}

/// The one protocol in `Upgrade`, unless it is WebSocket, or would carry HTTP's own requests past all rules.
#[inline]
pub(crate) fn other_protocol(headers: &Headers) -> Option<&[u8]> {
    let protocol = headers.get_one("upgrade")?;
    let is_one = (1..=64).contains(&protocol.len())
        && protocol.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-._+/".contains(byte));
    let has = |part: &str| protocol.windows(part.len()).any(|text| text.eq_ignore_ascii_case(part.as_bytes()));
    let begins = |name: &str| protocol.get(..name.len()).is_some_and(|text| text.eq_ignore_ascii_case(name.as_bytes()));
    // Some servers only search the value for `h2c`.
    (is_one && !has("h2c") && !["websocket", "h2", "http", "tls"].into_iter().any(begins)).then_some(protocol)
}

fn path_and_query(
    target: &str,
    method: &Method,
    host: Option<(&str, Option<u16>)>,
) -> Result<String, MalformedRequest> {
    if target.starts_with('/') || target == "*" && method == Method::OPTIONS {
        return Ok(target.to_owned());
    }
    let target = absolute(target, host)?;
    Ok(match (target.as_str(), method) {
        // A proxy's client has no other way to ask about the server itself (RFC 9112 §3.2.4).
        ("", &Method::OPTIONS) => "*".to_owned(),
        ("", _) => "/".to_owned(),
        _ => target,
    })
}

const NOT_ABSOLUTE: &str = "target is neither a path nor an http URI";
const INVISIBLE_BYTE: &str = "target has a byte that is not printable ASCII";

/// Classes of bytes that a target must not have. Other bytes that no URI may have (RFC 3986 §2) are accepted, because
/// curl and others send them unescaped.
const INVISIBLE: u8 = 1;
const FRAGMENT: u8 = 2;

const CLASSES: [u8; 256] = {
    let mut classes = [INVISIBLE; 256];
    let mut byte = b'!';
    while byte <= b'~' {
        classes[byte as usize] = if byte == b'#' { FRAGMENT } else { 0 };
        byte += 1;
    }
    classes
};

/// The path and query of an absolute target; empty if it has none.
fn absolute(target: &str, host: Option<(&str, Option<u16>)>) -> Result<String, MalformedRequest> {
    let (scheme, rest) = target.split_once("://").ok_or(bad_request(NOT_ABSOLUTE))?;
    let default_port = match scheme {
        _ if scheme.eq_ignore_ascii_case("http") => 80,
        _ if scheme.eq_ignore_ascii_case("https") => 443,
        _ => return Err(bad_request(NOT_ABSOLUTE)),
    };
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let named = host::split(authority.as_bytes()).ok_or(bad_request("target's host is malformed"))?;
    // Without a `Host` to compare with (HTTP/1.0), the target alone would decide which Service is meant.
    let Some(host) = host else { return Err(bad_request("host is missing")) };
    if !host::same(host, named, default_port) {
        return Err(bad_request("host disagrees with the target"));
    }
    Ok(if path.starts_with('?') { format!("/{path}") } else { path.to_owned() })
}
