//! Which members have said that they stop. It is a hint that tells planned work from a failure, and decides nothing in Raft.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{replica::Replica, transport::wire::Greeting};

/// A node that was stopped on purpose is expected back within this time.
pub const RETURN_WITHIN: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct Stops {
    own: AtomicBool,
    /// When each has last said so.
    others: Mutex<BTreeMap<u64, Instant>>,
}

impl Stops {
    pub fn note(&self, from: u64, greeting: &Greeting) {
        let mut others = self.others.lock();
        // Only a later process takes it back, since a greeting from before the stop may arrive late.
        let is_back = |at: &Instant| greeting.up_millis.is_some_and(|up| Duration::from_millis(up) < at.elapsed());
        others.retain(|id, at| at.elapsed() < RETURN_WITHIN && !(*id == from && is_back(at)));
        if greeting.is_stopping {
            others.insert(from, Instant::now());
        }
    }
}

impl Replica {
    /// Tells the voters that this node stops on purpose. It takes a second at most, and every later greeting repeats it.
    pub async fn announce_stop(&self) {
        self.inner.stops.own.store(true, Ordering::Relaxed);
        self.greet().await;
    }

    /// Whether this node is stopping, or another has said so within [`RETURN_WITHIN`] and hasn't started since.
    pub fn has_announced_stop(&self, id: u64) -> bool {
        match id == self.inner.node_id {
            true => self.inner.stops.own.load(Ordering::Relaxed),
            false => self.inner.stops.others.lock().get(&id).is_some_and(|at| at.elapsed() < RETURN_WITHIN),
        }
    }

    pub(crate) fn greeting(&self) -> Greeting {
        let up_millis = u64::try_from(self.inner.started.elapsed().as_millis()).ok();
        let zone = self.zone_of(self.inner.node_id);
        let is_stopping = self.has_announced_stop(self.inner.node_id);
        Greeting {
            is_stopping,
            up_millis,
            zone,
            address: self.own_address(),
            cannot_dial: self.inner.checks.cannot_dial(),
            has_diverged: self.inner.has_diverged.load(Ordering::Acquire),
            ..Greeting::default()
        }
    }

    /// Whether a greeting must be sent even to a leader that has just had one.
    pub(crate) fn has_news(&self) -> bool {
        self.has_announced_stop(self.inner.node_id) || self.inner.has_diverged.load(Ordering::Acquire)
    }

    pub(crate) fn hear_greeting(&self, from: u64, greeting: &Greeting) {
        self.inner.stops.note(from, greeting);
        self.note_zone(from, greeting.zone.as_deref());
        self.note_address(from, &greeting.address);
        if greeting.cannot_dial {
            self.inner.checks.hear_of_failed_dial();
        }
        if greeting.has_diverged {
            self.inner.contacts.note_stop(
                from,
                "it has stopped, because its state differed from the others'. It must join as a new node",
            );
        }
    }
}
