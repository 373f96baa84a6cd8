//! Removes what must not cross the gateway: hop-by-hop headers, the platform's own credentials, and every spelling under
//! which a caller could pretend to be the gateway (RFC 9110 §7.6.1; `docs/src/life-of-a-request.md`).

use std::collections::HashSet;

use http::{StatusCode, header};
use octelium_http::{Headers, Response, normalized_name};
use octelium_tokens::browser::{self, HOST_COOKIE};
use smallvec::SmallVec;

use super::forwarded::is_forwarded;

/// The longest name that is compared whole. Of longer names only the beginning matters.
const NAME_BYTES: usize = 32;

/// The caller's headers that stay or go depending on the Service.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeptHeaders {
    /// The caller's `Authorization`.
    pub authorization: bool,
    /// `Forwarded`, `X-Forwarded-For` and the like, if they are spelled with hyphens.
    pub forwarded: bool,
}

/// Whether a header is removed from requests, whoever set it. `name` is spelled with hyphens.
fn is_removed_from_request(name: &[u8]) -> bool {
    // `Host`, `Content-Length` and `Expect`: the engine and `forward` set their own.
    match name.first() {
        Some(b'x') => is_reserved(name),
        Some(b'c') => matches!(name, b"content-length" | b"connection"),
        Some(b'e' | b'h') => matches!(name, b"expect" | b"host"),
        // CGI programs would take it for the setting `HTTP_PROXY` (CVE-2016-5385).
        Some(b'p') => name == b"proxy" || is_hop_by_hop(name),
        _ => is_hop_by_hop(name),
    }
}

/// Whether only a gateway may set this header.
fn is_reserved(name: &[u8]) -> bool {
    matches!(name, b"x-request-id" | b"x-forwarded-client-cert")
        || name.starts_with(b"x-octelium-")
        || name.starts_with(b"x-envoy-")
}

/// Whether a caller claims to be a gateway or a proxy by a header of this name. `keeps_forwarded`: whether upstreams
/// get the caller's own forwarded headers.
pub fn is_claim(name: &[u8], keeps_forwarded: impl FnOnce() -> bool) -> bool {
    if !matches!(name.first(), Some(b'x' | b'f')) {
        return false;
    }
    with_hyphens(name, |name, is_exact| is_reserved(name) || is_forwarded(name) && !(is_exact && keeps_forwarded()))
}

/// Whether a header is hop-by-hop, apart from `Connection` itself.
fn is_hop_by_hop(name: &[u8]) -> bool {
    match name.first() {
        Some(b'p') => matches!(name, b"proxy-connection" | b"proxy-authenticate" | b"proxy-authorization"),
        Some(b't') => matches!(name, b"te" | b"trailer" | b"transfer-encoding"),
        Some(b'k' | b'u') => matches!(name, b"keep-alive" | b"upgrade"),
        _ => false,
    }
}

/// Whether a header is removed from responses. `name` is spelled with hyphens.
fn is_removed_from_response(name: &[u8]) -> bool {
    match name.first() {
        Some(b'x') => name.starts_with(b"x-octelium-"),
        Some(b'c' | b's') => matches!(name, b"connection" | b"server"),
        _ => is_hop_by_hop(name),
    }
}

/// Edits a request's headers before they go to the upstream.
pub fn request(headers: &mut Headers, kept: KeptHeaders) {
    remove_connection_options(headers);
    remove_cookies(headers);
    remove(headers, |name, is_exact| {
        is_removed_from_request(name)
            || !kept.authorization && name == b"authorization"
            || !(kept.forwarded && is_exact) && is_forwarded(name)
    });
}

/// Edits a response's headers before they go to the caller. `Content-Length` stays: it is what HEAD asks for.
pub fn response(headers: &mut Headers) {
    remove_connection_options(headers);
    remove(headers, |name, _| is_removed_from_response(name));
}

/// The same for an upstream's response. A 426 keeps `Upgrade`, which tells the caller what to do (RFC 9110 §15.5.22).
pub fn upstream_response(Response { status, headers, .. }: &mut Response) {
    if *status != StatusCode::UPGRADE_REQUIRED {
        return response(headers);
    }
    remove_connection_options(headers);
    remove(headers, |name, _| name != b"upgrade" && is_removed_from_response(name));
}

/// Removes the headers for which `leaves` returns true. It gets the name with hyphens, and whether the name came that
/// way: to many upstreams `x_real_ip` is the same header as `x-real-ip`.
fn remove(headers: &mut Headers, leaves: impl Fn(&[u8], bool) -> bool) {
    if headers.has_nonstandard_names() {
        headers.retain(|name, _| !with_hyphens(name, &leaves));
    } else {
        headers.retain(|name, _| !leaves(name, true));
    }
}

/// Tests the spelling of a name with hyphens. `matches` is also told whether the name came that way.
fn with_hyphens(name: &[u8], matches: impl FnOnce(&[u8], bool) -> bool) -> bool {
    if name.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
        return matches(name, true);
    }
    let mut spelled = [0; NAME_BYTES];
    let length = name.len().min(NAME_BYTES);
    for (to, from) in spelled.iter_mut().zip(normalized_name(name)) {
        *to = from;
    }
    matches(&spelled[..length], false)
}

/// Removes what `Connection` names (RFC 9110 §7.6.1), before anything decides by it.
#[inline]
pub(crate) fn remove_connection_options(headers: &mut Headers) {
    if headers.contains_key("connection") {
        remove_named(headers);
    }
}

#[inline(never)]
fn remove_named(headers: &mut Headers) {
    // The usual values name no header.
    let is_plain = |value: &[u8]| matches!(value, b"keep-alive" | b"Keep-Alive" | b"close");
    if headers.get_all("connection").all(is_plain) {
        return;
    }
    let tokens = headers.get_all("connection").flat_map(|value| value.split(|byte| *byte == b','));
    let tokens = tokens.map(|name| name.trim_ascii().to_ascii_lowercase());
    // `Content-Length` stays, even if `Connection` names it: a response to HEAD needs it.
    let named =
        tokens.filter(|name| !matches!(&**name, b"close" | b"keep-alive" | b"upgrade" | b"content-length" | b""));
    let named: HashSet<Vec<u8>> = named.collect();
    headers.retain(|name, _| !named.contains(name));
}

/// Whether a cookie of this name belongs to the gateway.
pub(crate) fn is_own_cookie(name: &[u8]) -> bool {
    matches!(name, b"octelium_auth" | b"octelium_rt") || name.starts_with(HOST_COOKIE.as_bytes())
}

/// Removes the gateway's cookies. All other bytes of the header stay.
#[inline]
pub(crate) fn remove_cookies(headers: &mut Headers) {
    if headers.contains_key("cookie") {
        cut_cookies(headers);
    }
}

fn cut_cookies(headers: &mut Headers) {
    if !headers.get_all("cookie").flat_map(browser::cookies).any(|(name, ..)| is_own_cookie(name)) {
        return;
    }
    let lines: SmallVec<Vec<u8>, 2> = headers.get_all("cookie").map(without_ours).collect();
    headers.remove("cookie");
    for line in lines.iter().filter(|line| !line.is_empty()) {
        headers.append_with(&header::COOKIE, |value| value.extend_from_slice(line.trim_ascii_start()));
    }
}

fn without_ours(line: &[u8]) -> Vec<u8> {
    let kept = browser::cookies(line).filter(|(name, _, pair)| !is_own_cookie(name) && !pair.trim_ascii().is_empty());
    kept.map(|(.., pair)| pair).collect::<SmallVec<&[u8], 16>>().join(&b';')
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    fn map(lines: &[(&'static str, &'static str)]) -> Headers {
        let mut headers = Headers::new();
        for (name, value) in lines {
            headers.append(HeaderName::from_static(name), &http::HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        headers
    }

    fn names(headers: &Headers) -> Vec<&str> {
        let mut names: Vec<_> = headers.iter().map(|(name, _)| std::str::from_utf8(name).expect("ASCII")).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn identity_and_hop_by_hop_headers_do_not_reach_the_upstream() {
        let mut headers = map(&[
            ("x-octelium-auth", "t"),
            ("x_octelium_session_uid", "forged"),
            ("x.octelium.session.uid", "forged"),
            ("x-octelium-anything", "forged"),
            ("x-forwarded-for", "1.2.3.4"),
            ("x_forwarded_for", "1.2.3.4"),
            ("x.forwarded~for", "1.2.3.4"),
            ("proxy", "http://1.2.3.4"),
            ("x-real-ip", "1.2.3.4"),
            ("forwarded", "for=1.2.3.4"),
            ("x-envoy-internal", "true"),
            ("x-forwarded-client-cert", "c"),
            ("x-request-id", "r"),
            ("connection", "close, x-secret-hop"),
            ("x-secret-hop", "1"),
            ("te", "trailers"),
            ("transfer-encoding", "chunked"),
            ("content-length", "3"),
            ("authorization", "Bearer t"),
            ("accept", "*/*"),
            ("x-custom", "kept"),
        ]);
        request(&mut headers, KeptHeaders::default());
        assert_eq!(names(&headers), ["accept", "x-custom"]);
    }

    #[test]
    fn an_anonymous_service_gets_the_callers_authorization() {
        let mut headers = map(&[("authorization", "Basic x")]);
        request(&mut headers, KeptHeaders { authorization: true, forwarded: false });
        assert_eq!(headers.get("authorization"), Some(&b"Basic x"[..]));
    }

    /// Another spelling of what is kept would be a second voice.
    #[test]
    fn what_is_kept_of_where_a_request_came_from_is_spelled_with_hyphens() {
        let mut headers = map(&[
            ("x-forwarded-for", "192.0.2.1"),
            ("x_forwarded_for", "forged"),
            ("forwarded", "for=192.0.2.1"),
            ("x-forwarded-client-cert", "c"),
            ("x-envoy-peer", "p"),
        ]);
        request(&mut headers, KeptHeaders { authorization: false, forwarded: true });
        assert_eq!(names(&headers), ["forwarded", "x-forwarded-for"]);
    }

    #[test]
    fn only_the_gateways_cookies_vanish() {
        for (before, after) in [
            ("octelium_auth=t", None),
            ("octelium_auth=t; octelium_rt=r", None),
            ("a=1; octelium_auth=t; b=2", Some("a=1; b=2")),
            ("octelium_auth=t; a=1", Some("a=1")),
            ("octelium_auth=t;\t a=1", Some("a=1")),
            ("octelium_auth=t; ä=ö;\u{a0}b=1", Some("ä=ö;\u{a0}b=1")),
            ("a=1;octelium_rt=r", Some("a=1")),
            ("my_octelium_auth=1; x=\"a b\"", Some("my_octelium_auth=1; x=\"a b\"")),
            ("a=octelium_auth", Some("a=octelium_auth")),
        ] {
            let mut headers = map(&[("cookie", before)]);
            request(&mut headers, KeptHeaders::default());
            assert_eq!(headers.get("cookie"), after.map(str::as_bytes), "{before}");
        }
    }

    #[test]
    fn an_upstream_cannot_speak_for_the_gateway() {
        let mut headers =
            map(&[("x-octelium-decision", "forged"), ("server", "nginx"), ("keep-alive", "1"), ("etag", "e")]);
        response(&mut headers);
        assert_eq!(names(&headers), ["etag"]);
    }
}
