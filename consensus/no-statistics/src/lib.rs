//! Turns off the histograms of `openraft`.
//!
//! Only its feature `runtime-stats` lets a program read them, and the gateway doesn't use it. But `openraft` fills them in
//! any case, and their crate `base2histogram` then builds 26 MiB of lookup tables. This crate has the names that `openraft`
//! uses without that feature, and records nothing. With the feature, `openraft` doesn't compile against it.
//!
//! It can go when `openraft` makes that dependency optional, or when `base2histogram` builds only the table in use.

#![allow(missing_docs, reason = "the names are those of the replaced crate, and do nothing")]

use std::fmt;
use std::marker::PhantomData;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Self(PhantomData)
    }

    pub fn record(&mut self, _value: u64) {}

    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

#[derive(Default)]
pub struct AsciiChart;

impl AsciiChart {
    pub fn new() -> Self {
        Self
    }

    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    pub fn detailed(&self) -> &str {
        "not recorded"
    }
}
