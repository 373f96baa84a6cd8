//! Deletes whole files, by age and for space.
//!
//! Space is divided among four classes. A class may borrow what those before it in [`SIXTEENTHS`] don't use, and gives it back when
//! they need it. It never borrows from those after it, so their floods have nothing to take back.
//!
//! On a disk that the records fill, files go only while all together take too much. Space that was freed for an idle class would go to the access
//! log's file, which would shrink all parts again.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use super::{
    Archiving, HOUR, Now, Outlook, Owner, Share, Store, chain::Deletion, maintenance::Throttle, pool, segment::Segment,
};
use crate::{
    gaps::{Cause, Data, Gap},
    reserve::{Ceiling, Space},
    versioned::{Error, Format},
};

/// The file of [`super::Coverage::evicted`]. It has a line for each share, with its name and the time.
pub const EVICTED: &str = "evicted";
const FORMAT: Format = Format { magic: *b"OCTRECEV", version: 1 };
/// The parts of Users, teams, administration and anonymous callers.
pub const SIXTEENTHS: [u64; 4] = [10, 4, 1, 1];
const WARN_EVERY: Duration = Duration::from_secs(3600);

pub fn class(owner: Owner) -> usize {
    match owner {
        Owner::Users => 0,
        Owner::Team(_) => 1,
        Owner::Administration => 2,
        Owner::Anonymous => 3,
    }
}

#[derive(Default)]
pub struct Retention {
    warnings: Throttle,
    ceiling: Ceiling,
    /// Whether [`EVICTED`] is of an unknown version.
    is_foreign: bool,
}

/// The files of a share, oldest first, with their sizes.
#[derive(Default)]
pub struct Usage {
    pub files: VecDeque<(Arc<Segment>, u64)>,
    bytes: u64,
}

/// The share that must give up a file, if any: the larger share of the largest owner, in the first class that has too much.
/// Beyond the disk's `allowance`, it is the last class that has more than its own part of that.
fn victim(shares: &BTreeMap<Share, Usage>, bytes_max: u64, allowance: u64, files_max: usize) -> Option<(Share, Cause)> {
    let of_owner = |owner| -> u64 {
        let both =
            [false, true].into_iter().filter_map(|is_excess| Some(shares.get(&Share { owner, is_excess })?.bytes));
        both.sum::<u64>() / if owner == Owner::TEAMS { pool::TEAMS } else { 1 }
    };
    let (mut used, mut allowed, mut borrower) = (0, 0, None);
    for (number, part) in SIXTEENTHS.into_iter().enumerate() {
        let members = shares.iter().filter(|(share, _)| class(share.owner) == number);
        let bytes: u64 = members.clone().map(|(_, usage)| usage.bytes).sum();
        let largest =
            members.max_by_key(|(share, usage)| (of_owner(share.owner), usage.bytes)).map(|(share, _)| *share);
        used += bytes;
        allowed += bytes_max / 16 * part;
        if used > allowed {
            return Some((largest?, Cause::Limit));
        }
        if bytes > allowance / 16 * part {
            borrower = largest;
        }
    }
    if used > allowance {
        return Some((borrower?, Cause::SmallDisk));
    }
    let files: usize = shares.values().map(|usage| usage.files.len()).sum();
    let (share, _) = shares.iter().max_by_key(|(_, usage)| usage.files.len())?;
    (files > files_max).then_some((*share, Cause::Limit))
}

/// From when a file's age counts: its last record, or its making if a wrong clock has dated that.
fn written_at(segment: &Segment, now: Now) -> i64 {
    let (made, last) = (segment.name.made(), segment.state.lock().summary.last);
    let is_ahead = last > now.wall.max(now.counted).saturating_add(24 * HOUR);
    if is_ahead { made.saturating_add(HOUR) } else { last.max(made) }
}

impl Retention {
    pub fn load(&mut self, store: &Store) {
        let entry = |line: &str| {
            let (share, until) = line.split_once(' ')?;
            Share::parse(share).zip(until.parse().ok())
        };
        match FORMAT.read(&store.settings.directory.join(EVICTED), 16 << 20) {
            Ok(text) => {
                *store.evicted.lock() =
                    String::from_utf8_lossy(&text.unwrap_or_default()).lines().filter_map(entry).collect();
            }
            Err(error) => {
                self.is_foreign = matches!(error, Error::UnknownVersion(_));
                tracing::warn!(file = EVICTED, %error, "searches can't tell which records were deleted early before this start");
            }
        }
    }

    pub fn run(&mut self, store: &Store) -> io::Result<()> {
        let (settings, now) = (&store.settings, *store.now.lock());
        let kept_from = store.kept_from();
        let mut shares = BTreeMap::<Share, Usage>::new();
        let mut expired = Vec::new();
        let archiving = *store.archiving.lock();
        for segment in store.segments() {
            let may_expire = archiving == Archiving::Off || segment.state.lock().is_uploaded;
            if may_expire && now.is_some_and(|now| written_at(&segment, now) < kept_from) {
                expired.push(segment);
                continue;
            }
            let bytes = segment.state.lock().disk_bytes();
            let usage = shares.entry(segment.name.share).or_default();
            usage.bytes += bytes;
            usage.files.push_back((segment, bytes));
        }

        let mut result = Ok(());
        store.link_deletion(expired.iter(), Deletion::Expired);
        for segment in &expired {
            result = store.delete(segment).and(result);
        }
        store.evicted.lock().retain(|_, until| *until >= kept_from);

        let used = |shares: &BTreeMap<Share, Usage>| shares.values().map(|usage| usage.bytes).sum();
        let space = Space::at(&settings.directory);
        let ceiling = self.ceiling.update(settings.reserve, space, used(&shares));
        let limit = settings.present_bytes_max();
        let bytes_max = limit.min(ceiling);
        let mut victims = Vec::new();
        while let Some((share, cause)) = victim(&shares, limit, bytes_max, store.files_max.load(Relaxed))
            && let Some(usage) = shares.get_mut(&share)
            && let Some((segment, bytes)) = usage.files.pop_front()
        {
            usage.bytes -= bytes;
            victims.push((segment, cause));
        }
        store.counters.bytes.store(used(&shares), Relaxed);
        store.counters.bytes_max.store(bytes_max, Relaxed);
        let evicted = self.evict(store, &victims);

        if let Some(now) = now {
            *store.outlook.lock() = Outlook::of(store, &shares, now.wall);
        }
        result.and(evicted)
    }

    /// See [`Store::free`]. What the archive has goes first, and then the oldest.
    pub fn free(&mut self, store: &Store, bytes: u64) -> u64 {
        let mut segments = store.segments();
        segments.sort_by_cached_key(|segment| {
            let state = segment.state.lock();
            (!state.is_uploaded, state.summary.last.max(segment.name.made()))
        });

        let mut victims = Vec::new();
        let mut freed = 0;
        for segment in segments {
            if freed >= bytes {
                break;
            }
            freed += segment.state.lock().disk_bytes();
            victims.push((segment, Cause::RaftLog));
        }
        if let Err(error) = self.evict(store, &victims) {
            tracing::warn!(%error, "records can't make room for the Raft log");
        }
        freed
    }

    fn evict(&mut self, store: &Store, victims: &[(Arc<Segment>, Cause)]) -> io::Result<()> {
        let Some((last, cause)) = victims.last() else { return Ok(()) };
        if self.warnings.allows(WARN_EVERY) {
            let remedy = if *cause == Cause::Limit { "raise recordsBytesMax" } else { "make room on the disk" };
            tracing::warn!(share = %last.name.share, "records are deleted before recordsKeep has passed: {remedy} to keep them longer");
        }

        // Each gap is complete and durable before its file goes.
        for (segment, cause) in victims {
            store.writer.lock().open.retain(|_, open| open.name != segment.name);
            note_eviction(store, segment, *cause);
        }
        store.gaps.save();
        store.link_deletion(victims.iter().map(|(segment, _)| segment), Deletion::Evicted);

        let mut result = Ok(());
        for (segment, _) in victims {
            let deleted = store.delete(segment);
            store.counters.evicted_files.fetch_add(deleted.is_ok().into(), Relaxed);
            result = result.and(deleted);
        }
        // A full disk may have refused the link, and has room for it now.
        store.with_ledger(|ledger| ledger.try_save());
        result.and(self.save(store))
    }

    fn save(&self, store: &Store) -> io::Result<()> {
        if self.is_foreign {
            return Ok(());
        }
        let lines: Vec<_> = store.evicted.lock().iter().map(|(share, until)| format!("{share} {until}\n")).collect();
        FORMAT.write(&store.settings.directory.join(EVICTED), lines.concat().as_bytes())
    }
}

fn note_eviction(store: &Store, segment: &Segment, cause: Cause) {
    let summary = segment.state.lock().summary;
    if summary.bytes == 0 {
        return;
    }
    let now = *store.now.lock();
    let last = now.map_or(summary.last, |now| summary.last.min(written_at(segment, now)));
    let share = segment.name.share;
    store.evicted.lock().entry(share).and_modify(|until| *until = last.max(*until)).or_insert(last);

    let is_uploaded = segment.state.lock().is_uploaded;
    let data = match *store.archiving.lock() {
        _ if is_uploaded => Data::ArchivedRecords,
        Archiving::On => Data::UnarchivedRecords,
        Archiving::Off | Archiving::Unknown => Data::Records,
    };
    store.gaps.note(Gap::new(data, cause, summary.first..=last).of_owner(share.owner));
}
