//! Divides what all Services share, so that neither one of them nor one of its callers can take all of it.

use std::{collections::HashMap, sync::Arc};

use octelium_http::{
    memory::{Pressure, SMALL_BYTES_MAX},
    occupancy::{Occupancy, WhenFull},
};
use parking_lot::Mutex;

/// Whom something is charged to: a hash of the Service, and one of the Service and its caller. A team's Services count as one, and so do its
/// callers at a Service of others.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holder {
    pub service: u64,
    pub caller: u64,
}

/// The most that may be held.
pub(super) struct Limits {
    pub total: usize,
    pub service: usize,
    pub caller: usize,
}

pub(super) struct Pool {
    limits: Limits,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    total: usize,
    /// By either hash of a [`Holder`].
    parts: HashMap<u64, usize>,
}

/// A part of a pool, until it is dropped.
pub struct Permit {
    pool: Arc<Pool>,
    holder: Holder,
    count: usize,
}

impl Pool {
    pub fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self { limits, held: Mutex::default() })
    }

    /// `None` if that would exceed a limit.
    pub fn take(self: &Arc<Self>, holder: Holder, count: usize) -> Option<Permit> {
        let mut permit = Permit { pool: self.clone(), holder, count: 0 };
        permit.resize(count).then_some(permit)
    }

    pub fn occupancy(&self, name: &'static str) -> Occupancy {
        Occupancy::new(name, WhenFull::Evict, self.held.lock().total, self.limits.total)
    }
}

impl Permit {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Returns false, and changes nothing, if that would exceed a limit, or is much for a node that is short of memory.
    pub(super) fn resize(&mut self, count: usize) -> bool {
        if count > self.count.max(SMALL_BYTES_MAX) && Pressure::ShrinkCaches.is_reached() {
            return false;
        }
        let (limits, mut held) = (&self.pool.limits, self.pool.held.lock());
        let total = held.total - self.count + count;
        let [service, caller] = [self.holder.service, self.holder.caller]
            .map(|key| (key, held.parts.get(&key).copied().unwrap_or(0) - self.count + count));
        if total > limits.total || service.1 > limits.service || caller.1 > limits.caller {
            return false;
        }
        for (key, part) in [service, caller] {
            match part {
                0 => held.parts.remove(&key),
                _ => held.parts.insert(key, part),
            };
        }
        (held.total, self.count) = (total, count);
        true
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_leaves_a_part_to_its_service_and_a_service_to_the_others() {
        let pool = Pool::new(Limits { total: 8, service: 4, caller: 2 });
        let take = |service, caller, count| pool.take(Holder { service, caller }, count);
        let first = take(1, 10, 2).unwrap();
        assert!(take(1, 10, 1).is_none());
        let _second = take(1, 11, 2).unwrap();
        assert!(take(1, 12, 1).is_none());
        let _others = [take(2, 20, 2).unwrap(), take(3, 30, 2).unwrap()];
        assert!(take(4, 40, 1).is_none());
        drop(first);
        assert!(take(1, 10, 2).is_some());
    }
}
