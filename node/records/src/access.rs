//! The access records on a node's disk (`docs/src/records.md`).
//!
//! ```text
//! workers ─▶ queue ─▶ writer ─▶ open file ─▶ maintenance ─▶ closed file and index ─▶ retention
//! ```
//!
//! Each `share` has its own files, one for each hour or more, which consist of zstd `frames` of JSON lines. A `segment` is
//! such a file with its `index`, which tells the frames that have a line's `terms`. `search` merges them by time.
//! Recorded headers and `bodies` are sealed within their lines. Many teams share a `pool` of files.
//! A `chain` of digests shows tampering.
//!
//! One thread writes and another maintains, so that closing or repairing a file holds up no record.

mod bodies;
mod chain;
mod frames;
mod handover;
mod index;
mod keys;
mod maintenance;
mod name;
mod outlook;
mod pool;
mod queue;
mod retention;
mod search;
mod segment;
mod share;
mod terms;
mod writer;

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};

use self::{chain::Chain, maintenance::Maintenance, name::Name, queue::Queue, segment::Segment, writer::Writer};
pub use self::{
    chain::{Anchor, Fault, Finding, OpenFiles, Report, Tally},
    outlook::Outlook,
    queue::QUEUE_BYTES_MAX,
    search::{Order, Query, Searched},
    share::{Owner, Share},
    terms::{Position, Term, lines_with},
};
use crate::{
    gaps::{Cause, Data, Gap, Gaps},
    reserve::{self, Reserve},
    sealed, versioned,
};

/// In nanoseconds, like all times here that name no unit.
const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600 * SECOND;
/// So many files are kept with any memory, and what each takes of it.
const FILES_MIN: usize = 100_000;
const FILE_MEMORY_BYTES: usize = 320;
/// A search takes about so long at most, over all nodes.
const MOVING_FOR: Duration = Duration::from_secs(10);

/// Where records are kept, and how many.
#[derive(Debug, Clone)]
pub struct Settings {
    /// It is made when needed, but its parent isn't.
    pub directory: PathBuf,
    /// `recordsKeep`.
    pub keep: Duration,
    /// `recordsBytesMax`.
    pub bytes_max: u64,
    /// Whether a quarter of the disk may be used if that is more.
    pub follows_disk: bool,
    /// What is left free of the disk.
    pub reserve: Reserve,
}

impl Settings {
    /// The defaults.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        let keep = Duration::from_secs(30 * 86_400);
        Self { directory: directory.into(), keep, bytes_max: 2 << 30, follows_disk: false, reserve: Reserve::default() }
    }

    /// A volume can grow while the node runs.
    fn present_bytes_max(&self) -> u64 {
        let disk_bytes = if self.follows_disk { reserve::disk_bytes(&self.directory) } else { 0 };
        self.bytes_max.max(disk_bytes / 4)
    }
}

/// The present, in nanoseconds of Unix time.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// By the clock that dates records.
    pub wall: i64,
    /// By the cluster's counted time, which doesn't follow a jump. A file expires only by both.
    pub counted: i64,
}

/// Whether closed files are to be uploaded. Unless that is known to be off, a file doesn't expire before its upload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Archiving {
    /// They aren't.
    Off,
    /// The node's state may be stale.
    Unknown,
    /// They are.
    On,
}

/// Which past a store knows, in nanoseconds of Unix time.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    /// When the oldest record ended.
    pub oldest: Option<i64>,
    /// Up to when a share's records were deleted early, for lack of space. Release 0.5.0 notes only this, and no gaps.
    pub evicted: Vec<(Share, i64)>,
}

/// A file that gets no more records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedFile {
    /// It never repeats, and needs no escaping in a URL.
    pub name: String,
    /// The day of its records in UTC, like `2026-12-31`.
    pub date: String,
    /// Its size.
    pub bytes: u64,
    /// See [`Store::mark_uploaded`].
    pub is_uploaded: bool,
}

/// A store's figures.
#[derive(Debug, Clone, Copy)]
pub struct Stats {
    /// Of [`QUEUE_BYTES_MAX`].
    pub queued_bytes: usize,
    /// What files and indexes take on the disk.
    pub bytes: u64,
    /// What they may take: the setting, or less on a small disk.
    pub bytes_max: u64,
    /// Records that were written since the start.
    pub written: u64,
    /// Records that weren't.
    pub lost: u64,
    /// Files that were deleted early.
    pub evicted_files: u64,
    /// Files of which a torn or damaged part was removed.
    pub repaired_files: u64,
    /// Whether new records don't reach the disk now.
    pub is_failing: bool,
}

#[derive(Default)]
struct Counters {
    bytes: AtomicU64,
    bytes_max: AtomicU64,
    written: AtomicU64,
    lost: AtomicU64,
    evicted_files: AtomicU64,
    repaired_files: AtomicU64,
}

/// The records of one node. Its methods may wait for the disk, unless they say otherwise.
pub struct Store {
    settings: Settings,
    queue: Queue,
    // These three are locked in this order, and before any segment.
    maintenance: Mutex<Maintenance>,
    writer: Mutex<Writer>,
    segments: Mutex<BTreeMap<Name, Arc<Segment>>>,
    /// It is locked after those, and never together with a segment.
    chain: Mutex<Chain>,
    /// See [`Coverage::evicted`].
    evicted: Mutex<BTreeMap<Share, i64>>,
    now: Mutex<Option<Now>>,
    /// Set while no file waits for its index.
    indexed: Flag,
    stopped: Flag,
    /// Why the last write has failed.
    failure: Mutex<Option<Cause>>,
    archiving: Mutex<Archiving>,
    gaps: Arc<Gaps>,
    /// The store whose data keys seal headers and bodies.
    keys: OnceLock<Arc<sealed::Store>>,
    expects_bodies: AtomicBool,
    counters: Counters,
    files_max: AtomicUsize,
    outlook: Mutex<Outlook>,
    /// See [`Self::moved_until`].
    moved_until: AtomicI64,
    exported_at: Mutex<Option<Instant>>,
}

impl Store {
    /// Doesn't touch the disk, so a start takes the same time with any number of records.
    pub fn new(settings: Settings) -> Self {
        Self {
            counters: Counters { bytes_max: settings.bytes_max.into(), ..Counters::default() },
            files_max: FILES_MIN.into(),
            outlook: Mutex::new(Outlook {
                keep: settings.keep,
                needed_bytes: 0,
                is_settled: false,
                bytes_max: settings.bytes_max,
                files: 0,
                files_max: FILES_MIN,
            }),
            moved_until: AtomicI64::new(i64::MIN),
            exported_at: Mutex::default(),
            settings,
            queue: Queue::default(),
            maintenance: Mutex::default(),
            writer: Mutex::default(),
            segments: Mutex::default(),
            chain: Mutex::default(),
            evicted: Mutex::default(),
            now: Mutex::default(),
            indexed: Flag::default(),
            stopped: Flag::default(),
            failure: Mutex::default(),
            archiving: Mutex::new(Archiving::Off),
            gaps: Arc::default(),
            keys: OnceLock::new(),
            expects_bodies: AtomicBool::new(false),
        }
    }

    /// Has it note its losses there.
    pub fn with_gaps(self, gaps: Arc<Gaps>) -> Self {
        Self { gaps, ..self }
    }

    /// Where it notes its losses.
    pub fn gaps(&self) -> &Gaps {
        &self.gaps
    }

    /// Has it seal headers and bodies with the data keys of this store. Without keys, they aren't kept.
    pub fn set_keys(&self, keys: Arc<sealed::Store>) {
        self.keys.get_or_init(|| keys);
    }

    /// Lets it keep as many files as fit into this memory. Doesn't wait.
    pub fn set_memory(&self, bytes: usize) {
        self.files_max.store(FILES_MIN.max(bytes / FILE_MEMORY_BYTES), Relaxed);
    }

    /// How long records stay at the present rate. Doesn't wait.
    pub fn outlook(&self) -> Outlook {
        *self.outlook.lock()
    }

    /// The end of the newest record that this process has handed over to another node. Doesn't wait.
    pub fn moved_until(&self) -> i64 {
        self.moved_until.load(Relaxed)
    }

    /// Whether a search of all nodes may have met a file at two of them, or at none. Doesn't wait.
    pub fn is_moving(&self) -> bool {
        self.exported_at.lock().is_some_and(|at| at.elapsed() < MOVING_FOR)
    }

    /// Must precede a record with headers or bodies. Until then, the writer doesn't look for any. Doesn't wait.
    pub fn expect_bodies(&self) {
        // The queue's lock carries it to the writer.
        if !self.expects_bodies.load(Relaxed) {
            self.expects_bodies.store(true, Relaxed);
        }
    }

    /// Doesn't wait.
    pub fn set_archiving(&self, archiving: Archiving) {
        *self.archiving.lock() = archiving;
    }

    /// Queues whole records, each with its line end. Doesn't wait: what has no room is lost and counted.
    pub fn push(&self, share: Share, lines: &[u8]) {
        self.push_all(&mut [(share, lines)].into_iter());
    }

    /// The same for the records of several shares.
    pub fn push_all(&self, runs: &mut dyn Iterator<Item = (Share, &[u8])>) {
        for (share, dropped) in self.queue.push(runs) {
            self.counters.lost.fetch_add(terms::lines(&dropped).count() as u64, Relaxed);
            self.note_gap(Data::Records, self.failure().unwrap_or(Cause::Slow), share, &dropped);
        }
    }

    fn note_gap(&self, data: Data, cause: Cause, share: Share, lines: &[u8]) {
        if let Some(period) = terms::period(lines) {
            self.gaps.note(Gap::new(data, cause, period).of_owner(share.owner));
        }
    }

    /// Why new records don't reach the disk now. Doesn't wait.
    pub fn failure(&self) -> Option<Cause> {
        let failure = *self.failure.lock();
        failure.or_else(|| self.queue.is_stalled().then_some(Cause::Slow))
    }

    /// Notes whose records wait for a failing disk, if any. A writer that hangs can't do that itself. Doesn't wait.
    pub fn note_waiting(&self) {
        let Some(cause) = self.failure() else { return self.gaps.end_waiting(Data::Records) };
        for (share, first) in self.queue.first_ends() {
            // Workers hand over their records in no order.
            self.gaps.note_waiting(Gap::new(Data::Records, cause, first - SECOND..=first).of_owner(share.owner));
        }
    }

    /// Tells the time, without which nothing expires. Doesn't wait.
    pub fn set_now(&self, now: Now) {
        *self.now.lock() = Some(now);
    }

    /// Makes [`Self::run_writer`] and [`Self::run_maintenance`] return. Doesn't wait.
    pub fn stop(&self) {
        self.stopped.set(true);
        self.queue.wake();
    }

    /// Doesn't wait.
    pub fn stats(&self) -> Stats {
        let Counters { bytes, bytes_max, written, lost, evicted_files, repaired_files } = &self.counters;
        Stats {
            queued_bytes: self.queue.bytes(),
            bytes: bytes.load(Relaxed),
            bytes_max: bytes_max.load(Relaxed),
            written: written.load(Relaxed),
            lost: lost.load(Relaxed),
            evicted_files: evicted_files.load(Relaxed),
            repaired_files: repaired_files.load(Relaxed),
            is_failing: self.failure().is_some(),
        }
    }

    /// Which past it knows.
    pub fn coverage(&self) -> Coverage {
        let oldest = self.segments().iter().map(|segment| segment.state.lock().summary.first).min();
        let evicted = self.evicted.lock().iter().map(|(share, until)| (*share, *until)).collect();
        Coverage { oldest: oldest.filter(|oldest| *oldest < i64::MAX), evicted }
    }

    /// The end of the newest record that no search by key can find.
    pub fn keyless_until(&self) -> Option<i64> {
        let end = |segment: &Arc<Segment>| {
            let state = segment.state.lock();
            (matches!(state.stage, segment::Stage::Closed) && !state.summary.names_keys).then_some(state.summary.last)
        };
        self.segments().iter().filter_map(end).max()
    }

    /// The closed files, oldest first.
    pub fn closed_files(&self) -> Vec<ClosedFile> {
        let closed = |segment: &Arc<Segment>| {
            let state = segment.state.lock();
            matches!(state.stage, segment::Stage::Closed).then(|| ClosedFile {
                name: segment.name.file(name::DATA),
                date: segment.name.date(),
                bytes: state.summary.bytes,
                is_uploaded: state.is_uploaded,
            })
        };
        self.segments().iter().filter_map(closed).collect()
    }

    /// The bytes of a closed file, with its headers and bodies opened. `NotFound` if it was deleted meanwhile, or is to be
    /// repaired and listed again: one damaged frame would fail every query of an archive.
    pub fn read_closed(&self, name: &str) -> io::Result<Vec<u8>> {
        let segment = self.segment(name)?;
        // Its heir uploads it.
        if segment.state.lock().heir.is_some() {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.read_opened(&segment)
    }

    fn read_opened(&self, segment: &Segment) -> io::Result<Vec<u8>> {
        let checksum = segment.state.lock().summary.checksum;
        let read = segment.read().and_then(|bytes| match crc32fast::hash(&bytes) == checksum {
            true => Ok(bytes),
            false => Err(io::Error::new(io::ErrorKind::NotFound, "the file is damaged")),
        });
        let stored = read.inspect_err(|error| self.request_repair(segment, error))?;
        self.open_file(segment.name.share, &stored)
    }

    /// Notes that a closed file has a copy elsewhere. After a power failure, it may be offered again.
    pub fn mark_uploaded(&self, name: &str) -> io::Result<()> {
        let Ok(segment) = self.segment(name) else { return Ok(()) };
        segment.state.lock().is_uploaded = true;
        versioned::replace(&segment.path(name::UPLOADED), &[])
    }

    fn segment(&self, file: &str) -> io::Result<Arc<Segment>> {
        let found = Name::parse(file).and_then(|(name, _)| self.segments.lock().get(&name).cloned());
        Ok(found.ok_or(io::ErrorKind::NotFound)?)
    }

    /// Records from before this time have expired.
    fn kept_from(&self) -> i64 {
        let keep = i64::try_from(self.settings.keep.as_nanos()).unwrap_or(i64::MAX);
        self.now.lock().map_or(i64::MIN, |now| now.wall.min(now.counted).saturating_sub(keep))
    }

    /// Oldest first.
    fn segments(&self) -> Vec<Arc<Segment>> {
        self.segments.lock().values().cloned().collect()
    }
}

/// A condition that threads wait for.
#[derive(Default)]
struct Flag {
    is_set: Mutex<bool>,
    changed: Condvar,
}

impl Flag {
    fn set(&self, is_set: bool) {
        *self.is_set.lock() = is_set;
        self.changed.notify_all();
    }

    fn is_set(&self) -> bool {
        *self.is_set.lock()
    }

    /// Returns whether it was set in time.
    fn wait(&self, timeout: Duration) -> bool {
        let mut is_set = self.is_set.lock();
        self.changed.wait_while_for(&mut is_set, |is_set| !*is_set, timeout);
        *is_set
    }
}
