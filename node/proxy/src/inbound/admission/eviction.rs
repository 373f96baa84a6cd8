//! Finds an idle connection to close for a new one, whichever worker serves it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{
            AtomicBool, AtomicU32,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
};

use tokio::task::AbortHandle;

/// The most connections that are checked for one new connection.
const CHECKS_MAX: usize = 4096;
/// The bit of [`Activity::requests`] that keeps further requests from beginning.
const EVICTED: u32 = 1 << 31;

/// What a connection is doing. Its own worker writes this, and all workers read it.
pub(super) struct Activity {
    requests: AtomicU32,
    is_sending: AtomicBool,
    /// Whether the connection was opened or used since it was last checked.
    was_active: AtomicBool,
    task: OnceLock<AbortHandle>,
}

impl Activity {
    pub fn new() -> Self {
        Self { requests: 0.into(), is_sending: false.into(), was_active: true.into(), task: OnceLock::new() }
    }

    pub fn set_task(&self, task: AbortHandle) {
        self.task.set(task).ok(); // a connection has one task
    }

    /// Returns `false` if the connection was evicted.
    #[inline]
    pub fn begin_request(&self) -> bool {
        self.requests.fetch_add(1, Relaxed) < EVICTED
    }

    #[inline]
    pub fn end_request(&self) {
        // The response is still to be written. The engine tells when it is.
        self.is_sending.store(true, Relaxed);
        self.was_active.store(true, Relaxed);
        self.requests.fetch_sub(1, Release);
    }

    #[inline]
    pub fn set_sending(&self, is_so: bool) {
        self.is_sending.store(is_so, Relaxed);
    }

    /// Ends the connection, whatever it is doing.
    pub fn abort(&self) {
        self.task.get().inspect(|task| task.abort());
    }

    fn is_idle(&self) -> bool {
        self.requests.load(Acquire) == 0 && !self.is_sending.load(Relaxed) && self.task.get().is_some()
    }

    /// Ends the connection, unless a request has just begun on it.
    fn evict(&self) -> bool {
        self.requests.compare_exchange(0, EVICTED, Relaxed, Relaxed).inspect(|_| self.abort()).is_ok()
    }
}

/// Connections by their ids, for the clock algorithm.
#[derive(Default)]
pub(super) struct Ring {
    pub connections: BTreeMap<u64, Arc<Activity>>,
    /// The next check begins at this id.
    hand: u64,
}

impl Ring {
    /// Ends an idle connection and returns its id. One that wasn't used since the last check is preferred.
    pub fn evict(&mut self) -> Option<u64> {
        let around = self.connections.range(self.hand..).chain(self.connections.range(..self.hand));
        let mut found = None;
        for (id, activity) in around.take(CHECKS_MAX) {
            self.hand = id + 1;
            if !activity.is_idle() {
                continue;
            }
            if !activity.was_active.swap(false, Relaxed) && activity.evict() {
                return Some(*id);
            }
            found = found.or(Some((*id, activity)));
        }
        let (id, activity) = found?;
        self.hand = id + 1;
        (activity.is_idle() && activity.evict()).then_some(id)
    }
}
