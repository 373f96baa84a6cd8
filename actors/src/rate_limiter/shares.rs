//! Keeps one caller or one Service from taking all counters, or all places of waiting requests.
//!
//! The last quarter of a pool is for callers that hold little of it, and the last eighth for Services that do. Owners are
//! counted in a fixed table by their hash, which needs no lock and no cleanup.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        LazyLock,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

const BUCKETS: u16 = 4096;
/// Who holds less than one part in this many of a pool holds little.
const LITTLE: usize = 64;

/// The Service of a counter, and the caller whose request made it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Owner {
    service: u16,
    caller: u16,
}

impl Owner {
    /// `caller`: a User's uid, or an address.
    pub fn new(service_uid: &str, caller: &str) -> Self {
        // Random, so that nobody can choose to share a bucket.
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let [service, caller] = [HASHER.hash_one(service_uid), HASHER.hash_one((service_uid, caller))];
        Self { service: service as u16 % BUCKETS, caller: caller as u16 % BUCKETS }
    }

    /// Its twin for shadow limits and budgets, which takes nothing of its share, and nothing of a pool that is half full.
    #[must_use]
    pub fn of_shadow(self, is_shadow: bool) -> Self {
        let offset = if is_shadow { BUCKETS } else { 0 };
        Self { service: self.service + offset, caller: self.caller + offset }
    }

    /// An owner that shares no bucket by chance.
    #[cfg(test)]
    pub(super) fn numbered(service: u16, caller: u16) -> Self {
        Self { service, caller }
    }
}

/// How much each owner holds of one pool.
pub(crate) struct Shares {
    // Most pools are never used.
    services: LazyLock<Box<[AtomicU32]>>,
    callers: LazyLock<Box<[AtomicU32]>>,
    little: usize,
}

impl Shares {
    pub(crate) fn new(pool_size: usize) -> Self {
        let buckets = || (0..2 * BUCKETS).map(|_| AtomicU32::new(0)).collect();
        Self { services: LazyLock::new(buckets), callers: LazyLock::new(buckets), little: pool_size.div_ceil(LITTLE) }
    }

    fn buckets(&self, owner: Owner) -> [&AtomicU32; 2] {
        [&self.services[usize::from(owner.service)], &self.callers[usize::from(owner.caller)]]
    }

    /// Whether the owner may take one more of a pool, or of a shard of it, in which `used` of `max` are taken.
    pub(crate) fn admits(&self, owner: Owner, used: usize, max: usize) -> bool {
        let [service, caller] = self.buckets(owner).map(|held| (held.load(Relaxed) as usize) < self.little);
        let max = if owner.service < BUCKETS { max } else { max / 2 };
        let free = max.saturating_sub(used);
        free > 0 && (caller || free > max / 4) && (service || free > max / 8)
    }

    pub(crate) fn add(&self, owner: Owner) {
        for held in self.buckets(owner) {
            held.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn remove(&self, owner: Owner) {
        for held in self.buckets(owner) {
            held.fetch_sub(1, Relaxed);
        }
    }
}
