//! Makes any response one that a gRPC client understands: status 200, messages, and a `grpc-status` at the end.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use octelium_http::{Body, BodyError, Headers, Response, Source};
use tokio::time::Instant;

use super::{
    Call, Variant,
    status::{MESSAGE, STATUS, Status},
    web,
};
use crate::{
    exchange::Exchange,
    respond::{Code, Rejection},
    response_guard::{self, Guarded, ResponseGuard},
};

/// What a page of another origin must be able to read of a response without a body.
const EXPOSED: HeaderValue = HeaderValue::from_static("grpc-status, grpc-message, grpc-status-details-bin");

/// Ties the guard to the response of a call, as [`response_guard::observe`] does for other requests.
pub fn respond(call: Call, mut guard: ResponseGuard, mut response: Response, deadline: Option<Instant>) -> Response {
    let is_grpc = response.status == StatusCode::OK
        && matches!(Variant::of(&response.headers, "content-type"), Some((Variant::Native, _)));
    let early_status = Status::from_headers(&response.headers);
    call.variant.set_content_type(&mut response.headers);
    if call.variant != Variant::Native && response.headers.contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
        response.headers.append(&header::ACCESS_CONTROL_EXPOSE_HEADERS, &EXPOSED);
    }
    if !is_grpc
        || early_status.as_ref().is_some_and(|status| status.code != super::status::OK || response.body.is_end())
    {
        let status = early_status.unwrap_or_else(|| {
            let status = status_of(call, guard.exchange(), &response);
            remove_status(&mut response.headers);
            response.headers.extend(&Headers::from(&status.to_trailers()));
            status
        });
        guard.summary().grpc_status = Some(status);
        response.headers.remove(header::CONTENT_ENCODING);
        let trailers_only = Response { headers: response.headers, ..Response::new(StatusCode::OK) };
        return response_guard::observe(guard, trailers_only, deadline);
    }
    remove_status(&mut response.headers);
    let guarded = guard.hold_body(&mut response, deadline);
    let body = Body::from_source(CallBody { call, guarded, early_status, trailers: None });
    response.body = match call.variant {
        Variant::Native => body,
        variant => web::encode(body, variant == Variant::WebText),
    };
    response
}

fn remove_status(headers: &mut Headers) {
    headers.remove(STATUS);
    headers.remove(MESSAGE);
}

/// The status for a response that isn't gRPC. The text of one that a configuration or a plugin made is its message.
fn status_of(call: Call, exchange: &mut Exchange, response: &Response) -> Status {
    let has_own_text = |rejection: &Rejection| rejection.response.is_none() || rejection.code == Code::BudgetExceeded;
    if exchange.outcome.rejection.as_ref().is_some_and(has_own_text) {
        return failure(call, exchange);
    }
    let text = response
        .body
        .as_whole()
        .filter(|text| !text.is_empty() && !response.headers.contains_key(header::CONTENT_ENCODING));
    let text = text.unwrap_or_else(|| format!("the response is not gRPC: HTTP status {}", response.status).into());
    Status::of_http(response.status, &text)
}

/// The status of a call that was refused, broke off, or ended without one.
fn failure(call: Call, exchange: &mut Exchange) -> Status {
    let no_status = || Rejection::new(Code::UpstreamMalformed, "the response ended without a grpc-status");
    let rejection = exchange.outcome.rejection.get_or_insert_with(no_status);
    // An upstream may reset the stream at the deadline, a moment before the timer here fires.
    if matches!(rejection.code, Code::RequestTimeout | Code::UpstreamClosed) && call.is_overdue() {
        *rejection = Rejection::new(Code::RequestTimeout, "the call's grpc-timeout is over");
    }
    let mut status = Status::of_rejection(rejection, exchange.request.id);
    if let (Code::UpstreamClosed | Code::BodyBroken, Some(Call { reset: Some(reset), .. })) =
        (rejection.code, exchange.request.protocol.grpc())
    {
        status.code = Status::code_of_reset(reset);
    }
    status
}

/// The messages of a response. Whatever ends them, trailers with a status follow.
struct CallBody {
    call: Call,
    guarded: Box<Guarded>,
    /// The status that stood in the head. A fixed response has no trailers, and can tell it only there.
    early_status: Option<Status>,
    trailers: Option<HeaderMap>,
}

impl CallBody {
    fn end(&mut self) {
        let trailers = self.guarded.take_trailers().or_else(|| self.early_status.as_ref().map(Status::to_trailers));
        let Some(status) = trailers.as_ref().and_then(Status::from_trailers) else { return self.fail() };
        self.trailers = trailers;
        self.guarded.summary.grpc_status = Some(status);
    }

    fn fail(&mut self) {
        let status = failure(self.call, &mut self.guarded.exchange);
        self.trailers = Some(status.to_trailers());
        self.guarded.summary.grpc_status = Some(status);
    }
}

impl Source for CallBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        match ready!(self.guarded.poll_next(cx)) {
            Some(Ok(bytes)) => return Poll::Ready(Some(Ok(bytes))),
            Some(Err(error)) => {
                if let BodyError::Reset(reset) = error {
                    super::note_reset(&mut self.guarded.exchange.request, reset);
                }
                self.fail();
            }
            None => self.end(),
        }
        Poll::Ready(None)
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn take_error_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn stalled(&mut self) {
        self.guarded.stalled();
        self.fail();
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.guarded.poll_progress(cx).inspect_err(|_| self.fail())
    }
}
