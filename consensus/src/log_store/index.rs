//! What is in the log and where: the newest entries in memory, all of them on the disk.

use std::{collections::VecDeque, fs::File, io, ops::Range, os::unix::fs::FileExt, sync::Arc};

use bytes::Bytes;

use super::record;
use crate::raft::{Entry, LogId, Vote};

/// Entries of so many stored bytes are also held in memory. There they are decoded and take some ten times as much.
const CACHED_BYTES_MAX: usize = if cfg!(test) { 16 << 10 } else { 128 << 10 };
const READ_BYTES_ENOUGH: usize = if cfg!(test) { 4 << 10 } else { 1 << 20 };

/// Where a record is stored.
#[derive(Debug, Clone)]
pub struct LogPosition {
    pub file: Arc<File>,
    pub offset: u64,
}

/// One entry of the log.
#[derive(Debug)]
pub struct Slot {
    pub log_id: LogId,
    /// The bytes of its record.
    pub bytes: usize,
    /// `None` until it is durable.
    pub position: Option<LogPosition>,
    /// `None` once only the disk has it.
    pub entry: Option<Box<Entry>>,
}

/// An entry that was asked for.
pub enum Found {
    Cached(Entry),
    Stored { log_id: LogId, position: LogPosition, bytes: usize },
}

/// The log as its readers see it: with entries that aren't durable yet.
#[derive(Debug, Default)]
pub struct Index {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    slots: VecDeque<Slot>,
    cached_bytes: usize,
    /// Before this index no entry is in memory.
    cached_from: u64,
}

impl Index {
    /// The entries of `slots` are only on the disk.
    pub fn new(vote: Option<Vote>, committed: Option<LogId>, purged: Option<LogId>, slots: VecDeque<Slot>) -> Self {
        let cached_from = slots.back().map_or(0, |slot| slot.log_id.index + 1);
        Self { vote, committed, purged, slots, cached_bytes: 0, cached_from }
    }

    /// The bytes of all entries after this index.
    pub fn bytes_after(&self, index: u64) -> u64 {
        let after = self.slots.iter().rev().take_while(|slot| slot.log_id.index > index);
        after.map(|slot| slot.bytes as u64).sum()
    }

    pub fn first_within(&self, last: u64, bytes_max: u64) -> u64 {
        let mut bytes = 0;
        let backwards = self.slots.iter().take(self.slot_number(last).map_or(0, |number| number + 1)).rev();
        let within = backwards.take_while(|slot| {
            bytes += slot.bytes as u64;
            bytes <= bytes_max
        });
        within.last().map_or(last + 1, |slot| slot.log_id.index)
    }

    /// The last entry, or the last purged one if the log is empty.
    pub fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.log_id).or(self.purged)
    }

    /// What a snapshot has replaced was committed too.
    pub fn last_committed(&self) -> Option<LogId> {
        self.committed.max(self.purged)
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Adds an entry that isn't durable yet.
    ///
    /// # Errors
    /// If it would leave a hole.
    pub fn push(&mut self, entry: Entry, bytes: usize) -> io::Result<()> {
        let log_id = entry.log_id;
        if let Some(last) = self.last()
            && last.index + 1 != log_id.index
        {
            let reason = format!("entry {} does not follow entry {}", log_id.index, last.index);
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }
        if self.slots.is_empty() || log_id.index < self.cached_from {
            self.cached_from = log_id.index;
        }
        self.slots.push_back(Slot { log_id, bytes, position: None, entry: Some(Box::new(entry)) });
        self.cached_bytes += bytes;
        Ok(())
    }

    /// Notes that an entry is durable.
    pub fn written(&mut self, log_id: LogId, position: LogPosition) {
        if let Some(slot) = self.slot_number(log_id.index).and_then(|slot_number| self.slots.get_mut(slot_number)) {
            slot.position = Some(position);
        }
    }

    /// Forgets the oldest entries in memory, as long as there are too many bytes of them.
    pub fn evict(&mut self) {
        while self.cached_bytes > CACHED_BYTES_MAX {
            let Some(slot_number) = self.slot_number(self.cached_from) else { return };
            let Some(slot) = self.slots.get_mut(slot_number).filter(|slot| slot.position.is_some()) else { return };
            slot.entry = None;
            self.cached_bytes -= slot.bytes;
            self.cached_from += 1;
        }
    }

    /// Where an entry is stored.
    pub fn position(&self, index: u64) -> Option<&LogPosition> {
        self.slots.get(self.slot_number(index)?)?.position.as_ref()
    }

    /// The entries of a range that the log contains.
    pub fn find(&self, range: Range<u64>) -> Vec<Found> {
        let Some(first) = self.slots.front().map(|slot| slot.log_id.index) else { return Vec::new() };
        let start = usize::try_from(range.start.saturating_sub(first)).unwrap_or(usize::MAX);
        let end = usize::try_from(range.end.saturating_sub(first)).unwrap_or(usize::MAX).min(self.slots.len());
        if start >= end {
            return Vec::new();
        }
        self.slots.range(start..end).filter_map(found).collect()
    }

    /// The same without those that wait for the disk.
    pub fn find_written(&self, range: Range<u64>) -> Vec<Found> {
        let last = self.slots.iter().rev().find(|slot| slot.position.is_some());
        self.find(range.start..range.end.min(last.map_or(0, |slot| slot.log_id.index + 1)))
    }

    /// The ID of the entry with this index, unless a later one was purged.
    pub fn log_id(&self, index: u64) -> Option<LogId> {
        let slot = self.slot_number(index).and_then(|slot_number| self.slots.get(slot_number));
        slot.map(|slot| slot.log_id).or(self.purged.filter(|purged| purged.index == index))
    }

    /// Whether a log that has `other` can't also have all that is committed here.
    pub fn contradicts(&self, other: LogId) -> bool {
        let Some(committed) = self.last_committed() else { return false };
        // While a snapshot is installed, entries that it replaces may still be here.
        let is_settled = self.log_id(committed.index) == Some(committed);
        match self.log_id(other.index).filter(|_| is_settled) {
            _ if other.index > committed.index => other.leader_id < committed.leader_id,
            _ if other.index == committed.index => other != committed,
            Some(own) => other != own,
            None => other.leader_id > committed.leader_id,
        }
    }

    /// Forgets all entries after `index`; all, without one.
    pub fn truncate(&mut self, index: Option<u64>) {
        while self.slots.back().is_some_and(|slot| index.is_none_or(|index| slot.log_id.index > index)) {
            let slot = self.slots.pop_back();
            self.forget(slot);
        }
    }

    /// Forgets all entries up to `upto`.
    pub fn purge(&mut self, upto: LogId) {
        self.purged = self.purged.max(Some(upto));
        while self.slots.front().is_some_and(|slot| slot.log_id.index <= upto.index) {
            let slot = self.slots.pop_front();
            self.forget(slot);
        }
        self.cached_from = self.cached_from.max(upto.index + 1);
    }

    fn forget(&mut self, slot: Option<Slot>) {
        if let Some(slot) = slot.filter(|slot| slot.entry.is_some()) {
            self.cached_bytes -= slot.bytes;
        }
    }

    fn slot_number(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.slots.front()?.log_id.index)?).ok()
    }
}

fn found(slot: &Slot) -> Option<Found> {
    if let Some(entry) = &slot.entry {
        return Some(Found::Cached(Entry::clone(entry)));
    }
    let position = slot.position.clone()?;
    Some(Found::Stored { log_id: slot.log_id, position, bytes: slot.bytes })
}

/// Takes entries until [`READ_BYTES_ENOUGH`] of them must be read from the disk.
pub fn next_batch(found: impl Iterator<Item = Found>) -> Vec<Found> {
    let mut batch = Vec::new();
    let mut read_bytes = 0;
    for entry in found {
        if let Found::Stored { bytes, .. } = &entry {
            read_bytes += bytes;
        }
        batch.push(entry);
        if read_bytes >= READ_BYTES_ENOUGH {
            break;
        }
    }
    batch
}

impl Found {
    pub fn is_stored(&self) -> bool {
        matches!(self, Self::Stored { .. })
    }

    /// The entry, read from the disk if it must be.
    ///
    /// # Errors
    /// If the disk gives another record than was written.
    pub fn load(self) -> io::Result<Entry> {
        let (log_id, position, bytes) = match self {
            Self::Cached(entry) => return Ok(entry),
            Self::Stored { log_id, position, bytes } => (log_id, position, bytes),
        };
        let mut buffer = vec![0; bytes];
        position.file.read_exact_at(&mut buffer, position.offset)?;
        let invalid = |reason: &str| {
            let reason = format!("entry {} at byte {}: {reason}", log_id.index, position.offset);
            io::Error::new(io::ErrorKind::InvalidData, reason)
        };
        let buffer = Bytes::from(buffer);
        let record = record::read(&buffer).map_err(invalid)?;
        if record.log_id != log_id {
            return Err(invalid("another entry is stored there"));
        }
        record::decode_lazily(log_id, buffer.slice_ref(record.payload)).map_err(|reason| invalid(&reason))
    }
}
