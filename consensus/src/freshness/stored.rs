//! The last confirmation on disk, from which the next process goes on counting the age of its state.
//!
//! Only the boot clock can't be set, so the file counts only within one boot. That is also why it is never flushed.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::Path,
};

use crate::{boot_id, boot_time_ns, durable::u64_at};

const FILE: &str = "confirmed";
const MAGIC: &[u8; 8] = b"octlcnf1";

/// Everything that was acknowledged before `asked`, by [`boot_time_ns`], is in the log up to `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Confirmation {
    pub asked: u64,
    pub index: u64,
}

impl Confirmation {
    /// Writes in place, which also works on a full disk.
    pub fn save(self, directory: &Path) -> io::Result<()> {
        let Some(boot) = boot_id() else { return Ok(()) };
        let file = File::options().create(true).truncate(false).write(true).open(directory.join(FILE))?;
        file.write_all_at(&self.encode(&boot), 0)
    }

    /// `None` if the file is missing, damaged or from another boot.
    pub fn load(directory: &Path) -> Option<Self> {
        let bytes = fs::read(directory.join(FILE)).ok()?;
        let numbers = bytes.get(MAGIC.len()..MAGIC.len() + 16)?;
        let this = Self { asked: u64_at(numbers, 0), index: u64_at(numbers, 8) };
        (bytes.starts_with(&this.encode(&boot_id()?)) && this.asked <= boot_time_ns()).then_some(this)
    }

    fn encode(self, boot: &[u8]) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &self.asked.to_le_bytes(), &self.index.to_le_bytes(), boot].concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_file_from_earlier_in_this_boot_counts() {
        let directory = tempfile::tempdir().unwrap();
        let load = |bytes: &[u8]| {
            fs::write(directory.path().join(FILE), bytes).unwrap();
            Confirmation::load(directory.path())
        };
        let saved = Confirmation { asked: boot_time_ns(), index: 7 };
        saved.save(directory.path()).unwrap();
        let whole = fs::read(directory.path().join(FILE)).unwrap();
        assert_eq!(load(&whole), Some(saved));
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            assert_eq!((load(&flipped), load(&whole[..at])), (None, None), "{at}");
        }
        assert_eq!(load(&saved.encode(&[b'0'; 36])), None);
        assert_eq!(load(&Confirmation { asked: u64::MAX, ..saved }.encode(&boot_id().unwrap())), None);
    }
}
