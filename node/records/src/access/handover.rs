//! Moves closed files between nodes. A file keeps its name, and so its age and its owner.
//!
//! It travels with its bodies opened, since each node has its own data keys. The lowest bit of a last byte tells whether the archive
//! has it, and the others have its [`Provenance`]. Release 0.6.0 gets none of those, since no node beside it has a chain.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use super::{
    Store,
    chain::{Deletion, Digest, Provenance},
    frames::Rewritten,
    name::{DATA, HEIR, INDEX, Name, UPLOADED},
    segment::{self, Segment, Stage},
};
use crate::{
    gaps::{Cause, Data, Gap},
    handover::{File, Movable},
    versioned,
};

impl Movable for Store {
    fn files(&self) -> Vec<File> {
        let mut files = Vec::new();
        for segment in self.segments().iter().rev() {
            let state = segment.state.lock();
            if matches!(state.stage, Stage::Closed) {
                let file = File { name: segment.name.file(DATA), bytes: state.summary.bytes, heir: state.heir };
                files.push((state.is_uploaded, file));
            }
        }
        files.sort_by_key(|(is_uploaded, _)| *is_uploaded);
        files.into_iter().map(|(_, file)| file).collect()
    }

    fn assign(&self, name: &str, heir: u64) -> io::Result<String> {
        let segment = self.segment(name)?;
        versioned::replace(&segment.path(HEIR), &heir.to_le_bytes())?;
        segment.state.lock().heir = Some(heir);
        Ok(name.to_owned())
    }

    fn unassign(&self, name: &str) -> io::Result<()> {
        let segment = self.segment(name)?;
        segment::remove(&segment.path(HEIR))?;
        segment.state.lock().heir = None;
        Ok(())
    }

    fn export(&self, name: &str) -> io::Result<Vec<u8>> {
        let segment = self.segment(name)?;
        self.verify_file(name)?;
        let provenance = self.with_ledger(|ledger| ledger.provenance(segment.name)).unwrap_or_default();

        let mut exported = self.read_opened(&segment)?;
        exported.reserve_exact(1);
        exported.push(u8::from(segment.state.lock().is_uploaded) | provenance.to_bits() << 1);
        *self.exported_at.lock() = Some(Instant::now());
        Ok(exported)
    }

    fn discard(&self, name: &str) -> io::Result<()> {
        let _turn = self.maintenance.lock();
        let segment = self.segment(name)?;
        self.moved_until.fetch_max(segment.state.lock().summary.last, Relaxed);
        self.link_deletion([&segment].into_iter(), Deletion::HandedOver);
        self.delete(&segment)
    }

    /// It asks the disk, since a start may not have listed the files yet. Two nodes that have assigned a file to each other
    /// must not both discard it.
    fn has_adopted(&self, name: &str) -> bool {
        let Some((name, _)) = Name::parse(name) else { return false };
        let exists = |extension| self.settings.directory.join(name.file(extension)).exists();
        !exists(HEIR) && exists(DATA)
    }

    fn adopt(&self, file: &str, exported: &[u8]) -> io::Result<()> {
        let (name, _) = Name::parse(file).ok_or(io::ErrorKind::InvalidInput)?;
        let (flags, opened) = exported.split_last().ok_or(io::ErrorKind::InvalidData)?;
        self.settings.reserve.check(&self.settings.directory, opened.len() as u64)?;
        let sealed = self.seal_file(name.share, opened)?;

        let _turn = self.maintenance.lock();
        let segment = Segment::new(&self.settings.directory, name);
        if segment.path(DATA).try_exists()? {
            return if self.has_adopted(file) { Ok(()) } else { Err(io::ErrorKind::AlreadyExists.into()) };
        }

        let contents = Digest::of(&sealed.data);
        let summary = sealed.index.summary;
        self.with_ledger(|ledger| ledger.expect_adoption(name, Provenance::from_bits(flags >> 1), contents.clone()));
        let index = write_closed(&segment, sealed, flags & 1 != 0).or_else(|error| segment.delete().and(Err(error)))?;
        self.with_ledger(|ledger| ledger.close(name, contents, index, summary));
        self.segments.lock().insert(name, Arc::new(segment));
        Ok(())
    }

    fn remainder(&self) -> Vec<Gap> {
        self.flush();
        let gap = |data, period| Gap::new(data, Cause::Removal, period);
        if !self.maintenance.lock().is_loaded {
            return vec![gap(Data::Records, 0..=i64::MAX)];
        }

        let queued = self.queue.first_ends().into_iter();
        let mut gaps: Vec<_> = queued.map(|(_, first)| gap(Data::Records, first..=i64::MAX)).collect();
        for segment in self.segments() {
            let state = segment.state.lock();
            if state.summary.bytes > 0 {
                let data = if state.is_uploaded { Data::ArchivedRecords } else { Data::Records };
                gaps.push(gap(data, state.summary.first..=state.summary.last));
            }
        }
        // The kept content of their calls doesn't move.
        let has_content = self.keys.get().is_some_and(|content| content.disk_bytes() > 0);
        gaps.extend(has_content.then(|| gap(Data::Content, 0..=i64::MAX)));
        gaps
    }
}

/// The records come last. Without them, the next start deletes the rest. Returns the digest of the index.
fn write_closed(segment: &Segment, mut file: Rewritten, is_uploaded: bool) -> io::Result<Digest> {
    let index = file.index.encode();
    versioned::replace(&segment.path(INDEX), &index)?;
    if is_uploaded {
        versioned::replace(&segment.path(UPLOADED), &[])?;
    }
    versioned::replace(&segment.path(DATA), &file.data)?;

    let mut state = segment.state.lock();
    state.stage = Stage::Closed;
    state.summary = file.index.summary;
    state.index_bytes = index.len() as u64;
    state.is_uploaded = is_uploaded;
    Ok(Digest::of(&index))
}
