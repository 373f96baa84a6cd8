//! The files of the journal: one for each start of the node, until a later start has reported it.
//!
//! A file has the magic, the kernel's boot ID, and then a frame for each record, in Protocol Buffers. A write survives the
//! process at once, and the machine about a second later, unless its record asks to be flushed.

pub(crate) mod frames;

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, FileExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
use octelium_consensus::{
    boot_id,
    spawn::{boxed, spawn_blocking},
};
use prost::Message;
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep},
};

use self::frames::{frame, unframe};
use crate::budgets::{backlog::Record, recovery::Journal};

const MAGIC: &[u8; 8] = b"octljrn1";
/// In place of a boot ID: later records are missing.
const TORN: [u8; 36] = [b'!'; 36];
/// A file is rewritten when it has grown by this and by its first size.
const GROWTH_BYTES: usize = 4 << 20;
/// Also how often a journal that failed is tried again.
const SYNC_EVERY: Duration = Duration::from_secs(1);

/// What the next start would find.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Written {
    Whole,
    /// No file, or one that says that it is torn.
    Torn,
    /// A file that lacks records, at least after a reboot, and doesn't say so.
    Stale,
}

pub(super) struct Writer {
    path: Arc<Path>,
    /// The open file, and how many more bytes it takes.
    file: Option<(File, usize)>,
    failure: Option<(Instant, Written)>,
    /// A flush has failed, so each write tries another.
    owes_flush: bool,
    /// Whether a file of this start has ever reached the disk.
    is_stored: bool,
    is_dirty: Arc<Notify>,
    _syncing: JoinSet<()>,
}

impl Writer {
    pub(super) fn new(directory: &Path, sender: u64) -> Self {
        let (path, is_dirty) = (Arc::<Path>::from(path(directory, sender)), Arc::new(Notify::new()));
        let mut syncing = JoinSet::new();
        syncing.spawn(boxed(sync(Arc::clone(&path), Arc::clone(&is_dirty))));
        Self { path, file: None, failure: None, owes_flush: false, is_stored: false, is_dirty, _syncing: syncing }
    }

    /// Appends the record, or starts over with a checkpoint that includes it. That is made before this returns.
    pub(super) fn write(&mut self, record: Record, checkpoint: impl FnOnce() -> Record) -> BoxFuture<'_, Written> {
        if let Some((_, written)) = self.failure.filter(|(at, _)| at.elapsed() < SYNC_EVERY && !record.is_closed) {
            return Box::pin(std::future::ready(written));
        }
        let open = self.file.take().filter(|(_, room)| *room > 0);
        let record = if open.is_some() { record } else { checkpoint() };
        Box::pin(self.write_to(open, record))
    }

    async fn write_to(&mut self, open: Option<(File, usize)>, record: Record) -> Written {
        let path = Arc::clone(&self.path);
        let flushes = record.is_flushed || self.owes_flush;
        let is_stored = self.is_stored;
        let writing = blocking(move || {
            let bytes = frame(&record.encode_to_vec())?;
            let Some((mut file, room)) = open else {
                let (file, is_flushed) = create(&path, &bytes, is_stored)?;
                // Without room, the next write starts over, and so flushes the directory too.
                let room = if is_flushed { bytes.len() + GROWTH_BYTES } else { 0 };
                return Ok((file, room, !is_flushed));
            };
            file.write_all(&bytes)?;
            let owes_flush = flushes && file.sync_data().is_err();
            Ok((file, room.saturating_sub(bytes.len()), owes_flush))
        });
        match writing.await {
            Ok((file, room, owes_flush)) => {
                (self.file, self.failure) = (Some((file, room)), None);
                self.owes_flush = owes_flush;
                self.is_stored |= !owes_flush;
                self.is_dirty.notify_one();
                if owes_flush { Written::Stale } else { Written::Whole }
            }
            Err(error) => {
                if self.failure.is_none() {
                    tracing::error!(%error, "the journal of budgets can't be written, so a crash would lose recent usage");
                }
                let path = Arc::clone(&self.path);
                let written = blocking(move || mark_torn(&path)).await.map_or(Written::Stale, |()| Written::Torn);
                self.failure = Some((Instant::now(), written));
                written
            }
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    spawn_blocking(work).await?
}

async fn sync(path: Arc<Path>, is_dirty: Arc<Notify>) {
    loop {
        is_dirty.notified().await;
        sleep(SYNC_EVERY).await;
        let path = Arc::clone(&path);
        blocking(move || File::open(path)?.sync_data()).await.ok(); // after a reboot, the file isn't trusted to be whole
    }
}

fn path(directory: &Path, sender: u64) -> PathBuf {
    directory.join(format!("{sender:016x}"))
}

/// Returns the file, and whether it was flushed. One that wasn't replaces none that `is_stored`. But it is better than no file: it
/// outlasts the process, which a disk that can't flush is about to end.
fn create(path: &Path, first: &[u8], is_stored: bool) -> io::Result<(File, bool)> {
    let (directory, temporary) = (path.parent().unwrap_or(path), path.with_file_name("next"));
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file = File::create(&temporary)?;
    file.write_all(&[&MAGIC[..], &boot_id().unwrap_or([0; 36]), first].concat())?;

    let flush = |file: &File| match file.sync_all() {
        Err(error) if is_stored => Err(error),
        result => Ok(result.is_ok()),
    };
    let is_flushed = flush(&file)?;
    fs::rename(temporary, path)?;
    let is_listed = flush(&File::open(directory)?)?;
    Ok((file, is_flushed && is_listed))
}

/// Overwriting needs no room on most file systems.
fn mark_torn(path: &Path) -> io::Result<()> {
    fs::remove_file(path.with_file_name("next")).ok(); // there may be none
    // Otherwise a power cut could bring back the file that this one has replaced.
    let flush_directory = |()| File::open(path.parent().unwrap_or(path))?.sync_all();
    if let Ok(file) = File::options().write(true).open(path)
        && file.write_all_at(&TORN, MAGIC.len() as u64).is_ok()
    {
        return file.sync_data().and_then(flush_directory);
    }
    let removed = fs::remove_file(path).and_then(flush_directory);
    removed.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Ok(()),
        _ => Err(error),
    })
}

/// The starts that have a file.
pub(super) async fn senders(directory: &Path) -> Vec<u64> {
    let directory = directory.to_owned();
    let sender = |entry: fs::DirEntry| u64::from_str_radix(entry.file_name().to_str()?, 16).ok();
    blocking(move || Ok(fs::read_dir(directory)?.flatten().filter_map(sender).collect())).await.unwrap_or_default()
}

pub(super) async fn read(directory: &Path, sender: u64) -> Option<Journal> {
    let path = path(directory, sender);
    let read = blocking(move || Ok(parse(sender, &fs::read(path)?))).await;
    read.inspect_err(|error| tracing::error!(%error, "a journal of budgets can't be read; the next start tries again"))
        .ok()
}

fn parse(sender: u64, bytes: &[u8]) -> Journal {
    let (boot, mut rest) = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk).unwrap_or((&TORN, &[]));
    let mut records = Vec::new();
    while let Some((payload, after)) = unframe(rest)
        && let Ok(record) = Record::decode(payload)
    {
        records.push(record);
        rest = after;
    }
    Journal { sender, records, is_torn: *boot == TORN || !rest.is_empty(), is_rebooted: Some(*boot) != boot_id() }
}

pub(super) async fn remove(directory: &Path, sender: u64) {
    let path = path(directory, sender);
    blocking(move || fs::remove_file(path)).await.ok(); // reporting it again changes nothing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn any_damaged_byte_is_noticed_and_the_records_before_it_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let (mut writer, mut record) = (Writer::new(directory.path(), 7), Record::default());
        record.is_closed = true;
        for _ in 0..3 {
            assert!(writer.write(record.clone(), || record.clone()).await == Written::Whole);
        }
        let whole = read(directory.path(), 7).await.unwrap();
        assert_eq!((whole.records.len(), whole.is_torn, whole.is_rebooted), (3, false, false));

        let (bytes, head) = (fs::read(&writer.path).unwrap(), MAGIC.len() + TORN.len());
        for at in head..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            let journal = parse(7, &damaged);
            assert_eq!(
                (journal.records.len(), journal.is_torn),
                ((at - head) / frame(&record.encode_to_vec()).unwrap().len(), true)
            );
        }
        assert!((0..head).all(|length| parse(7, &bytes[..length]).is_torn));
        assert!(parse(7, &[&bytes[..], &[0; 64]].concat()).is_torn);

        mark_torn(&writer.path).unwrap();
        let marked = read(directory.path(), 7).await.unwrap();
        assert_eq!((marked.records.len(), marked.is_torn), (3, true));
    }
}
