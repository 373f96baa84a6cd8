//! Runs the store of access records. It has threads of its own, so neither a blocked standard output nor a stalled disk holds up
//! anything else.

use std::{io, path::Path, sync::Arc, time::Duration};

use octelium_api::{capacity, control::Capacity};
use octelium_consensus::tick;
use octelium_control::Control;
use octelium_http::memory::RECORD_FILES;
use octelium_records::access::{Now, Store};
use tokio::{sync::watch, time::timeout};

use crate::{
    data_dir::RECORD_CHAIN,
    tasks::{Monitor, Tasks},
};

/// How long a stop waits for the last records. During a restart, callers wait too.
const FINISH_WITHIN: Duration = Duration::from_millis(500);
/// The store's threads can't read the counted time, which retention needs.
const TELL_TIME_EVERY: Duration = Duration::from_secs(1);

/// The threads of a store. They end when this is dropped.
pub struct Threads {
    store: Arc<Store>,
    /// Each thread holds a receiver.
    running: watch::Sender<()>,
}

impl Threads {
    pub fn start(store: Arc<Store>, data_dir: &Path, control: &Control, tasks: &mut Tasks) -> io::Result<Self> {
        store.open_chain(data_dir.join(RECORD_CHAIN), control.record_anchor());
        store.set_memory(RECORD_FILES.bytes());
        let measured = store.clone();
        control.add_capacity(move || limits(&measured));

        tell_time(&store, control);
        tasks.restarting("records_clock", (store.clone(), control.clone()), |(store, control)| async move {
            loop {
                tick::sleep(TELL_TIME_EVERY).await;
                tell_time(&store, &control);
            }
        });
        let threads = Self { store, running: watch::Sender::new(()) };
        threads.spawn("records", tasks.monitor.clone(), Store::run_writer)?;
        threads.spawn("records-files", tasks.monitor.clone(), Store::run_maintenance)?;
        Ok(threads)
    }

    fn spawn(&self, name: &str, monitor: Monitor, run: fn(&Store)) -> io::Result<()> {
        let (store, running) = (self.store.clone(), self.running.subscribe());
        let body = move || {
            monitor.essential_thread(|| run(&store));
            drop(running);
        };
        std::thread::Builder::new().name(name.into()).spawn(body).map(drop)
    }

    /// Writes what is queued. The workers have ended before.
    pub async fn finish(self) {
        self.store.stop();
        if timeout(FINISH_WITHIN, self.running.closed()).await.is_err() {
            tracing::warn!("the last records may not be kept: a stop doesn't wait for a slow disk");
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.store.stop();
    }
}

fn tell_time(store: &Store, control: &Control) {
    let (wall, counted) = control.wall_and_counted_nanos();
    store.set_now(Now { wall, counted });
}

/// Its rows in the table of capacity.
fn limits(store: &Store) -> Vec<Capacity> {
    let outlook = store.outlook();
    let days = |time: Duration| (time.as_secs_f64() / 8640.0).round() / 10.0;
    let fits = outlook.fits().map_or(outlook.keep, |fits| fits.min(outlook.keep));
    let note = format!("{} of {} days fit", days(fits), days(outlook.keep));

    // A guess from a node's first hours must not become an event.
    let used = if outlook.is_settled { outlook.needed_bytes } else { store.stats().bytes };
    let for_bytes = "Enlarge the disks or raise `recordsBytesMax`, or archive records and lower `recordsKeep`.";
    let for_files = "Give all nodes more memory, or lower `recordsKeep`.";
    vec![
        Capacity { note, ..capacity::bytes("Access records", used, outlook.bytes_max, for_bytes) },
        capacity::count("Files of records", outlook.files as u64, outlook.files_max as u64, for_files),
    ]
}
