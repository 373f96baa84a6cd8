//! Invalidates all that this node has stored for a URL, whoever fetched it (RFC 9111 §4.4).
//!
//! The entries of a URL, and the requests that are fetching one, share a counter. An entry is valid while the counter
//! has the value that its request saw.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use super::key::Digest;

/// The counters of the URLs that have entries or fetches.
#[derive(Clone, Default)]
pub(super) struct Generations(Arc<Mutex<HashMap<Digest, Weak<Counter>>>>);

struct Counter {
    value: AtomicU64,
    url: Digest,
    all: Generations,
}

/// A URL's counter, and its value when a request was sent.
pub(super) struct Generation(Arc<Counter>, u64);

impl Generations {
    pub fn current(&self, url: Digest) -> Generation {
        let mut counters = self.0.lock();
        let counter = counters.get(&url).and_then(Weak::upgrade).unwrap_or_else(|| {
            let counter = Arc::new(Counter { value: AtomicU64::new(0), url, all: self.clone() });
            counters.insert(url, Arc::downgrade(&counter));
            counter
        });
        let value = counter.value.load(Ordering::Acquire);
        Generation(counter, value)
    }

    pub fn advance(&self, url: &Digest) {
        // The lock is released before the counter is dropped, which may take it.
        let counter = self.0.lock().get(url).and_then(Weak::upgrade);
        if let Some(counter) = counter {
            counter.value.fetch_add(1, Ordering::Release);
        }
    }
}

impl Generation {
    pub fn is_current(&self) -> bool {
        self.0.value.load(Ordering::Acquire) == self.1
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        let mut counters = self.all.0.lock();
        // A new counter may have taken its place already.
        if counters.get(&self.url).is_some_and(|counter| counter.strong_count() == 0) {
            counters.remove(&self.url);
        }
    }
}
