//! One file of records with its index. No descriptor stays open between two uses, so any number of shares can have files.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;

use super::{
    HOUR, SECOND, Store,
    chain::{Digest, Fault, Hasher},
    frames::{self, Rewritten, SMALL_BYTES},
    index::{Builder, Contents, Summary},
    name::{DATA, HEIR, INDEX, Name, UPLOADED},
};
use crate::{
    gaps::{Cause, Data, Gap, Gaps},
    versioned,
};

/// Several times what the writer puts into a file.
const READ_BYTES_MAX: u64 = 128 << 20;
const BLOCK_BYTES: u64 = 4096;

pub struct Segment {
    pub name: Name,
    directory: PathBuf,
    pub state: Mutex<State>,
}

pub struct State {
    pub stage: Stage,
    pub summary: Summary,
    pub index_bytes: u64,
    /// How often the file was rewritten, which moves its frames.
    pub rewrites: u32,
    pub is_uploaded: bool,
    /// See [`crate::handover::File::heir`].
    pub heir: Option<u64>,
    /// What this process has appended, until the file is closed.
    pub written: Option<Box<Hasher>>,
}

pub enum Stage {
    /// Its index is in memory.
    Open(Box<Builder>),
    /// Its index must be rebuilt.
    Unindexed,
    /// The same, but the disk has no room for that. An index in memory has its intact frames.
    Unrepaired(Box<Builder>),
    Closed,
    Deleted,
}

impl State {
    /// What it takes on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.summary.bytes.next_multiple_of(BLOCK_BYTES) + self.index_bytes.max(1).next_multiple_of(BLOCK_BYTES)
    }
}

impl Segment {
    /// One that has no file yet.
    pub fn new(directory: &Path, name: Name) -> Self {
        let index = Box::<Builder>::default();
        Self::with(directory, name, index.summary, Stage::Open(index))
    }

    /// One of which only the name and the size are known.
    pub fn found(directory: &Path, name: Name, bytes: u64) -> Self {
        let summary = Summary { first: name.hour, last: name.hour.saturating_add(HOUR), bytes, ..Summary::default() };
        Self::with(directory, name, summary, Stage::Unindexed)
    }

    fn with(directory: &Path, name: Name, summary: Summary, stage: Stage) -> Self {
        let state =
            State { stage, summary, index_bytes: 0, rewrites: 0, is_uploaded: false, heir: None, written: None };
        Self { name, directory: directory.to_owned(), state: Mutex::new(state) }
    }

    pub fn path(&self, extension: &str) -> PathBuf {
        self.directory.join(self.name.file(extension))
    }

    pub fn read(&self) -> io::Result<Vec<u8>> {
        let path = self.path(DATA);
        if fs::metadata(&path)?.len() > READ_BYTES_MAX {
            Err(io::ErrorKind::FileTooLarge.into())
        } else {
            fs::read(path)
        }
    }

    /// Appends a frame, or nothing. `NotFound` if the file isn't as it was left.
    pub fn append(&self, frame: &[u8], contents: &Contents) -> io::Result<()> {
        let end = self.state.lock().summary.bytes;
        if end == 0 {
            versioned::make_directory(&self.directory)?;
        }
        let file = File::options().write(true).create(end == 0).truncate(false).mode(0o600).open(self.path(DATA))?;
        if file.metadata()?.len() != end {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the file's size has changed"));
        }
        if let Err(error) = file.write_all_at(frame, end) {
            file.set_len(end).ok(); // else the next call notices
            return Err(error);
        }
        let state = &mut *self.state.lock();
        state.written.get_or_insert_default().update(frame);
        if let Stage::Open(index) = &mut state.stage {
            index.add(frame, contents);
            state.summary = index.summary;
        }
        Ok(())
    }

    /// Makes the file and its index durable, once the writer has left it. Returns how many unreadable bytes were removed.
    pub fn close(&self, store: &Store) -> io::Result<usize> {
        let written = store.link_written(self, true)?;
        self.state.lock().written = None;

        let is_compact = matches!(&self.state.lock().stage, Stage::Open(index) if index.line_bytes > index.frames.len() * SMALL_BYTES);
        let (contents, skipped_bytes) = match written {
            Some(written) if is_compact => (written, 0),
            _ => self.rewrite(store)?,
        };
        File::open(self.path(DATA))?.sync_all()?;
        let index = match &mut self.state.lock().stage {
            Stage::Open(index) => index.encode(),
            // A search has just found damage.
            _ => return Ok(skipped_bytes),
        };
        versioned::replace(&self.path(INDEX), &index)?;
        let summary = self.state.lock().summary;
        store.with_ledger(|ledger| ledger.close(self.name, contents, Digest::of(&index), summary));

        let mut state = self.state.lock();
        state.index_bytes = index.len() as u64;
        if matches!(state.stage, Stage::Open(_)) {
            state.stage = Stage::Closed;
        }
        Ok(skipped_bytes)
    }

    /// Makes the file searchable without writing.
    pub fn index_in_memory(&self) -> io::Result<()> {
        let index = frames::index(&self.read()?).ok_or(io::ErrorKind::InvalidData)?;
        let mut state = self.state.lock();
        state.summary.first = state.summary.first.min(index.summary.first);
        state.stage = Stage::Unrepaired(Box::new(index));
        Ok(())
    }

    /// Notes durably that some of its records are lost.
    pub fn note_damage(&self, gaps: &Gaps) {
        let Summary { first, last, .. } = self.state.lock().summary;
        // Without an index, it is taken to last to the end of its hour.
        let last = if first <= gaps.latest() { last.min(gaps.latest() + SECOND) } else { last };
        gaps.note(Gap::new(Data::Records, Cause::Damage, first..=last).of_owner(self.name.share.owner));
        gaps.save();
    }

    /// Returns the digest of the new file, and how many unreadable bytes were removed.
    fn rewrite(&self, store: &Store) -> io::Result<(Digest, usize)> {
        let (old, path) = (self.read()?, self.path(DATA));
        let Rewritten { data, mut index, skipped_bytes, is_damaged } = Rewritten::of(&old)?;
        let known = self.state.lock().summary;
        // Damage at the end looks like a torn write, unless the checksum is known.
        let is_as_written = |bytes: &[u8]| known.checksum == 0 || crc32fast::hash(bytes) == known.checksum;
        let is_damaged = is_damaged || !old.get(..known.bytes as usize).is_some_and(is_as_written);
        if is_damaged || data.is_empty() {
            self.note_damage(&store.gaps);
        }

        let contents = Digest::of(&data);
        store.with_ledger(|ledger| {
            ledger.verify(self.name, &old, false);
            if is_damaged {
                ledger.flag(self.name, Fault::Damaged);
            }
            ledger.expect_replacement(self.name, contents.clone());
        });

        let temporary = (data != old)
            .then(|| versioned::write_temporary(&path, versioned::PRIVATE, &mut |file| file.write_all(&data)))
            .transpose()?;
        remove(&self.path(INDEX))?;
        // A search opens the file under this lock, so it gets the one that its index describes.
        let mut state = self.state.lock();
        if let Some(temporary) = temporary {
            fs::rename(temporary, path)?;
        }
        index.summary.is_damaged = is_damaged || state.summary.is_damaged;
        if index.summary.is_damaged {
            // Searches of the lost period must still come across the file, to tell of the loss.
            index.summary.first = index.summary.first.min(state.summary.first);
            index.summary.last = index.summary.last.max(state.summary.last);
        }
        state.summary = index.summary;
        state.stage = Stage::Open(Box::new(index));
        state.rewrites += 1;
        Ok((contents, skipped_bytes))
    }

    pub fn delete(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        [DATA, INDEX, UPLOADED, HEIR].iter().try_for_each(|extension| remove(&self.path(extension)))?;
        state.stage = Stage::Deleted;
        Ok(())
    }
}

pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
