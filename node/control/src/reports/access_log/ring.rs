//! The newest access records of one node, in memory.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use bytes::Bytes;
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
    /// By position. There are gaps where excess chunks were dropped.
    chunks: VecDeque<Chunk>,
    end: u64,
    bytes: u64,
    excess_bytes: u64,
}

struct Chunk {
    start: u64,
    bytes: Bytes,
    is_excess: bool,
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
    pub fn push(&self, lines: &[u8], is_excess: bool) {
        let (bytes, length) = (Bytes::copy_from_slice(lines), lines.len() as u64);
        let all = &mut *self.lines.lock();
        all.chunks.push_back(Chunk { start: all.end, bytes, is_excess });
        all.end += length;
        all.bytes += length;
        all.excess_bytes += if is_excess { length } else { 0 };
        while all.bytes > self.bytes_max
            && let spares_others = all.excess_bytes > self.bytes_max / 2
            && let Some(index) = all.chunks.iter().position(|chunk| chunk.is_excess || !spares_others)
            && let Some(oldest) = all.chunks.remove(index)
        {
            all.bytes -= oldest.bytes.len() as u64;
            all.excess_bytes -= if oldest.is_excess { oldest.bytes.len() as u64 } else { 0 };
        }
    }

    /// How long it has been taking records.
    pub(super) fn age(&self) -> Duration {
        self.made.elapsed()
    }

    /// What is left of the lines from `position` on, until the chunk in which `bytes` of them are reached.
    pub(super) fn read(&self, position: u64, bytes: usize) -> Span {
        let all = self.lines.lock();
        let first = all.chunks.partition_point(|chunk| chunk.end() <= position);
        let (mut chunks, mut read) = (Vec::new(), 0);
        for chunk in all.chunks.range(first..) {
            if read >= bytes {
                break;
            }
            let rest = chunk.bytes.slice(position.saturating_sub(chunk.start) as usize..);
            read += rest.len();
            chunks.push((chunk.start.max(position), rest));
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
            .fold(all.end, |start, chunk| if chunk.end() == start { chunk.start } else { start });
        let start = whole.max(all.end.saturating_sub(bytes as u64));
        drop(all);
        self.read(start, bytes)
    }
}

impl Chunk {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_lines_do_not_displace_the_others() {
        let ring = Ring::new(8);
        for line in ["a\n", "B\n", "c\n", "D\n", "E\n", "F\n", "G\n"] {
            ring.push(line.as_bytes(), line < "a");
        }
        let lines = |span: Span| span.lines().map(|(at, line)| (at, char::from(line[0]))).collect::<Vec<_>>();
        assert_eq!(lines(ring.read(0, 99)), [(0, 'a'), (4, 'c'), (10, 'F'), (12, 'G')]);
        assert_eq!(lines(ring.newest(99)), [(10, 'F'), (12, 'G')]);
    }

    #[test]
    fn the_oldest_lines_go_and_positions_stay_valid() {
        let ring = Ring::new(8);
        ["a\nb\n", "c\nd\n", "e\n"].into_iter().for_each(|lines| ring.push(lines.as_bytes(), false));
        let read = |position, bytes| {
            let span = ring.read(position, bytes);
            (span.start, span.lines().map(|(_, line)| char::from(line[0])).collect::<String>())
        };
        assert_eq!([read(0, 99), read(0, 1)], [(4, "cde".to_owned()), (4, "cd".to_owned())]);
        assert_eq!([read(6, 99), read(u64::MAX, 99)], [(6, "de".to_owned()), (10, String::new())]);
    }
}
