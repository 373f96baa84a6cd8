//! The state machine as openraft drives it: applies committed entries, publishes each state, builds snapshots.

use std::{io, sync::Arc};

use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftLogStorage, RaftStateMachine},
};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    check::Checkpoints,
    command::{Command, Outcome},
    log_clock::LogClock,
    log_store,
    machine::{self, boot_time_ns},
    metrics::Metrics,
    raft::{LogId, Proposal, SnapshotMeta, StoredMembership, TypeConfig},
    snapshot::{SnapshotData, Snapshots},
    state::{State, apply, apply_in_place},
};

/// After so many entries the state is published and the proposers get their answers.
const PUBLISH_AFTER: usize = 256;
/// The same in bytes, since the published state holds all that they have replaced.
const PUBLISH_AFTER_BYTES: usize = 1 << 20;
/// A larger entry is applied on a blocking thread. On a node that is short of CPU, it would hold up heartbeats until an election.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// A larger snapshot is made only when the log since the last one has become a quarter as large. That bounds both what is written
/// for snapshots and what a start replays.
const SNAPSHOT_BYTES_SMALL: u64 = if cfg!(test) { 100 << 10 } else { 4 << 20 };

/// Where each entry of the log is is held in memory: there are no more of them than about this.
const LOG_ENTRIES_MAX: u64 = 50_000;
/// A large state gets one entry for so many of its bytes, if that makes more. Small entries would have it written every few minutes.
const SNAPSHOT_BYTES_PER_ENTRY: u64 = 3 << 10;

/// The state with what openraft must know of it.
pub struct StateMachine {
    state: State,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    published: watch::Sender<Arc<State>>,
    snapshots: Snapshots,
    log: Arc<log_store::Shared>,
    /// Set by the first entry of each leader.
    clock: Arc<Mutex<LogClock>>,
    metrics: Metrics,
    /// Set once the log has been replayed, since nobody compares an earlier state.
    pub(crate) checkpoints: Option<Arc<Checkpoints>>,
}

/// Consecutive commands that were applied without a copy of the state between them.
struct Streak {
    before: State,
    commands: Vec<(u64, Arc<Command>)>,
}

impl Streak {
    /// Makes the state after them again.
    fn repeat(&self) -> State {
        let mut state = self.before.clone();
        for (index, command) in &self.commands {
            apply(&mut state, *index, command);
        }
        state
    }
}

impl StateMachine {
    /// Begins with what was loaded of the newest snapshot.
    pub fn new(
        snapshots: Snapshots,
        (meta, state): (SnapshotMeta, State),
        log: Arc<log_store::Shared>,
        published: watch::Sender<Arc<State>>,
        clock: Arc<Mutex<LogClock>>,
        metrics: Metrics,
    ) -> Self {
        let (last_applied, membership) = (meta.last_log_id, meta.last_membership);
        let this =
            Self { state, last_applied, membership, published, snapshots, log, clock, metrics, checkpoints: None };
        this.publish();
        this
    }

    /// Applies the committed entries that follow the snapshot. Openraft would read 64 at once, whatever their size.
    pub async fn replay(&mut self, store: &mut log_store::LogStore) -> io::Result<()> {
        let committed = store.read_committed().await?;
        let Some(last) = committed.filter(|_| committed > self.last_applied) else { return Ok(()) };
        let first = self.last_applied.map_or(0, |applied| applied.index + 1);
        let entries = self.log.stream(first..=last.index);
        self.apply(entries.map_ok(|entry| (entry, None)).boxed()).await
    }

    /// `streak` must lead to the present state. It is returned if the next command can continue it.
    fn apply_small(&mut self, index: u64, command: Arc<Command>, streak: Option<Streak>) -> (Outcome, Option<Streak>) {
        let mut streak = streak.unwrap_or_else(|| Streak { before: self.state.clone(), commands: Vec::new() });
        let outcome = apply_in_place(&mut self.state, index, &command, || streak.repeat());
        #[cfg(feature = "simulation")]
        crate::simulation::spoil(&mut self.state);
        if let Some((checkpoints, sample)) = self.checkpoints.as_ref().zip(command.sample) {
            checkpoints.offer(self.state.clone(), sample);
        }
        streak.commands.push((index, command));

        // A refusal ends it, so that no command is repeated twice.
        let is_applied = matches!(outcome, Outcome::Applied { .. });
        (outcome, is_applied.then_some(streak))
    }

    async fn apply_large(&mut self, index: u64, proposal: Proposal) -> io::Result<Outcome> {
        let mut state = self.state.clone();
        let applying = machine::blocking(move || {
            let outcome = apply(&mut state, index, &*proposal.into_command()?);
            io::Result::Ok((state, outcome))
        });
        let (state, outcome) = applying.await??;
        self.state = state;
        Ok(outcome)
    }

    fn publish(&self) {
        self.published.send_replace(Arc::new(self.state.clone()));
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        let mut unpublished = 0;
        let mut unpublished_bytes = 0;
        let mut streak = None;
        while let Some((entry, responder)) = entries.try_next().await? {
            let index = entry.log_id.index;
            let earlier = streak.take();
            let outcome = match entry.payload {
                EntryPayload::Normal(proposal) if proposal.bytes.len() <= INLINE_BYTES_MAX => {
                    unpublished_bytes += proposal.bytes.len();
                    let (outcome, longer) = self.apply_small(index, proposal.into_command()?, earlier);
                    streak = longer;
                    outcome
                }
                EntryPayload::Normal(proposal) => {
                    unpublished_bytes += proposal.bytes.len();
                    self.apply_large(index, proposal).await?
                }
                EntryPayload::Membership(membership) => {
                    self.state.change_members(index, self.membership.membership(), &membership);
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Outcome::Applied { index }
                }
                EntryPayload::Blank => {
                    self.state.advance(index);
                    Outcome::Applied { index }
                }
            };
            self.clock.lock().applied(entry.log_id.leader_id, boot_time_ns(), self.state.grants().log_time());
            if self.last_applied.is_some_and(|last| last.leader_id != entry.log_id.leader_id) {
                self.metrics.leader_changed();
            }
            self.last_applied = Some(entry.log_id);
            answers.extend(responder.map(|responder| (responder, outcome)));
            unpublished += 1;
            if unpublished == PUBLISH_AFTER || unpublished_bytes >= PUBLISH_AFTER_BYTES {
                self.publish();
                unpublished = 0;
                unpublished_bytes = 0;
                streak = None;
                answers.drain(..).for_each(|(responder, outcome)| responder.send(outcome));
            }
        }
        // Who gets an answer finds its write in the published state.
        self.publish();
        answers.into_iter().for_each(|(responder, outcome)| responder.send(outcome));
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let bytes = self.snapshots.bytes();
        let is_worth_it = || {
            let index = |log_id: Option<LogId>| log_id.map_or(0, |log_id| log_id.index);
            let after = index(self.snapshots.newest().and_then(|newest| newest.last_log_id));
            let entries = index(self.last_applied).saturating_sub(after);
            entries >= LOG_ENTRIES_MAX.max(bytes / SNAPSHOT_BYTES_PER_ENTRY)
                || self.log.bytes_after(after) >= self.snapshots.replayed_bytes_max()
        };
        match force
            || (bytes <= SNAPSHOT_BYTES_SMALL || self.snapshots.is_wanted() || is_worth_it()) && self.snapshots.fits()
        {
            true => Some(self.get_snapshot_builder().await),
            false => None,
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let meta = SnapshotMeta { last_log_id: self.last_applied, last_membership: self.membership.clone() };
        Builder { meta, state: self.state.clone(), snapshots: self.snapshots.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> io::Result<()> {
        self.state = self.snapshots.install(meta.clone(), snapshot).await?;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        let snapshots = self.snapshots.clone();
        let loaded = machine::blocking(move || snapshots.open_newest()).await?;
        let (meta, snapshot) = match loaded {
            Ok(Some(newest)) => newest,
            Ok(None) => return Ok(None),
            // An error would end Raft. The state in memory serves until the file is repaired.
            Err(_) => {
                self.log.damage.notify_one();
                let Builder { meta, state, .. } = self.get_snapshot_builder().await;
                (meta, state.into())
            }
        };
        Ok(Some(Snapshot { meta, snapshot }))
    }
}

/// Writes the state of the moment in which it was made, while newer entries are applied.
pub struct Builder {
    meta: SnapshotMeta,
    state: State,
    snapshots: Snapshots,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotData>> {
        self.snapshots.save(self.meta.clone(), self.state.clone()).await?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: self.state.clone().into() })
    }
}

#[cfg(test)]
mod tests;
