//! Turns collections of cumulative metrics into their changes, for receivers that take no others.

use std::{collections::HashMap, time::Duration};

use super::{Family, Point, Value};
use crate::{otlp, queue::Chunk};

type Series = (&'static str, Vec<(&'static str, String)>, Duration);

/// What one receiver has been given. A series that was dropped and has begun again is another one.
#[derive(Default)]
pub struct Deltas {
    values: HashMap<Series, Value>,
    /// In nanoseconds since 1970.
    collected: u64,
}

impl Deltas {
    /// Counts from this collection on.
    pub fn after(families: &[Family], now: u64) -> Self {
        let mut this = Self::default();
        this.changes(families);
        Self { collected: now, ..this }
    }

    /// Encodes what has changed since the last collection, and all gauges.
    pub fn encode(&mut self, families: &[Family], now: u64) -> Vec<Chunk> {
        let began = std::mem::replace(&mut self.collected, now);
        otlp::delta_metrics(&self.changes(families), began, now)
    }

    fn changes(&mut self, families: &[Family]) -> Vec<Family> {
        let before = std::mem::take(&mut self.values);
        let of_family = |Family { descriptor, points }: &Family| {
            let points = points.iter().filter_map(|Point { labels, value, since }| {
                let series = (descriptor.name, labels.clone(), *since);
                let change = change(value, before.get(&series));
                self.values.insert(series, value.clone());
                Some(Point { labels: labels.clone(), value: change?, since: Duration::ZERO })
            });
            Family { descriptor: *descriptor, points: points.collect() }
        };
        families.iter().map(of_family).collect()
    }
}

/// `None` if nothing was counted. A count that has fallen has begun again.
fn change(now: &Value, before: Option<&Value>) -> Option<Value> {
    let change = match (now, before) {
        (Value::Count(now), Some(Value::Count(before))) if now >= before => Value::Count(now - before),
        (Value::Sum(now), Some(Value::Sum(before))) if now >= before => Value::Sum(now - before),
        (Value::Histogram(now), Some(Value::Histogram(before))) => Value::Histogram(now.without(before)),
        _ => now.clone(),
    };
    let has_news = match &change {
        Value::Gauge(_) => true,
        Value::Count(count) => *count > 0,
        Value::Sum(sum) => *sum > 0.0,
        Value::Histogram(histogram) => histogram.count > 0,
    };
    has_news.then_some(change)
}
