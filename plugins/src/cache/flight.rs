//! Collapses requests: while one fetches a response, others for the same one wait, on all workers.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::key::Digest;

/// The fetches that others may wait for. Each belongs to a request under way, which bounds their number.
#[derive(Clone, Default)]
pub(super) struct Flights(Arc<Mutex<HashMap<Digest, watch::Sender<()>>>>);

/// Held by the request that fetches. Dropping it wakes the followers, which look into the store again.
pub(super) struct Leader(Flights, Digest);

pub(super) struct Follower(watch::Receiver<()>);

impl Flights {
    pub fn join(&self, key: Digest) -> Result<Leader, Follower> {
        let mut flights = self.0.lock();
        if let Some(flight) = flights.get(&key) {
            return Err(Follower(flight.subscribe()));
        }
        flights.insert(key, watch::Sender::new(()));
        Ok(Leader(self.clone(), key))
    }
}

impl Leader {
    pub fn has_followers(&self) -> bool {
        self.0.0.lock().get(&self.1).is_some_and(|flight| flight.receiver_count() > 0)
    }
}

impl Drop for Leader {
    fn drop(&mut self) {
        let flight = self.0.0.lock().remove(&self.1);
        drop(flight); // outside of the lock
    }
}

impl Follower {
    pub async fn wait(mut self) {
        self.0.changed().await.ok(); // nothing is ever sent: the channel closes
    }
}
