//! Checks a request's head as strictly as over HTTP/1.1, and hands it on as it would look there.
//!
//! What HTTP/2 itself forbids was refused before, with a reset (`fields.rs`).

use http::header::{COOKIE, HOST};
use http::{Method, StatusCode};
use octelium_http::Headers;
use octelium_http1::MalformedRequest;
use octelium_http1::shared::{check_method, check_target, decimal, host};

use crate::Limits;
use crate::fields::Fields;

/// A request as far as its head tells. Its headers have one `host` and at most one `cookie`.
#[derive(Debug)]
pub(super) struct RequestHead {
    pub(super) method: Method,
    pub(super) host: String,
    pub(super) target: String,
    pub(super) headers: Headers,
    /// Bytes of the body.
    pub(super) length: Option<u64>,
    pub(super) expects_continue: bool,
}

fn reject(status: StatusCode, reason: &'static str) -> MalformedRequest {
    MalformedRequest { status, reason }
}

fn bad_request(reason: &'static str) -> MalformedRequest {
    reject(StatusCode::BAD_REQUEST, reason)
}

pub(super) fn check(fields: Fields, limits: &Limits) -> Result<RequestHead, MalformedRequest> {
    let has_authority = fields.has_authority();
    let Fields { mut headers, method, default_port, path, cookies, is_too_long, .. } = fields;
    if is_too_long {
        return Err(reject(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "header list is too long"));
    }
    // It has no meaning once a connection is HTTP/2, and isn't for anybody behind it.
    if headers.contains_key("http2-settings") {
        return Err(bad_request("http2-settings within HTTP/2"));
    }
    // Each cookie may be a field of its own for the sake of compression (RFC 9113 §8.2.3).
    if cookies > 1 {
        let joined = headers.get_all("cookie").collect::<Vec<_>>().join(&b"; "[..]);
        headers.remove(COOKIE);
        headers.append_valid(COOKIE.as_ref(), &joined);
    }
    if headers.len() - usize::from(has_authority) > limits.headers_max {
        return Err(reject(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "too many headers"));
    }
    let method = method.ok_or(bad_request("method is not a token"))?;
    check_method(&method)?;
    let default_port = default_port.ok_or(bad_request("scheme is neither http nor https"))?;
    let host = one_host(&mut headers, has_authority, default_port)?;
    let target = target(path, &method, limits)?;
    Ok(RequestHead {
        length: length(&headers)?,
        expects_continue: expects_continue(&headers)?,
        method,
        host,
        target,
        headers,
    })
}

/// Leaves one `host` line, and returns its name. `:authority` and `host` must agree if both are there.
fn one_host(headers: &mut Headers, has_authority: bool, default_port: u16) -> Result<String, MalformedRequest> {
    let mut lines = headers.get_all("host");
    let (first, second) = (lines.next().ok_or(bad_request("host is missing"))?, lines.next());
    if second.is_some() && (!has_authority || lines.next().is_some()) {
        return Err(bad_request("several host headers"));
    }
    drop(lines);
    let malformed = if has_authority { "authority is malformed" } else { "host is malformed" };
    let named = host::split(first).ok_or(bad_request(malformed))?;
    let name = host::normal(named.0);
    if let Some(header) = second {
        if !host::same(host::split(header).ok_or(bad_request("host is malformed"))?, named, default_port) {
            return Err(bad_request("host disagrees with the authority"));
        }
        let header = header.to_vec();
        headers.remove(HOST);
        headers.append_valid(HOST.as_ref(), &header);
    }
    Ok(name)
}

/// Path and query.
fn target(path: Vec<u8>, method: &Method, limits: &Limits) -> Result<String, MalformedRequest> {
    if path.len() > limits.target_bytes_max {
        return Err(reject(StatusCode::URI_TOO_LONG, "path is too long"));
    }
    if path == b"*" && method != Method::OPTIONS {
        return Err(bad_request("path does not begin with a slash"));
    }
    check_target(&path)?;
    String::from_utf8(path).map_err(|_| bad_request("path is not ASCII"))
}

fn length(headers: &Headers) -> Result<Option<u64>, MalformedRequest> {
    let mut lengths = headers.get_all("content-length");
    let Some(length) = lengths.next() else { return Ok(None) };
    if lengths.next().is_some() {
        return Err(bad_request("several content-length headers"));
    }
    decimal(length).map(Some).ok_or(bad_request("content-length is not one number"))
}

fn expects_continue(headers: &Headers) -> Result<bool, MalformedRequest> {
    let mut expectations = headers.get_all("expect");
    let Some(value) = expectations.next() else { return Ok(false) };
    if expectations.next().is_some() || !value.eq_ignore_ascii_case(b"100-continue") {
        return Err(reject(StatusCode::EXPECTATION_FAILED, "expectation other than 100-continue"));
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hpack::Field;

    type Lines = &'static [(&'static str, &'static str)];

    /// Checks a request for `uri`, which has an authority if it has a scheme.
    fn checked(method: &str, uri: &str, headers: Lines) -> Result<RequestHead, MalformedRequest> {
        let (scheme, rest) = uri.split_once("://").unwrap_or(("http", uri));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(0));
        let pseudo = [(":method", method), (":scheme", scheme), (":authority", authority), (":path", path)];
        let mut fields = Fields::default();
        for (name, value) in pseudo.iter().filter(|(_, value)| !value.is_empty()).chain(headers) {
            fields.push(Field::new(name.as_bytes(), value.as_bytes()), 64 << 10).unwrap();
        }
        assert!(fields.is_request());
        check(fields, &Limits::default())
    }

    #[test]
    fn a_request_looks_as_over_http1() {
        let cases: [(&str, &str, Lines, &str, &[&str]); 8] = [
            ("GET", "https://a.test/x?y=1", &[], "/x?y=1", &["host: a.test"]),
            ("GET", "https://a.test/`?q=up{job=\"x\"}<>", &[], "/`?q=up{job=\"x\"}<>", &["host: a.test"]),
            ("GET", "https://a.test/", &[("host", "A.test:443")], "/", &["host: A.test:443"]),
            ("GET", "https://a.test/", &[("x", " y z\t"), ("e", " ")], "/", &["host: a.test", "x: y z", "e: "]),
            ("GET", "/x", &[("host", "a.test:80")], "/x", &["host: a.test:80"]),
            ("GET", "http://[::1]:80/x", &[("host", "[::1]")], "/x", &["host: [::1]"]),
            ("OPTIONS", "*", &[("host", "a.test")], "*", &["host: a.test"]),
            (
                "POST",
                "https://a.test/",
                &[("cookie", "a=1"), ("x", "y"), ("cookie", "b=2"), ("cookie", "c=3")],
                "/",
                &["host: a.test", "x: y", "cookie: a=1; b=2; c=3"],
            ),
        ];
        for (method, uri, headers, target, expected) in cases {
            let head = checked(method, uri, headers).unwrap();
            assert_eq!(head.target, target, "{uri}");
            let found =
                head.headers.iter().map(|(name, value)| format!("{}: {}", name.escape_ascii(), value.escape_ascii()));
            assert_eq!(found.collect::<Vec<_>>(), expected, "{uri}");
        }
    }

    #[test]
    fn many_cookies_are_one_header() {
        let headers = checked("GET", "https://a.test/", &[("cookie", "name=value"); 300]).unwrap().headers;
        assert_eq!((headers.len(), headers.get("cookie").unwrap().len()), (2, 300 * 12 - 2));
    }

    #[test]
    fn what_has_two_readings_is_refused() {
        let long = format!("https://a.test/{}", "a".repeat(9000));
        let cases: [(&str, &str, Lines, u16, &str); 22] = [
            ("GET", "/x", &[], 400, "host is missing"),
            ("GET", "https://user@a.test/x", &[], 400, "authority is malformed"),
            ("GET", "https://a.test:/x", &[], 400, "authority is malformed"),
            ("GET", "https://a.test/x", &[("host", "b.test")], 400, "host disagrees with the authority"),
            ("GET", "https://a.test/x", &[("host", "a.test:80")], 400, "host disagrees with the authority"),
            ("GET", "https://a.test/x", &[("host", "a.test"), ("host", "a.test")], 400, "several host headers"),
            ("GET", "https://a.test/x", &[("host", "a b")], 400, "host is malformed"),
            ("GET", "ftp://a.test/x", &[], 400, "scheme is neither http nor https"),
            ("GET", "*", &[("host", "a.test")], 400, "path does not begin with a slash"),
            ("GET", &long, &[], 414, "path is too long"),
            ("GET", "https://a.test/x?y#z", &[], 400, "target has a fragment"),
            ("TRACE", "https://a.test/", &[], 501, "TRACE is not supported"),
            ("G T", "https://a.test/", &[], 400, "method is not a token"),
            ("GET", "https://a.test/a b", &[], 400, "target has a byte that is not printable ASCII"),
            ("GET", "https://a.test/", &[("x", "y"); 120], 431, "too many headers"),
            ("GET", "https://a.test/", &[("http2-settings", "AAMAAABk")], 400, "http2-settings within HTTP/2"),
            ("POST", "https://a.test/", &[("content-length", "+1")], 400, "content-length is not one number"),
            ("POST", "https://a.test/", &[("content-length", "1, 1")], 400, "content-length is not one number"),
            (
                "POST",
                "https://a.test/",
                &[("content-length", "1"), ("content-length", "1")],
                400,
                "several content-length headers",
            ),
            ("POST", "https://a.test/", &[("expect", "wonders")], 417, "expectation other than 100-continue"),
            (
                "POST",
                "https://a.test/",
                &[("expect", "100-continue"), ("expect", "100-continue")],
                417,
                "expectation other than 100-continue",
            ),
            ("GET", "https://a.test/\u{e9}", &[], 400, "target has a byte that is not printable ASCII"),
        ];
        for (method, uri, headers, status, reason) in cases {
            let refused = checked(method, uri, headers).unwrap_err();
            assert_eq!((refused.status.as_u16(), refused.reason), (status, reason), "{method} {uri} {headers:?}");
        }
    }
}
