//! What a protocol adds to records, spans and metrics.

use std::borrow::Cow;

use octelium_actors::traffic::Ending;
use octelium_telemetry::{
    Recorder,
    otlp::{Attributes, Span},
};

use super::Protocol;
use crate::{
    exchange::Request,
    llm, mcp,
    observe::{
        access_log::{members::Members, record::Record},
        telemetry::{Finished, timeline::Operation, traffic::CalledTool},
    },
};

#[cfg(test)]
pub(crate) static INSTRUMENTS: [&octelium_telemetry::metrics::Instrument; 6] = [
    &llm::telemetry::ATTEMPTS,
    &llm::telemetry::FIRST_CHUNKS,
    &llm::telemetry::TOKENS,
    &llm::telemetry::COSTS,
    &mcp::telemetry::RECEIVED,
    &mcp::telemetry::SENT,
];

/// Writes `entry.info` of a record.
#[inline]
pub(crate) fn record(out: &mut impl Members, record: &Record<'_>) {
    match &record.exchange.request.protocol {
        Protocol::Http => record.http(out),
        Protocol::Grpc(_) => out.object("grpc", |out| record.call(out)),
        Protocol::Llm(call) => out.object("llm", |out| {
            record.http(out);
            llm::record::write(out, record, call);
        }),
        Protocol::Mcp(call) => out.object("mcp", |out| {
            record.http(out);
            mcp::record::write(out, record, call);
        }),
    }
}

/// The model, tool or operation of a request, as a team's share would list it. Empty if it has none, or wasn't read so far.
pub(crate) fn shared_item(request: &Request) -> Cow<'_, str> {
    match &request.protocol {
        Protocol::Llm(call) => call.prompt.get().map_or("", |prompt| &prompt.model).into(),
        Protocol::Mcp(call) => mcp::record::tool(call),
        Protocol::Http | Protocol::Grpc(_) => request.operation().map_or("", |(_, operation)| &operation.id).into(),
    }
}

/// Records the protocol's own metrics.
#[inline]
pub(crate) fn measure(recorder: &Recorder, finished: &Finished<'_>) {
    if let Some(call) = finished.exchange.request.protocol.llm() {
        llm::telemetry::measure(recorder, finished, call);
    }
    if let Some(operation) = mcp::telemetry::Operation::of(finished) {
        operation.measure(recorder, finished);
    }
}

/// The tool that a request with this `ending` has called, if any.
pub(crate) fn called_tool(protocol: &Protocol, ending: Ending, is_complete: bool) -> Option<CalledTool> {
    mcp::telemetry::called_tool(protocol.mcp()?, ending, is_complete)
}

/// Adds the protocol's own to a span.
pub(crate) fn attributes(out: &mut Attributes<'_>, protocol: &Protocol) {
    if let Protocol::Mcp(call) = protocol {
        mcp::telemetry::attributes(out, call);
    }
}

/// Where the spans of an exchange follow its protocol's conventions, and not HTTP's.
pub(crate) struct Spans<'a> {
    finished: &'a Finished<'a>,
    operation: Option<mcp::telemetry::Operation>,
}

impl<'a> Spans<'a> {
    pub fn of(finished: &'a Finished<'a>) -> Self {
        Self { finished, operation: mcp::telemetry::Operation::of(finished) }
    }

    /// That of the server's span, in pieces.
    pub fn name(&self) -> Option<[&str; 3]> {
        Some(self.operation.as_ref()?.span_name())
    }

    /// An error that the status doesn't show.
    pub fn error(&self) -> Option<&'static str> {
        self.operation.as_ref()?.error
    }

    /// Writes the span of the attempt at `step` of the timeline, or returns false. `end` is that of the exchange.
    pub fn write_attempt(
        &self,
        buffer: &mut Vec<u8>,
        span: Span<'_>,
        end: u64,
        step: usize,
        transport: impl FnOnce(&mut Attributes<'_>),
    ) -> bool {
        let protocol = &self.finished.exchange.request.protocol;
        if let Protocol::Llm(call) = protocol {
            llm::telemetry::write_span(buffer, span, end, self.finished, call, step, transport);
            return true;
        }
        let Some(operation) = &self.operation else { return false };
        // The last attempt goes on after the head, until its response.
        let is_last =
            self.finished.steps[step + 1..].iter().all(|later| !matches!(later.operation, Operation::Attempt(_)));
        let span = if is_last { Span { end, error: operation.error, ..span } } else { span };
        span.write(buffer, |out| {
            transport(out);
            attributes(out, protocol);
        });
        true
    }
}
