//! Keeps a node's last uses through restarts, and knows since when none has been lost.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use octelium_consensus::{spawn::spawn_blocking, tick};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_records::{
    gaps::{Cause, Data, Gap, Gaps},
    last_uses::{Observed, Table},
    reserve::Reserve,
    versioned::{self, Error},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

use super::{BATCH_USES, known::Known, sweep};
use crate::{Control, Inner};

/// Requests wake no task, so their uses are polled.
const TICK: Duration = Duration::from_secs(1);
/// The file is written as a whole, so a large one is written less often.
const PAUSE_FOR_EACH_RIGHT: Duration = Duration::from_millis(2);
/// Bounds what a crash loses.
const PAUSE_MAX: Duration = Duration::from_secs(200);
/// It is written this often even without a change, so that its age tells whether the node has run without it.
const REFRESH_EVERY: Duration = Duration::from_secs(60 * 60);
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long a stop waits for the disk.
const STORE_WITHIN: Duration = Duration::from_secs(5);
const SETTLED_MAX: usize = 64;
const SECOND_NANOS: i64 = 1_000_000_000;

/// The file as a start finds it.
pub struct LastUsesFile {
    /// `None` if it must be left alone.
    path: Option<PathBuf>,
    stored: Option<(Observed, Table)>,
    /// Whether the node may have served requests that the file doesn't have.
    has_gap: bool,
    is_damaged: bool,
}

impl LastUsesFile {
    /// Reads it. That must precede the opening of the log, whose files tell when the node last ran, perhaps as an older version.
    pub fn read(data_dir: &Path) -> Self {
        let path = data_dir.join("last-uses");
        let modified = |path: &Path| fs::metadata(path).ok()?.modified().ok();
        let log = fs::read_dir(data_dir.join("raft")).into_iter().flatten().flatten();
        let last_run = log.filter_map(|file| modified(&file.path())).max();
        let has_gap = last_run > modified(&path).and_then(|stored| stored.checked_add(2 * REFRESH_EVERY));
        let stored = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => bytes.map_err(Error::Io).and_then(|bytes| Observed::decode_table(&bytes)).map(Some),
        };
        match stored {
            Ok(stored) => Self { path: Some(path), stored, has_gap, is_damaged: false },
            Err(error) => {
                let is_replaced = matches!(error, Error::Damaged);
                tracing::warn!(file = %path.display(), %error, is_replaced, "earlier uses of rights are unknown");
                Self { path: is_replaced.then_some(path), stored: None, has_gap: true, is_damaged: is_replaced }
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Memory {
    known: Mutex<Known>,
    have_members_changed: AtomicBool,
    /// The latest removals that this process has settled.
    settled: Mutex<Vec<u64>>,
    /// Without its uses. `None` until the file is read.
    observed: Mutex<Option<Observed>>,
    /// Locked while it is written.
    file: OnceLock<Mutex<(PathBuf, Reserve)>>,
    gaps: OnceLock<Arc<Gaps>>,
}

impl Memory {
    pub fn gaps(&self) -> &Gaps {
        self.gaps.get_or_init(Arc::default)
    }

    /// How many rights are known outside teams or in them, whichever is more, and how many fit.
    pub fn capacity(&self) -> [usize; 2] {
        let known = self.known.lock();
        let [outside, in_teams] = known.counts();
        [outside.max(in_teams), known.rights_max]
    }

    /// Whether this node has seen another as a member.
    pub fn has_known(&self, node: u64) -> bool {
        let observed = self.observed.lock();
        observed.as_ref().is_some_and(|observed| observed.members.contains(&node))
            || self.settled.lock().contains(&node)
    }
}

impl Control {
    /// Has losses of last uses noted there. It precedes [`Self::load_last_uses`].
    pub fn note_lost_uses_in(&self, gaps: Arc<Gaps>) {
        self.inner.last_uses.gaps.get_or_init(|| gaps);
    }

    /// Goes on from the file. A node that has just joined has missed nothing, but a new cluster may get its Users from a backup.
    pub fn load_last_uses(&self, file: LastUsesFile, is_new_cluster: bool, reserve: Reserve) {
        let memory = &self.inner.last_uses;
        let (mut observed, table) = file.stored.unwrap_or_default();
        memory.known.lock().table = table;
        if file.has_gap || is_new_cluster {
            observed.since_unix = latest_unix(&self.inner);
        }

        let gaps = memory.gaps();
        if file.is_damaged {
            gaps.note(Gap::new(Data::LastUses, Cause::Damage, 0..=gaps.latest()));
        }
        for gap in gaps.list(&|gap| gap.data() == Data::LastUses) {
            observed.since_unix = observed.since_unix.max(latest_unix(&self.inner).min(gap.until / SECOND_NANOS));
        }

        *memory.observed.lock() = Some(observed);
        if let Some(path) = file.path {
            memory.file.get_or_init(|| Mutex::new((path, reserve)));
        }
    }

    /// Stores what changes, for as long as the node runs.
    pub async fn keep_last_uses(self) {
        tokio::join!(collect(&self.inner), keep_file(&self.inner));
    }

    /// Stores them once more, after the last request.
    pub async fn store_last_uses(&self) {
        let stored = timeout(STORE_WITHIN, store(self.inner.clone(), false)).await;
        if let Err(error) = stored.unwrap_or_else(|late| Err(late.into())) {
            tracing::warn!(%error, "the latest uses of rights can't be stored");
        }
    }
}

/// All uses up to this moment. Their lock is never held during I/O.
pub(super) fn known(inner: &Inner) -> MutexGuard<'_, Known> {
    let mut known = inner.last_uses.known.lock();
    let recent = &inner.store.views.last_uses;
    if !recent.is_empty() {
        recent.take().into_iter().for_each(|(right, at_unix)| known.note(right, at_unix));
    }
    known
}

/// How many rights are known outside teams, and in them.
pub(crate) fn occupancy(inner: &Inner) -> [Occupancy; 2] {
    let known = known(inner);
    let [outside, in_teams] = known.counts();
    let pool = |name, count| Occupancy::new(name, WhenFull::Drop, count, known.rights_max);
    [pool("last_uses", outside), pool("team_last_uses", in_teams)]
}

/// Since when no use is lost. `None` until the file is read.
pub(super) fn since_unix(inner: &Inner) -> Option<i64> {
    if !unsettled_removals(inner).is_empty() {
        return Some(latest_unix(inner));
    }
    inner.last_uses.observed.lock().as_ref().map(|observed| observed.since_unix)
}

/// The nodes that were removed and may have taken data with them. The file has them until [`settle_removal`].
pub(crate) fn unsettled_removals(inner: &Inner) -> Vec<u64> {
    let mut observed = inner.last_uses.observed.lock();
    let Some(observed) = observed.as_mut() else { return Vec::new() };
    let members: Vec<_> = inner.store.replica.known_members().iter().map(|member| member.id).collect();
    for id in &members {
        if !observed.members.contains(id) {
            observed.members.push(*id);
            inner.last_uses.have_members_changed.store(true, Relaxed);
        }
    }
    observed.members.iter().copied().filter(|id| !members.contains(id)).collect()
}

/// `are_uses_saved`: whether a node that remains has got those of the removed one.
pub(crate) fn settle_removal(inner: &Inner, node: u64, are_uses_saved: bool) {
    let mut observed = inner.last_uses.observed.lock();
    let Some(observed) = observed.as_mut() else { return };
    observed.members.retain(|id| *id != node);
    let mut settled = inner.last_uses.settled.lock();
    settled.insert(0, node);
    settled.truncate(SETTLED_MAX);

    if !are_uses_saved {
        observed.since_unix = latest_unix(inner);
    }
    inner.last_uses.have_members_changed.store(true, Relaxed);
}

/// The bytes of this node's file, for another's [`adopt`]. It blocks.
pub(crate) fn export(inner: &Inner) -> Vec<u8> {
    let observed = inner.last_uses.observed.lock().clone().unwrap_or_default();
    observed.encode_table(&known(inner).table)
}

/// Adds the uses of another node durably. Doing so twice changes nothing. It blocks.
pub(crate) fn adopt(inner: &Inner, exported: &[u8]) -> io::Result<()> {
    inner.last_uses.file.get().ok_or(io::ErrorKind::Unsupported)?;
    let (other, table) = Observed::decode_table(exported).map_err(io::Error::other)?;
    if let Some(observed) = inner.last_uses.observed.lock().as_mut() {
        observed.since_unix = observed.since_unix.max(other.since_unix);
    }

    let mut uses = table.starting_at([0; 4]).peekable();
    while uses.peek().is_some() {
        let mut known = known(inner);
        uses.by_ref().take(BATCH_USES).for_each(|(right, at_unix)| known.note(right.into(), at_unix));
    }
    write(inner)
}

/// The latest that it may be now.
pub(super) fn latest_unix(inner: &Inner) -> i64 {
    let now = inner.store.now();
    now.unix().max(now.counted().unix())
}

/// Moves new uses into the table. It runs apart from [`keep_file`], which a disk can hold up.
async fn collect(inner: &Arc<Inner>) {
    let recent = &inner.store.views.last_uses;
    loop {
        recent.set_earliest(inner.store.now().counted().unix());
        if !recent.is_empty() {
            let inner = inner.clone();
            spawn_blocking(move || drop(known(&inner))).await.ok(); // the next round takes what is left
        }
        tick::sleep(TICK).await;
    }
}

async fn keep_file(inner: &Arc<Inner>) {
    let memory = &inner.last_uses;
    let mut earliest = Instant::now();
    let mut latest = earliest;
    let mut next_sweep = earliest;
    let mut has_failed = false;
    loop {
        let now = Instant::now();
        let is_due = now >= earliest && (now >= latest || memory.known.lock().has_changed);
        if memory.have_members_changed.swap(false, Relaxed) || is_due {
            // A stored state may lack Users that the file has.
            let sweeps = now >= next_sweep && inner.store.views.freshness.has_caught_up();
            let stored = store(inner.clone(), sweeps).await;
            if let (Err(error), false) = (&stored, has_failed) {
                tracing::warn!(%error, "the last uses of rights can't be stored now; trying again");
            }
            has_failed = stored.is_err();

            let pause = PAUSE_FOR_EACH_RIGHT * memory.known.lock().table.count() as u32;
            earliest = now + if has_failed { RETRY_DELAY } else { pause.min(PAUSE_MAX) };
            latest = if has_failed { earliest } else { now + REFRESH_EVERY };
            if sweeps {
                next_sweep = now + pause;
            }
        }
        tick::sleep(TICK).await;
    }
}

async fn store(inner: Arc<Inner>, sweeps: bool) -> io::Result<()> {
    let storing = spawn_blocking(move || {
        if sweeps {
            sweep::run(&inner);
            if let Some((observed, latest)) =
                inner.last_uses.observed.lock().as_mut().zip(sweep::upper_bound_unix(&inner))
            {
                observed.since_unix = observed.since_unix.min(latest);
            }
        }
        write(&inner)
    });
    storing.await?
}

fn write(inner: &Inner) -> io::Result<()> {
    known(inner).has_changed = false;
    let Some(file) = inner.last_uses.file.get() else { return Ok(()) };
    let (path, reserve) = &*file.lock();
    let unstored_unix = known(inner).unstored_unix.take();

    let bytes = export(inner);
    let has_room = reserve.check_urgent(path.parent().unwrap_or(path), bytes.len() as u64);
    let written = has_room.and_then(|()| versioned::replace(path, &bytes));

    // If the end of this process loses uses unnoted, a review takes their rights for unused.
    let gaps = inner.last_uses.gaps();
    match (&written, unstored_unix) {
        (Ok(()), _) => gaps.end_waiting(Data::LastUses),
        (Err(error), Some(first_unix)) => {
            known(inner).note_unstored(first_unix);
            let first = first_unix.saturating_mul(SECOND_NANOS);
            gaps.note_waiting(Gap::new(Data::LastUses, Cause::of(error), first..=first));
        }
        (Err(_), None) => {}
    }
    gaps.save();
    written
}
