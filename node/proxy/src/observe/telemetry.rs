//! Makes the spans and measurements of an exchange when it has ended.

pub mod metrics;
#[cfg(test)]
mod promises;
mod spans;
pub mod timeline;
pub(crate) mod traffic;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::{Method, StatusCode};
use octelium_telemetry::{Recorder, otlp::Attributes};
use opentelemetry_semantic_conventions::attribute as semconv;

use self::timeline::{Ending, Step};
use crate::{exchange::Exchange, grpc, protocol, respond::Code, response_guard::ResponseSummary};

/// An exchange that has ended, with its times.
pub(crate) struct Finished<'a> {
    pub exchange: &'a Exchange,
    pub response: &'a ResponseSummary,
    pub steps: &'a [Step],
    /// How long the caller waited: until the end, or for the head of a stream or gRPC call.
    latency: Duration,
    /// From the request's head to the end.
    pub total: Duration,
    received_bytes: u64,
}

/// Records the metrics and spans of an exchange, if its timeline was kept.
pub(crate) fn finish(recorder: &Recorder, exchange: &Exchange, response: &ResponseSummary, is_excess: bool) {
    let Some(times) = exchange.request.timeline.times() else { return };
    let total = times.started.elapsed();
    let finished = Finished {
        exchange,
        response,
        steps: &times.steps.borrow(),
        latency: times.responded.get().unwrap_or(total),
        total,
        received_bytes: match response.status {
            Some(101) => exchange.outcome.received_bytes,
            _ => times.received_bytes.as_ref().map_or(0, |bytes| bytes.get()),
        },
    };
    let options = recorder.options();
    if options.metrics {
        metrics::record(recorder, &finished, options.by_user);
        protocol::observe::measure(recorder, &finished);
    }
    let has_receiver = || options.traces || exchange.request.protocol.calls_model();
    if times.is_traced && has_receiver() && spans::are_wanted(&finished, options.slow) {
        spans::record(recorder, &finished, is_excess);
    }
}

/// The attributes that log records and server spans share.
#[inline]
pub(crate) fn identity(out: &mut Attributes<'_>, exchange: &Exchange) {
    if let Some(route) = &exchange.request.route {
        out.text("octelium.service", &route.reference.name);
    }
    if let Some(session) = exchange.session() {
        out.text(semconv::USER_NAME, &session.user.reference.name);
        if let Some(task) = session.tasks().last() {
            out.text("octelium.task.id", &task.id);
        }
    }
    out.text("octelium.decision", exchange.outcome.status());
}

/// Nanoseconds since 1970.
pub fn unix_nanos(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

impl Finished<'_> {
    /// The code with which the gateway refused or gave up.
    pub fn code(&self) -> Option<Code> {
        self.exchange.outcome.rejection.as_ref().map(|rejection| rejection.code)
    }

    /// Whether no step after this one asks an upstream.
    pub fn is_last_attempt(&self, step: usize) -> bool {
        !self.steps.iter().skip(step + 1).any(|later| matches!(later.operation, timeline::Operation::Attempt(_)))
    }

    /// Whether it is a WebSocket or an event stream.
    fn is_open_ended(&self) -> bool {
        self.exchange.outcome.is_stream && !self.exchange.request.protocol.is_message_stream()
    }

    /// The status of a gRPC call. A call without one was given up by its caller.
    fn grpc_status(&self) -> Option<u32> {
        let status = self.response.grpc_status.as_ref().map(|status| status.code);
        status.or(self.exchange.request.protocol.grpc().map(|_| grpc::status::CANCELLED))
    }

    /// `error.type`, if the exchange failed through no fault of the caller.
    fn server_error(&self) -> Option<&'static str> {
        if let Some(code) = self.code() {
            return code.status().is_server_error().then(|| code.text());
        }
        match self.grpc_status() {
            Some(code) => grpc::status::is_server_error(code).then(|| grpc::status::name(code)),
            None => self.response.status.filter(|status| *status >= 500).map(status_text),
        }
    }

    /// When a step ended, and its `error.type`. A step that is still open was cut off.
    fn end_of(&self, step: &Step) -> (Duration, Option<&'static str>) {
        match step.end {
            Some((end, Ending::Failed(code))) => (end, Some(code.text())),
            Some((end, Ending::Answered(status @ 400..))) => (end, Some(status_text(status))),
            Some((end, Ending::Answered(200))) => {
                (end, self.grpc_status().filter(|code| *code != grpc::status::OK).map(grpc::status::name))
            }
            Some((end, _)) => (end, None),
            None => (self.latency.max(step.start), Some(self.code().map_or("CANCELLED", Code::text))),
        }
    }

    /// The method that the upstream was sent.
    fn upstream_method(&self) -> &Method {
        self.exchange.outcome.effects.edits.method().unwrap_or(&self.exchange.request.method)
    }
}

/// A status as three digits.
fn status_text(status: u16) -> &'static str {
    static ALL: std::sync::LazyLock<Vec<StatusCode>> =
        std::sync::LazyLock::new(|| (100..1000).flat_map(StatusCode::from_u16).collect());
    ALL.get(usize::from(status).wrapping_sub(100)).map_or(OTHER, StatusCode::as_str)
}

/// Stands for a value outside a known set, as callers could make up any number of those.
pub(crate) const OTHER: &str = "_OTHER";

/// `http.request.method`.
fn known_method(method: &Method) -> &str {
    match method.as_str() {
        known @ ("GET" | "POST" | "PUT" | "DELETE" | "HEAD" | "OPTIONS" | "PATCH" | "CONNECT" | "TRACE" | "QUERY") => {
            known
        }
        _ => OTHER,
    }
}
