//! Logs, spans and metrics between the workers that record them and whoever exports them. It knows no request and no
//! socket.
//!
//! Each worker has a [`Recorder`], which encodes into buffers of its own and hands them to the node's [`Telemetry`] in
//! batches.

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

pub mod metrics;
pub mod otlp;
pub mod queue;
mod recorder;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;

pub use self::recorder::Recorder;
use self::{
    metrics::Registry,
    queue::{Chunk, Queue},
};

/// A kind of telemetry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Access records.
    Logs,
    /// Data points.
    Metrics,
    /// Spans.
    Traces,
    /// The node's own log. OTLP carries it like access records, but it has its own queues.
    NodeLogs,
    /// Who changed what. It travels like the node's own log.
    Audit,
    /// The spans of calls to models. They are among the [`Traces`](Self::Traces) too.
    ModelTraces,
}

impl Signal {
    /// Those that a receiver gets unless it chooses, beside the audit trail.
    pub const DEFAULT: [Self; 3] = [Self::Logs, Self::Metrics, Self::Traces];

    /// The signal of OTLP that carries it.
    pub fn carrier(self) -> Self {
        match self {
            Self::Logs | Self::NodeLogs | Self::Audit => Self::Logs,
            Self::Metrics => Self::Metrics,
            Self::Traces | Self::ModelTraces => Self::Traces,
        }
    }

    /// Whether its receivers get the items of `other`.
    pub fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Traces, Self::ModelTraces)
    }

    /// Its name in settings and labels. That of its carrier is in the paths of OTLP/HTTP.
    pub fn name(self) -> &'static str {
        match self {
            Self::Logs => "logs",
            Self::Metrics => "metrics",
            Self::Traces => "traces",
            Self::NodeLogs => "node_logs",
            Self::Audit => "audit",
            Self::ModelTraces => "model_traces",
        }
    }
}

/// What workers record.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Whether a receiver takes access records.
    pub logs: bool,
    /// Whether a receiver takes the node's own log.
    pub node_logs: bool,
    /// Whether a receiver takes all spans.
    pub traces: bool,
    /// Whether a receiver takes at least those of calls to models.
    pub model_traces: bool,
    /// Whether a receiver or the Prometheus page takes metrics.
    pub metrics: bool,
    /// Whether requests are also counted by User.
    pub by_user: bool,
    /// Which traces are sampled.
    pub sampler: Sampler,
    /// Spans of requests that take this long are exported, sampled or not.
    pub slow: Duration,
    /// How long the values of attributes may be.
    pub value_limits: ValueLimits,
}

/// The most characters in the value of an attribute, if that is limited below [`TEXT_BYTES_MAX`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ValueLimits {
    /// For spans.
    pub spans: Option<u16>,
    /// For log records. Their bodies aren't attributes.
    pub logs: Option<u16>,
}

/// The longest text in a record or a span. Callers choose many of these texts, and need no credential for that.
pub const TEXT_BYTES_MAX: usize = 2048;

/// The beginning of `text` that fits into [`TEXT_BYTES_MAX`].
#[inline(always)]
pub fn truncate(text: &str) -> &str {
    if text.len() <= TEXT_BYTES_MAX { text } else { &text[..text.floor_char_boundary(TEXT_BYTES_MAX)] }
}

/// Sets the `sampled` flag of traces.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sampler {
    /// The share of traces that is sampled, from 0 to 1.
    pub ratio: f64,
    /// Whether the ratio also overrides a caller's flag.
    pub ignores_parent: bool,
}

impl Default for Sampler {
    fn default() -> Self {
        Self { ratio: 1.0, ignores_parent: false }
    }
}

impl Sampler {
    /// Whether a trace is sampled. `parent` is the flag that the caller sent.
    ///
    /// The last 56 bits of the id decide, which W3C Trace Context makes random: all nodes agree about one trace.
    pub fn samples(self, trace_id: u128, parent: Option<bool>) -> bool {
        const RANGE: u64 = 1 << 56;
        let by_ratio = || trace_id as u64 % RANGE >= ((1.0 - self.ratio) * RANGE as f64) as u64;
        parent.filter(|_| !self.ignores_parent).unwrap_or_else(by_ratio)
    }
}

/// What the workers of a node share with its exporters.
#[derive(Default)]
pub struct Telemetry {
    /// The metrics of requests.
    pub registry: Registry,
    /// Counts configurations, so that a worker notices a new one without a lock.
    version: AtomicU64,
    options: RwLock<Options>,
    queues: RwLock<Vec<Arc<Queue>>>,
}

impl Telemetry {
    /// Sets what is recorded from now on, and where it goes.
    pub fn configure(&self, options: Options, queues: Vec<Arc<Queue>>) {
        *self.queues.write() = queues;
        *self.options.write() = options;
        self.version.fetch_add(1, Ordering::Release);
    }

    /// One queue for each receiver and signal.
    pub fn queues(&self) -> Vec<Arc<Queue>> {
        self.queues.read().clone()
    }

    /// What is recorded now. Workers ask their [`Recorder`].
    pub fn options(&self) -> Options {
        *self.options.read()
    }

    /// Counts an item as dropped before it reached the queues.
    pub fn discard(&self, signal: Signal) {
        self.queues.read().iter().filter(|queue| queue.signal == signal).for_each(|queue| queue.discard());
    }

    /// Hands items to all receivers of the signal.
    pub fn publish(&self, signal: Signal, chunk: &Chunk) {
        for queue in self.queues.read().iter().filter(|queue| queue.signal.includes(signal)) {
            queue.push(chunk.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_the_share_of_sampled_ids() {
        for (ratio, expected) in [(0.0, 0), (0.25, 64), (1.0, 256)] {
            let sampler = Sampler { ratio, ignores_parent: false };
            assert_eq!((0..256).filter(|id| sampler.samples(id << 48, None)).count(), expected);
            assert!(sampler.samples(0, Some(true)) && !sampler.samples(u128::MAX, Some(false)));
        }
        assert!(!Sampler { ratio: 0.0, ignores_parent: true }.samples(u128::MAX, Some(true)));
    }
}
