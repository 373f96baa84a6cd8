//! What a receiver's response means, by the sections "Failures" and "Throttling" of the OTLP specification.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use bytes::Bytes;
use http::{HeaderMap, Response, header};
use octelium_api::status::{self, RetryInfo};
use octelium_proxy::{grpc::status::Status, upstream::forward::retry::retry_after};
use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceResponse;
use prost::Message;
use tonic::Code;

/// The longest text of a receiver that is repeated.
const REASON_CHARS_MAX: usize = 200;

/// How an export ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The receiver took all but `rejected` items.
    Accepted { rejected: u64, reason: String },
    /// The batch must not be sent again.
    Refused(String),
    /// The batch is too large for the receiver, or for a proxy in front of it.
    TooLarge(String),
    /// It may be sent again, after the time that the receiver has named, if any.
    Retry { reason: String, after: Option<Duration> },
}

/// The part of `google.rpc.Status` that people read.
#[derive(Message)]
struct RpcStatus {
    #[prost(string, tag = "2")]
    message: String,
}

/// Reads a response of OTLP/HTTP.
pub fn of_http(response: &Response<Bytes>) -> Outcome {
    let reason = || match RpcStatus::decode(&**response.body()) {
        Ok(status) if !status.message.is_empty() => format!("HTTP {}: {}", response.status(), short(&status.message)),
        _ => format!("HTTP {}", response.status()),
    };
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let after = response.headers().get(header::RETRY_AFTER).and_then(|value| retry_after(value.as_bytes()));
    match response.status().as_u16() {
        200..300 if content_type.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html")) => {
            Outcome::Refused("the endpoint returns a web page: it is not an OTLP receiver".to_owned())
        }
        200..300 => accepted(response.body()),
        413 => Outcome::TooLarge(reason()),
        429 | 502..=504 => Outcome::Retry { reason: reason(), after },
        _ => Outcome::Refused(reason()),
    }
}

/// Reads a response of OTLP/gRPC, whose trailers are among its headers.
pub fn of_grpc(response: &Response<Bytes>) -> Outcome {
    let Some(Status { code, message }) = Status::from_trailers(response.headers()) else {
        return match response.status().is_success() {
            true => Outcome::Retry { reason: "the response has no grpc-status".to_owned(), after: None },
            false => of_http(response),
        };
    };
    let (code, after) = (Code::from(code.cast_signed()), retry_info(response.headers()));
    let reason = format!("gRPC {code:?}: {}", short(&message));
    match code {
        Code::Ok => accepted(response.body()),
        Code::ResourceExhausted if after.is_some() => Outcome::Retry { reason, after },
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => Outcome::Retry { reason, after },
        _ => Outcome::Refused(reason),
    }
}

fn accepted(message: &[u8]) -> Outcome {
    // The responses of all signals have the same form.
    let partial = ExportLogsServiceResponse::decode(message).unwrap_or_default().partial_success.unwrap_or_default();
    Outcome::Accepted {
        rejected: partial.rejected_log_records.try_into().unwrap_or(0),
        reason: short(&partial.error_message),
    }
}

fn retry_info(trailers: &HeaderMap) -> Option<Duration> {
    let encoded = trailers.get("grpc-status-details-bin")?.to_str().ok()?;
    let details = STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok()?;
    let status = tonic::Status::with_details(Code::Unknown, "", details.into());
    status::details::<RetryInfo>(&status).pop()?.retry_delay.try_into().ok()
}

fn short(text: &str) -> String {
    text.chars().filter(|char| !char.is_control()).take(REASON_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_exhausted_receiver_is_asked_again_only_if_it_says_when() {
        let info = RetryInfo { retry_delay: prost_types::Duration { seconds: 7, nanos: 0 } };
        let throttled = status::with_detail(Code::ResourceExhausted, "full".to_owned(), &info);
        let reason = "gRPC ResourceExhausted: full".to_owned();
        assert_eq!(of_grpc(&tonic::Status::resource_exhausted("full").into_http()), Outcome::Refused(reason.clone()));
        assert_eq!(of_grpc(&throttled.into_http()), Outcome::Retry { reason, after: Some(Duration::from_secs(7)) });
    }

    proptest! {
        #[test]
        fn no_failure_is_taken_for_a_success(status in 300..1000_u16, code in 1_u32.., text in "[ -~]*", body: Vec<u8>) {
            let mut response = Response::builder().status(status).header("grpc-status", code);
            for name in ["grpc-status-details-bin", "grpc-message", "retry-after"] {
                response = response.header(name, &text);
            }
            let response = response.body(body.into()).unwrap();
            for outcome in [of_http(&response), of_grpc(&response)] {
                prop_assert!(!matches!(outcome, Outcome::Accepted { .. }), "{outcome:?}");
            }
        }
    }
}
