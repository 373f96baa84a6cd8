//! Counts what the cache holds and does for a Service, on this node.

use std::sync::atomic::{AtomicU64, Ordering};

use octelium_api::control::CacheStats;

#[derive(Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub fn subtract(&self, count: usize) {
        self.0.fetch_sub(count as u64, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// See [`CacheStats`].
#[derive(Default)]
pub(super) struct Counters {
    pub entries: Counter,
    pub bytes: Counter,
    pub hits: Counter,
    pub revalidations: Counter,
    pub misses: Counter,
    pub bypasses: Counter,
}

impl Counters {
    pub fn read(&self, service: &str) -> CacheStats {
        CacheStats {
            service: service.to_owned(),
            entries: self.entries.get(),
            bytes: self.bytes.get(),
            hits: self.hits.get(),
            revalidations: self.revalidations.get(),
            misses: self.misses.get(),
            bypasses: self.bypasses.get(),
        }
    }
}
