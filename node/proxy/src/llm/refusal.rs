//! Tells the caller of a refusal in its own protocol: as a response, or as the last event of a stream.

use std::{rc::Rc, time::Duration};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_http::{Body, BodyError, Headers, Response, Transform};
use octelium_llm::{Endpoint, Framing, Protocol, Refusal};
use octelium_plugins::rate_limit::whole_seconds;

use super::Call;
use crate::{
    exchange::Id,
    respond::{Code, Rejection, SHOULD_RETRY},
};

const RETRY_AFTER_MS: HeaderName = HeaderName::from_static("retry-after-ms");
/// The longest pause that is worth an SDK's wait.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// OpenAI's `code`, and whether the cause is for the caller to read.
fn describe(code: Code) -> (&'static str, bool) {
    match code {
        Code::BodyInvalid | Code::PromptInvalid => ("octelium_invalid_request", true),
        Code::BodyTooLarge | Code::LimitExceeded => ("octelium_limit_exceeded", true),
        Code::NotFound => ("octelium_not_found", true),
        Code::PreviousResponseNotFound => ("previous_response_not_found", true),
        Code::WebSocketUnsupported => ("octelium_invalid_request", true),
        Code::ModelUnknown => ("model_not_found", true),
        Code::BudgetExceeded => ("octelium_budget_exceeded", true),
        Code::BudgetHeld => ("octelium_budget_held", true),
        Code::StoredLimit => ("octelium_stored_limit", true),
        Code::BatchUnsettled => ("octelium_batch_unsettled", true),
        Code::Unbounded => ("octelium_unbounded", true),
        Code::Unpriced => ("octelium_unpriced", true),
        Code::TranslationUnsupported => ("octelium_translation_unsupported", true),
        Code::ExchangeRefused => ("octelium_exchange_refused", true),
        Code::ConnectionRequired => ("octelium_connection_required", true),
        code if crate::decision::approval::is_told(code) => ("octelium_approval", true),
        Code::MarkRefused | Code::MarksUnavailable | Code::ProviderClosed => ("octelium_marks", true),
        Code::RouteClosed => ("octelium_route_closed", true),
        Code::GuardDenied | Code::GuardBlocked => ("octelium_guardrail", true),
        Code::PromptDenied => ("octelium_prompt_denied", true),
        Code::GuardFailed => ("octelium_guardrail", false),
        Code::OutcomeUnknown => ("octelium_outcome_unknown", false),
        Code::UpstreamAuth => ("octelium_upstream_auth", false),
        Code::UpstreamOverloaded => ("overloaded", false),
        Code::UpstreamTimeout | Code::RequestTimeout => ("timeout", false),
        code => match code.status().as_u16() {
            401 => ("octelium_unauthenticated", false),
            403 => ("octelium_unauthorized", false),
            404 => ("octelium_not_found", false),
            429 => ("octelium_rate_limited", false),
            ..500 => ("octelium_invalid_request", false),
            _ => ("octelium_unavailable", false),
        },
    }
}

/// Whether a provider has got the call, and hasn't refused it.
pub(crate) fn is_sent(call: &Call) -> bool {
    call.meter
        .borrow()
        .attempts
        .iter()
        .any(|attempt| attempt.is_sent && attempt.status.is_none_or(|status| status < 300))
}

/// Shows `write` the refusal for a rejection.
fn with_refusal<T>(call: &Call, rejection: &Rejection, status: u16, id: Id, write: impl FnOnce(Refusal<'_>) -> T) -> T {
    let (code, id) = (rejection.code, id.to_string());
    let (name, is_public) = describe(code);
    let report = call.report.borrow();
    let is_of_provider = matches!(
        code,
        Code::UpstreamRefused | Code::UpstreamRateLimited | Code::UpstreamOverloaded | Code::UpstreamFailed
    );
    let place = call.place.get().map_or("", AsRef::as_ref);
    let message = match () {
        () if code == Code::BudgetExceeded
            && let Some(told) = crate::respond::told(rejection) =>
        {
            told
        }
        () if is_public => rejection.cause.clone(),
        () if code == Code::RateLimitUnavailable && report.is_refused_by_budget => rejection.cause.clone(),
        () if let Some(told) = crate::respond::told(rejection) => told,
        () if code == Code::UpstreamClosed && report.is_relayed => {
            format!("The provider broke off its answer. The decision ID is {id}.")
        }
        () if is_of_provider && !report.message.is_empty() => report.message.clone(),
        () if matches!(code, Code::Denied | Code::RateLimited) && !place.is_empty() => {
            format!("{}. The decision ID is {id}.", rejection.cause)
        }
        () => format!("{place}{} An administrator sees the reason with `octeliumctl why {id}`.", code.sentence()),
    };
    let status = if code == Code::UpstreamOverloaded && call.protocol == Protocol::Anthropic { 529 } else { status };
    write(Refusal { protocol: call.protocol, status, code: name, message: &message, id: &id })
}

/// OpenAI's `code` for a rejection, and the sentence that its caller may read.
pub(super) fn told(call: &Call, rejection: &Rejection, id: Id) -> (&'static str, String) {
    let message = with_refusal(call, rejection, 0, id, |refusal| refusal.message.to_owned());
    (describe(rejection.code).0, message)
}

/// Writes the body of a refusal, and the headers that SDKs act on.
pub(crate) fn explain(call: &Call, rejection: &Rejection, id: Id, response: &mut Response) {
    // By the gateway's own status, since a dialect's 408 is worth another try.
    let is_of_caller = response.status.is_client_error() && response.status != StatusCode::TOO_MANY_REQUESTS;
    let is_responses =
        call.route.as_ref().is_some_and(|route| matches!(route.endpoint, Endpoint::Responses | Endpoint::Compact));
    with_refusal(call, rejection, response.status.as_u16(), id, |refusal| {
        response.status = StatusCode::from_u16(refusal.status).unwrap_or(response.status);
        response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        if call.protocol == Protocol::Bedrock {
            response.headers.append("x-amzn-errortype", &HeaderValue::from_static(refusal.kind()));
        }
        response.body = Body::full(match &call.report.borrow().param {
            _ if call.route.as_ref().is_some_and(|route| route.endpoint.is_of_cohere()) => refusal.cohere_body(),
            Some(param) => refusal.body_with("param", param),
            // After any other 429, Codex waits silently for as long as `Retry-After` says.
            None if rejection.code == Code::BudgetExceeded && is_responses => {
                refusal.body_with("type", "insufficient_quota")
            }
            None => refusal.body(),
        });
        if let Some(dialect) = &call.dialect {
            dialect.refuse(call, rejection.code, refusal, response);
        }
    });
    let is_lasting = matches!(
        rejection.code,
        Code::UpstreamAuth
            | Code::BudgetExceeded
            | Code::GuardBlocked
            | Code::SecretUnavailable
            | Code::ServiceDisabled
            | Code::ServiceInvalid
            | Code::RouteInvalid
            | Code::UpstreamMissing
            | Code::ConfigInvalid
            | Code::HeaderInvalid
    );
    match rejection.response.as_ref().and_then(|configured| configured.retry_after).or(call.report.borrow().pause) {
        _ if rejection.code == Code::OutcomeUnknown => {}
        Some(pause) => set_pause(&mut response.headers, pause),
        None if is_lasting || is_of_caller => {
            response.headers.append(&SHOULD_RETRY, &HeaderValue::from_static("false"));
        }
        None => {}
    }
}

/// Says when another try is worth it.
pub(super) fn set_pause(headers: &mut Headers, pause: Duration) {
    headers.insert(&header::RETRY_AFTER, &whole_seconds(pause).max(1).into());
    headers.remove(&RETRY_AFTER_MS);
    if pause < Duration::from_secs(1) {
        headers.append(&RETRY_AFTER_MS, &pause.subsec_millis().max(1).into());
    } else if pause > PAUSE_MAX {
        headers.insert(&SHOULD_RETRY, &HeaderValue::from_static("false"));
    }
}

/// Ends a stream that breaks off with an error event. SDKs take one that merely stops for complete.
pub(super) struct InBand {
    pub call: Rc<Call>,
    pub id: Id,
}

impl Transform for InBand {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        Ok(piece)
    }

    fn error(&mut self, error: BodyError) -> Result<Bytes, BodyError> {
        let meter = self.call.meter.borrow();
        let stream = meter.stream.as_ref().filter(|_| meter.attempts.last().is_some_and(|last| last.cause.is_none()));
        let Some(route) = self.call.route.as_ref().filter(|_| stream.is_none_or(|stream| !stream.is_within_event()))
        else {
            return Err(error);
        };
        let (framing, events) = stream.map_or((Framing::Sse, 0), |stream| (stream.framing(), stream.events()));
        let failure = self.call.report.borrow().failure.clone();
        let rejection = failure.unwrap_or_else(|| Rejection::new(error.code_in_response(), error.to_string()));
        let status = match rejection.code.status().as_u16() {
            // An event has no status. opencode retries after `overloaded_error`, but not after `api_error`.
            503 if self.call.protocol == Protocol::Anthropic => 529,
            status => status,
        };
        Ok(with_refusal(&self.call, &rejection, status, self.id, |refusal| {
            refusal.event(route.endpoint, framing, events)
        })
        .into())
    }
}
