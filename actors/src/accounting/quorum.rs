//! Tells the holder whether this node is on its own.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use octelium_consensus::{Freshness, Replica, boot_time_ns};
use tokio::time::sleep;

use crate::{Views, budgets::Outage};

const ASK_EVERY: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Quorum {
    replica: Replica,
    freshness: Freshness,
    age_max: Duration,
    is_removed: Arc<AtomicBool>,
}

impl Quorum {
    pub(super) fn new(views: &Views, replica: &Replica) -> Self {
        let (replica, freshness) = (replica.clone(), views.freshness.clone());
        Self { replica, freshness, age_max: views.age_max, is_removed: Arc::default() }
    }

    /// `None` with a quorum, for a node without others, and if the age of the state is unknown.
    pub(super) fn outage(&self) -> Option<Outage> {
        // A node with a full disk reads its accounts from the leader.
        if !self.freshness.is_quorum_lost() || self.replica.is_held_by_disk() {
            return None;
        }
        let confirmed_at = boot_time_ns().checked_sub(self.freshness.age().as_nanos().try_into().ok()?)?;
        let members = self.replica.known_members().len() as u64;
        // What a removed node admits is never charged.
        let age_max = if self.is_removed.load(Relaxed) { Duration::ZERO } else { self.age_max };
        (members > 1).then_some(Outage { members, confirmed_at, age_max })
    }

    /// A removed node gets no more entries, so it has to ask.
    pub(super) async fn watch_for_removal(&self) {
        loop {
            sleep(ASK_EVERY).await;
            let is_removed = self.outage().is_some() && self.replica.reaches_majority().await.is_err();
            self.is_removed.store(is_removed, Relaxed);
        }
    }
}
