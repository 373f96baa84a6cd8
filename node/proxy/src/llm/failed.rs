//! Why an attempt had no content, and what the caller gets if it was the last one.

use std::time::Duration;

use bytes::Bytes;
use http::header;
use octelium_actors::router::models::{ModelRoute, Outage};
use octelium_http::{Body, Response};
use octelium_llm::{Cause, json::Json};
use octelium_plugins::compression::{Coding, decode};
use octelium_translate::Back;

use super::{
    Call,
    attempts::receive::set_type,
    diagnosis::RawError,
    meter::{Attempt, Ending},
    plan::Candidate,
};
use crate::{
    inbound::body::Reserver,
    respond::{Code, Rejection},
    upstream::forward::retry::retry_after,
};

/// The largest error of a provider that is read.
pub(super) const ERROR_BYTES_MAX: usize = 64 << 10;

/// An attempt without content.
pub(super) struct Failed {
    pub cause: Cause,
    pub rejection: Rejection,
    /// The provider's own error, if the caller may see it.
    pub response: Option<Box<Response>>,
    /// The pause that the provider asks for.
    pub asked: Option<Duration>,
    /// The body of its error, also if the caller may not see that.
    pub body: Bytes,
    /// What that says, for the record.
    pub error: Option<Box<RawError>>,
}

/// What follows from a failed attempt.
pub(super) struct Verdict {
    pub falls_back: bool,
    pub ending: Ending,
    pub outage: Option<Outage>,
}

/// The pause that a provider's response asks for.
pub(super) fn asked_pause(Response { headers, .. }: &Response) -> Option<Duration> {
    let milliseconds = headers.get("retry-after-ms").and_then(|value| Json::new(value).number());
    let milliseconds = milliseconds.and_then(|count| Duration::try_from_secs_f64(count.min(1e12) / 1000.0).ok());
    milliseconds.or_else(|| headers.get(header::RETRY_AFTER).and_then(retry_after))
}

/// The code of a provider's failure.
pub(super) fn code_of(cause: Cause) -> Code {
    match cause {
        Cause::Connect | Cause::ServerError => Code::UpstreamFailed,
        Cause::Timeout => Code::UpstreamTimeout,
        Cause::RateLimited => Code::UpstreamRateLimited,
        Cause::Overloaded => Code::UpstreamOverloaded,
        Cause::QueueFull => Code::QueueFull,
        Cause::Credential => Code::UpstreamAuth,
        Cause::ContextTooLong | Cause::ContentFilter | Cause::NotFound | Cause::Request => Code::UpstreamRefused,
    }
}

/// The beginning of an error's body, and whether that is all of it.
async fn beginning(mut body: Body) -> (Bytes, bool) {
    let mut all = Vec::new();
    while let Some(piece) = body.next().await {
        let Ok(piece) = piece else { return (all.into(), false) };
        let room = ERROR_BYTES_MAX - all.len();
        all.extend_from_slice(&piece[..piece.len().min(room)]);
        if piece.len() > room {
            return (all.into(), false);
        }
    }
    (all.into(), true)
}

impl Failed {
    pub fn new(cause: Cause, rejection: Rejection) -> Self {
        Self { cause, rejection, response: None, asked: None, body: Bytes::new(), error: None }
    }

    pub fn of_cause(cause: Cause, how: &str) -> Self {
        Self::new(cause, Rejection::new(code_of(cause), format!("{}: {how}", cause.name())))
    }

    /// Reads a provider's error. With a `reserver`, it may be compressed.
    pub async fn of_response(
        mut response: Response,
        call: &Call,
        back: Option<Back>,
        reserver: Option<&Reserver>,
    ) -> Self {
        let (sent, is_whole) = beginning(std::mem::take(&mut response.body)).await;
        let decoded = match Coding::of_body(&response.headers).ok().flatten().zip(reserver).filter(|_| is_whole) {
            Some((coding, reserver)) => decode(coding, sent.clone(), ERROR_BYTES_MAX, reserver.reserve()).await.ok(),
            None => None,
        };
        let plain = decoded.unwrap_or_else(|| sent.clone());
        let error = RawError::of_response(&response.headers, &plain);
        let body = is_whole.then_some(plain);
        let cause = Cause::of(response.status.as_u16(), body.as_deref().unwrap_or_default());
        let asked = asked_pause(&response);
        let mut failed = Self::of_cause(cause, &format!("status {}", response.status.as_u16()));
        failed.asked = asked.filter(|_| matches!(cause, Cause::RateLimited | Cause::Overloaded));
        (failed.body, failed.error) = (body.clone().unwrap_or_default(), Some(Box::new(error)));
        // SDKs would take a 401 for their own, and follow a redirect with the caller's token.
        let is_hidden = matches!(cause, Cause::Credential | Cause::Overloaded) && !call.has_used_own_account();
        if let Some(body) = body.filter(|_| !is_hidden && !response.status.is_redirection()) {
            let [error, message] = Json::new(&body).pick(["error", "message"]);
            call.report.borrow_mut().message =
                error.get("message").text().or_else(|| message.text()).unwrap_or_default().into_owned();
            let body = match back {
                Some(back) => {
                    set_type(&mut response.headers, "application/json");
                    response.headers.remove(header::CONTENT_ENCODING);
                    back.error(response.status.as_u16(), &body).into()
                }
                None => sent,
            };
            failed.response = Some(Box::new(Response { body: Body::full(body), ..response }));
        }
        failed
    }

    /// Judges the call's last attempt, which failed like this.
    pub fn judge(&self, model: &ModelRoute, call: &Call, caller: u64) -> Verdict {
        let meter = call.meter.borrow();
        let Attempt { candidate, status, .. } = meter.attempts.last().expect("only an attempt can fail");
        // A prompt can make a model end with a broken call, which a translation reports as a failure.
        let has_answered = meter.translated.is_some() && meter.reading().finish_reason().is_some();
        // A caller's own account says nothing of the target, and its agent renews the log-in after a 401.
        let of_own_account = status.filter(|status| candidate.target.config.is_from_caller && *status < 500);
        Verdict {
            falls_back: of_own_account != Some(401) && self.falls_back(model, *status, &call.report.borrow().message),
            ending: if self.is_lost(*status) { Ending::BrokenOff } else { Ending::Failed },
            outage: self.outage(candidate, *status, caller).filter(|_| !has_answered && of_own_account.is_none()),
        }
    }

    /// Whether the next target is tried. `message` is the provider's, which an error within a stream has instead of a body.
    fn falls_back(&self, model: &ModelRoute, status: Option<u16>, message: &str) -> bool {
        matches!(self.cause, Cause::Credential | Cause::NotFound)
            || model.fallback_on.contains(&self.cause)
            || status.is_some_and(|status| model.fallback_on_status.contains(&status.into()))
            || [&*self.body, message.as_bytes()].iter().any(|text| Cause::mentions(text, &model.fallback_on_text))
    }

    /// Whether the provider has been working on the request, and may bill it.
    fn is_lost(&self, status: Option<u16>) -> bool {
        matches!((self.cause, status), (Cause::Timeout, None | Some(200)) | (Cause::Connect, Some(200)))
            || (self.rejection.code, status) == (Code::Overloaded, Some(200))
            || self.rejection.code == Code::QueueUnavailable
    }

    /// Which other requests to the target would fail too, if any.
    fn outage(&self, Candidate { target, model, .. }: &Candidate, status: Option<u16>, caller: u64) -> Option<Outage> {
        // The account of one User says nothing about those of others.
        let is_personal =
            target.config.has_personal_credential() && matches!(self.cause, Cause::Credential | Cause::RateLimited);
        let is_retired = self.cause == Cause::NotFound && target.has_one_model;
        if !(self.cause.is_of_provider() || is_retired) || is_personal || self.cause.is_oversized(&self.body) {
            return None;
        }
        // The circuit may be open for this caller alone, and has its own pause.
        if self.rejection.code == Code::CircuitOpen {
            return None;
        }
        let is_unreached =
            self.cause == Cause::Connect && self.rejection.code != Code::UpstreamClosed && status.is_none();
        // A 403 can be about one model.
        let is_whole = is_unreached || self.cause == Cause::Credential && status != Some(403);
        Some(Outage {
            model: (!is_whole && !target.has_one_model).then(|| model.clone()),
            caller: (!is_unreached).then_some(caller),
            asked: self.asked,
        })
    }

    /// Tells the caller when the first of the targets will take requests again.
    pub fn set_pause(&mut self, pause: Option<Duration>, call: &Call) {
        let is_busy = matches!(self.cause, Cause::RateLimited | Cause::Overloaded | Cause::QueueFull);
        let Some(pause) = pause.filter(|_| is_busy) else { return };
        match &mut self.response {
            Some(_) if call.has_used_own_account() => {}
            Some(response) => super::refusal::set_pause(&mut response.headers, pause),
            None => call.report.borrow_mut().pause = Some(pause),
        }
    }
}

impl From<Rejection> for Failed {
    fn from(rejection: Rejection) -> Self {
        let cause = match rejection.code {
            Code::SecretUnavailable | Code::TokenUnavailable => Cause::Credential,
            Code::UpstreamMalformed => Cause::ServerError,
            // The engine's only timeout here is that for connecting.
            Code::UpstreamTimeout
            | Code::UpstreamUnreachable
            | Code::UpstreamDisconnected
            | Code::UpstreamNotReady
            | Code::CircuitOpen
            | Code::UpstreamMissing
            | Code::UpstreamClosed => Cause::Connect,
            _ => Cause::Request,
        };
        Self::new(cause, rejection)
    }
}
