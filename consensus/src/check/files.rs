//! Rereads the files that the next start would need, and repairs them while the state is still in memory.
//!
//! What memory and the open files still hold is written anew. A log entry that is lost is replaced by a snapshot that includes it. Only
//! the closed blocks of usage are in no memory, and come from another node.

use std::{sync::Arc, time::Duration};

use openraft::BasicNode;
use prost::Message;
use tokio::time::{Instant, sleep, timeout};

use super::{FAILED_AGAIN_AFTER, pause};
use crate::{
    error::Error,
    log_store::{
        Writer,
        repair::{self, Damage, RewriteError},
    },
    machine,
    replica::Replica,
    snapshot,
    state::usage::Handle,
    transport::{
        Method,
        wire::{BlockRequest, Problem, Step},
    },
};

/// A regular check reads about this much of the log, as much of the snapshot, and as much of its blocks.
const REREAD_BYTES: u64 = 16 << 20;
/// A writer that takes longer waits for its disk.
const WRITER_WITHIN: Duration = Duration::from_secs(15);
/// Openraft purges entries only when no follower is being sent them.
const PURGE_WITHIN: Duration = Duration::from_secs(20);
const PIECE_BYTES: usize = 64 << 10;
const PIECE_WITHIN: Duration = Duration::from_secs(10);

/// Where the next check goes on. They stay in front of damage until it is repaired.
#[derive(Default)]
pub(super) struct Cursors {
    /// By the index of its first entry.
    segment: u64,
    snapshot: snapshot::Cursor,
    block: usize,
}

fn failed(reason: String) -> Error {
    Error::Failed { reason }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    machine::blocking(work).await.map_err(|error| failed(error.to_string()))?
}

/// Being out of descriptors or memory says nothing about a file.
fn is_damage(error: &Error) -> bool {
    match error {
        Error::Io { source, .. } => rustix::io::Errno::from_io_error(source) == Some(rustix::io::Errno::IO),
        error => matches!(error, Error::Corrupt { .. }),
    }
}

impl Replica {
    pub(super) async fn keep_checking_files(&self) {
        // The start has just read them all.
        let mut has_passed = self.inner.checks.record(Step::Files, Vec::new());
        loop {
            has_passed = match has_passed {
                true if pause(true, &self.inner.storage.damage).await => self.check_files().await.is_ok(),
                true => self.check_some_files(REREAD_BYTES).await.is_ok(),
                // Readers keep meeting the damage meanwhile, which is no reason to hurry.
                false => {
                    sleep(FAILED_AGAIN_AFTER).await;
                    self.check_some_files(REREAD_BYTES).await.is_ok()
                }
            };
        }
    }

    /// Rereads the log and the snapshot whole, and repairs them.
    ///
    /// # Errors
    /// A sentence, if this node couldn't start from them.
    pub fn check_files(&self) -> futures_util::future::BoxFuture<'_, Result<(), String>> {
        Box::pin(self.check_some_files(u64::MAX))
    }

    async fn check_some_files(&self, bytes_max: u64) -> Result<(), String> {
        let mut cursors = self.inner.checks.files.lock().await;
        if bytes_max == u64::MAX {
            *cursors = Cursors::default();
        }

        let result = self.reread(&mut cursors, bytes_max).await.map_err(|error| error.finding());
        let problem = result.clone().err().map(|text| Problem::new(Step::Files, text));
        self.inner.checks.record(Step::Files, problem.into_iter().collect());
        result
    }

    async fn reread(&self, cursors: &mut Cursors, bytes_max: u64) -> Result<(), Error> {
        #[cfg(feature = "simulation")]
        if crate::simulation::is_injected(crate::simulation::InjectedBug::SkippedReread) {
            return Ok(());
        }

        let directory = self.inner.directory.lock().clone();
        let disk = self.inner.disk.clone();
        if let Some(finding) = blocking(move || directory.repair(&disk)).await? {
            self.note_repair(&finding);
            self.store_replicated(self.can_be_outvoted()).await;
        }

        for damage in self.at_writer(|writer| writer.find_damage()).await? {
            self.repair_log(damage).await?;
        }
        self.at_writer(|writer| writer.check_names()).await??;
        self.reread_segments(cursors, bytes_max).await?;
        self.reread_blocks(cursors, bytes_max).await?;
        self.reread_snapshot(cursors, bytes_max).await
    }

    fn note_repair(&self, finding: &str) {
        self.note_damage(format!("{finding}. The node has repaired it"));
    }

    async fn at_writer<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Writer) -> T + Send + 'static,
    ) -> Result<T, Error> {
        match timeout(WRITER_WITHIN, self.inner.storage.exclusively(work)).await {
            Ok(done) => done.ok_or(Error::Closed),
            Err(_) => Err(failed("its files can't be checked, because the log waits for its disk".to_owned())),
        }
    }

    async fn reread_segments(&self, cursors: &mut Cursors, bytes_max: u64) -> Result<(), Error> {
        let segments = self.at_writer(|writer| writer.segments.clone()).await?;
        let last = segments.back().map(|last| last.first);
        let start = cursors.segment;

        let mut bytes = 0;
        for segment in segments.into_iter().filter(|segment| segment.first >= start) {
            cursors.segment = segment.first;
            if bytes >= bytes_max {
                return Ok(());
            }
            bytes += segment.end;

            let path = segment.path.clone();
            let is_last = Some(segment.first) == last;
            if blocking(move || repair::reread(&segment, is_last)).await.is_ok() {
                continue;
            }
            // It may only have been truncated or purged meanwhile, which can't happen on the writer's thread.
            let of = path.clone();
            match self.at_writer(move |writer| writer.reread(&of)).await? {
                Err(error) if is_damage(&error) => self.repair_log(Damage { path, finding: error.finding() }).await?,
                other => other?,
            }
        }
        cursors.segment = 0;
        Ok(())
    }

    async fn repair_log(&self, Damage { path, finding }: Damage) -> Result<(), Error> {
        let rewrite = || {
            let path = path.clone();
            self.at_writer(move |writer| writer.rewrite(&path))
        };
        let unrepaired = |reason: String| failed(format!("{finding}. It can't be repaired: {reason}"));

        let mut rewritten = rewrite().await?;
        if let Err(RewriteError::Unreadable(index)) = rewritten
            && index <= self.state().index()
        {
            self.purge_through(index).await.map_err(|error| unrepaired(error.finding()))?;
            rewritten = rewrite().await?;
        }
        rewritten.map_err(|error| unrepaired(error.to_string()))?;
        self.note_repair(&finding);
        Ok(())
    }

    async fn purge_through(&self, index: u64) -> Result<(), Error> {
        self.snapshot(self.state().index()).await?;
        let purging = async {
            // Raft learns of the snapshot a moment after it is written.
            while self.inner.storage.purged().is_none_or(|purged| purged.index < index) {
                self.inner.raft.trigger().purge_log(index).await.ok();
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(PURGE_WITHIN, purging)
            .await
            .map_err(|_| failed("the log is still being sent to another node".to_owned()))
    }

    async fn reread_snapshot(&self, cursors: &mut Cursors, bytes_max: u64) -> Result<(), Error> {
        let snapshots = self.inner.snapshots.clone();
        let cursor = cursors.snapshot;
        cursors.snapshot = match blocking(move || snapshots.reread(cursor, bytes_max)).await {
            Err(error) if is_damage(&error) => {
                let finding = error.finding();
                // The damage may lie in a block, which the next snapshot would copy.
                let mut all = Cursors::default();
                self.reread_blocks(&mut all, u64::MAX).await?;
                self.replace_snapshot(&finding).await?;
                self.note_repair(&finding);
                all.snapshot
            }
            other => other?,
        };
        Ok(())
    }

    async fn replace_snapshot(&self, finding: &str) -> Result<(), Error> {
        self.inner.snapshots.want_replacement();
        self.snapshot(0).await.map_err(|error| failed(format!("{finding}. It can't be repaired: {}", error.finding())))
    }

    /// A block that no other node has stays damaged. The node works and starts without it, so that is no failure.
    async fn reread_blocks(&self, cursors: &mut Cursors, bytes_max: u64) -> Result<(), Error> {
        let mut bytes = 0;
        let state = self.state();
        let due = state.usage().closed_blocks().skip(cursors.block).take_while(|block| {
            let has_room = bytes < bytes_max;
            bytes += block.bytes() as u64;
            has_room
        });
        let mut blocks: Vec<Arc<Handle>> = due.cloned().collect();
        let next = Some(cursors.block + blocks.len()).filter(|next| *next < state.usage().closed_blocks().count());
        drop(state);

        let damaged = blocking(move || {
            blocks.retain(|block| block.read().is_err());
            Ok(blocks)
        });
        let mut has_fetched = false;
        for block in damaged.await? {
            if self.fetch_block(&block).await {
                has_fetched = true;
            } else {
                self.note_damage("A part of past usage is damaged in the snapshot, and no other node has it. Reports of its day fail".to_owned());
            }
        }
        if has_fetched {
            let finding = "A part of past usage is damaged in the snapshot";
            self.replace_snapshot(finding).await?;
            self.note_damage(format!("{finding}. The node has fetched it from another one"));
        }
        cursors.block = next.unwrap_or(0);
        Ok(())
    }

    async fn fetch_block(&self, block: &Handle) -> bool {
        for member in self.known_members().into_iter().filter(|member| member.id != self.inner.node_id) {
            let mut data = Vec::new();
            while data.len() < block.bytes() {
                let request = BlockRequest { head: block.head.clone(), offset: data.len() as u64 }.encode_to_vec();
                let target = Some((member.id, BasicNode::new(&member.address)));
                match self.send(target, Method::Block, request, Instant::now() + PIECE_WITHIN).await {
                    Some(Ok(piece)) if !piece.is_empty() => data.extend_from_slice(&piece),
                    _ => break,
                }
            }
            if block.restore(data.into()) {
                return true;
            }
        }
        false
    }

    /// Empty if this node has no whole copy either.
    pub(crate) async fn piece_of_block(&self, BlockRequest { head, offset }: BlockRequest) -> Vec<u8> {
        let block = self.state().usage().closed_blocks().find(|block| block.head == head).cloned();
        let reading = move || {
            let data = block?.read().ok()?.data;
            Some(data.get(usize::try_from(offset).ok()?..)?.chunks(PIECE_BYTES).next()?.to_vec())
        };
        machine::blocking(reading).await.ok().flatten().unwrap_or_default()
    }
}
