//! Rereads the log's files as a start would, and writes a damaged one anew.

use std::{
    fs,
    io::{self, BufReader, Read, Seek},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    index::{Found, LogPosition},
    record, recovery,
    segment::{self, Segment},
    writer::Writer,
};
use crate::{
    durable::{self, u32_at},
    error::Error,
    vote,
};

/// A file that a start couldn't use.
pub struct Damage {
    pub path: PathBuf,
    pub finding: String,
}

/// Why a file wasn't written anew.
#[derive(Debug, thiserror::Error)]
pub enum RewriteError {
    /// The last such entry of the file, by its index.
    #[error("entry {0} is neither in memory nor readable")]
    Unreadable(u64),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Writer {
    /// Compares the small files with what is in memory, and looks whether the segments are there.
    pub fn find_damage(&self) -> Vec<Damage> {
        let (vote, purged) = {
            let index = self.shared.index.lock();
            (index.vote, index.purged)
        };
        let small = [
            (self.directory.join("vote"), vote.is_none() || vote::read_vote(&self.directory).ok() == Some(vote)),
            (
                self.directory.join("purged"),
                purged.is_none() || vote::read_purged(&self.directory).ok() == Some(purged),
            ),
            (self.committed.path().to_owned(), self.committed.is_intact()),
        ];
        let segments = self.segments.iter().map(|it| (it.path.clone(), durable::is_at(&it.file, &it.path)));

        let damaged = small.into_iter().chain(segments).filter(|(_, is_intact)| !is_intact);
        let described = damaged.map(|(path, _)| {
            let reason = if path.exists() { "it isn't what was written" } else { "it is gone" };
            Damage { finding: Error::damaged(&path, 0, reason).finding(), path }
        });
        described.collect()
    }

    /// Checks that the log's folder has no file but its segments.
    pub fn check_names(&self) -> Result<(), Error> {
        let mut files = recovery::list(&self.directory.join("log"))?.into_iter();
        match files.find(|(_, path)| self.segments.iter().all(|segment| segment.path != *path)) {
            Some((_, path)) => Err(Error::corrupt(path, 0, "it does not belong into the log")),
            None => Ok(()),
        }
    }

    /// Rereads the segment with this name, if it is still a part of the log.
    pub fn reread(&self, path: &Path) -> Result<(), Error> {
        let Some(number) = self.segments.iter().position(|segment| segment.path == path) else { return Ok(()) };
        reread(&self.segments[number], number + 1 == self.segments.len())
    }

    /// Replaces one of the log's files. A segment that was purged meanwhile needs nothing.
    pub fn rewrite(&mut self, path: &Path) -> Result<(), RewriteError> {
        self.usable()?;
        let (vote, purged) = {
            let index = self.shared.index.lock();
            (index.vote, index.purged)
        };

        if let Some(number) = self.segments.iter().position(|segment| segment.path == path) {
            self.rewrite_segment(number, purged.map_or(0, |purged| purged.index + 1))?;
        } else if let Some(vote) = vote.filter(|_| path.ends_with("vote")) {
            vote::save_vote(&self.disk, &self.directory, &vote)?;
        } else if let Some(purged) = purged.filter(|_| path.ends_with("purged")) {
            vote::save_purged(&self.disk, &self.directory, purged)?;
        } else if path == self.committed.path() {
            self.committed.rewrite(&self.disk)?;
        }
        Ok(())
    }

    /// The new one lacks what was purged. If a crash leaves the old one beside it, a start removes that.
    fn rewrite_segment(&mut self, number: usize, first_kept: u64) -> Result<(), RewriteError> {
        let old = self.segments[number].clone();
        let first = old.first.max(first_kept);
        let end = self.segments.get(number + 1).map_or(u64::MAX, |next| next.first);
        let entries = self.shared.index.lock().find_written(first..end);

        let mut records = Vec::new();
        let mut offsets = Vec::new();
        let mut unreadable = None;
        for (index, entry) in (first..).zip(entries.into_iter().map(Found::load)) {
            let Ok(entry) = entry.inspect_err(|_| unreadable = Some(index)) else { continue };
            let offset = (segment::HEAD_BYTES + records.len()) as u64;
            record::write(&mut records, offset, entry.log_id, &record::encode(&entry));
            offsets.push((entry.log_id, offset));
        }
        if let Some(index) = unreadable {
            return Err(RewriteError::Unreadable(index));
        }

        let log = self.directory.join("log");
        fs::create_dir_all(&log)?;
        durable::sync_directory(&self.disk, &self.directory)?;
        let new = Segment::rewrite(&self.disk, &log, first, &records).inspect_err(|error| {
            // Later entries would go to a file that has lost its name.
            if first == old.first && old.path.exists() && !durable::is_at(&old.file, &old.path) {
                self.fail("rewrite the log", error);
            }
        })?;

        let mut index = self.shared.index.lock();
        for (log_id, offset) in offsets {
            index.written(log_id, LogPosition { file: Arc::clone(&new.file), offset });
        }
        drop(index);
        self.segments[number] = new;
        if first != old.first {
            self.remove_segment(&old.path)?;
        }
        Ok(())
    }
}

/// Reads a segment from the disk, up to where it was written. Behind the last one, a start takes anything for a torn write.
pub fn reread(segment: &Segment, is_last: bool) -> Result<(), Error> {
    let path = &segment.path;
    let mut file = fs::File::open(path).map_err(Error::io("open", path))?;
    octelium_platform::drop_cached(&file, 0, u64::MAX);

    let mut bytes = Vec::new();
    let mut reader = BufReader::with_capacity(64 << 10, &mut file);
    let mut read_more = |bytes: &mut Vec<u8>, length: usize| {
        reader.by_ref().take(length as u64).read_to_end(bytes).map_err(Error::io("read", path))
    };
    read_more(&mut bytes, segment::HEAD_BYTES)?;
    segment::check_head(path, segment.first, &bytes)?;

    let mut offset = segment::HEAD_BYTES as u64;
    let mut index = segment.first;
    while offset < segment.end {
        bytes.clear();
        if read_more(&mut bytes, record::HEAD_BYTES)? == record::HEAD_BYTES {
            let length = (u32_at(&bytes, 0) as usize).min(record::PAYLOAD_BYTES_MAX);
            read_more(&mut bytes, length)?;
        }
        let damaged = |reason| Error::damaged(path, offset, format!("entry {index}: {reason}"));
        if record::read(&bytes).map_err(damaged)?.log_id.index != index {
            return Err(damaged("another entry is stored there"));
        }
        offset += bytes.len() as u64;
        index += 1;
    }

    bytes.clear();
    if !is_last {
        file.seek(io::SeekFrom::Start(offset))
            .and_then(|_| file.read_to_end(&mut bytes))
            .map_err(Error::io("read", path))?;
    }
    match bytes.iter().all(|byte| *byte == 0) {
        true => Ok(()),
        false => Err(Error::damaged(path, offset, "something follows its end")),
    }
}
