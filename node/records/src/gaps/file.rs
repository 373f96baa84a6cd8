//! The file of gaps. It takes its space in advance and is overwritten in place, so a full disk can't refuse it.
//!
//! It has two slots, which are written in turn, so a torn write leaves the one before. A slot has a length (4 bytes,
//! little-endian) and a [`Slot`] in a versioned envelope.

use std::{
    fs,
    io::{self, Read},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::PathBuf,
};

use prost::Message;

use super::{Crash, Gap};
use crate::{
    reserve::Reserve,
    versioned::{Error, Format},
};

const FORMAT: Format = Format { magic: *b"OCTLGAPS", version: 1 };
const SLOT_BYTES: u64 = 64 << 10;

#[derive(Message)]
pub struct Slot {
    /// The higher one is newer. Even numbers are in the first slot.
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(message, repeated, tag = "2")]
    pub gaps: Vec<Gap>,
    /// Releases up to 0.6.0 skip these.
    #[prost(message, repeated, tag = "3")]
    pub crashes: Vec<Crash>,
}

#[derive(Default)]
pub struct File {
    path: PathBuf,
    next_number: u64,
    is_read: bool,
    is_allocated: bool,
    is_failing: bool,
}

impl File {
    pub fn new(path: PathBuf) -> Self {
        Self { path, ..Self::default() }
    }

    /// What is stored at the first call that succeeds, and nothing afterwards.
    pub fn read_once(&mut self) -> io::Result<Slot> {
        if self.is_read {
            return Ok(Slot::default());
        }
        let mut bytes = Vec::new();
        match fs::File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => drop(file?.take(2 * SLOT_BYTES).read_to_end(&mut bytes)?),
        }

        let mut newest = Slot::default();
        for slot in bytes.chunks(SLOT_BYTES as usize).map(parse) {
            match slot {
                Ok(slot) if slot.number >= self.next_number => {
                    self.next_number = slot.number.wrapping_add(1);
                    newest = slot;
                }
                Ok(_) | Err(Error::Damaged) => {}
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        if self.next_number == 0 && bytes.iter().any(|byte| *byte != 0) {
            tracing::warn!(file = %self.path.display(), "the list of lost data is damaged, and is begun anew");
        }
        self.is_read = true;
        Ok(newest)
    }

    pub fn write(&mut self, gaps: Vec<Gap>, crashes: Vec<Crash>) -> io::Result<()> {
        let number = self.next_number;
        let slot = FORMAT.encode(&Slot { number, gaps, crashes }.encode_to_vec());
        let bytes = [&(slot.len() as u32).to_le_bytes()[..], &slot].concat();

        let file = self.open()?;
        file.write_all_at(&bytes, number % 2 * SLOT_BYTES)?;
        file.sync_data()?;
        self.next_number = number.wrapping_add(1);
        Ok(())
    }

    /// Takes the file's space, unless a start or the replicated log may need it.
    pub fn allocate(&mut self) -> io::Result<()> {
        if self.is_allocated || Reserve::default().check_urgent(&self.path, 2 * SLOT_BYTES).is_err() {
            return Ok(());
        }
        let file = self.open()?;
        if file.metadata()?.len() < 2 * SLOT_BYTES {
            // Written from its start, since it may have a hole between the slots.
            let mut bytes = fs::read(&self.path)?;
            bytes.resize(2 * SLOT_BYTES as usize, 0);
            file.write_all_at(&bytes, 0)?;
        }
        self.is_allocated = true;
        Ok(())
    }

    /// Logs the first of a series of failures.
    pub fn report(&mut self, result: io::Result<()>) {
        if let (false, Err(error)) = (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            tracing::warn!(file = %self.path.display(), %error, "the list of lost data can't be stored; trying again");
        }
    }

    fn open(&self) -> io::Result<fs::File> {
        fs::File::options().write(true).create(true).truncate(false).mode(0o600).open(&self.path)
    }
}

fn parse(slot: &[u8]) -> Result<Slot, Error> {
    let (length, rest) = slot.split_first_chunk().ok_or(Error::Damaged)?;
    let envelope = rest.get(..u32::from_le_bytes(*length) as usize).ok_or(Error::Damaged)?;
    Slot::decode(FORMAT.decode(envelope)?).map_err(|_| Error::Damaged)
}
