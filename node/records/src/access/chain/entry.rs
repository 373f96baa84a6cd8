//! What the chain knows of one file. These forms are stored: never change or reuse a tag or a number.

use aws_lc_rs::digest::{Context, SHA256};
use prost::{Enumeration, Message};

use crate::access::{HOUR, name::Name};

/// What is wrong with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub enum Fault {
    /// All its frames are readable, but they aren't those that were written.
    Changed = 1,
    /// A part of it was unreadable.
    Damaged = 2,
    /// It is gone, and the store didn't delete it.
    Missing = 3,
    /// The store didn't write it.
    Added = 4,
    /// The chain itself didn't match its anchor, so nothing is known of what happened to any file before.
    BrokenChain = 5,
}

/// Why the store deletes a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub enum Deletion {
    Expired = 1,
    Evicted = 2,
    HandedOver = 3,
}

/// The size and the SHA-256 of some bytes.
#[derive(Clone, PartialEq, Message)]
pub struct Digest {
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    #[prost(bytes = "vec", tag = "2")]
    hash: Vec<u8>,
}

impl Digest {
    pub fn of(data: &[u8]) -> Self {
        let mut hasher = Hasher::default();
        hasher.update(data);
        hasher.digest()
    }

    fn is_of_start(&self, data: &[u8]) -> bool {
        data.get(..self.bytes as usize).is_some_and(|start| Self::of(start) == *self)
    }
}

/// Follows a file that grows.
pub struct Hasher {
    bytes: u64,
    context: Context,
}

impl Default for Hasher {
    fn default() -> Self {
        Self { bytes: 0, context: Context::new(&SHA256) }
    }
}

impl Hasher {
    pub fn update(&mut self, data: &[u8]) {
        self.bytes += data.len() as u64;
        self.context.update(data);
    }

    pub fn digest(&self) -> Digest {
        Digest { bytes: self.bytes, hash: self.context.clone().finish().as_ref().to_vec() }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    /// The digest of the file, or of its start while it isn't complete.
    #[prost(message, optional, tag = "1")]
    pub contents: Option<Digest>,
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
    /// What the store is about to put in the file's place.
    #[prost(message, optional, tag = "3")]
    pub replacement: Option<Digest>,
    #[prost(message, optional, tag = "4")]
    pub index: Option<Digest>,
    /// The earliest and the latest end of a record.
    #[prost(sfixed64, tag = "5")]
    pub first: i64,
    #[prost(sfixed64, tag = "6")]
    pub last: i64,
    /// Whether some of its records were read from the disk before they had a digest.
    #[prost(bool, tag = "7")]
    pub is_late: bool,
    #[prost(enumeration = "Fault", optional, tag = "8")]
    pub fault: Option<i32>,
    /// Why the store is about to delete it.
    #[prost(enumeration = "Deletion", optional, tag = "9")]
    pub deletion: Option<i32>,
}

impl Entry {
    /// That of a file of which only the name is known.
    pub fn new(name: Name) -> Self {
        Self { first: name.hour, last: name.hour.saturating_add(HOUR), ..Self::default() }
    }

    pub fn known_fault(&self) -> Option<Fault> {
        self.fault.map(|_| self.fault())
    }

    pub fn has_records(&self) -> bool {
        self.contents.as_ref().is_some_and(|contents| contents.bytes > 0)
    }

    /// Whether the file may have this data, of which `whole` is the digest.
    pub fn allows(&self, data: &[u8], whole: &Digest) -> bool {
        match &self.contents {
            _ if self.replacement.as_ref() == Some(whole) => true,
            Some(contents) if self.is_complete => contents == whole,
            Some(contents) => contents.is_of_start(data),
            None => true,
        }
    }
}

/// What a file takes with it to another node's chain.
#[derive(Clone, Copy, Default)]
pub struct Provenance {
    /// Whether it has had a digest ever since it was written.
    pub is_proven: bool,
    pub fault: Option<Fault>,
}

impl Provenance {
    /// Four bits, which are all 0 from a node without a chain.
    pub fn to_bits(self) -> u8 {
        u8::from(self.is_proven) | self.fault.map_or(0, |fault| fault as u8) << 1
    }

    pub fn from_bits(bits: u8) -> Self {
        Self { is_proven: bits & 1 != 0, fault: Fault::try_from(i32::from(bits >> 1)).ok() }
    }
}
