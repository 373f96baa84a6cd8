//! What a protocol adds to records, spans and metrics.

use std::borrow::Cow;

use octelium_actors::traffic::Ending;
use octelium_telemetry::{
    Recorder,
    otlp::{Attributes, Span},
};

use super::Protocol;
use crate::{
    a2a,
    exchange::{Exchange, Request},
    llm, mcp,
    observe::{
        access_log::{
            members::Members,
            record::{PartiesMemo, Record},
        },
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

impl Protocol {
    /// Whether every 4xx of the upstream counts as a failed call.
    pub(crate) fn fails_with_4xx(&self) -> bool {
        match self {
            Self::Llm(_) => true,
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether it asks a model for something, unlike a list of models or a file's upload.
    pub(crate) fn calls_model(&self) -> bool {
        match self {
            Self::Llm(call) => call.route.as_ref().is_some_and(|route| route.endpoint.is_metered()),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether its requests may have a [`called_tool`].
    pub(crate) fn calls_tools(&self) -> bool {
        match self {
            Self::Mcp(_) => true,
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => false,
        }
    }
}

/// Writes `entry.info` of a record.
#[inline]
pub(crate) fn record(out: &mut impl Members, record: &Record<'_>) {
    match &record.exchange.request.protocol {
        Protocol::Http | Protocol::A2a(_) => record.http(out),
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

/// Where the part of a record that names caller and Service is kept, if anywhere.
#[inline]
pub(crate) fn parties(exchange: &Exchange) -> Option<&PartiesMemo> {
    match &exchange.request.protocol {
        Protocol::Llm(call) => call.prepared.get()?.parties(exchange),
        Protocol::Http | Protocol::Grpc(_) | Protocol::Mcp(_) | Protocol::A2a(_) => None,
    }
}

/// Adds to `http` in a record, for a protocol whose records are read as those of plain HTTP.
#[inline]
pub(crate) fn extend_http(out: &mut impl Members, Exchange { request, outcome, .. }: &Exchange) {
    match &request.protocol {
        Protocol::A2a(call) => out.object("a2a", |out| a2a::record::write(out, call, outcome.rejection.as_ref())),
        Protocol::Http | Protocol::Grpc(_) | Protocol::Llm(_) | Protocol::Mcp(_) => {}
    }
}

/// The model, tool or operation of a request, as a team's share would list it. Empty if it has none, or wasn't read so far.
pub(crate) fn shared_item(request: &Request) -> Cow<'_, str> {
    match &request.protocol {
        Protocol::Llm(call) => call.prompt.get().map_or("", |prompt| &prompt.model).into(),
        Protocol::Mcp(call) => mcp::record::tool(call),
        Protocol::Http | Protocol::Grpc(_) | Protocol::A2a(_) => {
            request.operation().map_or("", |(_, operation)| &operation.id).into()
        }
    }
}

/// Records the protocol's own metrics.
#[inline]
pub(crate) fn measure(recorder: &Recorder, finished: &Finished<'_>) {
    match &finished.exchange.request.protocol {
        Protocol::Llm(call) => llm::telemetry::measure(recorder, finished, call),
        Protocol::Mcp(_) => {
            if let Some(operation) = mcp::telemetry::Operation::of(finished) {
                operation.measure(recorder, finished);
            }
        }
        Protocol::Http | Protocol::Grpc(_) | Protocol::A2a(_) => {}
    }
}

/// The tool that a request with this `ending` has called, if any.
pub(crate) fn called_tool(protocol: &Protocol, ending: Ending, is_complete: bool) -> Option<CalledTool> {
    match protocol {
        Protocol::Mcp(call) => mcp::telemetry::called_tool(call, ending, is_complete),
        Protocol::Http | Protocol::Grpc(_) | Protocol::Llm(_) | Protocol::A2a(_) => None,
    }
}

/// Adds the protocol's own to a span.
pub(crate) fn attributes(out: &mut Attributes<'_>, protocol: &Protocol) {
    match protocol {
        Protocol::Mcp(call) => mcp::telemetry::attributes(out, call),
        Protocol::Http | Protocol::Grpc(_) | Protocol::Llm(_) | Protocol::A2a(_) => {}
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
        let operation = match protocol {
            Protocol::Llm(call) => {
                llm::telemetry::write_span(buffer, span, end, self.finished, call, step, transport);
                return true;
            }
            Protocol::Mcp(_) if let Some(operation) = &self.operation => operation,
            Protocol::Http | Protocol::Grpc(_) | Protocol::Mcp(_) | Protocol::A2a(_) => return false,
        };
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
