//! The status with which a call ends, and which one stands for an HTTP status or a refusal.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use octelium_http::{Detail, Headers};
use octelium_http1::shared::decimal;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, utf8_percent_encode};

use crate::{
    exchange::Id,
    respond::{Code, Rejection},
};

pub(super) const STATUS: HeaderName = HeaderName::from_static("grpc-status");
pub(super) const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

pub(crate) const OK: u32 = 0;
pub(crate) const CANCELLED: u32 = 1;
const UNKNOWN: u32 = 2;
const INVALID_ARGUMENT: u32 = 3;
const DEADLINE_EXCEEDED: u32 = 4;
pub(super) const PERMISSION_DENIED: u32 = 7;
const RESOURCE_EXHAUSTED: u32 = 8;
pub(crate) const UNIMPLEMENTED: u32 = 12;
const INTERNAL: u32 = 13;
const UNAVAILABLE: u32 = 14;
const DATA_LOSS: u32 = 15;
pub(super) const UNAUTHENTICATED: u32 = 16;

/// The longest message that the gateway makes or records. Clients refuse trailers above 8 KiB.
const MESSAGE_BYTES_MAX: usize = 1024;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// The name of a status code.
pub fn name(code: u32) -> &'static str {
    const NAMES: [&str; 17] = [
        "OK",
        "CANCELLED",
        "UNKNOWN",
        "INVALID_ARGUMENT",
        "DEADLINE_EXCEEDED",
        "NOT_FOUND",
        "ALREADY_EXISTS",
        "PERMISSION_DENIED",
        "RESOURCE_EXHAUSTED",
        "FAILED_PRECONDITION",
        "ABORTED",
        "OUT_OF_RANGE",
        "UNIMPLEMENTED",
        "INTERNAL",
        "UNAVAILABLE",
        "DATA_LOSS",
        "UNAUTHENTICATED",
    ];
    NAMES.get(code as usize).unwrap_or(&"UNKNOWN")
}

/// Whether OpenTelemetry's conventions count a status as the server's error.
pub fn is_server_error(code: u32) -> bool {
    matches!(code, UNKNOWN | DEADLINE_EXCEEDED | UNIMPLEMENTED | INTERNAL | UNAVAILABLE | DATA_LOSS)
}

/// How a call ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// 0 is success.
    pub code: u32,
    /// Decoded, and cut to a bounded length.
    pub message: String,
}

impl Status {
    fn new(code: u32, message: &[u8]) -> Self {
        let message = message[..message.len().min(MESSAGE_BYTES_MAX)].trim_ascii();
        let mut message = String::from_utf8_lossy(message).into_owned();
        // Replacement characters are longer than the bytes that they stand for.
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Self { code, message }
    }

    /// The status that stands for an HTTP response.
    pub fn of_http(status: StatusCode, message: &[u8]) -> Self {
        let code = match status.as_u16() {
            400 | 422 => INVALID_ARGUMENT,
            401 => UNAUTHENTICATED,
            403 => PERMISSION_DENIED,
            404 | 405 | 415 | 426 | 501 => UNIMPLEMENTED,
            408 | 504 => DEADLINE_EXCEEDED,
            413 | 429 | 431 => RESOURCE_EXHAUSTED,
            502 | 503 => UNAVAILABLE,
            500..=599 => INTERNAL,
            _ => UNKNOWN,
        };
        Self::new(code, message)
    }

    /// The status of a refusal. Its message has what an HTTP caller reads in the body.
    pub(super) fn of_refusal(code: Code, id: Id) -> Self {
        let message = format!("{}: {} (decision {id})", code.text(), code.sentence());
        match code {
            Code::PathInvalid => Self { code: UNIMPLEMENTED, message },
            Code::CertificateRequired => Self { code: UNAUTHENTICATED, message },
            Code::RouteInvalid => Self { code: UNAVAILABLE, message },
            Code::RequestMalformed | Code::BodyBroken | Code::UpstreamMalformed => Self { code: INTERNAL, message },
            _ => Self::of_http(code.status(), message.as_bytes()),
        }
    }

    /// The same, but that of a spent Budget says when it renews. Most clients show nothing but the message.
    pub(super) fn of_rejection(rejection: &Rejection, id: Id) -> Self {
        match (rejection.code, rejection.detail.as_deref()) {
            (code @ Code::BudgetExceeded, Some(Detail::Advice(advice))) => {
                Self::of_http(code.status(), format!("{}: {advice} (decision {id})", code.text()).as_bytes())
            }
            (code, _) => Self::of_refusal(code, id),
        }
    }

    /// The status code for a reset with this HTTP/2 error code, as in the table of `PROTOCOL-HTTP2.md`.
    pub(super) fn code_of_reset(reset: u32) -> u32 {
        match reset {
            0x7 => UNAVAILABLE,
            0x8 => CANCELLED,
            0xb => RESOURCE_EXHAUSTED,
            0xc => PERMISSION_DENIED,
            _ => INTERNAL,
        }
    }

    /// The status in the head of a response.
    pub(super) fn from_headers(headers: &Headers) -> Option<Self> {
        Self::parse(headers.get("grpc-status")?, headers.get("grpc-message"))
    }

    /// The status in trailers.
    pub fn from_trailers(trailers: &HeaderMap) -> Option<Self> {
        Self::parse(trailers.get(STATUS)?.as_bytes(), trailers.get(MESSAGE).map(HeaderValue::as_bytes))
    }

    fn parse(code: &[u8], message: Option<&[u8]>) -> Option<Self> {
        let message: Vec<u8> = percent_decode(message.unwrap_or_default()).take(MESSAGE_BYTES_MAX).collect();
        Some(Self::new(u32::try_from(decimal(code)?).ok()?, &message))
    }

    /// The trailers that tell it.
    pub fn to_trailers(&self) -> HeaderMap {
        let message = utf8_percent_encode(self.message.trim_ascii(), ESCAPED).to_string();
        let message = HeaderValue::try_from(message).expect("what a header can't have is escaped");
        HeaderMap::from_iter([(STATUS, self.code.into()), (MESSAGE, message)])
    }
}

/// Whether the head of an upstream's response says that it doesn't accept the credential.
pub(crate) fn is_unauthenticated(headers: &Headers) -> bool {
    Status::from_headers(headers).is_some_and(|status| status.code == UNAUTHENTICATED)
}

/// Whether the head of a response ends the call with an error of the server.
pub(crate) fn has_server_error(headers: &Headers) -> bool {
    Status::from_headers(headers).is_some_and(|status| is_server_error(status.code))
}

/// Whether the head of an upstream's response says that it can't serve now.
pub(crate) fn is_unavailable(headers: &Headers) -> bool {
    Status::from_headers(headers).is_some_and(|status| status.code == UNAVAILABLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_refusal_is_a_success_and_each_names_its_code() {
        for code in Code::ALL {
            let status = Status::of_refusal(*code, Id(1, 2));
            assert!(status.code != OK && status.message.starts_with(code.text()), "{status:?}");
        }
    }

    #[test]
    fn a_message_is_escaped_and_bounded() {
        let status = Status::of_http(StatusCode::FORBIDDEN, " 100%\r\nnö\n".as_bytes());
        assert_eq!(status.to_trailers()[MESSAGE], "100%25%0D%0An%C3%B6");
        assert_eq!(Status::from_trailers(&status.to_trailers()), Some(status));
        assert!(Status::of_http(StatusCode::FORBIDDEN, &[0xff; 5000]).message.len() <= MESSAGE_BYTES_MAX);
    }
}
