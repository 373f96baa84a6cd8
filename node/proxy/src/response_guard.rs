//! Holds an exchange from its beginning to the end of its response. The guard counts what is sent, ends the response
//! when the caller loses access or the time is over, and has the record written when it is dropped.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use octelium_actors::symptom;
use octelium_http::{Body, BodyError, Observe, Response, Source, TimeLimit};
use tokio::time::{Instant, Sleep, sleep_until};

use super::{
    exchange::Exchange,
    grpc::status::Status,
    inbound::shed::Stall,
    observe::{access_log::AccessLog, symptoms, telemetry::traffic::Stopwatch},
    protocol,
    respond::{Code, Rejection},
    shutdown::{self, event_stream::EventStream, work::Kind},
};

/// A longer response is a download, for which a stopping node waits longer.
const SHORT_BYTES_MAX: u64 = 64 << 10;

/// What the record of an exchange says of the response.
#[derive(Debug, Clone, Default)]
pub struct ResponseSummary {
    /// The response's status; `None`: the caller went away before there was one.
    pub status: Option<u16>,
    /// The gRPC status of a call to a Service, or of a failed call of the control API.
    pub grpc_status: Option<Status>,
    /// The response's `Content-Type`.
    pub content_type: Option<Vec<u8>>,
    /// Body bytes that were handed to the caller's connection.
    pub body_bytes: u64,
    /// Whether the answer was sent whole.
    pub is_complete: bool,
}

/// An exchange whose record isn't written yet. That happens at the end of the response, or when the guard is dropped
/// before.
pub struct ResponseGuard(Box<Guarded>);

/// The exchange, the response's body, and what else the record needs, in one allocation for each request.
pub(crate) struct Guarded {
    log: AccessLog,
    pub(crate) exchange: Exchange,
    pub(crate) summary: ResponseSummary,
    stopwatch: Stopwatch,
    body: Body,
    deadline: Option<Instant>,
    /// Made when the deadline is first checked.
    timer: Option<Pin<Box<Sleep>>>,
    stall: Stall,
}

impl ResponseGuard {
    /// Guards the exchange that `make` returns, which is built in place. From now on there will be a record of it.
    #[inline]
    pub fn new(log: &AccessLog, make: impl FnOnce() -> Exchange) -> Self {
        let memory = Box::new_uninit();
        // A call after `make` might unwind, for which the exchange would be built on the stack.
        let log = log.clone();
        let stopwatch = Stopwatch::start();
        Self(Box::write(
            memory,
            Guarded {
                log,
                exchange: make(),
                summary: ResponseSummary::default(),
                stopwatch,
                body: Body::empty(),
                deadline: None,
                timer: None,
                stall: Stall::default(),
            },
        ))
    }

    /// Notes the gRPC status of a failed call of the control API.
    pub fn set_grpc_status(&mut self, code: u32) {
        self.0.summary.grpc_status = Some(Status { code, message: String::new() });
    }

    /// What the record will say of the response.
    pub(crate) fn summary(&mut self) -> &mut ResponseSummary {
        &mut self.0.summary
    }

    /// Takes over the response's body, and returns the source that stands for it. It fails at `deadline`.
    pub(crate) fn hold_body(self, response: &mut Response, deadline: Option<Instant>) -> Box<Guarded> {
        let Self(mut guarded) = self;
        guarded.record_head(response);
        guarded.body = std::mem::take(&mut response.body);
        guarded.deadline = deadline;
        guarded
    }

    /// Notes a 101 whose connection the holder of the guard serves itself.
    pub(crate) fn switch_protocols(&mut self) {
        self.0.summary.status = Some(http::StatusCode::SWITCHING_PROTOCOLS.as_u16());
        self.0.stopwatch.responded();
        self.0.exchange.guard.iter().for_each(|guard| guard.set_kind(Kind::Stream));
    }

    /// Writes the opening record of such a connection. It needs the decision, which may come after the 101.
    pub(crate) fn open_stream(&mut self) {
        let Guarded { log, exchange, summary, .. } = &mut *self.0;
        exchange.request.timeline.responded();
        log.open_stream(exchange, summary);
    }

    pub fn exchange(&mut self) -> &mut Exchange {
        &mut self.0.exchange
    }
}

impl Guarded {
    fn record_head(&mut self, response: &Response) {
        self.summary.status = Some(response.status.as_u16());
        self.stopwatch.responded();
        let is_logged = self.log.is_on();
        if is_logged {
            self.summary.content_type = response.headers.get("content-type").map(<[u8]>::to_vec);
        }
        let request = &mut self.exchange.request;
        if request.protocol.is_message_stream() {
            request.timeline.responded();
        } else if (is_logged || request.timeline.is_on()) && (response.upgrade.is_some() || response.headers.is_live())
        {
            request.timeline.responded();
            self.log.open_stream(&mut self.exchange, &self.summary);
        }
    }

    fn count(&mut self, bytes: usize) {
        self.summary.body_bytes += bytes as u64;
    }

    /// Fails if the request may not go on, which is noted for the record. Otherwise the task is woken when the next check
    /// is due.
    fn check_access(&mut self, cx: &Context<'_>) -> Result<(), BodyError> {
        let (Some(guard), watched, _) = self.exchange.guarded() else { return Ok(()) };
        let Poll::Ready(rejection) = guard.poll_revoked(watched, cx) else { return Ok(()) };
        let code = self.exchange.outcome.rejection.insert(rejection).code;
        Err(if code.status().is_server_error() { BodyError::Interrupted(code) } else { BodyError::Withdrawn })
    }

    /// Whether the deadline of the whole request has passed, which is noted for the record. If not, the task is woken
    /// when it does.
    fn is_timed_out(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(deadline) = self.deadline else { return false };
        let is_timed_out =
            self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline))).as_mut().poll(cx).is_ready();
        if is_timed_out {
            let cause = match self.exchange.outcome.time_limit {
                Some(limit) => {
                    self.note_timeout(symptom::Kind::TotalTimeout, limit);
                    format!("the response wasn't complete within {limit}")
                }
                None => "the caller, or the answer, took too long".to_owned(),
            };
            self.exchange.outcome.rejection.get_or_insert_with(|| Rejection::new(Code::RequestTimeout, cause));
        }
        is_timed_out
    }

    #[cold]
    fn note_timeout(&mut self, kind: symptom::Kind, limit: TimeLimit) {
        self.exchange.outcome.symptom = Some(Box::new(symptoms::timeout(kind, limit)));
    }

    /// Notes for the record why the response broke off.
    fn record_error(&mut self, error: BodyError) {
        if error == BodyError::Withdrawn {
            return;
        }
        if let BodyError::Silent(limit) = error {
            self.note_timeout(symptom::Kind::IdleTimeout, limit);
        }
        let code = error.code_in_response();
        self.exchange.outcome.rejection = Some(Rejection::new(code, format!("within the answer: {error}")));
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        if self.exchange.outcome.is_unrecorded {
            return;
        }
        if self.log.is_cut() && !self.summary.is_complete && self.exchange.outcome.rejection.is_none() {
            self.exchange.outcome.rejection = Some(shutdown::rejection());
        }
        protocol::finish(&mut self.exchange);
        self.log.exchange(&mut self.exchange, &self.summary);
        self.log.counter().ended(&mut self.exchange, &self.summary, &self.stopwatch);
    }
}

/// Ties the guard to the response. The record is written when the response's body ends, whole or not, or after a 101
/// when the connection ends. A body that isn't complete at `deadline` ends with an error.
pub fn observe(guard: ResponseGuard, mut response: Response, deadline: Option<Instant>) -> Response {
    let length = response.body.length();
    if response.upgrade.is_none() && length != Some(0) && guard.0.exchange.request.method != http::Method::HEAD {
        if length.is_none_or(|length| length > SHORT_BYTES_MAX) {
            return observe_long(guard, response, deadline);
        }
        response.body = Body::from_box(guard.hold_body(&mut response, deadline));
        return response;
    }
    let ResponseGuard(mut guarded) = guard;
    guarded.record_head(&response);
    match &mut response.upgrade {
        Some(upgrade) => {
            guarded.exchange.guard.iter().for_each(|guard| guard.set_kind(Kind::Stream));
            upgrade.observe(Box::new(ObservedUpgrade(guarded)));
        }
        None => guarded.summary.is_complete = true,
    }
    response
}

/// The same for a stream or a download, which a stopping node must tell apart.
fn observe_long(guard: ResponseGuard, mut response: Response, deadline: Option<Instant>) -> Response {
    let (exchange, headers) = (&guard.0.exchange, &response.headers);
    let is_get = exchange.request.method == http::Method::GET;
    let is_stream = exchange.request.protocol.drains_as_stream(is_get, headers);
    exchange.guard.iter().for_each(|guard| guard.set_kind(if is_stream { Kind::Stream } else { Kind::Transfer }));
    let is_subscription = is_stream
        && is_get
        && response.body.length().is_none()
        && headers.has_media_type("text/event-stream")
        && !headers.contains_key("content-encoding");
    let body = Body::from_box(guard.hold_body(&mut response, deadline));
    response.body = if is_subscription { body.transform(EventStream::default()) } else { body };
    response
}

/// Counts the bytes of an upgraded connection for the record.
struct ObservedUpgrade(Box<Guarded>);

impl Observe for ObservedUpgrade {
    fn moved(&mut self, to_client: u64, to_upstream: u64) {
        self.0.summary.body_bytes += to_client;
        self.0.exchange.outcome.received_bytes += to_upstream;
    }

    fn closed(&mut self) {
        self.0.summary.is_complete = true;
    }

    fn timed_out(&mut self, limit: TimeLimit) {
        self.0.note_timeout(symptom::Kind::IdleTimeout, limit);
        let cause = format!("the WebSocket was silent for {limit}");
        self.0.exchange.outcome.rejection = Some(Rejection::new(Code::UpstreamTimeout, cause));
    }

    fn is_withdrawn(&mut self, cx: &mut Context<'_>) -> bool {
        self.0.check_access(cx).is_err()
    }

    fn is_going_away(&self) -> bool {
        self.0.exchange.outcome.rejection.as_ref().is_some_and(|rejection| rejection.code == Code::NodeStopping)
    }
}

/// The response's body, which counts its bytes for the record.
impl Source for Guarded {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<bytes::Bytes, BodyError>>> {
        self.check_access(cx)?;
        let next = self.body.poll_next(cx);
        // A last piece that is at hand, as all of a refusal is, needs no timer.
        let is_last = || matches!(next, Poll::Ready(Some(Ok(_)))) && self.body.is_end();
        if self.deadline.is_some() && !is_last() && self.is_timed_out(cx) {
            return Poll::Ready(Some(Err(BodyError::Timeout)));
        }
        let next = std::task::ready!(next);
        match &next {
            Some(Ok(bytes)) => self.count(bytes.len()),
            Some(Err(error)) => {
                self.record_error(*error);
                return Poll::Ready(next);
            }
            None => self.summary.is_complete = true,
        }
        if self.body.is_end() {
            self.summary.is_complete = true;
        }
        Poll::Ready(next)
    }

    fn length(&self) -> Option<u64> {
        self.body.length()
    }

    fn take_trailers(&mut self) -> Option<http::HeaderMap> {
        self.body.take_trailers()
    }

    fn awaits_end(&self) -> bool {
        self.body.awaits_end()
    }

    fn stalled(&mut self) {
        let cause =
            "the caller stopped reading the response (writeTimeout, or eventStreamIdleTimeout for a live stream)";
        self.exchange.outcome.rejection.get_or_insert_with(|| Rejection::new(Code::RequestTimeout, cause));
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        // A caller that reads slowly has no more time than others, and can lose access as they do.
        self.check_access(cx)?;
        if self.is_timed_out(cx) {
            return Err(BodyError::Timeout);
        }
        if let Some(rejection) = self.stall.check(&self.exchange.request, self.summary.body_bytes, self.body.length()) {
            return Err(BodyError::Interrupted(self.exchange.outcome.rejection.insert(rejection).code));
        }
        self.body.poll_progress(cx).inspect_err(|error| self.record_error(*error))
    }
}
