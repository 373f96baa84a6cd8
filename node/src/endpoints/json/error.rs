//! A failed call as Connect tells it: an HTTP status, and JSON with `code`, `message` and `details`.

use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use http::{StatusCode, header};
use octelium_api::status::{self, BadRequest, ErrorInfo, FieldViolation, RetryInfo};
use octelium_http::Response;
use octelium_proxy::{
    grpc,
    respond::{self, Rejection},
};
use prost::Name;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::endpoints::call::Refusal;

/// A refusal whose message is also its cause in the record.
pub fn refusal(code: respond::Code, message: impl Into<String>) -> Refusal {
    disclose(Rejection::new(code, message))
}

/// The same for a rejection whose cause the caller may read.
pub fn disclose(rejection: Rejection) -> Refusal {
    let code = match rejection.code {
        respond::Code::Misdirected => Code::InvalidArgument,
        code => Code::from_i32(grpc::status::Status::of_http(code.status(), b"").code.cast_signed()),
    };
    Refusal { status: Status::new(code, &rejection.cause), rejection }
}

pub fn of_refusal(Refusal { status, rejection }: &Refusal) -> Response {
    let mut response = of_status(status);
    // For these, HTTP has a more exact status than any of gRPC's codes.
    if let 405 | 413 | 415 | 421 = rejection.code.status().as_u16() {
        response.status = rejection.code.status();
    }
    response
}

pub fn of_status(status: &Status) -> Response {
    let mut error = json!({ "code": name(status.code()), "message": status.message() });
    let violation = |found: &FieldViolation| json!({ "field": found.field, "description": found.description });
    let bad = details(
        status,
        |bad: &BadRequest| json!({ "fieldViolations": bad.field_violations.iter().map(violation).collect::<Value>() }),
    );
    let info = details(status, |info: &ErrorInfo| json!({ "reason": info.reason, "domain": info.domain }));
    let retry = details(status, |retry: &RetryInfo| json!({ "retryDelay": retry.retry_delay.to_string() }));
    let all = [bad, info, retry].concat();
    if !all.is_empty() {
        error["details"] = all.into();
    }
    let mut response = super::response(http_status(status.code()), error.to_string());
    if status.code() == Code::Unauthenticated {
        response.headers.append_own(&header::WWW_AUTHENTICATE, r#"Bearer realm="octelium""#);
    }
    if let Some(retry) = status::details::<RetryInfo>(status).pop() {
        response.headers.try_append(&header::RETRY_AFTER, retry.retry_delay.seconds.to_string().as_bytes());
    }
    response
}

fn details<M: Name + Default>(status: &Status, readable: impl Fn(&M) -> Value) -> Vec<Value> {
    let detail = |detail: M| {
        let value = BASE64_STANDARD_NO_PAD.encode(detail.encode_to_vec());
        json!({ "type": M::full_name(), "value": value, "debug": readable(&detail) })
    };
    status::details(status).into_iter().map(detail).collect()
}

fn name(code: Code) -> String {
    grpc::status::name(code as u32).to_ascii_lowercase().replace("cancelled", "canceled")
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        // Connect has 501 for the second, which clients would retry and alerts would count, though the caller has erred.
        Code::NotFound | Code::Unimplemented => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        // No call whose caller still listens is cancelled.
        Code::Ok | Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}

/// The JSON Schema of an error.
pub fn schema() -> Value {
    let codes: Vec<_> = (1..=Code::Unauthenticated as i32).map(|code| name(Code::from_i32(code))).collect();
    let detail = json!({
        "type": { "type": "string", "description": "`google.rpc.BadRequest`, `google.rpc.ErrorInfo` or `google.rpc.RetryInfo`." },
        "value": { "type": "string", "description": "That message in protobuf form, as base64." },
        "debug": { "type": "object", "description": "The same as JSON." },
    });
    json!({
        "type": "object",
        "required": ["code", "message"],
        "properties": {
            "code": { "type": "string", "enum": codes },
            "message": { "type": "string" },
            "details": { "type": "array", "items": { "type": "object", "properties": detail } },
        },
    })
}
