//! The data directory: one process at a time, and the id of the node that lives and dies with it.

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use prost::Message;

use crate::{disk_space, durable, error::Error, form, log_store::disk::Disk, machine};

const NODE_MAGIC: &[u8; 8] = b"octlnode";

/// A locked data directory.
#[derive(Clone)]
pub struct Directory {
    path: PathBuf,
    lock: Arc<File>,
    /// Takes the place of `lock` if that file has vanished.
    new_lock: Arc<Mutex<Option<File>>>,
    node: form::NodeId,
    /// As it was at the start.
    place: Option<Place>,
}

/// Tells a directory that was emptied from one that was moved away, or whose volume is no longer mounted.
#[derive(Clone, Copy, PartialEq)]
struct Place {
    device: u64,
    parent_inode: u64,
}

impl Place {
    fn of(path: &Path) -> Option<Self> {
        let parent = std::path::absolute(path).ok()?.parent()?.metadata().ok()?;
        Some(Self { device: path.metadata().map_or(parent.dev(), |own| own.dev()), parent_inode: parent.ino() })
    }
}

impl Directory {
    /// Creates the directory if needed, locks it, removes half-written files and loads or makes the node id.
    pub fn open(disk: &Disk, path: &Path) -> Result<Self, Error> {
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(Error::io("create", path))?;
        let lock = Arc::new(take_lock(path)?);
        remove_temporary(disk, path)?;
        disk_space::prepare(disk, path);
        let stored = stored(path)?;
        let is_new = stored.is_none();
        let node = match stored {
            Some(node) => node,
            None => form::NodeId { id: random_id()?, initialized: false },
        };
        let directory = Self { path: path.to_owned(), lock, new_lock: Arc::default(), node, place: Place::of(path) };
        if is_new {
            directory.save(disk)?;
        }
        Ok(directory)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn node_id(&self) -> u64 {
        self.node.id
    }

    /// Whether the first log entry was written here.
    pub fn initialized(&self) -> bool {
        self.node.initialized
    }

    /// Notes that the first log entry was written: an empty log is a lost log from now on.
    pub fn set_initialized(&mut self, disk: &Disk) -> Result<(), Error> {
        self.node.initialized = true;
        self.save(disk)
    }

    /// The lock; who still writes holds a copy.
    pub fn lock(&self) -> Arc<File> {
        Arc::clone(&self.lock)
    }

    /// Closing the files isn't enough, since a child process may have them too.
    pub fn unlock(&self) -> std::io::Result<()> {
        self.new_lock.lock().take().map_or(Ok(()), |lock| lock.unlock()).and(self.lock.unlock())
    }

    /// Makes the directory, its lock and the node's id anew where they are gone or damaged. Returns what it found.
    pub fn repair(&self, disk: &Disk) -> Result<Option<String>, Error> {
        let path = &self.path;
        let mut new_lock = self.new_lock.lock();
        let has_lock = durable::is_at(new_lock.as_ref().unwrap_or(&self.lock), &path.join("lock"));
        let has_id = stored(path).ok().flatten().is_some_and(|node| node.id == self.node.id);
        if has_lock && has_id {
            return Ok(None);
        }
        if Place::of(path) != self.place {
            let reason = format!("`{}` was moved away, or its volume is no longer mounted", path.display());
            return Err(Error::Failed { reason });
        }

        if !has_lock {
            DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(Error::io("create", path))?;
            durable::sync_directory(disk, &path.join("..")).map_err(Error::io("flush", path))?;
            *new_lock = Some(take_lock(path)?);
        }
        self.save(disk)?;
        let name = if has_id { "lock" } else { "node" };
        Ok(Some(Error::damaged(path.join(name), 0, "it is gone, or isn't what was written").finding()))
    }

    fn save(&self, disk: &Disk) -> Result<(), Error> {
        let path = self.path.join("node");
        durable::replace_checked(disk, &path, NODE_MAGIC, &self.node.encode_to_vec()).map_err(Error::io("write", path))
    }
}

fn take_lock(directory: &Path) -> Result<File, Error> {
    let path = directory.join("lock");
    let lock =
        File::options().create(true).truncate(false).write(true).open(&path).map_err(Error::io("open", &path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(Error::Locked { directory: directory.to_owned() }),
        Err(TryLockError::Error(error)) => Err(Error::io("lock", &path)(error)),
    }
}

/// What a directory says of its node; `None` if it never had one.
fn stored(path: &Path) -> Result<Option<form::NodeId>, Error> {
    let file = path.join("node");
    if let Some(payload) = durable::read_checked(&file, NODE_MAGIC)? {
        let node = form::NodeId::decode(payload.as_slice());
        return node.map(Some).map_err(|error| Error::corrupt(&file, 0, error.to_string()));
    }
    // Under another id the node would be a stranger to its own cluster.
    let of_node = ["vote", "purged", "committed", "snapshot", "log"].into_iter().find(|name| path.join(name).exists());
    match of_node {
        Some(name) => Err(Error::corrupt(&file, 0, format!("it is gone, and `{name}` of its node is there"))),
        None => Ok(None),
    }
}

/// Whether a log has begun in a data directory. Makes nothing, and asks for no lock.
///
/// # Errors
/// If what is there can't be read, or lacks a part.
pub fn has_begun(path: &Path) -> Result<bool, Error> {
    Ok(stored(path)?.is_some_and(|node| node.initialized))
}

/// The id of the node whose data directory this is, made if there is none yet; and whether its log has begun.
///
/// # Errors
/// If the directory is in use or can't be read.
pub fn peek(path: &Path) -> Result<(u64, bool), Error> {
    let directory = Directory::open(&Disk::default(), path)?;
    Ok((directory.node_id(), directory.initialized()))
}

/// A node id that no other node has.
fn random_id() -> Result<u64, Error> {
    let mut bytes = [0; 8];
    machine::fill_random(&mut bytes).map_err(|_| Error::Failed { reason: "no random numbers".to_owned() })?;
    Ok(u64::from_le_bytes(bytes).max(1))
}

/// Removes what a crash left half-written.
pub fn remove_temporary(disk: &Disk, directory: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(directory).map_err(Error::io("list", directory))? {
        let path = entry.map_err(Error::io("list", directory))?.path();
        if path.extension().is_some_and(|extension| extension == durable::TEMPORARY) {
            disk.remove_file(&path).map_err(Error::io("remove", path))?;
        }
    }
    Ok(())
}
