//! Measures the objects of a pack (gitformat-pack(5)), and reads its commits and tags.

use std::{collections::HashMap, rc::Rc};

use aws_lc_rs::digest::{self, Algorithm};
use data_encoding::HEXLOWER;
use flate2::{Decompress, FlushDecompress, Status};

use crate::{Commands, Error, History};

pub(crate) const OBJECTS_MAX: u32 = 250_000;
pub(crate) const INFLATED_BYTES_MAX: u64 = 256 << 20;
/// Larger commits aren't read.
const COMMIT_BYTES_MAX: usize = 64 << 10;
/// Nor are those that come after so many bytes of commits. git sends the newest first.
const KEPT_BYTES_MAX: usize = 2 << 20;
/// What a commit counts as at least.
const KEPT_BYTES_MIN: usize = 256;
const MALFORMED: Error = Error::Malformed("pack");

/// What a push sends. The figures don't depend on the order, deltas or compression that git has chosen.
#[derive(Debug, Default)]
pub struct Pack {
    /// How many objects it has.
    pub objects: u32,
    /// The sum of their full sizes.
    pub bytes: u64,
    /// The commits and tags that could be read.
    pub history: History,
}

/// A commit or tag, which later deltas may build on.
struct Object {
    kind: &'static str,
    data: Vec<u8>,
}

enum Entry {
    /// A commit or tag, with the name of its kind.
    OfHistory(&'static str),
    TreeOrBlob,
    /// With its base, if that is kept.
    Delta(Option<Rc<Object>>),
}

struct Reader<'a> {
    rest: &'a [u8],
    algorithm: &'static Algorithm,
    inflater: Decompress,
    buffer: Vec<u8>,
    inflated_bytes: u64,
    kept_bytes: usize,
    /// A position counts from the pack's end.
    by_position: HashMap<u64, Rc<Object>>,
    by_id: HashMap<Vec<u8>, Rc<Object>>,
    pack: Pack,
}

impl Pack {
    /// Reads all that follows the `commands`, which is nothing if they only delete.
    ///
    /// # Errors
    /// If it is not exactly one pack, or too large.
    pub fn read(bytes: &[u8], commands: &Commands<'_>) -> Result<Self, Error> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let rest = bytes.strip_prefix(b"PACK\0\0\0\x02").ok_or(MALFORMED)?;
        let (count, rest) = rest.split_first_chunk().ok_or(MALFORMED)?;
        let objects = u32::from_be_bytes(*count);
        if objects > OBJECTS_MAX {
            return Err(Error::TooLarge);
        }

        let mut reader = Reader {
            rest,
            algorithm: commands.algorithm(),
            inflater: Decompress::new(true),
            buffer: vec![0; COMMIT_BYTES_MAX],
            inflated_bytes: 0,
            kept_bytes: 0,
            by_position: HashMap::new(),
            by_id: HashMap::new(),
            pack: Self { objects, ..Self::default() },
        };
        for _ in 0..objects {
            reader.object()?;
        }

        let checksum = digest::digest(reader.algorithm, &bytes[..bytes.len() - reader.rest.len()]);
        if reader.rest == checksum.as_ref() { Ok(reader.pack) } else { Err(MALFORMED) }
    }
}

impl Reader<'_> {
    fn object(&mut self) -> Result<(), Error> {
        let position = self.rest.len() as u64;
        let (entry, mut size) = self.header(position).ok_or(MALFORMED)?;
        let data = self.inflate(size)?;
        let may_keep = data.len() as u64 == size && self.kept_bytes < KEPT_BYTES_MAX;

        match entry {
            Entry::OfHistory(kind) if may_keep => self.keep(position, Object { kind, data }),
            Entry::OfHistory(_) | Entry::TreeOrBlob => {}
            Entry::Delta(base) => {
                let mut delta = &data[..];
                let _base_size = number(&mut delta).ok_or(MALFORMED)?;
                size = number(&mut delta).ok_or(MALFORMED)?;
                if let Some(base) = base.filter(|_| may_keep && size <= COMMIT_BYTES_MAX as u64) {
                    let data = apply(&base.data, delta, size).ok_or(MALFORMED)?;
                    self.keep(position, Object { kind: base.kind, data });
                }
            }
        }
        self.pack.bytes = self.pack.bytes.checked_add(size).ok_or(MALFORMED)?;
        Ok(())
    }

    /// Also returns the inflated size of the entry's data.
    fn header(&mut self, position: u64) -> Option<(Entry, u64)> {
        // The type stands between the size's lowest four bits and its others.
        let bits = number(&mut self.rest)?;
        let entry = match (bits >> 4) & 7 {
            1 => Entry::OfHistory("commit"),
            2 | 3 => Entry::TreeOrBlob,
            4 => Entry::OfHistory("tag"),
            6 => Entry::Delta(self.by_position.get(&position.checked_add(offset(&mut self.rest)?)?).cloned()),
            7 => Entry::Delta(self.by_id.get(self.rest.split_off(..self.algorithm.output_len())?).cloned()),
            _ => return None,
        };
        Some((entry, ((bits >> 7) << 4) | (bits & 15)))
    }

    /// Takes a zlib stream of `size` bytes, and returns the first [`COMMIT_BYTES_MAX`].
    fn inflate(&mut self, size: u64) -> Result<Vec<u8>, Error> {
        self.inflated_bytes += size;
        if self.inflated_bytes > INFLATED_BYTES_MAX {
            return Err(Error::TooLarge);
        }

        self.inflater.reset(true);
        let mut start = Vec::new();
        loop {
            let read_before = self.inflater.total_in();
            let written_before = self.inflater.total_out();
            let status = self.inflater.decompress(self.rest, &mut self.buffer, FlushDecompress::None);
            let read = (self.inflater.total_in() - read_before) as usize;
            let written = (self.inflater.total_out() - written_before) as usize;
            self.rest = &self.rest[read..];
            start.extend(&self.buffer[..written.min(COMMIT_BYTES_MAX - start.len())]);

            match status {
                Ok(Status::StreamEnd) if self.inflater.total_out() == size => return Ok(start),
                Ok(Status::Ok) if read + written > 0 && self.inflater.total_out() <= size => {}
                _ => return Err(MALFORMED),
            }
        }
    }

    fn keep(&mut self, position: u64, object: Object) {
        let mut hash = digest::Context::new(self.algorithm);
        hash.update(format!("{} {}\0", object.kind, object.data.len()).as_bytes());
        hash.update(&object.data);
        let id = hash.finish().as_ref().to_vec();
        self.pack.history.add(HEXLOWER.encode(&id), object.kind == "tag", &object.data);

        self.kept_bytes += object.data.len().max(KEPT_BYTES_MIN);
        let object = Rc::new(object);
        self.by_position.insert(position, object.clone());
        self.by_id.insert(id, object);
    }
}

/// Takes a number in the format's "size encoding".
fn number(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..56).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Takes one in its "offset encoding".
fn offset(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    loop {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f);
        if byte < 0x80 {
            return Some(value);
        }
        value = value.checked_add(1)?.checked_mul(0x80)?;
    }
}

/// Runs the instructions of a delta, which must yield `size` bytes.
fn apply(base: &[u8], mut delta: &[u8], size: u64) -> Option<Vec<u8>> {
    let mut result = Vec::new();
    while result.len() as u64 <= size
        && let Some(&instruction) = delta.split_off_first()
    {
        result.extend_from_slice(match instruction {
            0 => return None,
            1..0x80 => delta.split_off(..usize::from(instruction))?,
            _ => {
                let start = operand(&mut delta, instruction & 15)?;
                let length = operand(&mut delta, (instruction >> 4) & 7)?;
                base.get(start..)?.get(..if length == 0 { 0x1_0000 } else { length })?
            }
        });
    }
    (result.len() as u64 == size).then_some(result)
}

/// Takes the bytes of a little-endian number that the bits of `present` announce.
fn operand(delta: &mut &[u8], present: u8) -> Option<usize> {
    let mut places = (0..4).filter(|place| present & (1 << place) != 0);
    places.try_fold(0, |value, place| Some(value | (usize::from(*delta.split_off_first()?) << (8 * place))))
}
