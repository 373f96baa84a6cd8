//! The commands that repair a cluster of pods. They run beside the pod's node, by `kubectl exec`, and have it do the work.

use std::{
    fs::{self, File},
    io::{self, BufRead, Read},
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result};
use tokio::time::{sleep, timeout};
use zeroize::Zeroizing;

use crate::{
    admin::socket::{self, REPAIR_TIMEOUT},
    data_dir::BACKUP,
};

/// The first line of every backup.
const MAGIC: &[u8] = b"OCTELIUM-BACKUP\n";
/// The longest line with a passphrase.
const LINE_BYTES_MAX: u64 = 2 << 10;
/// No backup is larger.
const BACKUP_BYTES_MAX: u64 = 5 << 30;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Founds the cluster anew, from a passphrase and a backup if there is `input`. Returns the warnings of the restore.
///
/// # Errors
/// If the node refuses, or the backup can't be restored.
pub async fn found(data_dir: &Path, input: Option<impl BufRead>) -> Result<Vec<String>> {
    let file = data_dir.join(BACKUP);
    let founded = match input.map(|input| save_backup(input, &file)).transpose() {
        Ok(passphrase) => socket::found(data_dir, passphrase).await,
        Err(error) => Err(error),
    };
    fs::remove_file(file).ok(); // there may be none
    let warnings = founded?;
    until_ready(data_dir).await.map(|()| warnings)
}

/// Makes this pod's data the cluster's.
///
/// # Errors
/// If the node refuses.
pub async fn recover(data_dir: &Path) -> Result<()> {
    socket::recover(data_dir).await?;
    until_ready(data_dir).await
}

/// Returns the passphrase that comes before the backup. It never reaches the disk.
fn save_backup(mut input: impl BufRead, file: &Path) -> Result<Zeroizing<String>> {
    let mut line = Zeroizing::new(Vec::new());
    input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).context("reading standard input")?;
    // The passphrase's file may lack its line break.
    let (passphrase, start) = line.split_at(line.strip_suffix(MAGIC).map_or(line.len(), <[u8]>::len));
    let passphrase =
        std::str::from_utf8(passphrase).ok().and_then(|text| text.trim_start_matches('\u{feff}').lines().next());
    let passphrase =
        passphrase.context("standard input must have the passphrase, then the backup; kubectl exec needs -i")?;
    let copied =
        File::create(file).and_then(|mut file| io::copy(&mut start.chain(input).take(BACKUP_BYTES_MAX), &mut file));
    copied.with_context(|| format!("writing {}", file.display()))?;
    Ok(Zeroizing::new(passphrase.to_owned()))
}

async fn until_ready(data_dir: &Path) -> Result<()> {
    let ready = async {
        while !socket::status(data_dir)
            .await
            .is_ok_and(|status| status.is_ready && !status.leader.is_empty() && status.has_majority)
        {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(REPAIR_TIMEOUT, ready).await.context("the node isn't ready yet: see `octelium-node status`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passphrase_ends_at_a_line_break_or_where_the_backup_begins() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let backup = [MAGIC, b"\xff\n"].concat();
        for line in ["two words\n", "two words\r\n", "two words"] {
            assert_eq!(*save_backup(&[line.as_bytes(), &backup].concat()[..], file.path()).unwrap(), "two words");
            assert_eq!(fs::read(file.path()).unwrap(), backup);
        }
        assert!(save_backup(&backup[..], file.path()).is_err() && save_backup(io::empty(), file.path()).is_err());
    }
}
