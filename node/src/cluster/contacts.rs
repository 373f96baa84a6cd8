//! Greets the other nodes, and remembers when each last answered.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_consensus::Replica;
use parking_lot::Mutex;

/// How often, at least, each node sends something to all voters.
const GREET_EVERY: Duration = Duration::from_millis(500);

/// When other nodes last answered this one. Clones share it.
#[derive(Clone, Default)]
pub struct LastContacts(Arc<Mutex<HashMap<u64, Instant>>>);

impl LastContacts {
    /// Notes that these nodes answered just now.
    pub fn note(&self, nodes: &[u64]) {
        let now = Instant::now();
        self.0.lock().extend(nodes.iter().map(|node| (*node, now)));
    }

    /// How long ago a node last answered, if it has since this start.
    pub fn silent(&self, node: u64) -> Option<Duration> {
        self.0.lock().get(&node).map(Instant::elapsed)
    }
}

/// Greets the other nodes again and again, so that none takes a copy of this one for its successor, and notes who
/// answers. Runs until it is stopped.
pub(crate) async fn keep(replica: Replica, contacts: LastContacts) {
    let mut tick = tokio::time::interval(GREET_EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        contacts.note(&replica.greet().await);
    }
}
