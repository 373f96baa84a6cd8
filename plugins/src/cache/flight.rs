//! Collapses requests: while one fetches a response, others for the same one wait, on all workers.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use super::{failure::Failure, key::Digest};

/// After this time one more request is sent, as the last one may hang. The others go on waiting for either.
const OVERDUE_AFTER: Duration = Duration::from_secs(5);

/// The fetches that others may wait for. Each belongs to a request under way, which bounds their number.
#[derive(Clone, Default)]
pub(super) struct Flights(Arc<Mutex<HashMap<Digest, Flight>>>);

struct Flight {
    ended: watch::Sender<Outcome>,
    overdue_at: Instant,
}

/// What became of a fetch.
#[derive(Clone, Default)]
pub(super) enum Outcome {
    /// Nothing yet, or its caller went away.
    #[default]
    Unanswered,
    /// The response is in the store, if it may be.
    Answered,
    Failed(Arc<Failure>),
}

/// Held by a request that fetches. Dropping it wakes the followers, which look into the store again.
pub(super) struct Leader {
    flights: Flights,
    key: Digest,
    ended: watch::Sender<Outcome>,
    /// What the followers are told then.
    pub outcome: Outcome,
}

pub(super) struct Follower {
    ended: watch::Receiver<Outcome>,
    overdue_at: Instant,
}

impl Flights {
    /// Leads if nobody fetches the response, or if those who do are overdue.
    pub fn join(&self, key: Digest) -> Result<Leader, Follower> {
        let (mut flights, now) = (self.0.lock(), Instant::now());
        let flight = flights.entry(key).or_insert_with(|| Flight { ended: watch::Sender::default(), overdue_at: now });
        if now < flight.overdue_at {
            return Err(Follower { ended: flight.ended.subscribe(), overdue_at: flight.overdue_at });
        }
        flight.overdue_at = now + OVERDUE_AFTER;
        Ok(Leader { flights: self.clone(), key, ended: flight.ended.clone(), outcome: Outcome::Unanswered })
    }

    pub fn is_fetched(&self, key: &Digest) -> bool {
        self.0.lock().contains_key(key)
    }
}

impl Leader {
    pub fn has_followers(&self) -> bool {
        self.ended.receiver_count() > 0
    }
}

impl Drop for Leader {
    fn drop(&mut self) {
        let mut flights = self.flights.0.lock();
        // Another leader of this flight may have ended it.
        if flights.get(&self.key).is_some_and(|flight| flight.ended.same_channel(&self.ended)) {
            flights.remove(&self.key);
            drop(flights);
            self.ended.send_replace(std::mem::take(&mut self.outcome));
        }
    }
}

impl Follower {
    /// Waits until the fetch has ended or is overdue.
    pub async fn wait(mut self) -> Outcome {
        timeout_at(self.overdue_at, self.ended.changed()).await.ok();
        self.ended.borrow().clone()
    }
}
