//! Goes through one node's records from new to old, within a limit of work.
//!
//! A [`Position`] orders records by their end and ID, wherever they are. So the ring and the files are merged without
//! duplicates, and one cursor is valid at every node and after a restart.

use std::{
    ops::ControlFlow,
    time::{Duration, Instant},
};

use octelium_records::{
    access::{Owner, Position, Query, Store},
    gaps::{self, Gap},
};
use prost::Message;

use super::{
    Ring, Source,
    record::{self, Record},
    selection::{OwnRecords, Selection, nanos, timestamp},
};

/// Other nodes wait two seconds for an answer.
const WITHIN: Duration = Duration::from_millis(500);
const WORK_BYTES_MAX: u64 = 64 << 20;
/// So many lines are read however busy the machine is.
const LINES_MIN: usize = 64;
/// Later records were written while the clock was wrong, and would lead every list. Only their ID or `until` finds them.
const FUTURE_NANOS: i64 = 3600 * 1_000_000_000;

/// Appended to a question. Older nodes skip these tags.
#[derive(Clone, PartialEq, Message)]
pub struct Start {
    /// The position before which to go on; empty at first.
    #[prost(bytes = "vec", tag = "100")]
    pub after: Vec<u8>,
    /// Only these records are read, whatever the question's scope.
    #[prost(message, optional, tag = "101")]
    pub only_own: Option<OwnRecords>,
    /// These are read beside those in the question's scope. Release 0.6.0 skips it.
    #[prost(message, optional, tag = "102")]
    pub own: Option<OwnRecords>,
}

/// Appended to an answer, except by older nodes.
#[derive(Clone, PartialEq, Message)]
pub struct Progress {
    /// The last position that was looked at; empty if nothing is left.
    #[prost(bytes = "vec", tag = "100")]
    pub next: Vec<u8>,
    /// Since when the node has records.
    #[prost(int64, optional, tag = "101")]
    pub kept_since: Option<i64>,
    /// Up to when it has dropped some for want of room.
    #[prost(int64, tag = "102")]
    pub dropped_until: i64,
    /// The ends of sentences that begin with the node.
    #[prost(string, repeated, tag = "103")]
    pub faults: Vec<String>,
    #[prost(bool, tag = "104")]
    pub is_indexing: bool,
    /// In a search by key: up to when its records name none.
    #[prost(int64, tag = "105")]
    pub keyless_until: i64,
}

impl Progress {
    /// `None` if the answer is an older node's.
    pub fn of(answer: &[u8]) -> Option<Self> {
        Self::decode(answer).ok().filter(|progress| progress.kept_since.is_some())
    }

    /// What an answer that reaches back to `since` lacks.
    pub fn warnings(&self, node: &str, since: i64) -> Vec<String> {
        let if_reached =
            |end: i64| (end >= since.max(1)).then(|| prost_types::Timestamp { nanos: 0, ..timestamp(end) });
        let dropped = if_reached(self.dropped_until).map(|until| format!("had no room for some records up to {until}"));
        let keyless = if_reached(self.keyless_until)
            .map(|until| format!("has records up to {until} from a version that names no keys: search those by User"));
        self.faults.iter().chain(&dropped).chain(&keyless).map(|fault| format!("{node} {fault}")).collect()
    }
}

pub fn encode(position: Option<Position>) -> Vec<u8> {
    position.map(|at| [&at.nanos.to_be_bytes()[..], &at.id.to_be_bytes()].concat()).unwrap_or_default()
}

pub fn decode(bytes: &[u8]) -> Option<Position> {
    let (nanos, id) = bytes.split_first_chunk()?;
    let position = Position { nanos: i64::from_be_bytes(*nanos), id: u128::from_be_bytes(id.try_into().ok()?) };
    (position.nanos >= 0).then_some(position)
}

/// That of a record which may be abridged, and then has its members in another order than [`Position::of`] expects.
pub fn position(line: &str) -> Option<Position> {
    let record = record::parse(line.as_bytes())?;
    Some(Position { nanos: nanos(record.ended), id: u128::from_str_radix(record.id, 16).ok()? })
}

/// What a visitor has made of a record.
#[derive(PartialEq)]
pub enum Step {
    Continue,
    /// It is done with this record, and wants no more.
    Stop,
    /// It has no room for this record, which isn't its first.
    Full,
}

/// Since when a ring has all records.
pub fn whole_since(ring: &Ring, now: i64) -> i64 {
    let span = ring.newest(usize::MAX);
    match span.lines().find_map(|(_, line)| Position::of(line)) {
        Some(oldest) if span.start > 0 => oldest.nanos,
        _ => now.saturating_sub(ring.age().as_nanos() as i64),
    }
}

/// Visits the records that match and come before `after`. It blocks.
pub fn scan(
    source: &dyn Source,
    selection: &Selection,
    after: Option<Position>,
    visit: &mut dyn FnMut(&Record<'_>, &[u8]) -> Step,
) -> Progress {
    let mut period = selection.period.clone();
    if period.end == i64::MAX && !selection.is_of_decision() {
        period.end = selection.now.saturating_add(FUTURE_NANOS);
    }
    let is_late = selection.needs_newest() && after.is_none() && !source.flush();
    // The ring also has what a full or slow disk hasn't taken.
    let span = source.ring().map(|ring| ring.read(0, usize::MAX));
    let lines =
        span.iter().flat_map(|span| span.lines_with(selection.needle())).filter(|line| selection.may_match(line));
    let mut recent: Vec<_> = lines
        .filter_map(|line| Some((Position::of(line)?, line.trim_ascii_end())))
        .filter(|(at, _)| period.contains(&at.nanos) && after.is_none_or(|after| *at < after))
        .collect();
    // Another node counts what was handed over.
    let moved_until = source.records().map_or(i64::MIN, Store::moved_until);
    recent.retain(|(at, _)| at.nanos > moved_until);
    recent.sort_unstable_by_key(|(at, _)| *at);
    let mut merge = Merge { selection, visit, recent, last: None, lines: 0, began: Instant::now(), has_stopped: false };
    let mut progress = Progress::default();
    let mut next = None;
    let mut gaps = Vec::new();
    if let Some(store) = source.records() {
        let query = Query {
            terms: selection.terms(),
            since: Some(period.start),
            until: Some(period.end - 1),
            after,
            work_bytes_max: WORK_BYTES_MAX,
            ..Query::default()
        };
        let searched = store.search(&query, &mut |at, line| {
            merge.recent_down_to(Some(at))?;
            merge.offer(at, line)
        });
        next = searched.next;
        progress.is_indexing = searched.unindexed > 0;
        let faults = [
            (searched.damaged > 0, "has damaged files: some records of this period are lost"),
            (progress.is_indexing, "is still indexing records of this period: ask again soon"),
            (store.is_moving(), "is handing its records over to other nodes: ask again once it is removed"),
            (searched.unreadable > 0, "can't read some of its records now: ask again soon"),
            (store.stats().is_failing, "can't write records to its disk: some may be missing"),
        ];
        progress.faults = faults.into_iter().filter(|(is_so, _)| *is_so).map(|(_, fault)| fault.to_owned()).collect();
        let coverage = store.coverage();
        let is_of_reader = |gap: &Gap| gap.owner().is_none_or(|owner| selection.concerns(owner));
        gaps = store.gaps().list(&|gap| gap.data().is_of_records() && is_of_reader(gap));
        // Release 0.5.0 has noted no gaps for what it has deleted.
        let has_gap =
            |owner: Owner, at: i64| gaps.iter().any(|gap| gap.owner() == Some(owner) && gap.overlaps(at..=at));
        let evicted = coverage
            .evicted
            .iter()
            .filter(|(share, until)| selection.concerns(share.owner) && !has_gap(share.owner, *until));
        progress.dropped_until = evicted.map(|(_, until)| *until).max().unwrap_or(0);
        progress.kept_since = coverage.oldest;
        if !selection.filter.key.is_empty() {
            progress.keyless_until = store.keyless_until().unwrap_or(0);
        }
    }
    progress.faults.extend(is_late.then(|| "is busy: its newest records may be missing".to_owned()));
    if progress.kept_since.is_none() {
        let since = source.ring().map_or(selection.now, |ring| whole_since(ring, selection.now));
        progress.kept_since = Some(since);
        if source.ring().is_some_and(|ring| ring.newest(usize::MAX).start > 0) {
            progress.dropped_until = since;
        }
    }
    if merge.has_stopped || merge.recent_down_to(next).is_break() {
        next = merge.last;
    }

    let searched = next.map_or(period.start, |next| next.nanos)..=after.map_or(period.end, |after| after.nanos);
    gaps.retain(|gap| gap.overlaps(searched.clone()));
    progress.faults.extend(gaps::describe(gaps));
    Progress { next: encode(next), ..progress }
}

struct Merge<'a> {
    selection: &'a Selection,
    visit: &'a mut dyn FnMut(&Record<'_>, &[u8]) -> Step,
    /// What is left of the ring, the newest last.
    recent: Vec<(Position, &'a [u8])>,
    last: Option<Position>,
    lines: usize,
    began: Instant,
    has_stopped: bool,
}

impl Merge<'_> {
    fn recent_down_to(&mut self, end: Option<Position>) -> ControlFlow<()> {
        while let Some((at, line)) = self.recent.pop_if(|(at, _)| Some(*at) >= end) {
            self.offer(at, line)?;
        }
        ControlFlow::Continue(())
    }

    fn offer(&mut self, at: Position, line: &[u8]) -> ControlFlow<()> {
        if self.last == Some(at) {
            return ControlFlow::Continue(());
        }
        let step = self.selection.select(line).map_or(Step::Continue, |record| (self.visit)(&record, line));
        if step != Step::Full {
            self.last = Some(at);
        }
        self.lines += 1;
        self.has_stopped = step != Step::Continue || self.lines >= LINES_MIN && self.began.elapsed() > WITHIN;
        if self.has_stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}
