//! Keeps the outages through a restart. Nothing waits for the file: without it, a message may be repeated or an end not told.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use octelium_consensus::spawn::spawn_blocking;
use octelium_records::versioned::{PRIVATE, replace_with};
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
        let write = move || replace_with(&path, PRIVATE, &mut |file| file.write_all(&bytes));
        match spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => stored = report.outages,
            Err(error) => {
                tracing::debug!(%error, "the notification state of an outage can't be stored now");
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}
