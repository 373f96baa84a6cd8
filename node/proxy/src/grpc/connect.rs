//! Connect calls to Services of mode GRPC. They are forwarded as they are; only refusals need their format.
//!
//! Source: <https://connectrpc.com/docs/protocol>.

use http::{HeaderValue, Method, StatusCode, header};
use octelium_http::{Body, Response};

use super::status::{self, Status};
use crate::{
    exchange::{Id, Request},
    respond::Rejection,
};

/// Marks the last message of a stream, which says how it ended.
const END_STREAM_FLAG: u8 = 0x02;

/// The kinds of calls, which differ in how they fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// One message in each direction.
    Unary,
    /// A stream of Protobuf messages.
    ProtoStream,
    /// A stream of JSON messages.
    JsonStream,
}

/// What kind of Connect call a request is, if any.
pub(super) fn kind(request: &Request) -> Option<Kind> {
    match request.headers.get("content-type") {
        Some(b"application/connect+proto") => Some(Kind::ProtoStream),
        Some(b"application/connect+json") => Some(Kind::JsonStream),
        _ => (is_get(request) || request.headers.contains_key("connect-protocol-version")).then_some(Kind::Unary),
    }
}

/// Whether a request is a call that has its message in the query.
pub(super) fn is_get(request: &Request) -> bool {
    let names_encoding = |query: &str| query.split('&').any(|pair| pair.starts_with("encoding="));
    request.method == Method::GET && request.target.query().is_some_and(names_encoding)
}

/// Writes a refusal as the call's error.
pub(crate) fn explain(response: &mut Response, kind: Kind, rejection: &Rejection, id: Id) {
    let Status { code, message } = Status::of_rejection(rejection, id);
    let error = serde_json::json!({ "code": status::name(code).to_ascii_lowercase(), "message": message });
    let content_type = match kind {
        Kind::Unary => "application/json",
        Kind::ProtoStream => "application/connect+proto",
        Kind::JsonStream => "application/connect+json",
    };
    response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static(content_type));
    response.body = if kind == Kind::Unary {
        Body::full(error.to_string())
    } else {
        response.status = StatusCode::OK;
        let end = serde_json::json!({ "error": error }).to_string();
        Body::full([&[END_STREAM_FLAG][..], &(end.len() as u32).to_be_bytes(), end.as_bytes()].concat())
    };
}
