//! What a node has lost before its time, for searches and events. Times are nanoseconds of Unix time.
//!
//! Data that waits in memory for a failing disk has a *waiting* gap, which nobody is shown. It is withdrawn once the data is
//! written. A start that still finds it knows that the data is lost.

mod crashes;
mod file;
mod words;

use std::{io, ops::RangeInclusive, path::PathBuf};

use parking_lot::Mutex;
use prost::{Enumeration, Message};

use self::file::File;
pub use self::{
    crashes::{Crash, RunningFile},
    words::describe,
};
use crate::access::{Now, Owner, Share};

const SECOND: i64 = 1_000_000_000;
/// Losses that are this close are one gap.
const JOINED_WITHIN: u64 = 60 * SECOND.unsigned_abs();
/// Beyond these limits, gaps get wider and name no owner. None is dropped, and all fit into the file.
const GAPS_MAX: usize = 800;
const SIMILAR_MAX: usize = 16;

/// What was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub enum Data {
    /// Access records.
    Records = 0,
    /// Access records of which the archive has a copy.
    ArchivedRecords = 1,
    /// Access records that waited for their upload.
    UnarchivedRecords = 2,
    /// The headers and bodies in access records.
    Bodies = 3,
    /// Prompts and answers of Services with `keepContent`.
    Content = 4,
    /// Stored responses of translated models.
    Conversations = 5,
    /// Counts of requests.
    Statistics = 6,
    /// When rights were last used.
    LastUses = 7,
    /// Lines for the output that `accessLog` names.
    AccessLog = 8,
}

impl Data {
    /// Whether a search of access records would have shown it.
    pub fn is_of_records(self) -> bool {
        matches!(self, Self::Records | Self::ArchivedRecords | Self::UnarchivedRecords | Self::Bodies)
    }
}

/// Why it was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub enum Cause {
    /// Writing it has failed.
    FailingDisk = 0,
    /// It wasn't written, for lack of space.
    FullDisk = 1,
    /// A queue has overflowed.
    Slow = 2,
    /// It was deleted so that the replicated log could write.
    RaftLog = 3,
    /// It was deleted at the store's [`crate::reserve::Ceiling`].
    SmallDisk = 4,
    /// It was deleted at the store's size, or at its owner's share of that.
    Limit = 5,
    /// No store takes an entry of its size.
    TooLarge = 6,
    /// Its file is damaged or gone.
    Damage = 7,
    /// Its data key is gone.
    Key = 8,
    /// Another node had it, and was removed without handing it over.
    Removal = 9,
    /// It may be false, since its file doesn't match the chain of digests.
    Tampering = 10,
}

impl Cause {
    /// That of a write which has failed.
    pub fn of(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::FullDisk,
            _ => Self::FailingDisk,
        }
    }

    /// Whether the oldest went first, so that nothing is left between two such losses.
    pub fn is_eviction(self) -> bool {
        matches!(self, Self::RaftLog | Self::SmallDisk | Self::Limit)
    }
}

/// A period of which some data is missing. It is stored: never change or reuse a tag.
#[derive(Clone, PartialEq, Message)]
pub struct Gap {
    /// What is missing.
    #[prost(enumeration = "Data", tag = "1")]
    pub data: i32,
    /// Why it is missing.
    #[prost(enumeration = "Cause", tag = "2")]
    pub cause: i32,
    /// The period's start, rounded down to a second.
    #[prost(sfixed64, tag = "3")]
    pub since: i64,
    /// Its end, rounded up.
    #[prost(sfixed64, tag = "4")]
    pub until: i64,
    /// When it last grew, by the counted time.
    #[prost(sfixed64, tag = "5")]
    pub noted: i64,
    /// The owner of records as in the names of files; empty for anyone.
    #[prost(string, tag = "6")]
    owner: String,
    /// The [`crate::sealed::Metadata::scope`] of sealed entries; 0 for any.
    #[prost(fixed64, tag = "7")]
    pub scope: u64,
    #[prost(bool, tag = "8")]
    is_waiting: bool,
}

impl Gap {
    /// One that may concern anyone.
    pub fn new(data: Data, cause: Cause, period: RangeInclusive<i64>) -> Self {
        let (since, until) = period.into_inner();
        let since = since.min(until).max(0) / SECOND * SECOND;
        Self { data: data.into(), cause: cause.into(), since, until: round_up(until), ..Self::default() }
    }

    /// Narrows it to the records of one owner.
    pub fn of_owner(self, owner: Owner) -> Self {
        Self { owner: Share { owner, is_excess: false }.to_string(), ..self }
    }

    /// Narrows it to the sealed entries of one scope.
    pub fn of_scope(self, scope: u64) -> Self {
        Self { scope, ..self }
    }

    /// Whose records it concerns; `None` for anyone's.
    pub fn owner(&self) -> Option<Owner> {
        Share::parse(&self.owner).map(|share| share.owner)
    }

    /// Whether it has a moment of this period.
    pub fn overlaps(&self, period: RangeInclusive<i64>) -> bool {
        self.since <= *period.end() && *period.start() <= self.until
    }

    fn is_similar(&self, other: &Self) -> bool {
        let kind = |gap: &Self| (gap.data, gap.cause, gap.scope, gap.is_waiting);
        kind(self) == kind(other) && self.owner == other.owner
    }

    fn distance(&self, other: &Self) -> u64 {
        self.since.max(other.since).saturating_sub(self.until.min(other.until)).max(0).unsigned_abs()
    }

    fn is_next_to(&self, other: &Self) -> bool {
        self.cause().is_eviction() || self.distance(other) <= JOINED_WITHIN
    }

    /// Widens it to include `other`.
    pub fn join(&mut self, other: &Self) {
        self.since = self.since.min(other.since);
        self.until = self.until.max(other.until);
        self.noted = self.noted.max(other.noted);
    }
}

fn round_up(time: i64) -> i64 {
    time.max(0).saturating_add(SECOND - 1) / SECOND * SECOND
}

/// The gaps of one node. Only [`Self::save`] waits for the disk, and by default there is no file.
#[derive(Default)]
pub struct Gaps {
    /// Locked before `state`.
    file: Option<Mutex<File>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    gaps: Vec<Gap>,
    crashes: Vec<Crash>,
    has_changed: bool,
    counted: i64,
    latest: i64,
}

impl State {
    fn add(&mut self, mut gap: Gap) {
        let is_full = self.gaps.len() >= GAPS_MAX;
        let similar = self.gaps.iter().filter(|known| known.is_similar(&gap)).count();
        if is_full && similar == 0 {
            gap = Gap { owner: String::new(), scope: 0, ..gap };
        }

        let must_join = is_full || similar >= SIMILAR_MAX;
        match self.gaps.iter_mut().filter(|known| known.is_similar(&gap)).min_by_key(|known| known.distance(&gap)) {
            // Finding the same damage again is no new loss.
            Some(known) if known.since <= gap.since && gap.until <= known.until => return,
            Some(known) if must_join || known.is_next_to(&gap) => known.join(&gap),
            _ => self.gaps.push(gap),
        }
        self.has_changed = true;
    }
}

impl Gaps {
    /// Those in this file, which the first [`Self::save`] reads.
    pub fn at(path: PathBuf) -> Self {
        Self { file: Some(Mutex::new(File::new(path))), ..Self::default() }
    }

    /// Tells the time, which must precede all else.
    pub fn set_now(&self, now: Now) {
        let mut state = self.state.lock();
        state.counted = now.counted;
        state.latest = now.wall.max(now.counted);
    }

    /// The latest that it may be now.
    pub fn latest(&self) -> i64 {
        self.state.lock().latest
    }

    /// Notes a loss. Whoever is about to delete should then [save](Self::save) first.
    pub fn note(&self, gap: Gap) {
        let mut state = self.state.lock();
        let noted = state.counted;
        state.add(Gap { noted, ..gap });
    }

    /// Takes over a gap of a removed node. It keeps its age, so that an old loss raises no new event.
    pub fn inherit(&self, gap: Gap) {
        self.state.lock().add(gap);
    }

    /// Notes that all from the gap's start on is lost if the process ends before [`Self::end_waiting`].
    pub fn note_waiting(&self, gap: Gap) {
        self.note(Gap { is_waiting: true, until: i64::MAX, ..gap });
    }

    /// Notes that what has waited is written.
    pub fn end_waiting(&self, data: Data) {
        self.remove(&|gap| gap.is_waiting && gap.data() == data);
    }

    /// Forgets the gaps whose data would have expired by now.
    pub fn forget(&self, is_over: &dyn Fn(&Gap) -> bool) {
        self.remove(&|gap| !gap.is_waiting && is_over(gap));
    }

    fn remove(&self, is_removed: &dyn Fn(&Gap) -> bool) {
        let mut state = self.state.lock();
        let before = state.gaps.len();
        state.gaps.retain(|gap| !is_removed(gap));
        state.has_changed |= state.gaps.len() != before;
    }

    /// The gaps that match.
    pub fn list(&self, matches: &dyn Fn(&Gap) -> bool) -> Vec<Gap> {
        self.state.lock().gaps.iter().filter(|gap| !gap.is_waiting && matches(gap)).cloned().collect()
    }

    /// Makes all changes durable, also on a full disk. A failure is logged, and the next call tries again.
    pub fn save(&self) {
        let Some(mut file) = self.file.as_ref().map(Mutex::lock) else { return };
        let result = self.save_to(&mut file);
        file.report(result);
    }

    fn save_to(&self, file: &mut File) -> io::Result<()> {
        let stored = file.read_once()?;

        let mut state = self.state.lock();
        for mut gap in stored.gaps {
            if gap.is_waiting {
                let until = round_up(state.latest).max(gap.since);
                gap = Gap { is_waiting: false, until, noted: state.counted, ..gap };
            }
            state.add(gap);
        }
        for crash in stored.crashes {
            crashes::add(&mut state.crashes, crash);
        }
        let changed = std::mem::take(&mut state.has_changed).then(|| (state.gaps.clone(), state.crashes.clone()));
        drop(state);

        if let Some((gaps, crashes)) = changed {
            file.write(gaps, crashes).inspect_err(|_| self.state.lock().has_changed = true)?;
        }
        file.allocate()
    }
}
