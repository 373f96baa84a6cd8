//! The node's own log and the spans of its control plane. They pass the OpenTelemetry SDK, and end in the same queues as
//! the telemetry of requests, so that receivers, bounds and retries are in one place.

use std::{
    num::NonZeroU32,
    sync::{Arc, OnceLock},
    time::Duration,
};

use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use octelium_proxy::observe::trace::Trace;
use octelium_telemetry::{Signal, Telemetry, queue::Chunk, truncate};
use opentelemetry::{
    Context, InstrumentationScope,
    logs::{LogRecord as _, Severity},
    trace::{Link, SpanContext, SpanKind, TraceContextExt, TraceFlags, TraceId, TraceState, TracerProvider},
};
use opentelemetry_appender_tracing::layer::OpenTelemetryTracingBridge;
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value},
    logs::v1::{LogRecord, ScopeLogs},
    trace::v1::{ScopeSpans, Span},
};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    logs::{LogProcessor, SdkLogRecord, SdkLoggerProvider},
    trace::{self as sdk, SamplingDecision, SamplingResult, SdkTracerProvider, ShouldSample, SpanData, SpanProcessor},
};
use prost::Message;
use tracing::{Metadata, Subscriber, level_filters::LevelFilter};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::{Layer, filter::filter_fn, registry::LookupSpan};

/// The thread that exports. What it logs isn't exported: each failure would feed the queue that fails.
pub(super) const EXPORTER_THREAD: &str = "otlp";
/// The crates whose spans are exported. None of them is on the request path.
const TRACED: [&str; 3] = ["octelium_control", "octelium_k8s", "octelium_node"];
/// Lines above this rate are dropped, and spans above it are the first to leave a full queue.
const PER_SECOND: NonZeroU32 = NonZeroU32::new(500).expect("it isn't 0");

/// The subscriber belongs to the process. Of several nodes in one, as in `quickstart`, the first exports for all.
static TELEMETRY: OnceLock<Arc<Telemetry>> = OnceLock::new();

pub(super) fn export_to(telemetry: &Arc<Telemetry>) {
    TELEMETRY.get_or_init(|| telemetry.clone());
}

/// Whether this is a span for [`spans`], which lines of the log needn't name.
pub fn is_traced(metadata: &Metadata<'_>) -> bool {
    metadata.is_span() && TRACED.iter().any(|name| metadata.target().starts_with(name))
}

/// The layer that exports spans.
pub fn spans<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let provider = SdkTracerProvider::builder().with_resource(no_resource()).with_sampler(Sampler);
    let tracer = provider.with_span_processor(Queues::default()).build().tracer("octelium");
    let layer = tracing_opentelemetry::layer().with_tracer(tracer);
    let layer = layer.with_location(false).with_target(false).with_threads(false).with_tracked_inactivity(false);
    layer.with_filter(filter_fn(is_traced).with_max_level_hint(LevelFilter::INFO))
}

/// The layer that exports lines of the log. It takes the same filter as the one that prints them.
pub fn logs<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let provider = SdkLoggerProvider::builder().with_resource(no_resource()).with_log_processor(Queues::default());
    OpenTelemetryTracingBridge::new(&provider.build())
}

/// The exporter adds the resource to each batch.
fn no_resource() -> Resource {
    Resource::builder_empty().build()
}

/// Makes `span` a child of a request's server span.
pub fn within(request: &Trace, span: tracing::Span) -> tracing::Span {
    let server = request.context();
    let state = request.state().parse().unwrap_or_default();
    let parent =
        SpanContext::new(server.trace_id.into(), server.span_id.into(), TraceFlags::new(server.flags), false, state);
    span.set_parent(Context::new().with_remote_span_context(parent)).ok(); // fails only without the layer
    span
}

/// Follows the parent, or else the cluster's ratio.
#[derive(Debug, Clone)]
struct Sampler;

impl ShouldSample for Sampler {
    fn should_sample(
        &self,
        context: Option<&Context>,
        trace_id: TraceId,
        _: &str,
        _: &SpanKind,
        _: &[opentelemetry::KeyValue],
        _: &[Link],
    ) -> SamplingResult {
        let parent =
            context.filter(|context| context.has_active_span()).map(|context| context.span().span_context().clone());
        let options = TELEMETRY.get().map(|telemetry| telemetry.options()).unwrap_or_default();
        let by_ratio = || options.sampler.samples(u128::from_be_bytes(trace_id.to_bytes()), None);
        let is_sampled = options.traces && parent.as_ref().map_or_else(by_ratio, SpanContext::is_sampled);
        SamplingResult {
            decision: if is_sampled { SamplingDecision::RecordAndSample } else { SamplingDecision::Drop },
            attributes: Vec::new(),
            trace_state: parent.map_or_else(TraceState::default, |parent| parent.trace_state().clone()),
        }
    }
}

/// Encodes each item, and hands it to the queues.
#[derive(Debug)]
struct Queues(DefaultDirectRateLimiter);

impl Default for Queues {
    fn default() -> Self {
        Self(RateLimiter::direct(Quota::per_second(PER_SECOND)))
    }
}

impl SpanProcessor for Queues {
    fn on_start(&self, _: &mut sdk::Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        let Some(telemetry) = TELEMETRY.get() else { return };
        let mut span = Span::from(span);
        limit(&mut span.attributes, telemetry.options().value_limits.spans);
        let bytes = ScopeSpans { spans: vec![span], ..ScopeSpans::default() }.encode_to_vec().into();
        telemetry.publish(Signal::Traces, &Chunk { bytes, items: 1, is_excess: self.0.check().is_err() });
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

impl LogProcessor for Queues {
    fn event_enabled(&self, _: Severity, _: &str, _: Option<&str>) -> bool {
        TELEMETRY.get().is_some_and(|telemetry| telemetry.options().node_logs)
            && std::thread::current().name() != Some(EXPORTER_THREAD)
    }

    fn emit(&self, line: &mut SdkLogRecord, _: &InstrumentationScope) {
        let Some(telemetry) = TELEMETRY.get() else { return };
        if self.0.check().is_err() {
            return telemetry.discard(Signal::NodeLogs);
        }
        line.set_event_name("octelium.node");
        line.add_attribute("octelium.log.target", line.target().cloned().unwrap_or_default());
        let mut record = LogRecord::from(&*line);
        record.time_unix_nano = record.observed_time_unix_nano;
        limit(&mut record.attributes, telemetry.options().value_limits.logs);
        shorten(&mut record.body, None);
        let bytes = ScopeLogs { log_records: vec![record], ..ScopeLogs::default() }.encode_to_vec().into();
        telemetry.publish(Signal::NodeLogs, &Chunk { bytes, items: 1, is_excess: false });
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

fn limit(attributes: &mut [KeyValue], chars_max: Option<u16>) {
    attributes.iter_mut().for_each(|attribute| shorten(&mut attribute.value, chars_max));
}

fn shorten(value: &mut Option<AnyValue>, chars_max: Option<u16>) {
    if let Some(AnyValue { value: Some(Value::StringValue(text)) }) = value {
        *text = truncate(text).chars().take(chars_max.map_or(usize::MAX, usize::from)).collect();
    }
}
