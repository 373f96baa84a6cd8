//! Rereads the snapshot's file, a part at a time.

use std::io::{Seek, SeekFrom};

use prost::Message;

use super::{SnapshotData, Snapshots, Source};
use crate::{error::Error, form, raft::LogId};

/// How far a snapshot has been reread.
#[derive(Clone, Copy, Default)]
pub struct Cursor {
    /// The last entry that the snapshot includes.
    of: Option<LogId>,
    offset: u64,
    number: u64,
}

impl Snapshots {
    /// Checks the records in about so many bytes, and returns where to go on. After the last record, that is the first.
    ///
    /// # Errors
    /// If a start couldn't read the file.
    pub fn reread(&self, mut cursor: Cursor, bytes_max: u64) -> Result<Cursor, Error> {
        let expected = self.newest().and_then(|meta| meta.last_log_id);
        let Some((meta, SnapshotData::File { path, file })) = self.open_newest()? else { return Ok(Cursor::default()) };
        if meta.last_log_id < expected {
            return Err(Error::damaged(path, 0, "an older one has taken its place"));
        }
        if cursor.of != meta.last_log_id {
            cursor = Cursor { of: meta.last_log_id, ..Cursor::default() };
        }

        let file_bytes = file.metadata().map_err(Error::io("read", &path))?.len();
        octelium_platform::drop_cached(&file, cursor.offset, bytes_max);
        let mut source = Source::open(&path, &file)?;
        if cursor.offset > 0 {
            source.offset = source.reader.seek(SeekFrom::Start(cursor.offset)).map_err(Error::io("read", &path))?;
        }

        let until = source.offset.saturating_add(bytes_max);
        while source.offset < until {
            let record = source.checked_bytes(cursor.number)?;
            if source.offset == file_bytes {
                return match form::Record::decode(record.as_slice()).ok().and_then(|record| record.content) {
                    Some(form::Content::End(_)) => Ok(Cursor::default()),
                    _ => Err(Error::damaged(&path, file_bytes, "it is cut off")),
                };
            }
            cursor.number += 1;
        }
        Ok(Cursor { offset: source.offset, ..cursor })
    }
}
