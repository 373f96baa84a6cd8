//! Watches the node's disk. It keeps the gaps of all stores, raises `alarms`, and makes `room` for the Raft log.

mod alarms;
mod room;

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Result;
use octelium_api::{Kind, archive, name};
use octelium_consensus::{Freshness, Replica, spawn::spawn_blocking, tick};
use octelium_control::Control;
use octelium_records::{
    access::{self, Archiving, Now},
    gaps::{Cause, Data, Gap, Gaps},
    reserve::{Reserve, Space},
    statistics::KEPT_SECONDS,
};
use parking_lot::Mutex;

use self::alarms::{Health, OPEN_FOR, Shortage};
use crate::{config::Config, data_dir::RECORDS, sealed::Stores, tasks::Tasks};

/// No event tells that a disk fills.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What a node writes beside its Raft log.
pub struct Files {
    pub gaps: Arc<Gaps>,
    pub records: Option<Arc<access::Store>>,
    pub sealed: Stores,
    /// Counts what the output of `accessLog` has missed.
    pub lost_lines: Arc<AtomicU64>,
}

struct Disk {
    files: Files,
    data_dir: PathBuf,
    reserve: Reserve,
    records_keep: Duration,
    freshness: Freshness,
    noted_lines: AtomicU64,
    health: Arc<Mutex<Health>>,
    episode: Mutex<Option<room::Episode>>,
}

/// Reads the gaps and connects the stores. It follows the check of the sealing key, and precedes any use of a store.
pub(crate) async fn start(
    config: &Config,
    files: Files,
    control: &Control,
    replica: &Replica,
    freshness: &Freshness,
    tasks: &mut Tasks,
) -> Result<()> {
    if let Some(records) = &files.records {
        records.set_keys(files.sealed.content.clone());
    }
    control.note_lost_uses_in(files.gaps.clone());

    let disk = Arc::new(Disk {
        files,
        data_dir: config.data_dir.clone(),
        reserve: Reserve { free_bytes_min: config.access_log_free_bytes_min },
        records_keep: config.records.as_ref().map_or(Duration::ZERO, |records| records.keep),
        freshness: freshness.clone(),
        noted_lines: AtomicU64::new(0),
        health: Arc::default(),
        episode: Mutex::default(),
    });
    disk.clone().look(control).await?;

    let node = format!("{:016x}", replica.node_id());
    let health = disk.health.clone();
    let gaps = disk.files.gaps.clone();
    control.add_alarms(move || health.lock().alarms(&node, &gaps));

    tasks.restarting("disk_room", (disk.clone(), replica.clone()), room::serve);
    tasks.restarting("disk_space", (disk, control.clone()), |(disk, control)| async move {
        loop {
            tick::sleep(LOOK_EVERY).await;
            if disk.clone().look(&control).await.is_err() {
                return;
            }
        }
    });
    Ok(())
}

impl Disk {
    async fn look(self: Arc<Self>, control: &Control) -> Result<()> {
        let (wall, counted) = control.wall_and_counted_nanos();
        self.files.gaps.set_now(Now { wall, counted });
        self.files.gaps.forget(&|gap| gap.noted.saturating_add(nanos(self.retention(gap))) < wall.min(counted));

        let records = self.files.records.as_deref();
        if let Some(records) = records {
            records.set_archiving(self.archiving(control));
            records.note_waiting();
        }
        self.health.lock().update(counted, records.and_then(access::Store::failure));

        let on_disk = spawn_blocking(move || {
            self.measure();
            self.end_episode();
            self.note_lost_lines(wall);
            self.files.gaps.save();
        });
        Ok(on_disk.await?)
    }

    /// How long a gap is remembered: at least as long as its data would have been kept.
    fn retention(&self, gap: &Gap) -> Duration {
        if gap.data().is_of_records() { self.records_keep.max(OPEN_FOR) } else { Duration::from_secs(KEPT_SECONDS) }
    }

    fn archiving(&self, control: &Control) -> Archiving {
        // First, so that the state is no older.
        let has_caught_up = self.freshness.has_caught_up();
        let state = control.watch().borrow().clone();
        let config = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
        match config.and_then(|config| archive::of(&config.object)) {
            Some(archive) if archive.records => Archiving::On,
            _ if has_caught_up => Archiving::Off,
            _ => Archiving::Unknown,
        }
    }

    fn note_lost_lines(&self, now: i64) {
        let lost = self.files.lost_lines.load(Relaxed);
        if self.noted_lines.swap(lost, Relaxed) < lost {
            let cause = if self.health.lock().shortage.is_some() { Cause::FullDisk } else { Cause::Slow };
            self.files.gaps.note(Gap::new(Data::AccessLog, cause, now - nanos(2 * LOOK_EVERY)..=now));
        }
    }

    fn raft_directory(&self) -> PathBuf {
        self.data_dir.join("raft")
    }

    /// Finds the fullest disk, since each of these directories may have its own.
    fn measure(&self) {
        let before = self.health.lock().shortage.as_ref().map(|shortage| shortage.stage);
        let directories = [self.data_dir.join(RECORDS), self.raft_directory(), self.data_dir.clone()];
        let shortages =
            directories.into_iter().filter_map(|path| Shortage::of(self.reserve, Space::at(&path)?, path, before));
        let worst = shortages.max_by_key(|shortage| shortage.stage);

        self.health.lock().shortage = worst;
    }
}

fn nanos(time: Duration) -> i64 {
    time.as_nanos().try_into().unwrap_or(i64::MAX)
}
