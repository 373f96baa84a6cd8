//! Judges the paths in an index (gitformat-index(5)). git doesn't check them when it reads one, and `git status` enters each
//! submodule, so a path that leaves the working tree would run the settings of a repository that wasn't searched.
//!
//! The entries of all modes count, since a split index can turn any entry of its shared index into a submodule.

use std::{ffi::CStr, io, path::Path};

use super::{
    config::{Config, Key},
    private,
};
use crate::linux::files::{self, Changed, Content};

/// Bounds both time and memory for all indexes together. It lasts for about a million entries.
const BUDGET_BYTES: usize = 256 << 20;
const SHA1_BYTES: usize = 20;
const SHA256_BYTES: usize = 32;
const HEADER_BYTES: usize = 12;
/// What precedes the object's ID in an entry.
const STAT_BYTES: usize = 40;
const FLAG_EXTENDED: u16 = 0x4000;
const FLAGS_LENGTH: u16 = 0xfff;

pub enum Verdict {
    /// The run has changed nothing that decides how git reads it.
    Untouched,
    Harmless(Content),
    /// A path leaves the working tree, or git might find other paths in it than we do.
    Harmful,
}

pub struct Judge {
    began: Changed,
    spent_bytes: usize,
}

struct Reader<'a> {
    bytes: &'a [u8],
    id_bytes: usize,
    spent_bytes: &'a mut usize,
}

impl Judge {
    pub fn new(began: Changed) -> Self {
        Self { began, spent_bytes: 0 }
    }

    /// Call it once the settings are final, since only they tell the length of an entry.
    pub fn judge(&mut self, path: &Path) -> io::Result<Verdict> {
        let directory = path.parent().unwrap_or(path);
        let is_worktree = files::metadata(&directory.join("commondir")).is_ok();
        let repository = directory.ancestors().nth(2).filter(|_| is_worktree).unwrap_or(directory);
        let config = private::outside(repository);

        // An old file becomes an index when its directory is renamed, or gets a `HEAD`.
        let is_touched = |path: &Path| files::metadata(path).is_ok_and(|file| Changed::of(&file) >= self.began);
        if ![path, directory, repository, &config].into_iter().any(is_touched) {
            return Ok(Verdict::Untouched);
        }

        let too_large = || io::Error::other("it can't be read, or the indexes are too large");
        let left_bytes = BUDGET_BYTES.checked_sub(self.spent_bytes).ok_or_else(too_large)?;
        let Content::File { bytes, mode } = files::read_up_to(path, left_bytes as u64)? else {
            return Err(too_large());
        };
        self.spent_bytes += bytes.len();

        let id_bytes = self.id_bytes(&config);
        match (Reader { bytes: &bytes, id_bytes, spent_bytes: &mut self.spent_bytes }).check() {
            Some(()) => Ok(Verdict::Harmless(Content::File { bytes, mode })),
            None if self.spent_bytes > BUDGET_BYTES => Err(too_large()),
            None => Ok(Verdict::Harmful),
        }
    }

    fn id_bytes(&mut self, config: &Path) -> usize {
        let Ok(Content::File { bytes, .. }) = files::read(config) else { return SHA1_BYTES };
        self.spent_bytes += bytes.len();

        let key = Key { section: "extensions".into(), name: "objectformat".into() };
        match Config::parse(&bytes).unwrap_or_default().get(&key) {
            [.., Some(format)] if format == "sha256" => SHA256_BYTES,
            _ => SHA1_BYTES,
        }
    }
}

/// Each method returns `None` for a path that leaves the tree, for what git wouldn't write, and at the end of the budget.
impl Reader<'_> {
    fn check(&mut self) -> Option<()> {
        if !self.bytes.starts_with(b"DIRC") || !matches!(self.number(4)?, 2..=4) {
            return None;
        }
        let mut offset = self.entries(HEADER_BYTES, self.number(8)?)?;
        let end = self.bytes.len().checked_sub(self.id_bytes)?;

        // With several threads, git finds the extensions through `EOIE`, and the entries through `IEOT`.
        for start in [SHA1_BYTES, self.id_bytes].into_iter().filter_map(|hash| end.checked_sub(12 + hash)) {
            if self.bytes[start..].starts_with(b"EOIE") && self.number(start + 8)? != offset {
                return None;
            }
        }
        while offset < end {
            let next = (offset + 8).checked_add(self.number(offset + 4)?)?;
            if self.bytes[offset..].starts_with(b"IEOT") {
                for block in (offset + 12..next).step_by(8) {
                    self.entries(self.number(block)?, self.number(block + 4)?)?;
                }
            }
            offset = next;
        }
        (offset == end).then_some(())
    }

    /// Returns the offset after the entries.
    fn entries(&mut self, mut offset: usize, count: usize) -> Option<usize> {
        let is_compressed = self.number(4)? == 4;
        let mut path = Vec::new();
        for index in 0..count {
            let entry = self.bytes.get(offset..)?;
            let flags_start = STAT_BYTES + self.id_bytes;
            let flags = u16::from_be_bytes(*entry.get(flags_start..)?.first_chunk()?);
            let mut rest = entry.get(flags_start + if flags & FLAG_EXTENDED == 0 { 2 } else { 4 }..)?;

            // Version 4 begins with the previous path, less some bytes at its end.
            let removed = if is_compressed { varint(&mut rest)? } else { path.len() };
            path.truncate(if index == 0 { 0 } else { path.len().checked_sub(removed)? });
            let suffix = CStr::from_bytes_until_nul(rest).ok()?.to_bytes();
            path.extend_from_slice(suffix);

            // git takes the length from the flags, unless it is too large for them.
            let has_its_length = usize::from(flags & FLAGS_LENGTH) == path.len().min(FLAGS_LENGTH.into());
            let leaves_tree = path.starts_with(b"/") || path.split(|byte| *byte == b'/').any(|part| part == b"..");
            *self.spent_bytes += flags_start + path.len();
            if !has_its_length || leaves_tree || *self.spent_bytes > BUDGET_BYTES {
                return None;
            }

            let length = entry.len() - rest.len() + suffix.len() + 1;
            offset += if is_compressed { length } else { length.next_multiple_of(8) };
        }
        Some(offset)
    }

    fn number(&self, offset: usize) -> Option<usize> {
        u32::from_be_bytes(*self.bytes.get(offset..)?.first_chunk()?).try_into().ok()
    }
}

/// Reads a number in the encoding of a pack's offsets. Two bytes are enough for any path that the kernel takes.
fn varint(bytes: &mut &[u8]) -> Option<usize> {
    let first = usize::from(*bytes.split_off_first()?);
    if first < 0x80 {
        return Some(first);
    }
    let second = usize::from(*bytes.split_off_first()?);
    (second < 0x80).then_some((first - 0x7f) * 0x80 + second)
}
