//! A snapshot is written to the disk while it arrives, so that installing it takes only a new name.

use std::{
    fs::File,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Sink, SnapshotData, read_records};
use crate::{State, durable, error::Error, log_store::disk::Disk, machine, raft::SnapshotMeta};

/// A temporary file, which is removed unless it is installed.
pub struct Spool {
    disk: Disk,
    path: PathBuf,
}

impl Spool {
    /// Makes it the file at `path`, durably. Returns its size.
    pub(super) fn install(self, path: &Path) -> io::Result<u64> {
        let bytes = self.path.metadata()?.len();
        self.disk.rename(&self.path, path)?;
        durable::sync_directory(&self.disk, path.parent().unwrap_or(Path::new(".")))?;
        Ok(bytes)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // It is gone if it was installed, and a start removes what can't be removed now.
        self.disk.remove_file(&self.path).ok();
    }
}

/// Copies what is read, until a write fails.
struct Copying<'a, R> {
    reader: R,
    sink: Option<Sink<'a>>,
}

impl<R: Read> Read for Copying<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.sink.take_if(|sink| sink.write_all(&buffer[..length]).is_err());
        Ok(length)
    }
}

/// Like [`super::read_from`], with a copy in `directory` as far as that has room.
pub fn receive(
    path: &Path,
    reader: impl Read,
    known: &State,
    disk: &Disk,
    directory: &Path,
) -> Result<(SnapshotMeta, SnapshotData), Error> {
    // An earlier snapshot may still be waiting for Raft.
    let name = directory.join(format!("snapshot-{}.{}", machine::request_id(), durable::TEMPORARY));
    let spool = Spool { disk: disk.clone(), path: name };
    let file = disk.create(&spool.path).ok();
    let for_blocks = File::open(&spool.path).ok().map(Arc::new);

    let mut copying = Copying { reader, sink: file.as_ref().map(|file| Sink { disk, file, offset: 0 }) };
    let (meta, state) = read_records(path, &mut copying, for_blocks.as_ref(), known)?;
    let is_durable = copying.sink.is_some_and(|sink| disk.sync(sink.file).is_ok());
    Ok((meta, if is_durable { SnapshotData::Received(Box::new(state), spool) } else { state.into() }))
}
