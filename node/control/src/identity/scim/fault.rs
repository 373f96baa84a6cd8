//! Why a call fails, in the form of RFC 7644 §3.12.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use serde_json::json;
use tonic::Code;

use crate::change::rejection::Rejection;

/// The kind of a change that others kept overtaking. It is tried again, so no client sees it.
pub(super) const OVERTAKEN: &str = "overtaken";

#[derive(Debug)]
pub struct Fault {
    pub status: StatusCode,
    /// Its `scimType`; empty if it has none.
    pub kind: &'static str,
    /// What the client is told.
    pub detail: String,
    /// What only the access log says, in place of that.
    pub cause: Option<String>,
}

impl Fault {
    pub fn new(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Self {
        Self { status, kind, detail: detail.into(), cause: None }
    }

    pub(super) fn bad(kind: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, kind, detail)
    }

    pub(super) fn invalid(detail: impl Into<String>) -> Self {
        Self::bad("invalidValue", detail)
    }

    pub(super) fn conflict(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "uniqueness", detail)
    }

    pub(super) fn not_found(what: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, "", format!("there is no such {what}"))
    }

    pub(super) fn wrong_method() -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "", "this path doesn't serve this method")
    }

    /// A stranger doesn't learn which providers exist.
    pub(super) fn unauthorized(cause: impl Into<String>) -> Self {
        let detail = "the bearer token isn't valid here; `octeliumctl logs --denied` shows why";
        Self { cause: Some(cause.into()), ..Self::new(StatusCode::UNAUTHORIZED, "", detail) }
    }

    pub(super) fn too_many(detail: &str) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "", detail)
    }

    pub(super) fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "", detail)
    }

    pub fn response(&self) -> Response<Bytes> {
        let schemas = ["urn:ietf:params:scim:api:messages:2.0:Error"];
        let mut body = json!({ "schemas": schemas, "status": self.status.as_str(), "detail": self.detail });
        if !self.kind.is_empty() {
            body["scimType"] = self.kind.into();
        }
        let mut response = super::respond(self.status, &body);
        let more = match self.status.as_u16() {
            401 => Some((header::WWW_AUTHENTICATE, "Bearer")),
            429 | 503 => Some((header::RETRY_AFTER, "5")),
            _ => None,
        };
        response.headers_mut().extend(more.map(|(name, value)| (name, HeaderValue::from_static(value))));
        response
    }
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Self {
        match rejection.code() {
            Code::OutOfRange => Self { kind: OVERTAKEN, ..Self::unavailable(rejection.to_string()) },
            Code::Unavailable | Code::ResourceExhausted => Self::unavailable(rejection.to_string()),
            _ => Self::new(StatusCode::CONFLICT, "", rejection.to_string()),
        }
    }
}
