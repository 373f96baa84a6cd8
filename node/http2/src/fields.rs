//! Sorts the fields of a header block into pseudo-headers and headers, and tells whether they form a message (RFC 9113 §8.2
//! and §8.3).

use http::{Method, StatusCode, header::HOST};
use octelium_http::{HeaderKind, Headers};
use octelium_http1::shared::decimal;

use crate::error::ConnectionError;
use crate::flood_guard::Flood;
use crate::hpack::{FIELD_OVERHEAD, Field, trim_blanks};
use crate::limits::HEADER_LIST_SLACK;

const METHOD: u8 = 1;
const SCHEME: u8 = 2;
const AUTHORITY: u8 = 4;
const PATH: u8 = 8;
const STATUS: u8 = 16;
/// Any other, such as `:protocol` of an extended CONNECT (RFC 8441), which the gateway doesn't offer.
const UNKNOWN: u8 = 32;

/// Clients send each cookie as a field of its own. This many of them count as the one header that they become.
const JOINED_COOKIES_MAX: usize = 1000;

/// A decoded header block.
#[derive(Default)]
pub(crate) struct Fields {
    /// `:authority` is the first `host` line.
    pub(crate) headers: Headers,
    /// `None` also if it isn't a token.
    pub(crate) method: Option<Method>,
    /// The default port of the scheme; `None` if that is neither `http` nor `https`.
    pub(crate) default_port: Option<u16>,
    pub(crate) path: Vec<u8>,
    pub(crate) status: Option<StatusCode>,
    /// The first `content-length`, if it is a number.
    pub(crate) length: Option<u64>,
    pub(crate) cookies: usize,
    /// Whether the list exceeds its limit. Later fields aren't kept.
    pub(crate) is_too_long: bool,
    /// The pseudo-headers that were seen.
    pseudo: u8,
    has_headers: bool,
    is_malformed: bool,
    /// The size of the list (RFC 9113 §6.5.2).
    pub(crate) bytes: usize,
}

impl Fields {
    /// Adds a field as the decoder returns it.
    #[inline]
    pub(crate) fn push(&mut self, field: Field<'_>, bytes_max: usize) -> Result<(), ConnectionError> {
        let Field { name, value, .. } = field;
        self.cookies += usize::from(name == b"cookie");
        let is_joined = (2..=JOINED_COOKIES_MAX).contains(&self.cookies) && name == b"cookie";
        self.bytes += value.len() + if is_joined { "; ".len() } else { name.len() + FIELD_OVERHEAD };
        if self.bytes > bytes_max {
            self.is_too_long = true;
            return if self.bytes > HEADER_LIST_SLACK * bytes_max { Err(Flood::HeaderBlock.into()) } else { Ok(()) };
        }
        match name.strip_prefix(b":") {
            _ if !field.is_valid() => self.is_malformed = true,
            Some(name) => self.push_pseudo(name, value),
            None => self.push_header(name, value),
        }
        Ok(())
    }

    fn push_header(&mut self, name: &[u8], value: &[u8]) {
        self.has_headers = true;
        // RFC 9113 §8.2.1 forbids blanks at the ends, but curl and grpc-go send them. HTTP/1.1 drops them too.
        let value = trim_blanks(value);
        match self.headers.append_valid(name, value) {
            HeaderKind::ContentLength => self.length = self.length.or(decimal(value)),
            HeaderKind::Other => self.is_malformed |= name == b"te" && !value.eq_ignore_ascii_case(b"trailers"),
            kind => self.is_malformed |= kind.is_per_connection(),
        }
    }

    fn push_pseudo(&mut self, name: &[u8], value: &[u8]) {
        let which = match name {
            b"method" => {
                self.method = Method::from_bytes(value).ok();
                METHOD
            }
            b"scheme" => {
                let is = |scheme: &[u8]| value == scheme || value.eq_ignore_ascii_case(scheme);
                self.default_port = if is(b"https") { Some(443) } else { is(b"http").then_some(80) };
                SCHEME
            }
            b"authority" => {
                self.headers.append_own(&HOST, value);
                AUTHORITY
            }
            b"path" => {
                self.path = value.to_vec();
                PATH
            }
            b"status" => {
                self.status = StatusCode::from_bytes(value).ok();
                STATUS
            }
            _ => UNKNOWN,
        };
        self.is_malformed |= self.has_headers || self.pseudo & which != 0;
        self.pseudo |= which;
    }

    pub(crate) fn has_authority(&self) -> bool {
        self.pseudo & AUTHORITY != 0
    }

    /// Whether HTTP/2 allows these fields as a request's head. One that is too long is answered with a status.
    pub(crate) fn is_request(&self) -> bool {
        let is_complete = match self.method {
            Some(Method::CONNECT) => self.pseudo == METHOD | AUTHORITY,
            _ => self.pseudo & !AUTHORITY == METHOD | SCHEME | PATH && matches!(self.path[..], [b'/', ..] | [b'*']),
        };
        !self.is_malformed && (is_complete || self.is_too_long)
    }

    /// The status, if these fields are a response's head. HTTP/2 has no 101.
    pub(crate) fn response_status(&self) -> Option<StatusCode> {
        self.status.filter(|status| self.is_valid_with(STATUS) && *status != StatusCode::SWITCHING_PROTOCOLS)
    }

    pub(crate) fn is_trailers(&self) -> bool {
        self.is_valid_with(0)
    }

    fn is_valid_with(&self, pseudo: u8) -> bool {
        self.pseudo == pseudo && !self.is_malformed && !self.is_too_long
    }
}
