//! A member that starts with a damaged log or snapshot sets both aside, and fetches them from the leader.
//!
//! It has then lost entries that it had acknowledged, so its vote could elect a leader that lacks them. It neither votes nor campaigns
//! until it has applied an entry that was committed after its start. It keeps its stored vote, by which it refuses deposed leaders.

use std::{fs, io, path::Path, sync::atomic::Ordering, time::Duration};

use crate::{durable, error::Error, log_store::disk::Disk, machine, replica::Replica, vote};

/// This file is there while the other voters could elect a leader without this node. A damaged log may not tell that.
const REPLICATED: &str = "replicated";
/// This folder has the old files until the new ones are complete.
const DAMAGED: &str = "damaged";
const AGAIN_AFTER: Duration = Duration::from_millis(250);

pub fn is_replicated(directory: &Path) -> bool {
    directory.join(REPLICATED).exists()
}

pub fn is_under_way(directory: &Path) -> bool {
    directory.join(DAMAGED).exists()
}

/// Sets the log and the snapshot aside, or returns the `error` of opening them if that isn't safe or wouldn't help.
pub fn begin(disk: &Disk, directory: &Path, error: Error) -> Result<(), Error> {
    let is_damage = matches!(error, Error::Corrupt { is_damage: true, .. });
    if !is_damage || !is_replicated(directory) || !matches!(vote::read_vote(directory), Ok(Some(_))) {
        return Err(error);
    }

    let aside = directory.join(DAMAGED);
    tracing::error!(
        damage = error.finding(),
        old_files = %aside.display(),
        "this node fetches its log and snapshot from the others. It doesn't vote meanwhile, and keeps the old files until then"
    );
    set_aside(disk, directory, &aside, &error.finding()).map_err(Error::io("move files to", &aside))
}

fn set_aside(disk: &Disk, directory: &Path, aside: &Path, finding: &str) -> io::Result<()> {
    fs::create_dir_all(aside)?;
    fs::write(aside.join("finding"), finding)?;
    durable::sync_directory(disk, directory)?;

    for name in ["committed", "log", "purged", "snapshot"] {
        let path = directory.join(name);
        match aside.join(name) {
            _ if !path.exists() => {}
            kept if !kept.exists() => fs::rename(&path, kept)?,
            // What an earlier start has set aside is more complete than what was fetched since.
            _ if path.is_dir() => fs::remove_dir_all(&path)?,
            _ => fs::remove_file(&path)?,
        }
    }
    durable::sync_directory(disk, aside)?;
    durable::sync_directory(disk, directory)
}

/// Notes that the node is now a cluster of its own.
pub fn forget(directory: &Path) -> io::Result<()> {
    if is_replicated(directory) { fs::remove_file(directory.join(REPLICATED)) } else { Ok(()) }
}

impl Replica {
    /// Whether this node lacks entries that it had acknowledged, and knows that.
    pub fn is_refetching(&self) -> bool {
        self.inner.is_refetching.load(Ordering::Acquire)
    }

    /// Waits until this node has all that it may have acknowledged, and lets it vote again.
    pub(crate) async fn finish_refetch(&self) -> Result<(), Error> {
        while let Err(error) = self.commit_probe(None).await {
            if matches!(error, Error::Closed | Error::Failed { .. }) {
                return Err(error);
            }
            // The probe may fail at once while this node is still behind, and the loop must not spin.
            tokio::time::sleep(AGAIN_AFTER).await;
        }
        // An entry may be applied before it is durable here. The writer works in order.
        self.inner.storage.exclusively(|_| ()).await;

        let aside = self.inner.directory.lock().path().join(DAMAGED);
        let finding = fs::read_to_string(aside.join("finding")).unwrap_or_else(|_| "a file was damaged".to_owned());
        let removing = aside.clone();
        machine::blocking(move || fs::remove_dir_all(removing)).await.flatten().map_err(Error::io("remove", aside))?;

        self.inner.is_refetching.store(false, Ordering::Release);
        self.inner.raft.runtime_config().elect(true);
        self.note_damage(format!("{finding}. The node has fetched its log and snapshot from the leader"));
        Ok(())
    }

    /// Whether the other voters could elect a leader without this node.
    pub fn can_be_outvoted(&self) -> bool {
        let voters: Vec<u64> = self.inner.raft.voter_ids().collect();
        voters.iter().filter(|voter| **voter != self.inner.node_id).count() > voters.len() / 2
    }

    /// Stores whether a later start may fetch its files. Returns whether that has worked.
    pub(crate) async fn store_replicated(&self, is_replicated: bool) -> bool {
        let path = self.inner.directory.lock().path().join(REPLICATED);
        let storing = move || match path.exists() {
            false if is_replicated => fs::write(path, ""),
            true if !is_replicated => fs::remove_file(path),
            _ => Ok(()),
        };
        machine::blocking(storing).await.flatten().is_ok()
    }
}
