//! The access records on a node's disk (`docs/src/records.md`).
//!
//! ```text
//! workers ─▶ queue ─▶ writer ─▶ open file ─▶ maintenance ─▶ closed file and index ─▶ retention
//! ```
//!
//! Each `share` has its own files, one for each hour or more, which consist of zstd `frames` of JSON lines. A `segment` is
//! such a file with its `index`, which tells the frames that have a line's `terms`. `search` merges them by time.
//!
//! One thread writes and another maintains, so that closing or repairing a file holds up no record.

mod frames;
mod index;
mod maintenance;
mod name;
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
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::{Condvar, Mutex};

use self::{maintenance::Maintenance, name::Name, queue::Queue, segment::Segment, writer::Writer};
pub use self::{
    queue::QUEUE_BYTES_MAX,
    search::{Order, Query, Searched},
    share::{Owner, Share},
    terms::{Position, Term},
};
use crate::{reserve::Reserve, versioned};

/// In nanoseconds, like all times here that name no unit.
const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600 * SECOND;

/// Where records are kept, and how many.
#[derive(Debug, Clone)]
pub struct Settings {
    /// It is made when needed, but its parent isn't.
    pub directory: PathBuf,
    /// `recordsKeep`.
    pub keep: Duration,
    /// `recordsBytesMax`.
    pub bytes_max: u64,
    /// What is left free of the disk.
    pub reserve: Reserve,
}

impl Settings {
    /// The defaults.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        let keep = Duration::from_secs(30 * 86_400);
        Self { directory: directory.into(), keep, bytes_max: 2 << 30, reserve: Reserve::default() }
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

/// Which past a store knows, in nanoseconds of Unix time.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    /// When the oldest record ended.
    pub oldest: Option<i64>,
    /// Up to when a share's records were deleted early, for lack of space.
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
    /// What they may take: the setting, or less on a full disk.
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
    /// See [`Coverage::evicted`].
    evicted: Mutex<BTreeMap<Share, i64>>,
    now: Mutex<Option<Now>>,
    /// Set while no file waits for its index.
    indexed: Flag,
    stopped: Flag,
    is_failing: AtomicBool,
    counters: Counters,
}

impl Store {
    /// Doesn't touch the disk, so a start takes the same time with any number of records.
    pub fn new(settings: Settings) -> Self {
        Self {
            counters: Counters { bytes_max: settings.bytes_max.into(), ..Counters::default() },
            settings,
            queue: Queue::default(),
            maintenance: Mutex::default(),
            writer: Mutex::default(),
            segments: Mutex::default(),
            evicted: Mutex::default(),
            now: Mutex::default(),
            indexed: Flag::default(),
            stopped: Flag::default(),
            is_failing: AtomicBool::new(false),
        }
    }

    /// Queues whole records, each with its line end. Doesn't wait: what has no room is lost and counted.
    pub fn push(&self, share: Share, lines: &[u8]) {
        self.push_all(&mut [(share, lines)].into_iter());
    }

    /// The same for the records of several shares.
    pub fn push_all(&self, runs: &mut dyn Iterator<Item = (Share, &[u8])>) {
        self.counters.lost.fetch_add(self.queue.push(runs), Relaxed);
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
            is_failing: self.is_failing.load(Relaxed) || self.queue.is_stalled(),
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

    /// The bytes of a closed file. `NotFound` if it was deleted meanwhile, or is to be repaired and listed again: one damaged
    /// frame would fail every query of an archive.
    pub fn read_closed(&self, name: &str) -> io::Result<Vec<u8>> {
        let segment = self.segment(name)?;
        let checksum = segment.state.lock().summary.checksum;
        let read = segment.read().and_then(|bytes| match crc32fast::hash(&bytes) == checksum {
            true => Ok(bytes),
            false => Err(io::Error::new(io::ErrorKind::NotFound, "the file is damaged")),
        });
        read.inspect_err(|error| self.request_repair(&segment, error))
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
