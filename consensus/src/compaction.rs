//! Keeps the log's size in proportion to the snapshot's, since openraft only counts entries.
//!
//! The larger the snapshot, the more of the log stays behind it, so that a node that has restarted, or has just received the
//! previous snapshot, doesn't need a whole one.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;

use crate::{
    log_store,
    raft::{LogId, Raft},
    snapshot::Snapshots,
};

/// Each entry takes memory for its position.
const KEPT_ENTRIES_MAX: u64 = 100_000;
/// Up to this size, only the number of entries counts.
const SMALL_LOG_BYTES: u64 = if cfg!(test) { 4 << 20 } else { 64 << 20 };
const CHECK_EVERY: Duration = Duration::from_secs(5);

pub struct Compaction {
    pub raft: Raft,
    pub snapshots: Snapshots,
    pub log: Arc<log_store::Shared>,
    /// So many entries stay behind any snapshot, unless they are large.
    pub kept_entries: u64,
    pub has_peers: bool,
}

impl Compaction {
    /// Runs until Raft stops, which its wait notices.
    pub async fn run(self) {
        let mut snapshot = self.raft.watch_snapshot_progress();
        let applied = self.raft.watch_apply_progress();
        loop {
            let first = snapshot.get().map_or(0, |last| self.first_kept(last.index));
            if first > index_after(self.log.purged()) {
                self.raft.trigger().purge_log(first - 1).await.ok();
            }

            let due_bytes = self.snapshots.replayed_bytes_max().max(SMALL_LOG_BYTES);
            let recent = applied.get().map_or(0, |last| self.log.first_within(last.index, due_bytes));
            if recent > index_after(snapshot.get()) {
                self.raft.trigger().snapshot().await.ok();
            }

            if let Ok(Err(_)) = timeout(CHECK_EVERY, snapshot.changed()).await {
                return;
            }
        }
    }

    /// The first entry that stays behind a snapshot that ends with `last`.
    fn first_kept(&self, last: u64) -> u64 {
        let usual = (last + 1).saturating_sub(self.kept_entries).max(self.log.first_within(last, SMALL_LOG_BYTES));
        if !self.has_peers || !self.snapshots.has_spare_room() {
            return usual;
        }

        let first = self.log.first_within(last, self.snapshots.log_bytes_max());
        // A rotation asks for a snapshot to be rid of what the old key opens.
        first.max(last.saturating_sub(KEPT_ENTRIES_MAX)).max(self.snapshots.wanted()).min(usual)
    }
}

fn index_after(log_id: Option<LogId>) -> u64 {
    log_id.map_or(0, |log_id| log_id.index + 1)
}
