//! A request's head as it goes to an upstream.

use std::borrow::Cow;

use http::Method;
use octelium_http::{HeaderKind, Request};
use octelium_http1::SendError;
use octelium_http1::shared::{check_target, host};

use crate::hpack::BlockWriter;

/// Servers that are built on the crate `http` accept these characters only escaped. To others both forms are the same.
const ESCAPED: [(char, &str); 4] = [('"', "%22"), ('<', "%3C"), ('>', "%3E"), ('`', "%60")];

/// A request that can be sent.
pub(super) struct RequestHead<'a> {
    pub(super) request: &'a Request,
    is_https: bool,
    authority: &'a [u8],
    path: Cow<'a, str>,
}

impl<'a> RequestHead<'a> {
    pub(super) fn new(request: &'a Request, is_https: bool) -> Result<Self, SendError> {
        if request.method == Method::CONNECT {
            return Err(SendError::Framing("CONNECT is not supported"));
        }
        let authority = request.headers.get_one("host").ok_or(SendError::Framing("not exactly one host header"))?;
        host::split(authority).ok_or(SendError::Framing("host"))?;
        let mut path = Cow::Borrowed(&*request.target);
        if !path.starts_with('/') && path != "*" {
            path = format!("/{path}").into();
        }
        check_target(path.as_bytes()).map_err(|_| SendError::Framing("request target"))?;
        if path.bytes().fold(false, |found, byte| found | ESCAPED.iter().any(|(sign, _)| *sign as u8 == byte)) {
            path = ESCAPED.into_iter().fold(path, |path, (sign, escaped)| path.replace(sign, escaped).into());
        }
        Ok(Self { request, is_https, authority, path })
    }

    /// Writes the head of a request whose body has this length.
    pub(super) fn write(&self, block: &mut BlockWriter<'_>, length: Option<u64>) {
        let Request { method, headers, interims, .. } = self.request;
        block.method_and_scheme(method, self.is_https);
        block.field(b":authority", self.authority);
        block.field(b":path", self.path.as_bytes());
        let lines = headers.marked_lines().filter(|(kind, name, ..)| *kind == HeaderKind::Other && *name != b"te");
        for (_, name, value, is_sensitive) in lines {
            if is_sensitive { block.secret_field(name, value) } else { block.field(name, value) }
        }
        // HTTP/2 allows no other value (RFC 9113 §8.2.2).
        if headers.get("te").is_some_and(|te| te.eq_ignore_ascii_case(b"trailers")) {
            block.field(b"te", b"trailers");
        }
        if interims.expects_continue() {
            block.field(b"expect", b"100-continue");
        }
        let is_usual = matches!(*method, Method::POST | Method::PUT | Method::PATCH);
        if let Some(length) = length.filter(|length| *length > 0 || is_usual) {
            block.content_length(length);
        }
    }
}
