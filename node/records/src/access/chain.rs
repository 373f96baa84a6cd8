//! Shows whether the files are as this node has left them (`docs/src/details/records.md`).
//!
//! ```text
//! files ─▶ digests in the `ledger` ─▶ its changes, as links in a `file` ─▶ a digest of all links, in the `Anchor`
//! ```
//!
//! Each link is authenticated with the anchor's key, so nobody without that key can add or edit one. The anchor is in the replicated
//! state, so nobody can put an older chain back. A node has no chain until it has an anchor.
//!
//! What the store is about to do with a file is linked first, so a crash looks like no tampering. A link that can't be written holds
//! nothing up, and goes with the next one.

mod entry;
mod file;
mod ledger;

use std::{
    fs::File,
    io::{self, Read},
    path::PathBuf,
    sync::Arc,
};

use prost::Message;

pub(super) use self::entry::{Deletion, Digest, Hasher, Provenance};
use self::ledger::Ledger;
pub use self::{
    entry::Fault,
    ledger::{Finding, Report, Tally},
};
use super::{
    Store,
    name::{DATA, INDEX},
    segment::{Segment, Stage},
};

/// What the replicated state holds of a node's chain. It is stored: never change or reuse a tag.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct Anchor {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    /// It is empty until the chain has begun.
    #[prost(bytes = "vec", tag = "2")]
    digest: Vec<u8>,
}

impl Anchor {
    /// The first one of a node, which has only a key.
    pub fn generate() -> Self {
        let mut key = vec![0; 32];
        aws_lc_rs::rand::fill(&mut key).expect("the system has random numbers");
        Self { key, digest: Vec::new() }
    }
}

/// Whether the open files may get more records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenFiles {
    /// The node goes on.
    Growing,
    /// The node stops, so whatever they gain afterwards is a change.
    Complete,
}

#[derive(Default)]
pub(super) struct Chain {
    path: PathBuf,
    /// The anchor of the start, until the chain is read.
    unread: Option<Anchor>,
    ledger: Option<Ledger>,
}

impl Store {
    /// Tells where the chain is, and its anchor in the stored state. It must precede all writing. Doesn't wait.
    pub fn open_chain(&self, path: PathBuf, anchor: Option<Anchor>) {
        *self.chain.lock() = Chain { path, unread: anchor, ledger: None };
    }

    /// Links what the open files have gained, and notes which files are gone. Without a chain, it does nothing.
    pub fn extend_chain(&self, open_files: OpenFiles) -> io::Result<()> {
        if !self.has_chain() {
            return Ok(());
        }
        let _turn = self.loaded()?;
        self.link_all(open_files)
    }

    /// Begins or extends the chain, and compares it with the present anchor. Returns the next one, if anything has changed.
    pub fn next_anchor(&self, present: &Anchor, open_files: OpenFiles) -> io::Result<Option<Anchor>> {
        let _turn = self.loaded()?;
        let mut chain = self.chain.lock();
        if chain.ledger.is_none() {
            chain.unread = Some(present.clone());
        }
        drop(chain);

        self.link_all(open_files)?;
        self.with_ledger(|ledger| ledger.next_anchor(present)).unwrap_or(Ok(None))
    }

    /// Writes the chain anew, in case its own file has suffered. Returns the names of all files, the newest first.
    pub fn begin_verification(&self) -> Vec<String> {
        self.with_ledger(|ledger| ledger.rewrite().ok()); // a full disk can keep the old one
        self.segments().iter().rev().map(|segment| segment.name.file(DATA)).collect()
    }

    /// Compares a file and its index with the chain, and has them repaired if they differ. Returns how many bytes it has read.
    pub fn verify_file(&self, file: &str) -> io::Result<u64> {
        let _turn = self.loaded()?;
        let Ok(segment) = self.segment(file) else { return Ok(0) };
        let name = segment.name;

        let state = segment.state.lock();
        let summary = state.summary;
        let is_growing = state.written.is_some();
        let index_bytes = matches!(state.stage, Stage::Closed).then_some(state.index_bytes);
        drop(state);
        if summary.bytes == 0 || !self.has_chain() {
            return Ok(0);
        }

        let data = match segment.read() {
            Ok(data) => data,
            Err(error) => {
                let fault = match error.kind() {
                    io::ErrorKind::NotFound => Fault::Missing,
                    io::ErrorKind::FileTooLarge => Fault::Changed,
                    _ => return Err(error),
                };
                self.with_ledger(|ledger| ledger.flag(name, fault));
                self.request_repair(&segment, &error);
                return Ok(0);
            }
        };
        let index = index_bytes.map(|bytes| digest_of_index(&segment, bytes));

        let is_usable = self.with_ledger(|ledger| {
            let is_first_reading = !ledger.has_digest(name);
            let is_intact = ledger.verify(name, &data, is_growing);
            let Some(index) = index else { return is_intact };
            if !is_first_reading {
                return is_intact && ledger.has_index(name, &index);
            }

            // It was closed before the chain began, so only its index knows what was written.
            let is_as_indexed = crc32fast::hash(&data) == summary.checksum;
            if !is_as_indexed {
                ledger.flag(name, Fault::Damaged);
            }
            ledger.close(name, Digest::of(&data), index, summary);
            is_as_indexed
        });
        if is_usable == Some(false) {
            self.request_repair(&segment, &"it doesn't match its digest");
        }
        Ok(data.len() as u64)
    }

    /// What the chain knows now; `None` if there is none.
    pub fn chain_report(&self) -> Option<Report> {
        self.with_ledger(|ledger| ledger.report())
    }

    fn has_chain(&self) -> bool {
        self.with_ledger(|_| ()).is_some()
    }

    /// Runs `work` if there is a chain, and makes its changes durable.
    pub(super) fn with_ledger<T>(&self, work: impl FnOnce(&mut Ledger) -> T) -> Option<T> {
        let mut chain = self.chain.lock();
        if let Some(anchor) = chain.unread.take() {
            chain.ledger = Some(Ledger::read(chain.path.clone(), &anchor, self.gaps.clone()));
        }

        let ledger = chain.ledger.as_mut()?;
        let result = work(ledger);
        ledger.try_save();
        Some(result)
    }

    /// Links what this process has written to a file, if anything, and returns the digest of that.
    pub(super) fn link_written(&self, segment: &Segment, is_complete: bool) -> io::Result<Option<Digest>> {
        let state = segment.state.lock();
        let Some(written) = state.written.as_ref().map(|hasher| hasher.digest()) else { return Ok(None) };
        let summary = state.summary;
        drop(state);

        if self.with_ledger(|ledger| ledger.has_written(segment.name, &written, is_complete)) == Some(false) {
            // A power failure must not take back what is linked.
            sync(File::open(segment.path(DATA)))?;
            self.with_ledger(|ledger| ledger.set_written(segment.name, written.clone(), summary, is_complete));
        }
        Ok(Some(written))
    }

    /// Must precede the deletion of these files.
    pub(super) fn link_deletion<'s>(&self, segments: impl Iterator<Item = &'s Arc<Segment>>, deletion: Deletion) {
        self.with_ledger(|ledger| segments.for_each(|segment| ledger.expect_deletion(segment.name, deletion)));
    }

    /// Compares the names of the files with the chain. The caller has the turn of maintenance, and has loaded the files.
    pub(super) fn compare_names(&self) -> io::Result<()> {
        if !self.has_chain() {
            return Ok(());
        }
        // A file that the chain forgets must not come back after a power failure.
        sync(File::open(&self.settings.directory))?;

        // The writer links a new file before it lists it.
        let _writer = self.writer.lock();
        let names = self.segments.lock().keys().copied().collect();
        let kept_from = self.kept_from();
        self.with_ledger(|ledger| ledger.compare_names(&names, kept_from));
        Ok(())
    }

    fn link_all(&self, open_files: OpenFiles) -> io::Result<()> {
        let is_complete = open_files == OpenFiles::Complete;
        let mut writer = self.writer.lock();
        let segments = self.segments();
        if is_complete {
            writer.open.clear();
        }
        drop(writer);

        let mut result = Ok(());
        for segment in segments {
            result = result.and(self.link_written(&segment, is_complete).map(drop));
        }
        result.and(self.compare_names())
    }
}

/// What is gone needs no flush, and is found missing later.
fn sync(opened: io::Result<File>) -> io::Result<()> {
    match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        opened => opened?.sync_all(),
    }
}

/// An index that can't be read gets a digest that doesn't match, and is rebuilt.
fn digest_of_index(segment: &Segment, expected_bytes: u64) -> Digest {
    let mut index = Vec::new();
    File::open(segment.path(INDEX)).and_then(|file| file.take(expected_bytes + 1).read_to_end(&mut index)).ok();
    Digest::of(&index)
}
