//! When a node may use its part, and the file from which its next process knows that.
//!
//! The times are those of the boot clock, so the file counts only within one boot, and is never flushed.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::Path,
    time::Duration,
};

use octelium_consensus::boot_id;

use super::{GRACE, LEASE, MARGIN, part::Part};

const MAGIC: [u8; 8] = *b"octlslt1";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permit {
    pub part: Part,
    /// Before this, other nodes may hold the part's free slots.
    pub from: Duration,
    /// After this, its record may be deleted. Zero without a record.
    pub until: Duration,
}

impl Permit {
    /// For a process that doesn't know what the last one has lent.
    pub fn unknown(now: Duration) -> Self {
        Self { part: Part::NONE, from: now + LEASE + GRACE + MARGIN, until: Duration::ZERO }
    }

    pub(super) fn part_at(&self, now: Duration) -> Part {
        if now < self.until { self.part } else { Part::NONE }
    }

    pub(super) fn renew(&mut self, part: Part, until: Duration, now: Duration) {
        if now < until && part.divisor < self.part_at(now).divisor {
            // Earlier leases didn't allow for the larger part.
            self.from = self.from.max(now + LEASE + MARGIN);
        }
        self.part = part;
        self.until = until;
    }

    pub(super) fn restrict(&mut self, part: Part, until: Duration) {
        self.part = self.part.at_most(part);
        self.until = self.until.min(until);
    }

    /// Writes in place, which also works on a full disk.
    pub(super) fn save(self, path: &Path) -> io::Result<()> {
        let Some(boot) = boot_id() else { return Ok(()) };
        File::options().create(true).truncate(false).write(true).open(path)?.write_all_at(&self.encode(&boot), 0)
    }

    /// `None` if the file is missing, damaged or from another boot.
    pub(super) fn load(path: &Path) -> Option<Self> {
        let bytes = fs::read(path).ok()?;
        let [_, divisor, from, until] = bytes.as_chunks::<8>().0.first_chunk::<4>()?.map(u64::from_le_bytes);
        let part = Part { divisor: divisor.try_into().ok()? };
        let this = Self { part, from: Duration::from_nanos(from), until: Duration::from_nanos(until) };
        bytes.starts_with(&this.encode(&boot_id()?)).then_some(this)
    }

    fn encode(self, boot: &[u8]) -> Vec<u8> {
        let numbers = [self.part.divisor.into(), self.from.as_nanos() as u64, self.until.as_nanos() as u64];
        let mut bytes = [&MAGIC[..], numbers.map(u64::to_le_bytes).as_flattened(), boot].concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_file_from_this_boot_counts() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let load = |bytes: &[u8]| {
            fs::write(file.path(), bytes).unwrap();
            Permit::load(file.path())
        };
        let saved = Permit { part: Part { divisor: 3 }, from: MARGIN, until: LEASE };
        saved.save(file.path()).unwrap();
        let whole = fs::read(file.path()).unwrap();
        assert_eq!((load(&whole), load(&saved.encode(&[b'0'; 36]))), (Some(saved), None));
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            assert_eq!((load(&flipped), load(&whole[..at])), (None, None), "{at}");
        }
    }
}
