//! Metrics as they are collected, for OTLP and for the Prometheus page alike.

mod delta;
pub(crate) mod histogram;
pub mod prometheus;
mod registry;

use std::time::Duration;

pub(crate) use self::registry::Samples;
pub use self::{
    delta::Deltas,
    histogram::Histogram,
    registry::{Instrument, Measurement, Output, Registry, SERIES_DEFAULT},
};

/// The only label of the series that takes the measurements for which there is no room.
pub(crate) const OVERFLOW: &str = "otel.metric.overflow";

/// Name and meaning of a metric.
#[derive(Debug, Clone, Copy)]
pub struct Descriptor {
    /// The name in OTLP. The Prometheus name follows from it and the unit.
    pub name: &'static str,
    /// `s`, `By`, or empty.
    pub unit: &'static str,
    /// What it measures.
    pub help: &'static str,
}

impl Descriptor {
    /// A number of things, or a metric whose name has the unit.
    pub const fn plain(name: &'static str, help: &'static str) -> Self {
        Self { name, unit: "", help }
    }

    /// A time.
    pub const fn seconds(name: &'static str, help: &'static str) -> Self {
        Self { name, unit: "s", help }
    }

    /// A size.
    pub const fn bytes(name: &'static str, help: &'static str) -> Self {
        Self { name, unit: "By", help }
    }
}

/// A metric with all its series, whose values are of one kind.
#[derive(Debug)]
pub struct Family {
    /// Name and meaning.
    pub descriptor: Descriptor,
    /// One for each series. Without any, the family is left out.
    pub points: Vec<Point>,
}

/// The present value of a series.
#[derive(Debug)]
pub struct Point {
    /// Names as in OTLP, and values.
    pub labels: Vec<(&'static str, String)>,
    pub value: Value,
    /// How long after the node's start the series began.
    pub since: Duration,
}

/// What a series holds.
#[derive(Debug, Clone)]
pub enum Value {
    /// A value that rises and falls.
    Gauge(f64),
    /// A whole number that only rises.
    Count(u64),
    /// Any number that only rises.
    Sum(f64),
    /// Durations.
    Histogram(Histogram),
}
