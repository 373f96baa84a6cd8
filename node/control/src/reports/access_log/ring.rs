//! The newest access records of one node, in memory.
//!
//! Each team is a *party*, and all other traffic is one. Half of the ring is divided equally among the parties that have records, and
//! none loses a record while it is within its part. Otherwise the oldest go first.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::{Duration, Instant},
};

use bytes::Bytes;
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_records::access::lines_with;
use parking_lot::Mutex;

/// JSON lines. A position counts the bytes that were ever added.
pub struct Ring {
    /// Random, so that a position isn't applied to the ring of another node or start.
    pub(super) id: u64,
    made: Instant,
    bytes_max: u64,
    lines: Mutex<Lines>,
}

#[derive(Default)]
struct Lines {
    /// By position. There are gaps where chunks were dropped before older ones.
    chunks: BTreeMap<u64, Bytes>,
    /// By the key of the team.
    parties: BTreeMap<Option<u64>, Party>,
    end: u64,
    bytes: u64,
}

/// Both fields are for its usual chunks, and for its excess ones.
#[derive(Default)]
struct Party {
    /// The oldest first.
    positions: [VecDeque<u64>; 2],
    bytes: [u64; 2],
}

/// Some lines of a ring. `end` is the position after the ring's newest line.
pub(super) struct Span {
    pub start: u64,
    pub end: u64,
    chunks: Vec<(u64, Bytes)>,
}

impl Ring {
    /// An empty ring.
    pub fn new(bytes_max: usize) -> Self {
        let id = uuid::Uuid::new_v4().as_u64_pair().0;
        Self { id, made: Instant::now(), bytes_max: bytes_max as u64, lines: Mutex::default() }
    }

    /// Adds whole lines, and drops the oldest to make room. Lines that are above the rate of their callers or Services
    /// (`is_excess`) can't displace the others from their half of the ring.
    /// `of_teams` has the key of the team and the place of each line that counts towards one, in the order of `lines`.
    pub fn push(&self, lines: &[u8], is_excess: bool, of_teams: &[(u64, Range<usize>)]) {
        let (mut parts, mut next) = (BTreeMap::<_, Vec<&[u8]>>::new(), 0);
        for (team, place) in of_teams {
            parts.entry(None).or_default().push(&lines[next..place.start]);
            parts.entry(Some(*team)).or_default().push(&lines[place.clone()]);
            next = place.end;
        }
        parts.entry(None).or_default().push(&lines[next..]);
        let chunks: Vec<_> = parts.into_iter().map(|(team, parts)| (team, Bytes::from(parts.concat()))).collect();
        let mut all = self.lines.lock();
        for (team, chunk) in chunks.into_iter().filter(|(_, chunk)| !chunk.is_empty()) {
            all.add(team, chunk, usize::from(is_excess));
        }
        while all.bytes > self.bytes_max && all.evict(self.bytes_max).is_some() {}
    }

    /// How long it has been taking records.
    pub(super) fn age(&self) -> Duration {
        self.made.elapsed()
    }

    /// What is left of the lines from `position` on, until the chunk in which `bytes` of them are reached.
    pub(super) fn read(&self, position: u64, bytes: usize) -> Span {
        let all = self.lines.lock();
        let around = all.chunks.range(..=position).next_back();
        let first =
            around.filter(|(start, chunk)| end(**start, chunk) > position).map_or(position, |(start, _)| *start);
        let (mut chunks, mut read) = (Vec::new(), 0);
        for (&start, chunk) in all.chunks.range(first..) {
            if read >= bytes {
                break;
            }
            let rest = chunk.slice(position.saturating_sub(start) as usize..);
            read += rest.len();
            chunks.push((start.max(position), rest));
        }
        Span { start: chunks.first().map_or(all.end, |(start, _)| *start), end: all.end, chunks }
    }

    /// The newest `bytes`, as far back as none are missing. The first line may lack its beginning.
    pub(super) fn newest(&self, bytes: usize) -> Span {
        let all = self.lines.lock();
        let whole = all
            .chunks
            .iter()
            .rev()
            .fold(all.end, |whole, (&start, chunk)| if end(start, chunk) == whole { start } else { whole });
        let start = whole.max(all.end.saturating_sub(bytes as u64));
        drop(all);
        self.read(start, bytes)
    }

    /// How full it is.
    pub fn occupancy(&self) -> Occupancy {
        Occupancy::new(
            "recent_record_bytes",
            WhenFull::Evict,
            self.lines.lock().bytes as usize,
            self.bytes_max as usize,
        )
    }
}

fn end(start: u64, chunk: &Bytes) -> u64 {
    start + chunk.len() as u64
}

impl Lines {
    fn add(&mut self, team: Option<u64>, chunk: Bytes, class: usize) {
        let (party, length) = (self.parties.entry(team).or_default(), chunk.len() as u64);
        party.positions[class].push_back(self.end);
        party.bytes[class] += length;
        self.chunks.insert(self.end, chunk);
        self.end += length;
        self.bytes += length;
    }

    /// Drops one chunk.
    fn evict(&mut self, bytes_max: u64) -> Option<()> {
        let part = bytes_max / 2 / self.parties.len() as u64;
        let above = || self.parties.iter().filter(|(_, party)| party.bytes.iter().sum::<u64>() > part);
        let [usual, excess] = [0, 1].map(|class| above().map(|(_, party)| party.bytes[class]).sum::<u64>());
        let oldest = |class: usize| {
            above().filter_map(|(team, party)| Some((*party.positions[class].front()?, *team, class))).min()
        };
        let (position, team, class) = if excess >= usual { oldest(1) } else { (0..2).filter_map(oldest).min() }?;
        let (party, length) = (self.parties.get_mut(&team)?, self.chunks.remove(&position)?.len() as u64);
        party.positions[class].pop_front();
        party.bytes[class] -= length;
        if party.bytes == [0; 2] {
            self.parties.remove(&team);
        }
        self.bytes -= length;
        Some(())
    }
}

impl Span {
    /// Each with its position, and with its line end.
    pub fn lines(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.chunks.iter().flat_map(|(position, chunk)| {
            memchr::memchr_iter(b'\n', chunk).scan(0, move |next, end| {
                let start = std::mem::replace(next, end + 1);
                Some((position + start as u64, &chunk[start..=end]))
            })
        })
    }

    /// Those that have this text.
    pub fn lines_with<'a>(&'a self, text: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.chunks.iter().flat_map(move |(_, chunk)| lines_with(chunk, text.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_lines_do_not_displace_the_others() {
        let ring = Ring::new(8);
        for line in ["a\n", "B\n", "c\n", "D\n", "E\n", "F\n", "G\n"] {
            ring.push(line.as_bytes(), line < "a", &[]);
        }
        let lines = |span: Span| span.lines().map(|(at, line)| (at, char::from(line[0]))).collect::<Vec<_>>();
        assert_eq!(lines(ring.read(0, 99)), [(0, 'a'), (4, 'c'), (10, 'F'), (12, 'G')]);
        assert_eq!(lines(ring.newest(99)), [(10, 'F'), (12, 'G')]);
    }

    #[test]
    fn a_line_with_a_text_is_found_once() {
        let ring = Ring::new(99);
        ["ann ann\nbob\nto ann\n", "eve\n", "\nann\n"].iter().for_each(|lines| ring.push(lines.as_bytes(), false, &[]));
        let span = ring.read(0, 99);
        assert_eq!(Vec::from_iter(span.lines_with("ann")), ["ann ann\n", "to ann\n", "ann\n"].map(str::as_bytes));
        assert!(span.lines_with("").eq(span.lines().map(|(_, line)| line)));
    }

    #[test]
    fn a_team_displaces_neither_another_nor_the_cluster() {
        let ring = Ring::new(12);
        ring.push(b"r\nc\nb\nr\n", false, &[(1, 0..2), (2, 4..6), (1, 6..8)]);
        (0..100).for_each(|round| ring.push(b"r\n", round % 2 == 0, &[(1, 0..2)]));
        assert_eq!(ring.read(0, 99).lines().map(|(_, line)| char::from(line[0])).collect::<String>(), "cbrrrr");
    }

    #[test]
    fn the_oldest_lines_go_and_positions_stay_valid() {
        let ring = Ring::new(8);
        ["a\nb\n", "c\nd\n", "e\n"].into_iter().for_each(|lines| ring.push(lines.as_bytes(), false, &[]));
        let read = |position, bytes| {
            let span = ring.read(position, bytes);
            (span.start, span.lines().map(|(_, line)| char::from(line[0])).collect::<String>())
        };
        assert_eq!([read(0, 99), read(0, 1)], [(4, "cde".to_owned()), (4, "cd".to_owned())]);
        assert_eq!([read(6, 99), read(u64::MAX, 99)], [(6, "de".to_owned()), (10, String::new())]);
    }
}
