//! Sends the batches of one queue, one at a time, and backs off while its receiver fails.

use std::{rc::Rc, sync::Arc, time::Duration};

use octelium_api::backoff::Backoff;
use octelium_telemetry::{
    otlp::Envelope,
    queue::{BATCH_BYTES, BATCH_BYTES_MAX, Queue},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{connection::Client, response::Outcome};
use crate::config::destination::Destination;

/// How long a small batch waits for more.
const LINGER: Duration = Duration::from_millis(400);
const BACKOFF_FIRST: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// The longest pause that a receiver can ask for.
const THROTTLE_MAX: Duration = Duration::from_secs(300);
/// The shortest time between two warnings about one queue.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Sends until `finishing` turns true, and then until the queue is empty or an export fails.
pub(crate) async fn run(
    client: Rc<Client>,
    (destination, envelope): (Destination, Envelope),
    queue: Arc<Queue>,
    mut finishing: watch::Receiver<bool>,
) {
    let (mut connection, mut warnings) = (None, Warnings::default());
    let (mut backoff, mut pause) = (Backoff::jittered(BACKOFF_FIRST, BACKOFF_MAX), Duration::ZERO);
    let mut batch_bytes_max = BATCH_BYTES_MAX;
    loop {
        let is_finishing = tokio::select! {
            biased;
            _ = finishing.wait_for(|is_so| *is_so) => true,
            () = batch_is_due(&queue, pause) => false,
        };
        let Some(batch) = queue.take(batch_bytes_max) else { if is_finishing { return } else { continue } };
        let exporting = Box::pin(client.export(&mut connection, &destination, envelope.request(batch.chunks())));
        let outcome = match timeout(destination.timeout, exporting).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(error)) => Outcome::Retry { reason: format!("{error:#}"), after: None },
            Err(_) => Outcome::Retry { reason: format!("no response within {:?}", destination.timeout), after: None },
        };
        let (error, retry_after) = match outcome {
            Outcome::Accepted { rejected, reason } => {
                batch.settle(rejected);
                ((rejected > 0).then(|| format!("a part was rejected: {reason}")), None)
            }
            Outcome::TooLarge(_) if batch.chunks().len() > 1 => {
                batch_bytes_max = batch.chunks().iter().map(|chunk| chunk.bytes.len()).sum::<usize>() / 2;
                continue;
            }
            Outcome::Refused(reason) | Outcome::TooLarge(reason) => {
                // The receiver is there, and may take the next batch.
                backoff.reset();
                batch.settle(u64::MAX);
                (Some(reason), Some(Duration::ZERO))
            }
            Outcome::Retry { reason, after } => {
                drop(batch);
                (Some(reason), Some(after.unwrap_or_default().min(THROTTLE_MAX)))
            }
        };
        queue.set_error(error.map(|error| match client.proxy(&destination) {
            Ok(Some(proxy)) => format!("through {proxy}: {error}"),
            _ => error,
        }));
        warnings.update(&queue);
        if is_finishing && retry_after.is_some() {
            return;
        }
        if retry_after.is_none() {
            backoff.reset();
        }
        pause = retry_after.map_or(Duration::ZERO, |asked| backoff.pause().max(asked));
    }
}

async fn batch_is_due(queue: &Queue, pause: Duration) {
    if !pause.is_zero() {
        sleep(pause).await;
    }
    queue.holds(1).await;
    timeout(LINGER, queue.holds(BATCH_BYTES)).await.ok(); // a small batch goes too
}

/// What the node's own log has said about a queue.
#[derive(Default)]
struct Warnings {
    last: Option<Instant>,
    dropped: u64,
    is_failing: bool,
}

impl Warnings {
    fn update(&mut self, queue: &Queue) {
        let (receiver, signal, stats) = (&queue.receiver, queue.signal.name(), queue.stats());
        let dropped = stats.overflowed + stats.rejected - self.dropped;
        if stats.error.is_none() && self.is_failing {
            tracing::info!(receiver, signal, dropped, "telemetry is exported again");
        } else if (stats.error.is_some() || dropped > 0) && self.last.is_none_or(|last| last.elapsed() >= WARN_EVERY) {
            let reason = stats.error.as_deref().unwrap_or("the receiver was too slow");
            tracing::warn!(receiver, signal, reason, dropped, "telemetry can't be exported; requests are not affected");
            self.last = Some(Instant::now());
        } else {
            return;
        }
        self.dropped += dropped;
        self.is_failing = stats.error.is_some();
    }
}
