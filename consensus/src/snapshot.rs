//! The snapshot: the whole state in one checksummed file, from which the log before it can be purged.
//!
//! Head: magic, version u32. Then records: length u32, CRC-32 u32, Protocol Buffers; the checksum also covers the length
//! and the number of the record, so that none can be lost, moved or doubled. The last one tells how many there are.
//!
//! The closed blocks of usage stay in the file, and the state reads them from there.

mod reread;

mod spool;

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read, Seek, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;
use prost::Message;
use tokio::sync::MutexGuard;

pub use self::reread::Cursor;
pub use self::spool::{Spool, receive};
use crate::{
    disk_space, durable,
    error::Error,
    form,
    log_store::disk::Disk,
    machine,
    raft::{Membership, SnapshotMeta, StoredMembership},
    state::{InvalidRecord, Loader, State},
};

/// A snapshot that didn't fit is tried again after this time.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// A snapshot is flushed in such steps. All at once would hold up the flushes of the log for seconds.
const SYNC_EVERY_BYTES: u64 = 16 << 20;
const MAGIC: &[u8; 8] = b"octlsnap";
const VERSION: u32 = 1;
const HEAD_BYTES: usize = 12;
const RECORD_HEAD_BYTES: usize = 8;
/// A longer record can only be damage: an object, its sealed data and a little around them.
const RECORD_BYTES_MAX: usize = 2 * crate::raft::COMMAND_BYTES_MAX;

/// A snapshot as openraft hands it around.
pub enum SnapshotData {
    /// One that was built or received.
    State(Box<State>),
    /// One that was received, and is on the disk already.
    Received(Box<State>, Spool),
    /// One that is sent. As a state, it would take its memory again for each receiver.
    File { path: PathBuf, file: File },
}

impl From<State> for SnapshotData {
    fn from(state: State) -> Self {
        Self::State(Box::new(state))
    }
}

impl SnapshotData {
    pub fn into_state(self) -> Result<State, Error> {
        match self {
            Self::State(state) | Self::Received(state, _) => Ok(*state),
            Self::File { path, file } => Ok(read_from(&path, file, &State::default())?.1),
        }
    }

    /// 0 if it is in no file.
    pub fn file_bytes(&self) -> u64 {
        match self {
            Self::State(_) | Self::Received(..) => 0,
            Self::File { file, .. } => file.metadata().map_or(0, |metadata| metadata.len()),
        }
    }

    /// Writes its form, until `sink` takes no more.
    ///
    /// # Errors
    /// If its file can't be read, or is damaged.
    pub fn send(self, meta: &SnapshotMeta, sink: impl Write) -> Result<(), Error> {
        let (path, file) = match self {
            Self::File { path, file } => (path, file),
            Self::State(state) | Self::Received(state, _) => {
                write_to(sink, meta, &state).ok();
                return Ok(());
            }
        };

        let mut tee = Tee { file, sink, is_closed: false };
        let checked = Source::open(&path, &mut tee).and_then(Source::check);
        if tee.is_closed { Ok(()) } else { checked }
    }
}

/// Copies what is read from a file.
struct Tee<W> {
    file: File,
    sink: W,
    is_closed: bool,
}

impl<W: Write> Read for Tee<W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.sink.write_all(&buffer[..length]).inspect_err(|_| self.is_closed = true)?;
        Ok(length)
    }
}

/// The newest snapshot, which is on the disk.
#[derive(Clone)]
pub struct Snapshots {
    inner: Arc<Inner>,
}

struct Inner {
    disk: Disk,
    path: PathBuf,
    newest: RwLock<Option<Newest>>,
    /// A log index that a snapshot has to include, however large it is.
    wanted: AtomicU64,
    /// The newest one must be replaced, even by one that includes no more.
    is_damaged: AtomicBool,
    /// One at a time writes. Nobody else may open the directory as long as one does.
    writing: tokio::sync::Mutex<Arc<File>>,
}

struct Newest {
    meta: SnapshotMeta,
    bytes: u64,
    /// As it was read at the start, until it is loaded. If it were kept, it would hold all that has changed since a second time.
    state: Option<State>,
}

impl Snapshots {
    /// Loads the snapshot of a data directory.
    pub fn open(disk: Disk, directory: &Path, lock: Arc<File>) -> Result<Self, Error> {
        let path = directory.join("snapshot");
        let newest = read(&path)?.map(|(meta, state, bytes)| Newest { meta, bytes, state: Some(state) });
        let newest = RwLock::new(newest);
        Ok(Self {
            inner: Arc::new(Inner {
                disk,
                path,
                newest,
                wanted: AtomicU64::new(0),
                is_damaged: AtomicBool::new(false),
                writing: tokio::sync::Mutex::new(lock),
            }),
        })
    }

    /// What the newest one includes.
    pub fn newest(&self) -> Option<SnapshotMeta> {
        self.inner.newest.read().as_ref().map(|newest| newest.meta.clone())
    }

    /// Asks for one that includes this log index.
    pub fn want(&self, index: u64) {
        self.inner.wanted.fetch_max(index, Ordering::Relaxed);
    }

    /// Asks for one in place of the newest.
    pub fn want_replacement(&self) {
        self.inner.is_damaged.store(true, Ordering::Relaxed);
    }

    /// The highest index that was asked for.
    pub fn wanted(&self) -> u64 {
        self.inner.wanted.load(Ordering::Relaxed)
    }

    /// Whether one that was asked for is still missing.
    pub fn is_wanted(&self) -> bool {
        let included = self.newest().and_then(|meta| meta.last_log_id).map_or(0, |last| last.index);
        included < self.wanted() || self.inner.is_damaged.load(Ordering::Relaxed)
    }

    /// The size of the newest one; 0 without one.
    pub fn bytes(&self) -> u64 {
        self.inner.newest.read().as_ref().map_or(0, |newest| newest.bytes)
    }

    /// How much of the log may follow the newest one. An entry takes several times longer to apply than a record to read.
    pub fn replayed_bytes_max(&self) -> u64 {
        self.bytes() / 4
    }

    /// How much of the log is worth sending in place of a snapshot.
    pub fn log_bytes_max(&self) -> u64 {
        self.bytes() / 2
    }

    /// The newest one, read from the disk if it must be.
    ///
    /// # Errors
    /// If it can't be read, or is damaged.
    pub fn load(&self) -> Result<Option<(SnapshotMeta, State)>, Error> {
        if let Some(newest) = &mut *self.inner.newest.write()
            && let Some(state) = newest.state.take()
        {
            return Ok(Some((newest.meta.clone(), state)));
        }
        Ok(read(&self.inner.path)?.map(|(meta, state, _)| (meta, state)))
    }

    /// The newest one, of which only the head is read.
    pub fn open_newest(&self) -> Result<Option<(SnapshotMeta, SnapshotData)>, Error> {
        if self.inner.newest.read().is_none() {
            return Ok(None);
        }

        // The file itself tells what it includes, since a newer one may just have replaced it.
        let path = &self.inner.path;
        let mut file = File::open(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Error::damaged(path, 0, "it is gone"),
            _ => Error::io("open", path)(error),
        })?;
        let meta = match Source::open(path, &file)?.record(0)? {
            form::Content::Head(head) => snapshot_meta(head),
            _ => Err("its first record is missing".to_owned()),
        };
        let meta = meta.map_err(|reason| Error::corrupt(path, HEAD_BYTES as u64, reason))?;
        file.rewind().map_err(Error::io("read", path))?;
        Ok(Some((meta, SnapshotData::File { path: path.clone(), file })))
    }

    /// Whether another one of the same size would fit beside it, and leave room for the log.
    pub fn fits(&self) -> bool {
        let directory = self.inner.path.parent().unwrap_or(Path::new("."));
        disk_space::fits_snapshot(&self.inner.disk, directory, self.bytes())
    }

    /// Whether the disk has room for the next one, and for the log until then.
    pub fn has_spare_room(&self) -> bool {
        let free = self.inner.path.parent().and_then(|directory| self.inner.disk.free(directory));
        free.is_none_or(|(free, _)| free > 2 * self.bytes())
    }

    /// Makes a snapshot the newest one: durable on return. An older one than the present is dropped.
    pub async fn save(&self, meta: SnapshotMeta, state: State) -> io::Result<()> {
        let lock = self.inner.writing.lock().await;
        let is_damaged = self.inner.is_damaged.load(Ordering::Relaxed);
        let is_better = |present: SnapshotMeta| {
            present.last_log_id > meta.last_log_id || present.last_log_id == meta.last_log_id && !is_damaged
        };
        if self.newest().is_some_and(is_better) {
            return Ok(());
        }
        self.replace(lock, meta, state).await
    }

    /// The same for one that has arrived. Returns its state.
    pub async fn install(&self, meta: SnapshotMeta, data: SnapshotData) -> io::Result<State> {
        let SnapshotData::Received(state, spool) = data else {
            let state = data.into_state().map_err(io::Error::other)?;
            return self.save(meta, state.clone()).await.map(|()| state);
        };

        let _lock = self.inner.writing.lock().await;
        if self.newest().is_none_or(|newest| newest.last_log_id < meta.last_log_id) {
            let path = self.inner.path.clone();
            let bytes = machine::blocking(move || spool.install(&path)).await??;
            *self.inner.newest.write() = Some(Newest { meta, bytes, state: None });
        }
        Ok(*state)
    }

    /// Like [`Self::save`], whatever the present one is.
    pub async fn save_over(&self, meta: SnapshotMeta, state: State) -> io::Result<()> {
        let lock = self.inner.writing.lock().await;
        self.replace(lock, meta, state).await
    }

    async fn replace(&self, lock: MutexGuard<'_, Arc<File>>, meta: SnapshotMeta, state: State) -> io::Result<()> {
        let mut is_told = false;
        let free = || self.inner.disk.free(self.inner.path.parent()?).map(|(free, _)| free);
        let result = loop {
            let had = free();
            let (this, meta, state) = (self.clone(), meta.clone(), state.clone());
            let work = move || {
                let (mut bytes, mut block_ends) = (0, Vec::new());
                durable::replace_with(&this.inner.disk, &this.inner.path, |file| {
                    block_ends = write_to(Sink { disk: &this.inner.disk, file, offset: 0 }, &meta, &state)?;
                    bytes = file.metadata()?.len();
                    Ok(())
                })?;
                // If it can't be opened now, the blocks stay where they are until the next one.
                if let Ok(file) = File::open(&this.inner.path).map(Arc::new) {
                    state.usage().closed_blocks().zip(block_ends).for_each(|(handle, end)| handle.move_to(&file, end));
                }
                *this.inner.newest.write() = Some(Newest { meta, bytes, state: None });
                this.inner.is_damaged.store(false, Ordering::Relaxed);
                Ok(())
            };
            match machine::blocking(work).await? {
                Err(error) if disk_space::is_full(&error) && !self.inner.disk.space.is_closing() => {
                    if !std::mem::replace(&mut is_told, true) {
                        tracing::error!("the disk has no room for a snapshot; trying again until it has");
                    }
                    // Its size is unknown, but the state has probably grown.
                    let directory = self.inner.path.parent().unwrap_or(Path::new("."));
                    disk_space::ask_for_room(&self.inner.disk, directory, self.bytes() / 4 * 5);
                    // A try takes all the room there is from everybody else: the next one waits for more, a minute at most.
                    for _ in 0..60 {
                        tokio::time::sleep(AGAIN_AFTER).await;
                        if self.inner.disk.space.is_closing() || free() > had.map(|had| had + (1 << 20)) {
                            break;
                        }
                    }
                }
                result => break result,
            }
        };
        drop(lock);
        result
    }

    /// Waits for a writer.
    pub async fn settled(&self) {
        drop(self.inner.writing.lock().await);
    }
}

/// Writes the form of a snapshot, in pieces of up to 1 MiB. Returns the offset at which each closed block of usage ends.
pub fn write_to(sink: impl Write, meta: &SnapshotMeta, state: &State) -> io::Result<Vec<u64>> {
    let mut sink = BufWriter::with_capacity(1 << 20, sink);
    sink.write_all(MAGIC)?;
    sink.write_all(&VERSION.to_le_bytes())?;
    let head = form::Content::Head(form::Head {
        last_log_id: meta.last_log_id.map(Into::into),
        membership_log_id: meta.last_membership.log_id().map(Into::into),
        membership: Some(meta.last_membership.membership().into()),
        index: state.index(),
    });
    let (mut records, mut offset, mut block_ends) = (0, HEAD_BYTES, Vec::new());
    for content in std::iter::once(head).chain(state.records()) {
        offset += write_record(&mut sink, records, content)?;
        records += 1;
    }
    for handle in state.usage().closed_blocks() {
        // A damaged block keeps its wrong checksum. It mustn't keep all the rest from being saved.
        offset += write_record(&mut sink, records, form::Content::ClosedUsage(handle.read_unchecked()))?;
        records += 1;
        block_ends.push(offset as u64);
    }
    write_record(&mut sink, records, form::Content::End(form::End { records }))?;
    sink.flush().map(|()| block_ends)
}

/// Returns how many bytes it wrote.
fn write_record(sink: &mut impl Write, number: u64, content: form::Content) -> io::Result<usize> {
    let bytes = form::Record { content: Some(content) }.encode_to_vec();
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes();
    sink.write_all(&length)?;
    sink.write_all(&checksum(number, length, &bytes).to_le_bytes())?;
    sink.write_all(&bytes).map(|()| RECORD_HEAD_BYTES + bytes.len())
}

fn checksum(number: u64, length: [u8; 4], bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&number.to_le_bytes());
    hasher.update(&length);
    hasher.update(bytes);
    hasher.finalize()
}

/// Writes through [`Disk`], one piece after the other.
struct Sink<'a> {
    disk: &'a Disk,
    file: &'a File,
    offset: u64,
}

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.write_all_at(self.file, bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        if self.offset % SYNC_EVERY_BYTES < bytes.len() as u64 {
            self.disk.sync(self.file)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The snapshot in a file, and its size; `None` without one.
fn read(path: &Path) -> Result<Option<(SnapshotMeta, State, u64)>, Error> {
    let file = match File::open(path) {
        Ok(file) => Arc::new(file),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::io("open", path)(error)),
    };
    let bytes = file.metadata().map_err(Error::io("read", path))?.len();
    read_records(path, &*file, Some(&file), &State::default()).map(|(meta, state)| Some((meta, state, bytes)))
}

/// Reads the form of a snapshot to its end; `path` names it in errors. What `known` has too is shared with it.
pub fn read_from(path: &Path, reader: impl Read, known: &State) -> Result<(SnapshotMeta, State), Error> {
    read_records(path, reader, None, known)
}

/// The closed blocks of usage stay in `copy`, as far as that has what `reader` gives.
fn read_records(
    path: &Path,
    reader: impl Read,
    copy: Option<&Arc<File>>,
    known: &State,
) -> Result<(SnapshotMeta, State), Error> {
    let invalid = |InvalidRecord { offset, reason }| Error::corrupt(path, offset, reason);
    let mut source = Source::open(path, reader)?;
    let form::Content::Head(head) = source.record(0)? else {
        return Err(Error::corrupt(path, HEAD_BYTES as u64, "its first record is missing"));
    };
    let mut loader = Loader::new(head.index, known);
    let meta = snapshot_meta(head).map_err(|reason| Error::corrupt(path, HEAD_BYTES as u64, reason))?;

    for number in 1.. {
        let offset = source.offset;
        match source.record(number)? {
            form::Content::End(end) if end.records == number => break,
            form::Content::ClosedUsage(block) => {
                let handle = loader.add_block(block);
                if let Some(file) = copy.filter(|file| file.metadata().is_ok_and(|it| it.len() >= source.offset)) {
                    handle.move_to(file, source.offset);
                }
            }
            content => loader.add(offset, content).map_err(invalid)?,
        }
    }
    if !source.at_end()? {
        return Err(Error::damaged(path, source.offset, "something follows its end"));
    }
    Ok((meta, loader.finish().map_err(invalid)?))
}

fn snapshot_meta(head: form::Head) -> Result<SnapshotMeta, String> {
    let membership: Membership = head.membership.ok_or("it has no membership")?.try_into()?;
    Ok(SnapshotMeta {
        last_log_id: head.last_log_id.map(Into::into),
        last_membership: StoredMembership::new(head.membership_log_id.map(Into::into), membership),
    })
}

struct Source<'a, R> {
    path: &'a Path,
    reader: BufReader<R>,
    offset: u64,
}

impl<'a, R: Read> Source<'a, R> {
    /// Reads what precedes the records.
    fn open(path: &'a Path, reader: R) -> Result<Self, Error> {
        let mut source = Self { path, reader: BufReader::with_capacity(1 << 20, reader), offset: 0 };
        let mut head = [0; HEAD_BYTES];
        source.fill(&mut head)?;
        if head[..8] != *MAGIC {
            return Err(Error::damaged(path, 0, "it is another kind of file"));
        }
        let version = durable::u32_at(&head, 8);
        if version != VERSION {
            return Err(Error::corrupt(path, 8, format!("it has version {version}, this program knows {VERSION}")));
        }
        Ok(source)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.reader.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::damaged(self.path, self.offset, "it is cut off"),
            _ => Error::io("read", self.path)(error),
        })?;
        self.offset += bytes.len() as u64;
        Ok(())
    }

    /// The stored form of the next record, which must have this number.
    fn checked_bytes(&mut self, number: u64) -> Result<Vec<u8>, Error> {
        let start = self.offset;
        let path = self.path;
        let corrupt = |reason: &str| Error::damaged(path, start, reason);
        let mut head = [0; RECORD_HEAD_BYTES];
        self.fill(&mut head)?;
        let length = durable::u32_at(&head, 0);
        if length as usize > RECORD_BYTES_MAX {
            return Err(corrupt("the record's length is impossible"));
        }
        let mut bytes = vec![0; length as usize];
        self.fill(&mut bytes)?;
        if checksum(number, length.to_le_bytes(), &bytes) != durable::u32_at(&head, 4) {
            return Err(corrupt("the record's checksum is wrong"));
        }
        Ok(bytes)
    }

    fn record(&mut self, number: u64) -> Result<form::Content, Error> {
        let start = self.offset;
        let path = self.path;
        let corrupt = |reason: &str| Error::corrupt(path, start, reason);
        let bytes = self.checked_bytes(number)?;
        let record = form::Record::decode(bytes.as_slice()).map_err(|error| corrupt(&error.to_string()))?;
        record.content.ok_or_else(|| corrupt("the record is of a kind that this program doesn't know"))
    }

    /// Reads all records, and keeps none.
    fn check(mut self) -> Result<(), Error> {
        let mut number = 0;
        while !matches!(self.record(number)?, form::Content::End(_)) {
            number += 1;
        }
        Ok(())
    }

    fn at_end(&mut self) -> Result<bool, Error> {
        let mut byte = [0];
        Ok(self.reader.read(&mut byte).map_err(Error::io("read", self.path))? == 0)
    }
}

#[cfg(test)]
mod tests;
