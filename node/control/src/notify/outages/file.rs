//! Keeps the outages through a restart. Nothing waits for the file: without it, a message may be repeated or an end not told.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use octelium_consensus::spawn::spawn_blocking;
use tokio::{sync::watch, time::sleep};

use super::{
    decode, encode,
    report::{Outage, Report},
};

const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// Empty if the file is missing, damaged or of another version.
pub fn load(path: &Path) -> Vec<Outage> {
    fs::read(path).ok().and_then(|bytes| decode(&bytes)).unwrap_or_default().outages
}

/// Writes each change, until it is dropped.
pub async fn keep(path: PathBuf, mut stored: Vec<Outage>, mut own: watch::Receiver<Report>) {
    while own.wait_for(|own| own.outages != stored).await.is_ok() {
        let report = Report { outages: own.borrow().outages.clone(), ..Report::default() };
        let (path, bytes) = (path.clone(), encode(&report));
        match spawn_blocking(move || replace(&path, &bytes)).await.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => stored = report.outages,
            Err(error) => {
                tracing::debug!(%error, "the notification state of an outage can't be stored now");
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_data()?;
    fs::rename(temporary, path)
}
