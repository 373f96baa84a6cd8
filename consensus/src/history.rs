//! Notices that another node has committed other entries than this one, which Raft takes to be impossible.
//!
//! It happens when a disk is put back, and its node helps to elect a leader that lacks what it had acknowledged. Openraft would join the
//! two histories silently. A node that notices takes nothing from the other, and stops only once most voters contradict it.

use std::{fs, io, path::Path, sync::atomic::Ordering};

use openraft::raft::AppendEntriesRequest;

use crate::{
    durable,
    error::Error,
    machine,
    raft::{LogId, TypeConfig},
    replica::Replica,
    state::{LastRequest, State},
    transport::wire::{Confirmed, Position},
};

/// This file keeps a node that has diverged from starting again, and says why.
const DIVERGED: &str = "diverged";

/// Refuses a directory whose node has diverged.
pub fn check_not_diverged(directory: &Path) -> Result<(), Error> {
    match fs::read(directory.join(DIVERGED)) {
        Ok(reason) => Err(Error::Diverged { reason: String::from_utf8_lossy(&reason).into_owned() }),
        Err(_) => Ok(()),
    }
}

/// Lets the node start again, as a cluster of its own.
pub fn forget(directory: &Path) -> io::Result<()> {
    let path = directory.join(DIVERGED);
    if path.exists() { fs::remove_file(path) } else { Ok(()) }
}

impl Replica {
    pub(crate) fn position(&self) -> Position {
        let committed = self.inner.storage.committed().map(Into::into);
        Position { committed, last_requests: vec![self.state().last_request(), self.vouched_request()] }
    }

    /// A node that was put back may lead the same term twice, so that two histories have the same log IDs. Entries of the other one
    /// then hide the difference from a later last request, but not from this one.
    pub(crate) fn vouched_request(&self) -> LastRequest {
        self.inner.vouched.lock().clone()
    }

    /// Notes that a leader has confirmed this node's state.
    pub(crate) fn vouch(&self) {
        *self.inner.vouched.lock() = self.state().last_request();
    }

    /// Whether a node at this position is known to have another history.
    pub(crate) fn contradicts(&self, other: &Position) -> bool {
        other.committed.is_some_and(|committed| self.inner.storage.contradicts(committed.into()))
            || other.last_requests.iter().any(|request| self.state().contradicts(request))
    }

    pub(crate) fn check_entries(&self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Error> {
        let entries = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
        self.refuse_if(self.inner.storage.contradicts_leader(&request.vote, entries))
    }

    /// A snapshot would replace the changes that only this node has, and leave no trace of them.
    pub(crate) fn check_snapshot(&self, last: Option<LogId>, state: &State) -> Result<(), Error> {
        let contradicts_log = last.is_some_and(|last| self.inner.storage.contradicts(last));
        self.refuse_if(contradicts_log || state.contradicts(&self.state().last_request()))
    }

    /// `applied` is what this node had applied before it asked. A leader that has confirmed since then has all of it.
    pub(crate) fn check_confirmation(&self, confirmed: &Confirmed, applied: u64) -> Result<(), Error> {
        let is_behind = confirmed.index.is_some_and(|index| index < applied);
        let contradicts_log = confirmed.log_id.is_some_and(|last| self.inner.storage.contradicts(last.into()));
        self.refuse_if(is_behind || contradicts_log || confirmed.contradicts)
    }

    pub(crate) fn refuse_if(&self, has_other_history: bool) -> Result<(), Error> {
        #[cfg(feature = "simulation")]
        if crate::simulation::is_injected(crate::simulation::InjectedBug::IgnoredDifference) {
            return Ok(());
        }
        if !has_other_history {
            return Ok(());
        }

        self.inner.checks.suspect_difference();
        Err(Error::OtherHistory)
    }

    /// Ends this node for good. `difference` says what it has, and the others haven't.
    pub(crate) async fn stop_diverged(&self, difference: &str) {
        let reason = format!(
            "{difference}, so it must not serve. To rejoin, run `octeliumctl delete node {:016x}`, and let it join with an empty data \
             directory. If the disk of any node was put back from an older copy, the cluster may have lost changes that only this one \
             has: repeat recent revocations",
            self.inner.node_id
        );
        let path = self.inner.directory.lock().path().join(DIVERGED);
        let disk = self.inner.disk.clone();
        let text = reason.clone();
        if let Err(error) = machine::blocking(move || durable::replace(&disk, &path, text.as_bytes())).await.flatten() {
            tracing::error!(%error, "this data directory can't be marked as diverged");
        }

        // The others are told first, so that their event has the cause.
        self.inner.has_diverged.store(true, Ordering::Release);
        self.greet().await;
        self.inner.storage.failed.send_replace(Some(reason));
    }
}
