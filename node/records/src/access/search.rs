//! Visits records in the order of their ends, within a limit of work.
//!
//! Files and frames overlap in time. Each waits under the first position that it may have, and a record is visited once nothing
//! unread can come before it. So a cursor is only a position, and outlasts restarts and rewritten files.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{
        self,
        ErrorKind::{InvalidData, NotFound, UnexpectedEof},
    },
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use memchr::memmem::Finder;

use super::{
    Position, Share, Store, Term, frames,
    index::{self, Frame, Stored},
    name::{DATA, INDEX},
    segment::{Segment, Stage},
    terms,
};

/// How long a search waits for indexes that are being built, as after a start.
const INDEXED_WITHIN: Duration = Duration::from_millis(1500);
const WRITER_WITHIN: Duration = Duration::from_millis(250);
/// Opening a file counts as reading so many bytes.
const OPEN_WORK_BYTES: u64 = 16 << 10;
/// The most bytes of records that wait for their turn.
const FOUND_BYTES_MAX: usize = 16 << 20;

/// The direction of a search.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    /// From new to old.
    #[default]
    NewestFirst,
    /// From old to new.
    OldestFirst,
}

impl Order {
    /// Turns a position into a key that ascends during the search, and back.
    fn key(self, position: Position) -> Position {
        match self {
            Self::NewestFirst => Position { nanos: !position.nanos, id: !position.id },
            Self::OldestFirst => position,
        }
    }

    /// The first and the last key of a period.
    fn keys(self, since: i64, until: i64) -> (Position, Position) {
        let (old, new) =
            (self.key(Position { nanos: since, id: 0 }), self.key(Position { nanos: until, id: u128::MAX }));
        if self == Self::OldestFirst { (old, new) } else { (new, old) }
    }
}

/// What is searched for. Times are nanoseconds of Unix time.
#[derive(Debug, Clone)]
pub struct Query<'a> {
    /// A record must have a term of each list.
    pub terms: Vec<Vec<Term<'a>>>,
    /// The earliest end of a record.
    pub since: Option<i64>,
    /// The latest.
    pub until: Option<i64>,
    /// Which come first.
    pub order: Order,
    /// Only what follows this in that order.
    pub after: Option<Position>,
    /// About how many bytes are decompressed. A search always makes some progress.
    pub work_bytes_max: u64,
}

impl Default for Query<'_> {
    fn default() -> Self {
        Self {
            terms: Vec::new(),
            since: None,
            until: None,
            order: Order::default(),
            after: None,
            work_bytes_max: 256 << 20,
        }
    }
}

/// How a search has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Searched {
    /// All up to and including this was searched. `None`: the whole period was.
    pub next: Option<Position>,
    /// The files on its way that have lost records.
    pub damaged: usize,
    /// Those that can't be searched until their index is rebuilt.
    pub unindexed: usize,
    /// The frames and sealed bodies that can't be read now, for a reason that may pass.
    pub unreadable: usize,
}

enum Unread {
    File(Arc<Segment>),
    Frame { segment: Arc<Segment>, frame: Frame, rewrites: u32 },
}

/// Its positions are [keys](Order::key).
struct Search<'a> {
    store: &'a Store,
    order: Order,
    terms: Vec<Vec<u32>>,
    /// Texts that each match has, which rule out most lines sooner than their terms do.
    texts: Vec<Finder<'a>>,
    /// What is still wanted: from `first` to `last`, and after `done`.
    first: Position,
    last: Position,
    done: Option<Position>,
    /// The number tells those with the same key apart.
    unread: BTreeMap<(Position, usize), Unread>,
    added: usize,
    found: BTreeMap<Position, (Share, Vec<u8>)>,
    found_bytes: usize,
    work_bytes: u64,
    outcome: Searched,
}

impl Store {
    /// Calls `visit` with each record that may match, without its line end. Queued records are included.
    pub fn search(&self, query: &Query<'_>, visit: &mut dyn FnMut(Position, &[u8]) -> ControlFlow<()>) -> Searched {
        let is_indexed = self.indexed.wait(INDEXED_WITHIN);
        if let Some(mut writer) = self.writer.try_lock_for(WRITER_WITHIN) {
            writer.write_queued(self, true);
        }
        let hashes = |terms: &Vec<Term<'_>>| terms.iter().map(|term| term.hash()).collect::<Option<Vec<_>>>();
        let mut terms: Vec<_> = query.terms.iter().filter_map(hashes).collect();
        terms.iter_mut().for_each(|hashes| hashes.sort_unstable());
        let (first, last) = query.order.keys(query.since.unwrap_or(0), query.until.unwrap_or(i64::MAX));
        let mut search = Search {
            store: self,
            order: query.order,
            terms,
            texts: query.terms.iter().filter_map(|terms| needed_text(terms)).map(Finder::new).collect(),
            first,
            last,
            done: query.after.map(|after| query.order.key(after)),
            unread: BTreeMap::new(),
            added: 0,
            found: BTreeMap::new(),
            found_bytes: 0,
            work_bytes: 0,
            outcome: Searched::default(),
        };
        self.segments().into_iter().for_each(|segment| search.add_file(segment));
        let next = search.run(query.work_bytes_max, visit).or((search.last < last).then_some(search.last));
        // Files that weren't even listed yet can't be counted.
        let unindexed = search.outcome.unindexed.max(usize::from(!is_indexed));
        Searched { next: next.map(|key| query.order.key(key)), unindexed, ..search.outcome }
    }
}

fn needed_text<'a>(alternatives: &[Term<'a>]) -> Option<&'a str> {
    match *alternatives {
        [
            term @ (Term::Id(text)
            | Term::User(text)
            | Term::Service(text)
            | Term::Team(text)
            | Term::Task(text)
            | Term::Key(text)),
        ] => term.hash().map(|_| text),
        _ => None,
    }
}

impl Search<'_> {
    /// Returns where it has stopped, if that is before `last`.
    fn run(
        &mut self,
        work_bytes_max: u64,
        visit: &mut dyn FnMut(Position, &[u8]) -> ControlFlow<()>,
    ) -> Option<Position> {
        let start = self.done.map_or(self.first, |done| done.max(self.first));
        let mut reader = frames::Reader::default();
        loop {
            let next = self.unread.pop_first().filter(|((key, _), _)| *key <= self.last);
            while let Some(found) = self.found.first_entry()
                && next.as_ref().is_none_or(|((key, _), _)| found.key() < key)
            {
                let (key, (share, line)) = found.remove_entry();
                self.found_bytes -= line.len();
                self.done = Some(key);
                let opened = self.store.open_bodies(share, &line).inspect_err(|_| self.outcome.unreadable += 1);
                if visit(self.order.key(key), opened.as_deref().unwrap_or(&line).trim_ascii_end()).is_break() {
                    return Some(key);
                }
            }
            let ((key, _), unread) = next?;
            let before = Position { nanos: key.nanos.saturating_sub(1), id: u128::MAX };
            if self.work_bytes > work_bytes_max && before > start {
                return self.done.max(Some(before));
            }
            self.work_bytes += OPEN_WORK_BYTES;
            match unread {
                Unread::File(segment) => self.read_index(&segment),
                Unread::Frame { segment, frame, rewrites } => {
                    if let Err(error) = self.read_frame(&segment, frame, rewrites, &mut reader) {
                        match error.kind() {
                            InvalidData | NotFound | UnexpectedEof => self.outcome.damaged += 1,
                            _ => self.outcome.unreadable += 1,
                        }
                        self.store.request_repair(&segment, &error);
                    }
                }
            }
        }
    }

    fn wants(&self, first: Position, last: Position) -> bool {
        first <= self.last && last >= self.first && Some(last) > self.done
    }

    fn add(&mut self, since: i64, until: i64, unread: Unread) {
        let (first, last) = self.order.keys(since, until);
        if first <= last && self.wants(first, last) {
            self.added += 1;
            self.unread.insert((first, self.added), unread);
        }
    }

    fn add_file(&mut self, segment: Arc<Segment>) {
        let summary = segment.state.lock().summary;
        self.add(summary.first, summary.last, Unread::File(segment));
    }

    fn read_index(&mut self, segment: &Arc<Segment>) {
        let state = segment.state.lock();
        let frames = match &state.stage {
            Stage::Open(index) | Stage::Unrepaired(index) => Ok(index.select(&self.terms)),
            Stage::Closed => Stored::open(&segment.path(INDEX)).and_then(|index| index.select(&self.terms)),
            Stage::Unindexed => {
                self.outcome.unindexed += 1;
                return;
            }
            Stage::Deleted => return,
        };
        self.outcome.damaged += usize::from(state.summary.is_damaged);
        let rewrites = state.rewrites;
        drop(state);
        if let Err(error) = &frames {
            self.outcome.unindexed += 1;
            self.store.request_repair(segment, error);
        }
        for frame in frames.unwrap_or_default() {
            self.add(frame.first, frame.last, Unread::Frame { segment: segment.clone(), frame, rewrites });
        }
    }

    fn read_frame(
        &mut self,
        segment: &Arc<Segment>,
        frame: Frame,
        rewrites: u32,
        reader: &mut frames::Reader,
    ) -> io::Result<()> {
        let state = segment.state.lock();
        if state.rewrites != rewrites || matches!(state.stage, Stage::Deleted) {
            drop(state);
            self.unread
                .retain(|_, unread| !matches!(unread, Unread::Frame { segment: of, .. } if of.name == segment.name));
            self.add_file(segment.clone());
            return Ok(());
        }
        let file = File::open(segment.path(DATA))?;
        drop(state);
        let compressed = index::read_at(&file, frame.offset, frames::BYTES_MAX.min(frame.bytes as usize))?;
        let lines = reader.lines(&compressed).ok_or_else(|| io::Error::new(InvalidData, "a frame is damaged"))?;
        self.work_bytes += lines.len() as u64;
        let mut hashes = Vec::new();
        // A caller's name comes after a Service's, and is rarer.
        let text = self.texts.last().map(|text| text.needle().to_vec()).unwrap_or_default();
        for line in terms::lines_with(lines, &text) {
            if self.texts.iter().all(|text| text.find(line).is_some())
                && self.has_terms(line, &mut hashes)
                && let Some(key) = Position::of(line).map(|position| self.order.key(position))
                && self.wants(key, key)
            {
                self.keep(key, segment.name.share, line);
            }
        }
        Ok(())
    }

    fn has_terms(&self, line: &[u8], hashes: &mut Vec<u32>) -> bool {
        self.terms.is_empty()
            || terms::read(line, hashes).is_some()
                && self.terms.iter().all(|wanted| hashes.iter().any(|hash| wanted.binary_search(hash).is_ok()))
    }

    /// If too many wait, the search ends earlier, and leaves the last of them to the next one.
    fn keep(&mut self, key: Position, share: Share, line: &[u8]) {
        self.found_bytes += line.len();
        self.found_bytes -= self.found.insert(key, (share, line.to_vec())).map_or(0, |(_, same)| same.len());
        while self.found_bytes > FOUND_BYTES_MAX
            && let Some(&before) = self.found.keys().nth_back(1)
        {
            self.found_bytes -= self.found.pop_last().map_or(0, |(_, (_, line))| line.len());
            self.last = before;
        }
    }
}
