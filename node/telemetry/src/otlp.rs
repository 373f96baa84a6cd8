//! Encodes the messages of OTLP straight into buffers. Field numbers are those of `opentelemetry/proto`, version 1.

mod attributes;
mod metrics;
mod protobuf;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub(crate) use self::metrics::delta_metrics;
use self::protobuf::Writer;
pub use self::{attributes::Attributes, metrics::metrics};
use crate::queue::Chunk;

/// The field of `ScopeLogs`, `ScopeSpans` and `ScopeMetrics` that has their items.
const ITEM: u8 = 2;
const SEVERITY_INFO: u64 = 9;
const STATUS_ERROR: u64 = 2;

/// A span's place in a trace.
#[derive(Debug, Clone, Copy)]
pub struct SpanContext {
    pub trace_id: u128,
    pub span_id: u64,
    /// The flags of `traceparent`.
    pub flags: u8,
}

/// A log record of severity INFO, whose body is a map.
pub struct LogRecord {
    /// Nanoseconds since 1970.
    pub time: u64,
    /// The name of the event.
    pub event: &'static str,
    /// The span that it belongs to.
    pub span: Option<SpanContext>,
    /// The most characters in the value of an attribute.
    pub value_chars_max: Option<u16>,
}

impl LogRecord {
    /// Appends the record.
    #[inline]
    pub fn write(
        &self,
        out: &mut Vec<u8>,
        attributes: impl FnOnce(&mut Attributes<'_>),
        body: impl FnOnce(&mut Attributes<'_>),
    ) {
        Writer(out).message(ITEM, |record| {
            record.fixed64(1, self.time);
            record.fixed64(11, self.time);
            record.varint(2, SEVERITY_INFO);
            record.bytes(3, b"INFO");
            record.message(5, |value| attributes::map(value, body));
            attributes(&mut Attributes::of(record, 6).limited(self.value_chars_max));
            if let Some(span) = self.span {
                record.fixed32(8, span.flags.into());
                record.bytes(9, &span.trace_id.to_be_bytes());
                record.bytes(10, &span.span_id.to_be_bytes());
            }
            record.bytes(12, self.event.as_bytes());
        });
    }
}

/// The role of a span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpanKind {
    /// Work within the gateway.
    Internal = 1,
    /// A request that was received.
    Server = 2,
    /// A request that was sent.
    Client = 3,
}

/// A span that has ended.
pub struct Span<'a> {
    /// Its ids.
    pub context: SpanContext,
    /// Its parent, which is remote for a server span.
    pub parent_id: Option<u64>,
    /// The `tracestate`; may be empty.
    pub state: &'a str,
    /// Its name, in parts.
    pub name: &'a [&'a str],
    /// Its role.
    pub kind: SpanKind,
    /// Nanoseconds since 1970.
    pub start: u64,
    /// Likewise.
    pub end: u64,
    /// The attribute `error.type`, which also sets the status to ERROR.
    pub error: Option<&'a str>,
    /// The most characters in the value of an attribute.
    pub value_chars_max: Option<u16>,
}

impl Span<'_> {
    /// Appends the span.
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>, attributes: impl FnOnce(&mut Attributes<'_>)) {
        const HAS_IS_REMOTE: u32 = 0x100;
        const IS_REMOTE: u32 = 0x200;
        Writer(out).message(ITEM, |span| {
            span.bytes(1, &self.context.trace_id.to_be_bytes());
            span.bytes(2, &self.context.span_id.to_be_bytes());
            if !self.state.is_empty() {
                span.bytes(3, self.state.as_bytes());
            }
            if let Some(parent_id) = self.parent_id {
                span.bytes(4, &parent_id.to_be_bytes());
            }
            span.message(5, |name| self.name.iter().for_each(|part| name.0.extend_from_slice(part.as_bytes())));
            span.varint(6, self.kind as u64);
            span.fixed64(7, self.start);
            span.fixed64(8, self.end);
            attributes(&mut Attributes::of(span, 9).limited(self.value_chars_max));
            if let Some(error) = self.error {
                Attributes::of(span, 9).limited(self.value_chars_max).text("error.type", error);
                span.message(15, |status| status.varint(3, STATUS_ERROR));
            }
            let remote = if self.kind == SpanKind::Server && self.parent_id.is_some() { IS_REMOTE } else { 0 };
            span.fixed32(16, u32::from(self.context.flags) | HAS_IS_REMOTE | remote);
        });
    }
}

/// The resource and the scope, with which the export requests of all signals begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    resource: Vec<u8>,
    scope: Vec<u8>,
}

impl Envelope {
    /// The envelope of a resource with these attributes.
    pub fn new<'a>(attributes: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        let (mut resource, mut scope) = (Vec::new(), Vec::new());
        Writer(&mut resource).message(1, |resource| {
            attributes.into_iter().for_each(|(key, value)| Attributes::of(resource, 1).text(key, value));
        });
        Writer(&mut scope).message(1, |scope| {
            scope.bytes(1, b"octelium");
            scope.bytes(2, env!("CARGO_PKG_VERSION").as_bytes());
        });
        Self { resource, scope }
    }

    /// An export request, in pieces: the chunks aren't copied.
    pub fn request(&self, chunks: &[Chunk]) -> Vec<Bytes> {
        let items: usize = chunks.iter().map(|chunk| chunk.bytes.len()).sum();
        let mut inner = self.resource.clone();
        Writer(&mut inner).length(2, self.scope.len() + items);
        inner.extend_from_slice(&self.scope);
        let mut head = Vec::new();
        Writer(&mut head).length(1, inner.len() + items);
        head.append(&mut inner);
        std::iter::once(head.into()).chain(chunks.iter().map(|chunk| chunk.bytes.clone())).collect()
    }
}
