//! Metrics as OTLP: sums, gauges and exponential histograms.

use super::{Attributes, ITEM, protobuf::Writer};
use crate::{
    metrics::{Family, Histogram, Point, Value, histogram},
    queue::Chunk,
};

const DELTA: u64 = 1;
const CUMULATIVE: u64 = 2;
/// A family with more data points is divided, so that requests stay small.
const CHUNK_POINTS: usize = 250;

/// Encodes a collection. `started` and `now` are nanoseconds since 1970; the first is the node's start.
pub fn metrics(families: &[Family], started: u64, now: u64) -> Vec<Chunk> {
    encode(families, CUMULATIVE, started, now)
}

/// Encodes what was counted from `began` until `now`.
pub(crate) fn delta_metrics(families: &[Family], began: u64, now: u64) -> Vec<Chunk> {
    encode(families, DELTA, began, now)
}

fn encode(families: &[Family], temporality: u64, started: u64, now: u64) -> Vec<Chunk> {
    let mut chunks = Vec::new();
    for Family { descriptor, points } in families {
        for points in points.chunks(CHUNK_POINTS) {
            let mut out = Vec::new();
            Writer(&mut out).message(ITEM, |metric| {
                metric.bytes(1, descriptor.name.as_bytes());
                metric.bytes(2, descriptor.help.as_bytes());
                metric.bytes(3, descriptor.unit.as_bytes());
                data(metric, points, temporality, started, now);
            });
            chunks.push(Chunk { bytes: out.into_boxed_slice().into(), items: points.len() as u64, is_excess: false });
        }
    }
    chunks
}

fn data(metric: &mut Writer<'_>, points: &[Point], temporality: u64, started: u64, now: u64) {
    let all =
        |data: &mut Writer<'_>| points.iter().for_each(|one| data.message(1, |out| point(out, one, started, now)));
    match points[0].value {
        Value::Gauge(_) => metric.message(5, all),
        Value::Count(_) | Value::Sum(_) => metric.message(7, |sum| {
            all(sum);
            sum.varint(2, temporality);
            sum.varint(3, true.into()); // is_monotonic
        }),
        Value::Histogram(_) => metric.message(10, |histogram| {
            all(histogram);
            histogram.varint(2, temporality);
        }),
    }
}

fn point(out: &mut Writer<'_>, point: &Point, started: u64, now: u64) {
    out.fixed64(2, (started + point.since.as_nanos() as u64).min(now));
    out.fixed64(3, now);
    match &point.value {
        Value::Gauge(value) | Value::Sum(value) => out.double(4, *value),
        Value::Count(count) => out.fixed64(6, *count),
        Value::Histogram(histogram) => exponential(out, histogram),
    }
    let mut attributes = Attributes::of(out, if matches!(point.value, Value::Histogram(_)) { 1 } else { 7 });
    for (key, value) in &point.labels {
        // The semantic conventions give these a type other than string.
        match (*key, value.parse()) {
            ("server.port" | "http.response.status_code", Ok(number)) => attributes.number(key, number),
            (crate::metrics::OVERFLOW, _) => attributes.boolean(key, true),
            _ => attributes.text(key, value),
        }
    }
}

fn exponential(out: &mut Writer<'_>, histogram: &Histogram) {
    out.fixed64(4, histogram.count);
    out.double(5, histogram.sum);
    out.sint32(6, histogram::SCALE);
    out.message(8, |positive| {
        positive.sint32(1, histogram.offset);
        positive.message(2, |counts| histogram.exponential.iter().for_each(|count| counts.number(*count)));
    });
}
