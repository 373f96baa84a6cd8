//! Passes a response on while it arrives, keeps a silent stream alive, and notices one that ends too early.

use std::{
    pin::Pin,
    rc::Rc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_http::{Body, BodyError, Response, Source};
use octelium_http1::{clock, shared::Timer};
use octelium_llm::{Endpoint, Framing, Protocol};
use tokio::time::Instant;

use super::{Answer, events::Events};
use crate::{
    llm::{
        Call, diagnosis,
        failed::{Failed, code_of},
        meter::{Ending, UPDATE_INTERVAL},
        time_limit::TimeLimit,
    },
    respond::{Code, Rejection},
};

pub(in crate::llm) type Attempts = Pin<Box<dyn Future<Output = Result<Answer, Failed>>>>;

/// The body of a response whose head was sent before its end was known.
pub(in crate::llm) struct Relay {
    call: Rc<Call>,
    state: State,
    /// What is sent before anything else.
    first: Bytes,
    limit: TimeLimit,
    keep_alive: Option<Duration>,
    last_sent: Instant,
    /// When the meter was last updated.
    last_metered: Instant,
    timer: Timer,
}

enum State {
    /// No target has content yet.
    Waiting(Attempts),
    Passing(Events),
    /// The report has the reason.
    Failed,
    Ended,
}

impl Relay {
    /// The response for an answer.
    pub fn pass(call: Rc<Call>, answer: Answer, limit: TimeLimit, keep_alive: Option<Duration>) -> Response {
        let Some((first, events)) = answer.rest else { return answer.response };
        let is_sse = call.meter.borrow().stream.as_ref().is_some_and(|stream| stream.framing() == Framing::Sse);
        let mut relay = Self::new(call, State::Passing(events), first, limit, keep_alive.filter(|_| is_sse));
        relay.limit.extend(relay.last_sent);
        relay.look(false);
        relay.into_response(answer.response)
    }

    /// A stream of server-sent events for attempts that are still under way.
    pub fn open(call: Rc<Call>, attempts: Attempts, limit: TimeLimit, keep_alive: Option<Duration>) -> Response {
        let mut response = Response::new(StatusCode::OK);
        response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("text/event-stream"));
        let first = comment(call.protocol);
        Self::new(call, State::Waiting(attempts), first, limit, keep_alive).into_response(response)
    }

    fn new(call: Rc<Call>, state: State, first: Bytes, limit: TimeLimit, keep_alive: Option<Duration>) -> Self {
        call.report.borrow_mut().is_relayed = true;
        let now = Instant::now();
        Self { call, state, first, limit, keep_alive, last_sent: now, last_metered: now, timer: Timer::default() }
    }

    fn into_response(self, mut response: Response) -> Response {
        response.headers.remove(header::CONTENT_LENGTH);
        if self.call.meter.borrow().stream.is_some() || matches!(self.state, State::Waiting(_)) {
            response.headers.insert(&header::CACHE_CONTROL, &HeaderValue::from_static("no-cache"));
            response.headers.insert(&HeaderName::from_static("x-accel-buffering"), &HeaderValue::from_static("no"));
        }
        Response { body: Body::from_source(self), ..response }
    }

    /// Settles as soon as the events so far allow it, so that the caller's next request finds what this one gives back.
    fn look(&mut self, has_ended: bool) {
        let meter = self.call.meter.borrow();
        let reading = meter.reading();
        if let Some(failure) = &reading.failure {
            // The caller has the provider's own event.
            self.call.report.borrow_mut().failure = Some(Rejection::new(
                code_of(failure.cause),
                format!("{}: an error within the answer", failure.cause.name()),
            ));
            diagnosis::note_within_answer(&self.call, failure);
            drop(meter);
            self.call.meter.0.borrow_mut().close(Ending::BrokenOff);
            self.state = State::Ended;
        } else if has_ended {
            // These have their end mark in an event that may be too large to read.
            let may_be_large = self
                .call
                .route
                .as_ref()
                .is_some_and(|route| matches!(route.endpoint, Endpoint::Responses | Endpoint::GenerateContent));
            let is_complete = meter.stream.as_ref().is_none_or(|stream| {
                stream.reading().is_complete || may_be_large && stream.has_unread() && !stream.is_within_event()
            });
            drop(meter);
            if !is_complete {
                return self.fail(Rejection::new(Code::UpstreamClosed, "the stream ended without its final event"));
            }
            self.call.meter.0.borrow_mut().close(Ending::Complete);
            self.state = State::Ended;
        } else if reading.is_over {
            drop(meter);
            self.call.meter.0.borrow_mut().close(Ending::Complete);
        }
    }

    fn fail(&mut self, rejection: Rejection) {
        let mut meter = self.call.meter.0.borrow_mut();
        meter.close(Ending::BrokenOff);
        let is_whole = meter.stream.is_some() && meter.reading().is_over;
        self.state = if is_whole { State::Ended } else { State::Failed };
        self.call.report.borrow_mut().failure = (!is_whole).then_some(rejection);
    }

    fn time_out(&mut self) {
        self.fail(Rejection::new(Code::UpstreamTimeout, self.limit.cause()));
    }

    fn answered(&mut self, outcome: Result<Answer, Failed>) {
        let is_sse = self.call.meter.borrow().stream.as_ref().is_some_and(|stream| stream.framing() == Framing::Sse);
        match outcome {
            Ok(Answer { rest: Some((first, events)), .. }) if is_sse => {
                (self.first, self.state) = (first, State::Passing(events));
                self.look(false);
            }
            Ok(_) => {
                self.fail(Rejection::new(Code::UpstreamMalformed, "a stream was requested, but the response isn't one"))
            }
            Err(failed) => {
                // The caller has got nothing of the last attempt's stream.
                self.call.meter.0.borrow_mut().stream = None;
                self.fail(failed.rejection);
            }
        }
    }

    /// The provider has sent something. One that never pauses doesn't let the timer be polled.
    fn heard(&mut self) {
        let now = clock::now();
        self.limit.extend(now);
        self.update_meter(now);
        if !self.first.is_empty() {
            self.last_sent = now;
        }
        if now > self.limit.deadline && matches!(self.state, State::Passing(_)) {
            self.time_out();
        }
    }

    fn update_meter(&mut self, now: Instant) {
        self.last_metered = now;
        self.call.meter.0.borrow_mut().update(now);
    }

    /// Ready when the deadline has passed or a comment is due, with the latter.
    fn poll_timer(&mut self, cx: &mut Context<'_>, keep_alive: Option<Duration>) -> Poll<Bytes> {
        loop {
            let due =
                keep_alive.map_or(self.limit.deadline, |silence| self.limit.deadline.min(self.last_sent + silence));
            let update_due = self.last_metered + UPDATE_INTERVAL;
            let due = due.min(update_due);
            std::task::ready!(self.timer.poll_until(due, cx));
            if due == self.limit.deadline {
                self.time_out();
                return Poll::Ready(Bytes::new());
            } else if due == update_due {
                self.update_meter(Instant::now());
            } else {
                self.last_sent = Instant::now();
                let meter = self.call.meter.borrow();
                let is_within_event = matches!(self.state, State::Passing(_))
                    && meter.stream.as_ref().is_some_and(|stream| stream.is_within_event());
                return Poll::Ready(if is_within_event { Bytes::new() } else { comment(self.call.protocol) });
            }
        }
    }
}

/// Google's SDK for Python takes a comment for broken JSON, but skips empty lines.
fn comment(protocol: Protocol) -> Bytes {
    Bytes::from_static(if protocol == Protocol::Gemini { b"\n\n" } else { b": keep-alive\n\n" })
}

impl Source for Relay {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        while self.first.is_empty() {
            let polled = match &mut self.state {
                State::Ended => return Poll::Ready(None),
                State::Failed => return Poll::Ready(Some(Err(BodyError::Closed))),
                State::Waiting(attempts) => attempts.as_mut().poll(cx).map(|outcome| self.answered(outcome)),
                State::Passing(events) => events.poll(&self.call, cx).map(|read| match read {
                    Ok((bytes, has_ended)) => {
                        self.first = bytes;
                        self.look(has_ended);
                    }
                    Err(error) => {
                        self.fail(Rejection::new(error.code_in_response(), format!("within the answer: {error}")))
                    }
                }),
            };
            if polled.is_pending() {
                self.first = std::task::ready!(self.poll_timer(cx, self.keep_alive));
            } else {
                self.heard();
            }
        }
        Poll::Ready(Some(Ok(std::mem::take(&mut self.first))))
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        if self.poll_timer(cx, None).is_ready() {
            return Err(BodyError::Timeout);
        }
        // A slot that is granted meanwhile mustn't lie idle because the caller doesn't read.
        if let State::Waiting(attempts) = &mut self.state
            && let Poll::Ready(outcome) = attempts.as_mut().poll(cx)
        {
            self.answered(outcome);
            self.heard();
        }
        let State::Passing(events) = &mut self.state else { return Ok(()) };
        events.check_slot(cx).and_then(|()| events.body.poll_progress(cx))
    }
}
