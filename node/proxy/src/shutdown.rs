//! The phases in which a node ends its requests. Model calls get more time than others, since they are paid for.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use crate::{
    exchange::Request,
    respond::{Code, Rejection},
};

/// How often a node that waits for model calls counts them.
const COUNT_EVERY: Duration = Duration::from_millis(50);
/// How long the last bytes of model calls have to reach their callers.
const LAST_BYTES_WITHIN: Duration = Duration::from_secs(1);

/// A node passes these in order, and may skip some.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    #[default]
    Serving,
    /// No connection is accepted, and requests in flight go on.
    Draining,
    /// Only the model calls in flight go on.
    ModelsOnly,
    /// These end with an error too.
    Interrupting,
    /// All connections are dropped.
    Closed,
}

/// How long requests may go on after draining has begun.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    pub requests: Duration,
    /// Has no effect below that of other requests.
    pub model_calls: Duration,
}

/// What the threads of a node share about its stop.
#[derive(Default)]
pub struct Shutdown {
    phase: watch::Sender<Phase>,
    is_forced: watch::Sender<bool>,
    model_calls: AtomicUsize,
}

impl Shutdown {
    /// Moves on to `phase`, unless that has passed.
    pub fn enter(&self, phase: Phase) {
        self.phase.send_modify(|current| *current = phase.max(*current));
    }

    /// Resolves in `phase` or a later one.
    pub async fn reached(&self, phase: Phase) {
        self.phase.subscribe().wait_for(|current| *current >= phase).await.ok(); // this holds the sender
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Ends all waiting for requests.
    pub fn force(&self) {
        self.is_forced.send_replace(true);
    }

    /// Waits for `work`, unless the stop is forced.
    pub async fn unless_forced<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut is_forced = self.is_forced.subscribe();
        tokio::select! {
            done = work => Some(done),
            _ = is_forced.wait_for(|is_forced| *is_forced) => None,
        }
    }

    /// The model calls in flight on all workers.
    pub fn model_calls(&self) -> usize {
        self.model_calls.load(Relaxed)
    }

    /// Goes through the phases that follow [`Phase::Draining`], and returns when it is time to close.
    pub async fn run(&self, timeouts: Timeouts) {
        let deadline = Instant::now() + timeouts.model_calls;
        self.unless_forced(sleep(timeouts.requests)).await;
        let calls @ 1.. = self.model_calls() else { return };
        self.enter(Phase::ModelsOnly);
        tracing::info!(calls, "waiting for model calls, until modelDrainTimeout or a second signal");
        let finished = async {
            while self.model_calls() > 0 && Instant::now() < deadline {
                sleep(COUNT_EVERY).await;
            }
        };
        self.unless_forced(finished).await;
        self.interrupt().await;
    }

    /// Ends all requests with an error, and gives that time to be sent.
    pub async fn interrupt(&self) {
        if let calls @ 1.. = self.model_calls() {
            tracing::warn!(calls, "interrupting model calls");
        }
        self.enter(Phase::Interrupting);
        sleep(LAST_BYTES_WITHIN).await;
    }
}

/// Counts a model call until it is dropped.
pub(crate) struct ModelCall(Arc<Shutdown>);

impl ModelCall {
    pub fn new(shutdown: &Arc<Shutdown>) -> Self {
        shutdown.model_calls.fetch_add(1, Relaxed);
        Self(shutdown.clone())
    }
}

impl Drop for ModelCall {
    fn drop(&mut self) {
        self.0.model_calls.fetch_sub(1, Relaxed);
    }
}

/// Why a request ends that the node waits for no longer.
pub(crate) fn rejection(request: &Request) -> Rejection {
    match request.protocol.is_llm() {
        true => Rejection::new(Code::NodeStopping, "the node stopped before the model had finished"),
        false => Rejection::new(Code::RequestTimeout, "the node stopped after drainTimeout"),
    }
}
