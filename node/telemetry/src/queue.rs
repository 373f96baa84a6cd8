//! What waits for one receiver. A full queue drops its oldest items and counts them, first those of busy callers and
//! Services.

use std::{collections::VecDeque, time::Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Signal;

const LOGS_BYTES_MAX: usize = 12 << 20;
const NODE_LOGS_BYTES_MAX: usize = 1 << 20;
/// The records of the largest revision fit.
const AUDIT_BYTES_MAX: usize = 32 << 20;
const SPANS_BYTES_MAX: usize = 5 << 20;
/// A batch of this size is worth a request of its own.
pub const BATCH_BYTES: usize = 768 << 10;
/// The largest batch, unless one chunk is larger. Proxies in front of collectors often refuse more than 1 MiB.
pub const BATCH_BYTES_MAX: usize = 960 << 10;

/// Encoded log records, spans or metrics. The queues of all receivers share the bytes.
#[derive(Debug, Clone)]
pub struct Chunk {
    /// Fields of a `ScopeLogs`, `ScopeSpans` or `ScopeMetrics`.
    pub bytes: Bytes,
    /// The number of records, spans or data points.
    pub items: u64,
    /// Whether the items are above the rate of their callers or Services.
    pub is_excess: bool,
}

/// What became of a queue's items.
#[derive(Debug, Clone, Default)]
pub struct Stats {
    /// Bytes that wait.
    pub bytes: usize,
    /// Items that the receiver accepted.
    pub sent: u64,
    /// Items that made room for newer ones.
    pub overflowed: u64,
    /// Items that the receiver refused for good.
    pub rejected: u64,
    /// When an item last overflowed or was rejected.
    pub last_drop: Option<Instant>,
    /// Why the last export failed, if it did.
    pub error: Option<String>,
}

/// The queue of one receiver and signal. It has one consumer.
pub struct Queue {
    /// The receiver's name.
    pub receiver: String,
    /// What it holds.
    pub signal: Signal,
    state: Mutex<State>,
    grown: Notify,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    stats: Stats,
    /// The bytes of the chunks that are excess.
    excess_bytes: usize,
    /// Whether a batch was taken since [`Queue::replace`] last replaced the chunks.
    is_begun: bool,
    /// Whether a batch is out.
    is_sending: bool,
}

impl State {
    fn count(&mut self, chunk: &Chunk) {
        self.stats.bytes += chunk.bytes.len();
        self.excess_bytes += if chunk.is_excess { chunk.bytes.len() } else { 0 };
    }

    fn remove(&mut self, index: usize) -> Option<Chunk> {
        let chunk = self.chunks.remove(index)?;
        self.stats.bytes -= chunk.bytes.len();
        self.excess_bytes -= if chunk.is_excess { chunk.bytes.len() } else { 0 };
        Some(chunk)
    }

    fn pop(&mut self) -> Option<Chunk> {
        self.remove(0)
    }

    /// Excess chunks can't displace the others from their half of the queue.
    fn trim(&mut self, bytes_max: usize) {
        while self.stats.bytes > bytes_max
            && let spares_others = self.excess_bytes > bytes_max / 2
            && let Some(index) = self.chunks.iter().position(|chunk| chunk.is_excess || !spares_others)
            && let Some(oldest) = self.remove(index)
        {
            self.stats.overflowed += oldest.items;
            self.stats.last_drop = Some(Instant::now());
        }
    }
}

impl Queue {
    /// An empty queue.
    pub fn new(receiver: String, signal: Signal) -> Self {
        Self { receiver, signal, state: Mutex::default(), grown: Notify::new() }
    }

    /// `usize::MAX` if it has no limit of its own.
    pub fn bytes_max(&self) -> usize {
        match self.signal {
            Signal::Logs => LOGS_BYTES_MAX,
            Signal::Traces | Signal::ModelTraces => SPANS_BYTES_MAX,
            Signal::NodeLogs => NODE_LOGS_BYTES_MAX,
            Signal::Audit => AUDIT_BYTES_MAX,
            // It holds one collection, which the limit on series bounds.
            Signal::Metrics => usize::MAX,
        }
    }

    pub(crate) fn push(&self, chunk: Chunk) {
        let mut state = self.state.lock();
        let before = state.stats.bytes;
        state.count(&chunk);
        state.chunks.push_back(chunk);
        state.trim(self.bytes_max());
        let wakes = before == 0 || (before < BATCH_BYTES && state.stats.bytes >= BATCH_BYTES);
        drop(state);
        if wakes {
            self.grown.notify_one();
        }
    }

    pub(crate) fn discard(&self) {
        let stats = &mut self.state.lock().stats;
        stats.overflowed += 1;
        stats.last_drop = Some(Instant::now());
    }

    /// Puts a collection of metrics in place of what waits. Metrics are cumulative, so nothing counts as lost.
    ///
    /// A receiver that is only slow keeps what waits, or it would never get the end of a collection.
    pub fn replace(&self, chunks: &[Chunk]) {
        let mut state = self.state.lock();
        if state.is_begun && state.stats.error.is_none() && !state.chunks.is_empty() {
            return;
        }
        state.chunks.clear();
        state.stats.bytes = 0;
        state.is_begun = false;
        drop(state);
        self.append(chunks);
    }

    /// Adds a collection of metrics behind what waits.
    pub fn append(&self, chunks: &[Chunk]) {
        chunks.iter().for_each(|chunk| self.push(chunk.clone()));
    }

    /// Waits until the queue holds `bytes`, which is 1 or [`BATCH_BYTES`].
    pub async fn holds(&self, bytes: usize) {
        while self.state.lock().stats.bytes < bytes {
            self.grown.notified().await;
        }
    }

    /// The oldest chunks, at least one and as many as fit into `bytes_max`; `None` if there are none.
    pub fn take(&self, bytes_max: usize) -> Option<Batch<'_>> {
        let mut state = self.state.lock();
        state.is_begun = true;
        let before = state.stats.bytes;
        let mut chunks = vec![state.pop()?];
        while state.chunks.front().is_some_and(|next| before - state.stats.bytes + next.bytes.len() <= bytes_max) {
            chunks.extend(state.pop());
        }
        state.is_sending = true;
        Some(Batch { queue: self, chunks })
    }

    /// Whether nothing waits or is being sent.
    pub fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.chunks.is_empty() && !state.is_sending
    }

    /// Takes back up to so many of the newest chunks. Returns `false`, and takes none, while a batch is being sent.
    pub fn retract(&self, chunks: usize) -> bool {
        let mut state = self.state.lock();
        if state.is_sending {
            return false;
        }
        for index in (0..state.chunks.len()).rev().take(chunks) {
            state.remove(index);
        }
        true
    }

    /// Notes how the last export ended.
    pub fn set_error(&self, error: Option<String>) {
        self.state.lock().stats.error = error;
    }

    /// What became of the items so far.
    pub fn stats(&self) -> Stats {
        self.state.lock().stats.clone()
    }

    /// The number of items that wait.
    pub fn items(&self) -> u64 {
        items(&self.state.lock().chunks)
    }
}

/// The chunks of one export. They return to the queue unless the batch is settled.
pub struct Batch<'q> {
    queue: &'q Queue,
    chunks: Vec<Chunk>,
}

impl Batch<'_> {
    /// The chunks, oldest first.
    pub fn chunks(&self) -> &[Chunk] {
        &self.chunks
    }

    /// Counts up to `rejected` items as refused, and the others as sent.
    pub fn settle(mut self, rejected: u64) {
        let items = items(&std::mem::take(&mut self.chunks));
        let stats = &mut self.queue.state.lock().stats;
        stats.rejected += rejected.min(items);
        stats.sent += items.saturating_sub(rejected);
        if rejected > 0 {
            stats.last_drop = Some(Instant::now());
        }
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        state.is_sending = false;
        if !state.is_begun {
            return;
        }
        for chunk in self.chunks.drain(..).rev() {
            state.count(&chunk);
            state.chunks.push_front(chunk);
        }
        state.trim(self.queue.bytes_max());
        // After a change of the receiver, the next consumer may be waiting already.
        self.queue.grown.notify_one();
    }
}

fn items<'c>(chunks: impl IntoIterator<Item = &'c Chunk>) -> u64 {
    chunks.into_iter().map(|chunk| chunk.items).sum()
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn new_metrics_replace_those_of_a_failing_receiver_but_not_of_a_slow_one() {
        let queue = Queue::new(String::new(), Signal::Metrics);
        let collection = |items| vec![Chunk { bytes: Bytes::from_static(b"x"), items, is_excess: false }; 2];
        queue.replace(&collection(1));
        let batch = queue.take(1);
        queue.replace(&collection(10));
        assert_eq!(queue.items(), 1);
        queue.set_error(Some(String::new()));
        queue.replace(&collection(100));
        drop(batch);
        assert_eq!((queue.items(), queue.stats().overflowed), (200, 0));
    }

    #[test]
    fn a_batch_that_returns_wakes_the_consumer() {
        let queue = Queue::new(String::new(), Signal::Logs);
        queue.push(Chunk { bytes: Bytes::from_static(b"x"), items: 1, is_excess: false });
        let batch = queue.take(1);
        let (mut waiting, mut cx) = (pin!(queue.holds(1)), Context::from_waker(Waker::noop()));
        assert!(waiting.as_mut().poll(&mut cx).is_pending());
        drop(batch);
        assert!(waiting.poll(&mut cx).is_ready());
    }

    #[test]
    fn excess_items_do_not_displace_the_others() {
        let (queue, bytes) = (Queue::new(String::new(), Signal::Traces), Bytes::from(vec![0; 1 << 20]));
        for number in 0..100 {
            queue.push(Chunk { bytes: bytes.clone(), items: number, is_excess: number > 1 });
        }
        let kept: Vec<_> = queue.take(usize::MAX).unwrap().chunks().iter().map(|chunk| chunk.items).collect();
        assert_eq!(kept, [0, 1, 97, 98, 99]);
    }

    proptest! {
        #[test]
        fn every_item_is_accounted_for_and_the_bound_holds(
            steps in prop::collection::vec((0..12_u8, 1..1_usize << 20), 0..100),
        ) {
            let bytes = Bytes::from(vec![0; 1 << 20]);
            let queue = Queue::new(String::new(), Signal::Traces);
            let (mut pushed, mut batch) = (0, None::<Batch<'_>>);
            for (action, size) in steps {
                match action {
                    0 | 1 => batch = queue.take(size),
                    2 => batch.take().into_iter().for_each(|batch| batch.settle(size as u64 % 9)),
                    _ => {
                        pushed += 3;
                        queue.push(Chunk { bytes: bytes.slice(..size), items: 3, is_excess: action % 2 == 0 });
                    }
                }
                prop_assert!(queue.stats().bytes <= SPANS_BYTES_MAX);
            }
            drop(batch);
            let stats = queue.stats();
            prop_assert_eq!(stats.sent + stats.rejected + stats.overflowed + queue.items(), pushed);
        }
    }
}
