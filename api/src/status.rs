//! Details of a failed gRPC call, in the messages of `google.rpc`.

use std::fmt;

use prost::{Message, Name};
use prost_types::Any;
use tonic::{Code, Status};

/// The [`ErrorInfo`] reason of a change that another one overtook. It may be sent again, with a new request id.
pub const CONFLICT: &str = "CONFLICT";
/// The reason of a removal whose drained node still has calls to models. It may be sent again.
pub const CALLS_IN_FLIGHT: &str = "CALLS_IN_FLIGHT";
/// The reason of a removal whose node hasn't handed over all its files yet. Sent again, it goes on.
pub const HANDING_OVER: &str = "HANDING_OVER";
/// The reason of a call that its User's share of the node has no room for. A [`RetryInfo`] tells when to send it again.
pub const TOO_MANY_CALLS: &str = "TOO_MANY_CALLS";
/// The response metadata with a warning about a change that was made, for methods whose message has no place for one.
pub const WARNING: &str = "octelium-warning";

/// `google.rpc.Status`, as the trailer `grpc-status-details-bin` carries it.
#[derive(Clone, PartialEq, Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.rpc.BadRequest`
#[derive(Clone, PartialEq, Message)]
pub struct BadRequest {
    /// Every field that is wrong.
    #[prost(message, repeated, tag = "1")]
    pub field_violations: Vec<FieldViolation>,
}

/// `google.rpc.BadRequest.FieldViolation`
#[derive(Clone, PartialEq, Message)]
pub struct FieldViolation {
    /// Its path, e.g. `changes[3].spec.config.upstream.url`; may be empty.
    #[prost(string, tag = "1")]
    pub field: String,
    /// What is wrong with it.
    #[prost(string, tag = "2")]
    pub description: String,
}

/// `google.rpc.ErrorInfo`
#[derive(Clone, PartialEq, Message)]
pub struct ErrorInfo {
    /// A word for programs that stays the same.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// Who defines the word.
    #[prost(string, tag = "2")]
    pub domain: String,
}

/// `google.rpc.RetryInfo`
#[derive(Clone, PartialEq, Message)]
pub struct RetryInfo {
    /// How long the caller should wait.
    #[prost(message, required, tag = "1")]
    pub retry_delay: prost_types::Duration,
}

impl Name for RetryInfo {
    const NAME: &'static str = "RetryInfo";
    const PACKAGE: &'static str = "google.rpc";
}

impl Name for BadRequest {
    const NAME: &'static str = "BadRequest";
    const PACKAGE: &'static str = "google.rpc";
}

impl Name for ErrorInfo {
    const NAME: &'static str = "ErrorInfo";
    const PACKAGE: &'static str = "google.rpc";
}

impl fmt::Display for FieldViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field.as_str() {
            "" => f.write_str(&self.description),
            field => write!(f, "{field}: {}", self.description),
        }
    }
}

/// A status with one detail.
pub fn with_detail<M: Name>(code: Code, message: String, detail: &M) -> Status {
    with_details(code, message, vec![any(detail)])
}

/// RESOURCE_EXHAUSTED with a reason, for a call that may be sent again after so many seconds.
pub fn exhausted(message: String, reason: &str, seconds: u64) -> Status {
    let info = ErrorInfo { reason: reason.to_owned(), domain: "octelium.com".to_owned() };
    let retry_delay = prost_types::Duration { seconds: seconds.cast_signed(), nanos: 0 };
    with_details(Code::ResourceExhausted, message, vec![any(&info), any(&RetryInfo { retry_delay })])
}

fn any<M: Name>(detail: &M) -> Any {
    Any { type_url: format!("type.googleapis.com/{}", M::full_name()), value: detail.encode_to_vec() }
}

fn with_details(code: Code, message: String, details: Vec<Any>) -> Status {
    let details = RpcStatus { code: code as i32, message: message.clone(), details };
    Status::with_details(code, message, details.encode_to_vec().into())
}

/// The details of one type. Those that can't be read are left out.
pub fn details<M: Name + Default>(status: &Status) -> Vec<M> {
    let name = M::full_name();
    let details = RpcStatus::decode(status.details()).map(|status| status.details).unwrap_or_default();
    let found = details.iter().filter(|any| any.type_url.rsplit('/').next() == Some(name.as_str()));
    found.filter_map(|any| M::decode(any.value.as_slice()).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> BadRequest {
        let violation =
            |field: &str, description: &str| FieldViolation { field: field.into(), description: description.into() };
        BadRequest { field_violations: vec![violation("changes[0].spec", "is missing"), violation("", "odd")] }
    }

    fn status(type_url: &str) -> Status {
        let any = Any { type_url: type_url.into(), value: request().encode_to_vec() };
        let other = Any { type_url: "type.googleapis.com/google.rpc.Help".into(), value: vec![0xff] };
        let details = RpcStatus { code: 3, message: "refused".into(), details: vec![other, any] };
        Status::with_details(Code::InvalidArgument, "refused", details.encode_to_vec().into())
    }

    #[test]
    fn details_are_found_by_their_type() {
        assert_eq!(details::<BadRequest>(&status("type.googleapis.com/google.rpc.BadRequest")), [request()]);
        assert_eq!(details::<BadRequest>(&status("type.googleapis.com/google.rpc.Other")), []);
        for bytes in [&b"\xff\xff"[..], b""] {
            let status = Status::with_details(Code::InvalidArgument, "", bytes.to_vec().into());
            assert_eq!(details::<BadRequest>(&status), []);
        }
    }

    #[test]
    fn a_detail_is_written_as_google_does() {
        let status = with_detail(Code::InvalidArgument, "no".to_owned(), &request());
        assert_eq!((status.code(), status.message()), (Code::InvalidArgument, "no"));
        let details = RpcStatus::decode(status.details()).unwrap();
        assert_eq!((details.code, details.message.as_str()), (3, "no"));
        assert_eq!(details.details[0].type_url, "type.googleapis.com/google.rpc.BadRequest");
        assert_eq!(super::details::<BadRequest>(&status), [request()]);
    }
}
