//! The code that OpenTelemetry generates from its own definitions reads what our encoder writes.

use std::{collections::BTreeMap, time::Duration};

use opentelemetry_proto::tonic::{
    collector::{
        logs::v1::ExportLogsServiceRequest, metrics::v1::ExportMetricsServiceRequest,
        trace::v1::ExportTraceServiceRequest,
    },
    common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList, any_value::Value as Any},
    logs::v1 as logs,
    metrics::v1::{AggregationTemporality, metric::Data, number_data_point},
    trace::v1 as traces,
};
use proptest::prelude::*;
use prost::Message;

use super::*;
use crate::metrics::{Descriptor, Family, Histogram, Point, Value};

const CONTEXT: SpanContext = SpanContext { trace_id: 0x0102 << 64 | 3, span_id: 0x0405, flags: 3 };

fn decode<R: Message + Default>(chunks: &[Chunk]) -> R {
    let resource = BTreeMap::from([("service.name".to_owned(), "octelium".to_owned())]);
    R::decode(&*Envelope::new(&resource).request(chunks).concat()).unwrap()
}

fn chunk(write: impl FnOnce(&mut Vec<u8>)) -> [Chunk; 1] {
    let mut bytes = Vec::new();
    write(&mut bytes);
    [Chunk { bytes: bytes.into(), items: 1, is_excess: false }]
}

fn any(value: Any) -> AnyValue {
    AnyValue { value: Some(value) }
}

fn pair(key: &str, value: Any) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(any(value)), ..KeyValue::default() }
}

fn text(key: &str, value: &str) -> KeyValue {
    pair(key, Any::StringValue(value.to_owned()))
}

proptest! {
    /// The lengths lie around those at which a varint grows.
    #[test]
    fn a_log_record(key in ".{0,40}", length in prop_oneof![0..140_usize, 16_200..16_400_usize], number: i64, time: u64) {
        let long = "x".repeat(length);
        let record = LogRecord { time, event: "event", span: Some(CONTEXT), value_chars_max: Some(2) };
        let request: ExportLogsServiceRequest = decode(&chunk(|out| {
            record.write(out, |attributes| attributes.text("cut", "äöü"), |body| {
                body.map("map", |map| map.text(&key, &long));
                body.number("number", number);
                body.json("list", &serde_json::json!([true, 0.5]));
            });
        }));
        let body = vec![
            pair("map", Any::KvlistValue(KeyValueList { values: vec![text(&key, &long)] })),
            pair("number", Any::IntValue(number)),
            pair("list", Any::ArrayValue(ArrayValue { values: vec![any(Any::BoolValue(true)), any(Any::DoubleValue(0.5))] })),
        ];
        let expected = logs::LogRecord {
            time_unix_nano: time,
            observed_time_unix_nano: time,
            severity_number: logs::SeverityNumber::Info.into(),
            severity_text: "INFO".to_owned(),
            body: Some(any(Any::KvlistValue(KeyValueList { values: body }))),
            attributes: vec![text("cut", "äö")],
            dropped_attributes_count: 0,
            flags: 3,
            trace_id: CONTEXT.trace_id.to_be_bytes().into(),
            span_id: CONTEXT.span_id.to_be_bytes().into(),
            event_name: "event".to_owned(),
        };
        let all = &request.resource_logs[0];
        prop_assert_eq!(&all.resource.as_ref().unwrap().attributes, &[text("service.name", "octelium")]);
        prop_assert_eq!(&all.scope_logs[0].scope.as_ref().unwrap().name, "octelium");
        prop_assert_eq!(&all.scope_logs[0].log_records, &[expected]);
    }
}

#[test]
fn a_span() {
    let span = Span {
        context: CONTEXT,
        parent_id: Some(7),
        state: "a=1",
        name: &["GET", " api"],
        kind: SpanKind::Server,
        start: 10,
        end: 20,
        error: Some("503"),
        value_chars_max: None,
    };
    let request: ExportTraceServiceRequest = decode(&chunk(|out| span.write(out, |out| out.boolean("is", true))));
    let remote = traces::SpanFlags::ContextHasIsRemoteMask as u32 | traces::SpanFlags::ContextIsRemoteMask as u32;
    let expected = traces::Span {
        trace_id: CONTEXT.trace_id.to_be_bytes().into(),
        span_id: CONTEXT.span_id.to_be_bytes().into(),
        trace_state: "a=1".to_owned(),
        parent_span_id: 7_u64.to_be_bytes().into(),
        flags: 3 | remote,
        name: "GET api".to_owned(),
        kind: traces::span::SpanKind::Server.into(),
        start_time_unix_nano: 10,
        end_time_unix_nano: 20,
        attributes: vec![pair("is", Any::BoolValue(true)), text("error.type", "503")],
        status: Some(traces::Status { code: traces::status::StatusCode::Error.into(), message: String::new() }),
        ..traces::Span::default()
    };
    assert_eq!(request.resource_spans[0].scope_spans[0].spans, [expected]);
}

#[test]
fn a_gauge_a_count_and_a_histogram() {
    let mut histogram = Histogram::new(&[1.0]);
    histogram.record(0.25);
    let families = [Value::Gauge(1.5), Value::Count(7), Value::Histogram(histogram)].map(|value| Family {
        descriptor: Descriptor::seconds("name", "help"),
        points: vec![Point { labels: vec![("server.port", "80".to_owned())], value, since: Duration::from_nanos(1) }],
    });
    let mut request: ExportMetricsServiceRequest = decode(&metrics(&families, 10, 20));
    let all = request.resource_metrics.remove(0).scope_metrics.remove(0).metrics;
    assert!(all.iter().all(|metric| [&metric.name, &metric.description, &metric.unit] == ["name", "help", "s"]));
    let data: Vec<_> = all.into_iter().filter_map(|metric| metric.data).collect();
    let [Data::Gauge(gauge), Data::Sum(sum), Data::ExponentialHistogram(histogram)] = &data[..] else {
        panic!("{data:?}")
    };
    let (port, cumulative) = ([pair("server.port", Any::IntValue(80))], AggregationTemporality::Cumulative);
    assert_eq!(gauge.data_points[0].value, Some(number_data_point::Value::AsDouble(1.5)));
    let count = &sum.data_points[0];
    assert_eq!((sum.is_monotonic, sum.aggregation_temporality()), (true, cumulative));
    assert_eq!((count.start_time_unix_nano, count.time_unix_nano, &count.attributes[..]), (11, 20, &port[..]));
    assert_eq!(count.value, Some(number_data_point::Value::AsInt(7)));
    let point = &histogram.data_points[0];
    assert_eq!(
        (histogram.aggregation_temporality(), point.count, point.sum, &point.attributes[..]),
        (cumulative, 1, Some(0.25), &port[..])
    );
    let buckets = point.positive.as_ref().unwrap();
    let index = buckets.offset + buckets.bucket_counts.iter().position(|count| *count == 1).unwrap() as i32;
    assert_eq!(index + 1, -2 << point.scale, "the bucket ends at 2 to the power of -2");
}
