//! Recorded content as the control plane reads it, and the task that writes it to disk and carries out erasures.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use octelium_api::{Kind, control::CallContent};
use octelium_consensus::{
    State,
    spawn::spawn_blocking,
    state::{Order, erasures},
    tick,
};
use octelium_control::{
    Control,
    content::{NodeContent, Unreadable},
};
use octelium_proxy::{identity::view_age::ViewAge, llm::content::Store};
use octelium_records::{
    gaps::{Data, Gap, Gaps},
    sealed::{self, Error},
};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Calls are written in batches.
const PAUSE: Duration = Duration::from_millis(50);
/// Time alone ends calls whose retention was shortened. Warnings have the same pace.
const PURGE_EVERY: Duration = Duration::from_secs(60);

pub struct Content {
    store: Arc<Store>,
    conversations: Arc<sealed::Store>,
    gaps: Arc<Gaps>,
    view_age: ViewAge,
    erased_through: AtomicU64,
    /// Other nodes can ask before the sealing key has proved to be right, and the files must not be opened until then.
    has_started: AtomicBool,
}

/// What the task remembers between its rounds.
#[derive(Default)]
struct Progress {
    /// What the state had of Services and erasures at the last purge, and when that was.
    purged: Option<([u64; 2], Instant)>,
    /// The hashes of all Users' and Services' uids, so that each is decoded only once.
    owners: BTreeMap<(Kind, Order), sealed::Hash>,
    error: Option<String>,
    warned: Option<Instant>,
}

impl NodeContent for Content {
    /// A node that may have missed an erasure shows nothing.
    fn get(&self, id: u128, owner: Option<erasures::Owner>) -> Result<Option<CallContent>, Unreadable> {
        if self.view_age.is_too_old() || !self.has_started.load(Ordering::Acquire) {
            return Err(Unreadable);
        }
        match self.store.get(id) {
            None if self.view_age.freshness.has_caught_up() => self.store.disk.get(id, owner).map_err(|_| Unreadable),
            None => Err(Unreadable),
            found => Ok(found),
        }
    }

    fn has_owner(&self, owner: erasures::Owner) -> Result<bool, Unreadable> {
        if !self.has_started.load(Ordering::Acquire) {
            return Err(Unreadable);
        }
        self.store.has_owner(owner).map_err(|_| Unreadable)
    }

    fn erased_through(&self) -> u64 {
        self.store.disk.has_work.notify_one();
        self.erased_through.load(Ordering::Acquire)
    }

    fn gaps(&self) -> Vec<Gap> {
        self.gaps.list(&|gap| gap.data() == Data::Content)
    }
}

impl Content {
    pub fn new(store: Arc<Store>, conversations: Arc<sealed::Store>, gaps: Arc<Gaps>, view_age: ViewAge) -> Self {
        Self {
            store,
            conversations,
            gaps,
            view_age,
            erased_through: AtomicU64::new(0),
            has_started: AtomicBool::new(false),
        }
    }

    pub async fn maintain(self: Arc<Self>, control: Control) {
        self.has_started.store(true, Ordering::Release);
        let (feed, mut progress) = (control.watch(), Progress::default());
        loop {
            self.store.disk.set_counted_millis(control.wall_and_counted_nanos().1 / 1_000_000);
            let has_work =
                tokio::time::timeout(tick::aligned(LOOK_EVERY), self.store.disk.has_work.notified()).await.is_ok();
            // The stored state may lack a Service whose content is on disk.
            let state = self.view_age.freshness.has_caught_up().then(|| feed.borrow().clone());
            let (content, earliest_millis) = (self.clone(), control.time_span_millis().0);
            let round = spawn_blocking(move || {
                let written = content.store.disk.flush();
                let purged = state.map_or(Ok(()), |state| content.purge(&state, earliest_millis, &mut progress));
                content.report(written.and(purged), &mut progress);
                progress
            });
            progress = round.await.unwrap_or_default();
            if has_work {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    fn purge(&self, state: &State, earliest_millis: i64, progress: &mut Progress) -> Result<(), Error> {
        let version = [state.changed_index(Kind::Service), erasures::all(state).map(|(index, _)| index).sum()];
        if progress.purged.is_none_or(|(of, at)| of != version || at.elapsed() > PURGE_EVERY) {
            self.store.purge(state);
            self.store.disk.purge(earliest_millis).and(self.purge_conversations(state, progress))?;
            progress.purged = Some((version, Instant::now()));
        }
        self.erased_through.store(state.index(), Ordering::Release);
        Ok(())
    }

    /// Conversations go by uid, and that of a deleted User is no longer known. Nobody can read them, so every erasure takes them along.
    fn purge_conversations(&self, state: &State, progress: &mut Progress) -> Result<(), Error> {
        let erased = erasures::by_owner(state);
        let Some(newest) = erased.values().max() else { return Ok(()) };
        let owners = state.rows(Kind::User).chain(state.rows(Kind::Service)).map(|row| {
            let id = (row.kind(), row.order());
            let known = progress.owners.get(&id).copied();
            (id, known.unwrap_or_else(|| sealed::hash(&[row.read().object.uid().as_bytes()])))
        });
        progress.owners = owners.collect();

        let live: HashSet<_> = progress.owners.values().collect();
        let removed = self.conversations.remove(None, &|entry| {
            let before = if live.contains(&entry.owner) { erased.get(&entry.owner) } else { Some(newest) };
            before.is_some_and(|before| entry.log_index < *before)
        });
        removed.and(self.conversations.remove_unreadable())
    }

    fn report(&self, result: Result<(), Error>, progress: &mut Progress) {
        progress.error = result.err().map(|error| error.to_string()).or(progress.error.take());
        if progress.warned.is_some_and(|at| at.elapsed() < PURGE_EVERY) {
            return;
        }
        let lost = self.store.disk.take_lost();
        match progress.error.take() {
            Some(error) => tracing::warn!(lost, error, "recorded content can't be written or erased; check the disk"),
            None if lost > 0 => tracing::warn!(lost, "some content wasn't kept on disk; raise recordedContentBytesMax"),
            None => return,
        }
        progress.warned = Some(Instant::now());
    }
}
