//! How full a bounded pool, queue or cache is. Its owner reads that from what it counts anyway, and only when metrics are collected.

/// What happens to further work while a pool is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhenFull {
    /// It fails.
    Refuse,
    /// It waits.
    Wait,
    /// It goes on, but a record of it is lost.
    Drop,
    /// It replaces an older entry, or does without one. Being full is normal.
    Evict,
}

impl WhenFull {
    /// The value of the metrics' label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Refuse => "refuse",
            Self::Wait => "wait",
            Self::Drop => "drop",
            Self::Evict => "evict",
        }
    }
}

/// One reading of one pool.
#[derive(Debug, Clone)]
pub struct Occupancy {
    /// As listed in `docs/src/metrics.md`. It ends with `_bytes` unless the pool counts items.
    pub pool: &'static str,
    /// Alerts select pools by it.
    pub when_full: WhenFull,
    /// It can exceed a limit that was lowered.
    pub used: usize,
    /// In the unit of `used`.
    pub limit: usize,
    /// Tell pools of one name apart. Of those with equal labels, such as each worker's, the metrics show the fullest.
    pub labels: Vec<(&'static str, String)>,
}

impl Occupancy {
    /// A reading without labels.
    pub fn new(pool: &'static str, when_full: WhenFull, used: usize, limit: usize) -> Self {
        Self { pool, when_full, used, limit, labels: Vec::new() }
    }

    /// A reading of a pool that counts what is free, as a semaphore does.
    pub fn from_free(pool: &'static str, when_full: WhenFull, free: usize, limit: usize) -> Self {
        Self::new(pool, when_full, limit.saturating_sub(free), limit)
    }

    /// Adds a label, named as in OTLP.
    #[must_use]
    pub fn with_label(mut self, name: &'static str, value: &str) -> Self {
        self.labels.push((name, value.to_owned()));
        self
    }
}
