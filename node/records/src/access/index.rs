//! Tells which frames of a file have a term. It can be rebuilt from that file.
//!
//! ```text
//! length of the head (4 bytes) │ head: `Head`, in a versioned envelope │ blocks of postings
//! ```
//!
//! A posting is a term's hash (4 bytes) and a frame's number (2 bytes). They are big-endian and sorted, so a lookup reads the head
//! and about one block.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

use prost::Message;

use super::terms;
use crate::versioned::{Error, Format};

const FORMAT: Format = Format { magic: *b"OCTRECIX", version: 1 };
const HEAD_BYTES_MAX: u32 = 4 << 20;
const POSTING_BYTES: usize = 6;
const BLOCK_BYTES: usize = 680 * POSTING_BYTES;

/// What stays in memory of a file.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Summary {
    /// The earliest and the latest end of a record.
    #[prost(int64, tag = "1")]
    pub first: i64,
    #[prost(int64, tag = "2")]
    pub last: i64,
    /// The size and the CRC-32 of the file.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    #[prost(fixed32, tag = "4")]
    pub checksum: u32,
    /// Whether it has lost records to damage.
    #[prost(bool, tag = "5")]
    pub is_damaged: bool,
    /// Whether its records can be found by key. They can't if a release up to 0.5.0 has written the file or its index.
    #[prost(bool, tag = "6")]
    pub names_keys: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub struct Frame {
    #[prost(int64, tag = "1")]
    pub first: i64,
    #[prost(int64, tag = "2")]
    pub last: i64,
    #[prost(uint64, tag = "3")]
    pub offset: u64,
    #[prost(uint32, tag = "4")]
    pub bytes: u32,
}

#[derive(Message)]
struct Head {
    #[prost(message, required, tag = "1")]
    summary: Summary,
    #[prost(message, repeated, tag = "2")]
    frames: Vec<Frame>,
    /// The last hash and the CRC-32 of each block.
    #[prost(fixed32, repeated, tag = "3")]
    last_hashes: Vec<u32>,
    #[prost(fixed32, repeated, tag = "4")]
    checksums: Vec<u32>,
    #[prost(uint32, tag = "5")]
    postings: u32,
}

/// What the lines of one frame have.
pub struct Contents {
    pub bytes: usize,
    pub records: u64,
    first: i64,
    last: i64,
    hashes: Vec<u32>,
    names_keys: bool,
}

impl Contents {
    /// Reads lines up to the first record whose time isn't taken. `advance` is told the length of each.
    pub fn read(lines: &[u8], takes: &dyn Fn(i64) -> bool, mut advance: impl FnMut(usize)) -> Self {
        let names_keys = terms::names_keys(lines);
        let mut all = Self { bytes: 0, records: 0, first: i64::MAX, last: 0, hashes: Vec::new(), names_keys };
        // Most terms repeat, and this is cheaper than sorting them out.
        let (mut hashes, mut recent) = (Vec::new(), [None; 256]);
        for line in terms::lines(lines) {
            if let Some(ended) = terms::read(line, &mut hashes) {
                if !takes(ended) {
                    break;
                }
                all.records += 1;
                all.first = all.first.min(ended);
                all.last = all.last.max(ended);
                all.hashes
                    .extend(hashes.iter().filter(|hash| recent[**hash as usize % 256].replace(**hash) != Some(**hash)));
            }
            all.bytes += line.len();
            advance(line.len());
        }
        all
    }
}

/// The index of a file that still grows.
pub struct Builder {
    pub summary: Summary,
    pub frames: Vec<Frame>,
    pub postings: Vec<u64>,
    pub line_bytes: usize,
}

impl Default for Builder {
    fn default() -> Self {
        let summary = Summary { first: i64::MAX, ..Summary::default() };
        Self { summary, frames: Vec::new(), postings: Vec::new(), line_bytes: 0 }
    }
}

impl Builder {
    /// Notes a frame that was appended.
    pub fn add(&mut self, frame: &[u8], contents: &Contents) {
        let (number, summary) = (u64::from(self.frames.len() as u16), &mut self.summary);
        let Contents { first, last, .. } = *contents;
        self.frames.push(Frame { first, last, offset: summary.bytes, bytes: frame.len() as u32 });
        self.postings.extend(contents.hashes.iter().map(|hash| u64::from(*hash) << 16 | number));
        self.line_bytes += contents.bytes;
        let mut checksum = crc32fast::Hasher::new_with_initial(summary.checksum);
        checksum.update(frame);
        summary.checksum = checksum.finalize();
        summary.first = summary.first.min(first);
        summary.last = summary.last.max(last);
        summary.bytes += frame.len() as u64;
        // One process writes all of a file.
        summary.names_keys |= contents.names_keys;
    }

    pub fn encode(&mut self) -> Vec<u8> {
        self.postings.sort_unstable();
        self.postings.dedup();
        let mut blocks = Vec::with_capacity(self.postings.len() * POSTING_BYTES);
        self.postings.iter().for_each(|posting| blocks.extend_from_slice(&posting.to_be_bytes()[8 - POSTING_BYTES..]));
        let lasts = self.postings.chunks(BLOCK_BYTES / POSTING_BYTES).filter_map(<[u64]>::last);
        let head = Head {
            summary: self.summary,
            frames: self.frames.clone(),
            last_hashes: lasts.map(|posting| (posting >> 16) as u32).collect(),
            checksums: blocks.chunks(BLOCK_BYTES).map(crc32fast::hash).collect(),
            postings: self.postings.len() as u32,
        };
        let head = FORMAT.encode(&head.encode_to_vec());
        [&(head.len() as u32).to_be_bytes()[..], &head, &blocks].concat()
    }

    /// The frames that have a hash of each list. The lists are sorted.
    pub fn select(&self, terms: &[Vec<u32>]) -> Vec<Frame> {
        let numbers = |hashes: &Vec<u32>| {
            let found =
                self.postings.iter().filter(|posting| hashes.binary_search(&((**posting >> 16) as u32)).is_ok());
            found.map(|posting| *posting as u16).collect()
        };
        in_all(&self.frames, terms.iter().map(numbers).collect())
    }
}

/// The frames whose number is in each list.
fn in_all(frames: &[Frame], mut lists: Vec<Vec<u16>>) -> Vec<Frame> {
    lists.iter_mut().for_each(|list| list.sort_unstable());
    let is_in_all = |number: usize| lists.iter().all(|list| list.binary_search(&(number as u16)).is_ok());
    frames.iter().enumerate().filter(|(number, _)| is_in_all(*number)).map(|(_, frame)| *frame).collect()
}

/// The index of a closed file.
pub struct Stored {
    file: File,
    head: Head,
    blocks_at: u64,
}

impl Stored {
    pub fn open(path: &Path) -> Result<Self, Error> {
        let file = File::open(path)?;
        let mut length = [0; 4];
        file.read_exact_at(&mut length, 0)?;
        let length =
            Some(u32::from_be_bytes(length)).filter(|length| *length <= HEAD_BYTES_MAX).ok_or(Error::Damaged)?;
        let head = read_at(&file, 4, length as usize)?;
        let head = Head::decode(FORMAT.decode(&head)?).map_err(|_| Error::Damaged)?;
        let stored = Self { file, head, blocks_at: 4 + u64::from(length) };
        if stored.file.metadata()?.len() == stored.bytes() { Ok(stored) } else { Err(Error::Damaged) }
    }

    pub fn summary(&self) -> Summary {
        self.head.summary
    }

    pub fn bytes(&self) -> u64 {
        self.blocks_at + u64::from(self.head.postings) * POSTING_BYTES as u64
    }

    /// See [`Builder::select`].
    pub fn select(&self, terms: &[Vec<u32>]) -> Result<Vec<Frame>, Error> {
        let lists: Result<_, _> = terms.iter().map(|hashes| self.numbers(hashes)).collect();
        Ok(in_all(&self.head.frames, lists?))
    }

    fn numbers(&self, hashes: &[u32]) -> Result<Vec<u16>, Error> {
        let (mut numbers, mut least) = (Vec::new(), 0);
        for (number, (last, checksum)) in self.head.last_hashes.iter().zip(&self.head.checksums).enumerate() {
            // The postings of one hash may go on in the next block.
            let is_needed = hashes.get(hashes.partition_point(|hash| *hash < least)).is_some_and(|hash| hash <= last);
            least = *last;
            if !is_needed {
                continue;
            }
            let offset = self.blocks_at + (number * BLOCK_BYTES) as u64;
            let block = read_at(&self.file, offset, BLOCK_BYTES.min(self.bytes().saturating_sub(offset) as usize))?;
            if crc32fast::hash(&block) != *checksum {
                return Err(Error::Damaged);
            }
            for [hash @ .., high, low] in block.as_chunks::<POSTING_BYTES>().0 {
                if hashes.binary_search(&u32::from_be_bytes(*hash)).is_ok() {
                    numbers.push(u16::from_be_bytes([*high, *low]));
                }
            }
        }
        Ok(numbers)
    }
}

pub fn read_at(file: &File, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let mut read = vec![0; bytes];
    file.read_exact_at(&mut read, offset)?;
    Ok(read)
}
