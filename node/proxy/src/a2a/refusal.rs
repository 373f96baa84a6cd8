//! Tells the caller of a refusal as a JSON-RPC error: as a response, or as the last event of a stream.

use std::rc::Rc;

use bytes::Bytes;
use http::{Method, StatusCode, header};
use octelium_a2a::{Fault, Version};
use octelium_http::{Body, BodyError, Response, Transform};
use octelium_mcp::sse::Event;
use tokio::time::Instant;

use super::{Call, EVENTS, JSON};
use crate::{
    exchange::{Id, Request},
    respond::{self, Code, Rejection},
    response_guard::{self, ResponseGuard},
};

pub(super) fn rpc_code(call: &Call, code: Code) -> i32 {
    match code {
        Code::A2aInvalid | Code::A2aUnsupported | Code::A2aTaskUnknown => {
            call.summary.borrow().error_code.unwrap_or(Fault::INVALID_REQUEST)
        }
        Code::UpstreamMalformed => Fault::INVALID_RESPONSE,
        code if code.status().is_server_error() => Fault::INTERNAL_ERROR,
        _ => Fault::REFUSED,
    }
}

fn error(call: &Call, rejection: &Rejection, id: Id) -> Bytes {
    let with_hint =
        |sentence: &str| format!("{sentence} An administrator sees the reason with `octeliumctl why {id}`.");
    let message = respond::told(rejection).unwrap_or_else(|| match rejection.code {
        Code::ConnectionRequired | Code::BodyTooLarge => rejection.cause.clone(),
        Code::UpstreamMalformed => with_hint("The agent's response is invalid or too large."),
        code => with_hint(code.sentence()),
    });
    Fault::new(rpc_code(call, rejection.code), message).response(call.id(), rejection.code.text())
}

/// Whether the caller must read the error itself. Python's SDK hides the body of any status but 2xx.
fn needs_status_200(code: Code) -> bool {
    matches!(
        code,
        Code::A2aInvalid
            | Code::A2aUnsupported
            | Code::A2aTaskUnknown
            | Code::ApprovalRequired
            | Code::ApprovalRejected
            | Code::ApprovalUnavailable
            | Code::MarkRefused
            | Code::ConnectionRequired
            | Code::ExchangeRefused
    )
}

/// Writes the body of a refusal. Returns false for a request that can't be JSON-RPC.
pub(crate) fn explain(call: &Call, request: &Request, rejection: &Rejection, response: &mut Response) -> bool {
    if request.method != Method::POST {
        return false;
    }
    if needs_status_200(rejection.code) {
        response.status = StatusCode::OK;
    }

    let error = error(call, rejection, request.id);
    let reads_only_events =
        call.request.get().is_some_and(|it| it.version == Version::V0_3 && it.method.is_streaming());
    let is_event = reads_only_events && response.status == StatusCode::OK;
    response.headers.append_own(&header::CONTENT_TYPE, if is_event { EVENTS } else { JSON });
    response.body = Body::full(if is_event { Event::from(error).encode() } else { error });
    true
}

/// Ties the guard to the response, and has a stream that breaks off say why.
pub(crate) fn observe(
    call: Rc<Call>,
    mut guard: ResponseGuard,
    response: Response,
    deadline: Option<Instant>,
) -> Response {
    let id = guard.exchange().request.id;
    let is_stream = response.body.length().is_none()
        && response.headers.has_media_type(EVENTS)
        && !response.headers.contains_key(header::CONTENT_ENCODING);

    let mut response = response_guard::observe(guard, response, deadline);
    if is_stream {
        // Around the guard, so that the caller is told of a revocation too.
        response.body = std::mem::take(&mut response.body).transform(InBand { call, id });
    }
    response
}

struct InBand {
    call: Rc<Call>,
    id: Id,
}

impl Transform for InBand {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        Ok(piece)
    }

    fn error(&mut self, cause: BodyError) -> Result<Bytes, BodyError> {
        let rejection = Rejection::new(cause.code_in_response(), cause.to_string());
        let rejection = if self.call.is_sent.get() { respond::after_sending(rejection) } else { rejection };
        Ok(Event::from(error(&self.call, &rejection, self.id)).encode())
    }
}
