//! Metrics of the Raft group, and its status as this node knows it.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use openraft::{ServerState, async_runtime::WatchReceiver};

use crate::{
    log_store::JOBS_MAX,
    replica::{IN_FLIGHT_MAX, Replica},
};

/// What is timed, from its start on this node to its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timed {
    /// A proposal, until it is committed and applied.
    Commit,
    /// A request for leases of rate limits.
    LeaseRequest,
}

type Observer = Box<dyn Fn(Timed, Duration) + Send + Sync>;

/// What is counted while the group works. Clones share their counts.
#[derive(Clone, Default)]
pub struct Metrics {
    observer: Arc<OnceLock<Observer>>,
    leader_changes: Arc<AtomicU64>,
}

impl Metrics {
    /// Sets who is told of durations from now on.
    pub fn observed_by(&self, observer: impl Fn(Timed, Duration) + Send + Sync + 'static) {
        self.observer.set(Box::new(observer)).ok(); // once is enough
    }

    pub(crate) fn observe(&self, timed: Timed, duration: Duration) {
        if let Some(observer) = self.observer.get() {
            observer(timed, duration);
        }
    }

    /// How often an entry of another leader than that of the entry before was applied here.
    pub fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }

    pub(crate) fn leader_changed(&self) {
        self.leader_changes.fetch_add(1, Ordering::Relaxed);
    }
}

/// The group as this node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupStatus {
    /// The term.
    pub term: u64,
    /// Whether this node leads.
    pub is_leader: bool,
    /// Whether it knows a leader.
    pub has_leader: bool,
    /// The last entry of its log.
    pub last_log: u64,
    /// The last entry that it applied.
    pub applied: u64,
    /// Members that vote.
    pub voters: usize,
    /// Members that follow.
    pub learners: usize,
}

impl Replica {
    /// What was counted.
    pub fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    /// The group as this node knows it now.
    pub fn group_status(&self) -> GroupStatus {
        let applied = self.state().index();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.voter_ids().count();
        GroupStatus {
            term: metrics.current_term,
            is_leader: metrics.state == ServerState::Leader,
            has_leader: metrics.current_leader.is_some(),
            // What is published of it may be older than what was applied.
            last_log: metrics.last_log_index.unwrap_or_default().max(applied),
            applied,
            voters,
            learners: metrics.membership_config.nodes().count().saturating_sub(voters),
        }
    }

    /// The name, length and limit of each queue.
    pub fn queues(&self) -> [(&'static str, usize, usize); 2] {
        [
            ("raft_proposals", IN_FLIGHT_MAX - self.inner.permits.available_permits(), IN_FLIGHT_MAX),
            ("raft_disk_jobs", self.inner.storage.queued_jobs(), JOBS_MAX),
        ]
    }
}
