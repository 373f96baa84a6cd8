//! Keeps the parts on disk, so that a restart doesn't renew them. The file exists only while there are any.
//!
//! It has the magic, the kernel's boot ID, and frames of changed parts, of which the last counts. Requests don't wait for it.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use octelium_consensus::{boot_id, boot_time_ns, spawn::spawn_blocking};
use parking_lot::Mutex;
use prost::Message;
use tokio::time::sleep;

use super::{PARTS_MAX, Part, Parts};
use crate::{
    accounting::journal::frames::{frame, unframe},
    rate_limiter::{
        CounterId, Owner, Rule,
        local::{Batch, Ring},
        nanos,
    },
};

const MAGIC: &[u8; 8] = b"octlprt1";
/// The file is rewritten when it has grown by this and by its first size.
const GROWTH_BYTES: usize = 1 << 20;
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Parts as they are stored.
#[derive(Clone, PartialEq, Message)]
pub struct Saved {
    #[prost(uint64, tag = "1")]
    at: u64,
    #[prost(message, repeated, tag = "2")]
    parts: Vec<SavedPart>,
}

#[derive(Clone, PartialEq, Message)]
struct SavedPart {
    #[prost(bytes = "vec", tag = "1")]
    counter: Vec<u8>,
    #[prost(uint64, tag = "2")]
    limit: u64,
    #[prost(uint64, tag = "3")]
    window: u64,
    #[prost(uint64, tag = "4")]
    revision: u64,
    #[prost(message, repeated, tag = "5")]
    unpaid: Vec<Batch>,
}

impl Parts {
    /// The parts that have changed since the last call, and with `wants_all` the others too.
    pub fn take_unsaved(&self, wants_all: bool, now: u64) -> Saved {
        let mut table = self.table.lock();
        let mut ids = std::mem::take(&mut table.unsaved);
        if wants_all || ids.len() >= PARTS_MAX {
            ids.extend(table.parts.keys());
        }
        drop(table);
        // Requests get the lock in between.
        let saved = |id: CounterId| match self.table.lock().parts.get(&id) {
            Some(Part { rule, unpaid, .. }) => SavedPart {
                counter: id.0.to_vec(),
                limit: rule.limit,
                window: nanos(rule.window),
                revision: rule.revision,
                unpaid: unpaid.batches().collect(),
            },
            None => SavedPart { counter: id.0.to_vec(), ..SavedPart::default() },
        };
        Saved { at: now, parts: ids.into_iter().map(saved).collect() }
    }

    /// Goes on with the parts of an earlier process.
    pub fn restore(&self, saved: Saved) {
        let (mut table, owner) = (self.table.lock(), Owner::default());
        for SavedPart { counter, limit, window, revision, unpaid } in saved.parts {
            let Ok(id) = counter.try_into().map(CounterId) else { continue };
            if let Some(earlier) = table.parts.remove(&id) {
                self.shares.remove(earlier.owner);
            }
            if !unpaid.is_empty() {
                let rule = Rule { limit, window: Duration::from_nanos(window), revision };
                table.parts.insert(id, Part { rule, owner, unpaid: Ring::of(unpaid, window) });
                self.shares.add(owner);
            }
            self.changed(&mut table, id);
        }
    }
}

/// All up to the first damage, by the clock of this boot.
pub(super) fn parse(bytes: &[u8], now: u64) -> Saved {
    let mut saved = Saved::default();
    let Some((boot, mut rest)) = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk) else { return saved };
    while let Some((payload, after)) = unframe(rest)
        && saved.merge(payload).is_ok()
    {
        rest = after;
    }
    if Some(*boot) != boot_id() || saved.at > now {
        // Nobody knows how long the machine was off, so that time doesn't count.
        let moved = |at: u64| now.saturating_sub(saved.at.saturating_sub(at));
        for batch in saved.parts.iter_mut().flat_map(|part| &mut part.unpaid) {
            *batch = Batch { first_ns: moved(batch.first_ns), last_ns: moved(batch.last_ns), ..*batch };
        }
    }
    saved
}

/// The file of a node's parts.
pub struct PartsFile {
    parts: Arc<Parts>,
    path: PathBuf,
    /// The open file, and how many more bytes it takes.
    open: Mutex<Option<(File, usize)>>,
}

impl PartsFile {
    /// Restores `parts` from the file, if there is one.
    pub fn open(directory: &Path, parts: Arc<Parts>) -> Arc<Self> {
        let path = directory.join("rate-limits");
        match fs::read(&path) {
            Ok(bytes) => parts.restore(parse(&bytes, boot_time_ns())),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {}
            Err(error) => tracing::warn!(%error, "this node's parts of rate limits can't be read, so they are reset"),
        }
        Arc::new(Self { parts, path, open: Mutex::default() })
    }

    /// Saves each change.
    pub async fn keep(self: Arc<Self>) {
        loop {
            self.parts.has_unsaved.notified().await;
            if let Err(error) = self.save().await {
                tracing::warn!(%error, "this node's parts of rate limits can't be saved, so a restart would renew them");
                while self.save().await.is_err() {
                    sleep(AGAIN_AFTER).await;
                }
            }
        }
    }

    /// Saves what has changed.
    ///
    /// # Errors
    /// Those of the disk. The next call then saves all.
    pub async fn save(self: &Arc<Self>) -> io::Result<()> {
        let this = Arc::clone(self);
        spawn_blocking(move || this.write()).await?
    }

    fn write(&self) -> io::Result<()> {
        let mut open = self.open.lock();
        let appended = open.take().filter(|(_, room)| *room > 0);
        let saved = self.parts.take_unsaved(appended.is_none(), boot_time_ns());
        if self.parts.table.lock().parts.is_empty() {
            fs::remove_file(&self.path).ok(); // there may be none
            return Ok(());
        }
        let bytes = frame(&saved.encode_to_vec())?;
        *open = Some(match appended {
            Some((mut file, room)) => {
                file.write_all(&bytes)?;
                (file, room.saturating_sub(bytes.len()))
            }
            None => (self.create(&bytes)?, bytes.len() + GROWTH_BYTES),
        });
        Ok(())
    }

    fn create(&self, first: &[u8]) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.path.parent().unwrap_or(&self.path))?;
        let temporary = self.path.with_extension("next");
        let mut file = File::create(&temporary)?;
        let written = file.write_all(&[&MAGIC[..], &boot_id().unwrap_or([0; 36]), first].concat());
        written.and_then(|()| fs::rename(&temporary, &self.path)).inspect_err(|_| _ = fs::remove_file(&temporary))?;
        Ok(file)
    }
}
