//! The data directory: its files, how they are written, and a check of what it holds before a start creates anything.
//! What a node can't restore is never silently replaced.

pub(crate) mod start_room;

use std::{fs, io::Write, os::unix::fs::DirBuilderExt, path::Path};

use anyhow::{Context, Result, bail};
use octelium_consensus::has_begun;
use octelium_records::versioned;

/// In the data directory: the key that seals Secrets and the cluster's keys.
pub const SEALING_KEY: &str = "sealing.key";
/// In the data directory: the certificate of the cluster's CA, written by each start that came to its end.
pub const CA: &str = "ca.pem";
/// In the data directory: the root User's first authentication token.
pub const ROOT_TOKEN: &str = "root.token";
/// In the data directory: the files of access records.
pub const RECORDS: &str = "records";
/// In the data directory: the digests of those files. It is outside their directory, so that it can name them when that is gone.
pub const RECORD_CHAIN: &str = "record-chain";
/// In the data directory: what the node has lost before its time.
pub const GAPS: &str = "gaps";
/// In the data directory: there while the node serves, so a start that finds it follows a crash.
pub const RUNNING: &str = "running";
/// In the data directory: the backup that `octelium-node found` hands to the node.
pub const BACKUP: &str = "found.backup";

/// Whether the node whose data directory this is belongs to a cluster. Writes nothing.
///
/// # Errors
/// If a part of it is gone, and what to do.
pub fn belongs_to_cluster(data_dir: &Path) -> Result<bool> {
    let raft = data_dir.join("raft");
    let has_log = has_begun(&raft)?;
    let has_joined = data_dir.join("cluster/membership.json").exists();
    let key = data_dir.join(SEALING_KEY);
    if (has_log || has_joined) && !key.exists() {
        bail!(
            "{} is gone, and nothing that is sealed can be opened without it: put your copy back, or the file of another node of this \
             cluster. While the node still runs, `octelium-node rewrap` writes it again",
            key.display()
        );
    }
    // A start that came to its end has voted, or heard whom others voted for. Without that a node could vote twice.
    let was_whole = data_dir.join(CA).exists();
    let lost = [(raft.clone(), !has_log), (raft.join("vote"), !raft.join("vote").exists())];
    if let Some((lost, _)) = lost.into_iter().find(|(_, is_lost)| was_whole && *is_lost) {
        bail!(
            "{} is gone, or not mounted, and the rest of this node's data is there. If it is on a disk that is missing, bring that back. If it is lost: a node \
             that is alone needs a copy of the whole directory; for any other, and to begin anew, empty {} as a whole",
            lost.display(),
            data_dir.display()
        );
    }
    Ok(has_log || has_joined)
}

pub(crate) fn make_directory(path: &Path) -> Result<()> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.with_context(|| format!("making the data directory {}", path.display()))
}

/// Replaces a file as a whole.
pub(crate) fn write(path: &Path, contents: &[u8], mode: u32) -> Result<()> {
    let written = versioned::replace_with(path, mode, &mut |file| file.write_all(contents));
    written.with_context(|| format!("writing {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_lacks_a_part_is_no_new_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        assert!(!belongs_to_cluster(&path.join("absent")).unwrap());
        assert!(!belongs_to_cluster(path).unwrap());
        fs::write(path.join(SEALING_KEY), "").unwrap();
        assert!(!belongs_to_cluster(path).unwrap(), "a first start that was cut off");
        fs::write(path.join(CA), "").unwrap();
        let lost = belongs_to_cluster(path).unwrap_err().to_string();
        assert!(lost.contains("raft is gone, or not mounted"), "{lost}");
        fs::remove_file(path.join(CA)).unwrap();
        fs::create_dir(path.join("cluster")).unwrap();
        fs::write(path.join("cluster/membership.json"), "").unwrap();
        assert!(belongs_to_cluster(path).unwrap(), "it has joined, and heard nothing yet");
        fs::remove_file(path.join(SEALING_KEY)).unwrap();
        let lost = belongs_to_cluster(path).unwrap_err().to_string();
        assert!(lost.contains("sealing.key is gone") && lost.contains("put your copy back"), "{lost}");
        assert!(!path.join(SEALING_KEY).exists() && !path.join("raft").exists(), "nothing was made");
    }
}
