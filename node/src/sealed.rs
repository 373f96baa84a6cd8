//! The node's two sealed stores, and what they need of it: the sealing key, the erasures in the log, the time and the disk's reserve.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use octelium_actors::StateFeed;
use octelium_consensus::{SealingKey, spawn::spawn_blocking, state::erasures, tick};
use octelium_control::Control;
use octelium_http::memory;
use octelium_records::{
    gaps::{Data, Gaps},
    reserve::{Ceiling, Reserve, Space},
    sealed::{Error, Hash, Host, Options, Store},
};
use parking_lot::Mutex;
use zeroize::Zeroizing;

use crate::{config::Config, tasks::Tasks};

/// Entries expire without an event, so a sweep looks for them.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Stores {
    /// The prompts and answers of Services with `keepContent`. Its data keys also seal the bodies in access records: a
    /// rotation under release 0.5.0 carries these keys along, and would lose any others.
    pub content: Arc<Store>,
    pub conversations: Arc<Store>,
}

struct NodeHost {
    /// Keeps one store's keys from opening as anything else.
    label: String,
    directory: PathBuf,
    sealing: Arc<SealingKey>,
    feed: StateFeed,
    reserve: Reserve,
    ceiling: Mutex<Ceiling>,
}

impl Stores {
    /// Nothing may use them until the sealing key has proved to be the cluster's: a store gives up the files that it can't open.
    pub fn new(config: &Config, sealing: &Arc<SealingKey>, feed: &StateFeed, gaps: &Arc<Gaps>) -> Self {
        let store = |name: &str, data: Data, bytes_max: usize, retention: Duration, is_synced| {
            let directory = config.data_dir.join(name);
            let host = NodeHost {
                label: format!("sealed-store/{name}"),
                directory: directory.clone(),
                sealing: sealing.clone(),
                feed: feed.clone(),
                reserve: Reserve { free_bytes_min: config.access_log_free_bytes_min },
                ceiling: Mutex::default(),
            };
            let options = Options {
                directory,
                bytes_max: bytes_max as u64,
                memory_bytes_max: memory::SEALED_INDEXES.bytes() / 2,
                retention_millis_max: retention.as_millis().try_into().unwrap_or(i64::MAX),
                is_synced,
            };
            Arc::new(Store::new(options, Arc::new(host)).with_gaps(gaps.clone(), data))
        };
        Self {
            content: store("content", Data::Content, config.kept_content_bytes_max, Duration::MAX, false),
            conversations: store(
                "conversations",
                Data::Conversations,
                config.conversation_bytes_max,
                config.conversation_retention,
                true,
            ),
        }
    }

    /// The first sweep also reads the indexes, so a start doesn't wait for them.
    pub fn start_sweeps(&self, control: &Control, tasks: &mut Tasks) {
        tasks.restarting("content_sweep", (self.content.clone(), control.clone()), sweep);
        tasks.restarting("conversations_sweep", (self.conversations.clone(), control.clone()), sweep);
    }

    /// The stores' part in a rotation of keys. It blocks.
    pub fn reseal(&self) -> Result<()> {
        for store in [&self.content, &self.conversations] {
            store.reseal().with_context(|| format!("sealing the key in {} anew", store.directory().display()))?;
        }
        Ok(())
    }
}

async fn sweep((store, control): (Arc<Store>, Control)) {
    let mut reported = None;
    loop {
        let (swept, (earliest, latest)) = (store.clone(), control.time_span_millis());
        let Ok(result) = spawn_blocking(move || swept.sweep(earliest, latest)).await else { return };
        let error = result.as_ref().err().map(Error::to_string);
        if error.is_some() && error != reported {
            let directory = store.directory().display();
            tracing::warn!(%directory, error, "a sealed store can't free what has expired or was deleted");
        }
        reported = error;
        tick::sleep(SWEEP_INTERVAL).await;
    }
}

impl Host for NodeHost {
    fn sealing_key_id(&self) -> [u8; 8] {
        self.sealing.id()
    }

    fn seal(&self, plain: &[u8]) -> Vec<u8> {
        self.sealing.seal(self.label.as_bytes(), plain)
    }

    fn open(&self, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        self.sealing.open(self.label.as_bytes(), sealed).ok()
    }

    fn has_room(&self) -> bool {
        self.reserve.check(&self.directory, 0).is_ok()
    }

    fn ceiling(&self, used: u64) -> u64 {
        self.ceiling.lock().update(self.reserve, Space::at(&self.directory), used)
    }

    fn erased_before(&self, owner: Hash) -> u64 {
        erasures::before(&self.feed.borrow(), owner)
    }
}
