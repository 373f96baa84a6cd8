//! Notes that the node serves, so that after a crash its reports can say which period they may lack.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use octelium_consensus::{spawn::spawn_blocking, tick};
use octelium_control::Control;
use octelium_records::gaps::{Gaps, RunningFile};
use tokio::time::timeout;

use crate::{config::Config, data_dir::RUNNING, tasks::Tasks};

const NOTE_EVERY: Duration = Duration::from_secs(10);
/// A hanging disk doesn't hold up a stop.
const REMOVE_WITHIN: Duration = Duration::from_secs(2);

/// It precedes the first request.
pub(crate) async fn start(
    config: &Config,
    gaps: Arc<Gaps>,
    control: &Control,
    tasks: &mut Tasks,
) -> Result<Arc<RunningFile>> {
    let path = config.data_dir.join(RUNNING);
    let (now, _) = control.wall_and_counted_nanos();
    let file = Arc::new(spawn_blocking(move || RunningFile::create(path, &gaps, now)).await?);

    tasks.restarting("running", (file.clone(), control.clone()), |(file, control)| async move {
        loop {
            tick::sleep(NOTE_EVERY).await;
            let (now, _) = control.wall_and_counted_nanos();
            let file = file.clone();
            if spawn_blocking(move || file.note(now)).await.is_err() {
                return;
            }
        }
    });
    Ok(file)
}

/// It follows the saving of the last records and statistics.
pub(crate) async fn finish(file: Arc<RunningFile>) {
    timeout(REMOVE_WITHIN, spawn_blocking(move || file.remove())).await.ok(); // the next start then assumes a crash
}
