//! Sends a large request, which fails on silence and not on its size.
//!
//! The request leaves in pieces. An echo follows each piece on the same connection, so its answer proves that the piece has arrived,
//! also to a node that knows nothing of this. The pieces shrink when the echoes take longer, as in LEDBAT (RFC 6817). Otherwise they
//! would fill the queues of a slow link, and heartbeats would wait behind them.

use std::{
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{Link, LinkError, Method, Parts, whole};

/// A longer request is sent as a [`Transfer`].
pub const LARGE_BYTES: usize = 64 << 10;
/// The most that a peer may take for an echo.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How much longer than on an idle link an echo may take.
const QUEUED_MAX: Duration = Duration::from_millis(100);
const RECENT: Duration = Duration::from_secs(2);
const PIECES_IN_FLIGHT: usize = 4;
const PIECE_BYTES_MIN: usize = 2 << 10;
const PIECE_BYTES_FIRST: usize = 4 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;
/// The link's own deadline must not end a transfer that makes progress.
const UNLIMITED: Duration = Duration::from_hours(24);
/// No wait is prolonged by more than this.
pub const PROLONGED_MAX: Duration = Duration::from_mins(20);

/// The time that a receiver gets for decoding and storing so many bytes.
pub fn time_to_store(bytes: u64) -> Duration {
    Duration::from_secs(bytes >> 19)
}

/// When a large change last advanced on its way from this node or its leader.
#[derive(Default)]
pub struct Progress(Mutex<Option<Instant>>);

impl Progress {
    pub fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub fn last(&self) -> Option<Instant> {
        *self.0.lock()
    }

    pub fn is_recent(&self) -> bool {
        self.last().is_some_and(|last| last.elapsed() < RECENT)
    }

    /// Waits for `work` until `deadline`, and beyond it until there has been no progress for `patience`.
    pub async fn wait<T>(&self, mut deadline: Instant, patience: Duration, work: impl Future<Output = T>) -> Option<T> {
        let latest = deadline + PROLONGED_MAX;
        let mut work = pin!(work);
        loop {
            if let Ok(done) = timeout_at(deadline, &mut work).await {
                return Some(done);
            }
            deadline = Some(latest.min(self.last()? + patience)).filter(|later| *later > Instant::now())?;
        }
    }
}

/// One large request to one node.
pub struct Transfer<'a> {
    pub link: &'a dyn Link,
    pub node: u64,
    pub address: &'a str,
    pub method: Method,
    /// How long the receiver may take to accept a piece, and to answer after the last one.
    pub patience: Duration,
    /// Set if proposals wait for this transfer.
    pub progress: Option<&'a Progress>,
}

impl<'a> Transfer<'a> {
    pub fn send(self, parts: Parts) -> BoxFuture<'a, Result<Bytes, LinkError>> {
        Box::pin(async move {
            #[cfg(feature = "simulation")]
            if crate::simulation::is_injected(crate::simulation::InjectedBug::FixedDeadline) {
                return self.link.call(self.node, self.address, self.method, parts, SILENCE_MAX).await;
            }

            let idle = self.echo().await.map_err(|reason| LinkError::Unreachable {
                node: self.node,
                address: self.address.to_owned(),
                reason,
            })?;

            let (sender, receiver) = mpsc::channel(1);
            tokio::select! {
                biased;
                answer = self.link.call(self.node, self.address, self.method, body(receiver), UNLIMITED) => answer,
                reason = self.feed(parts, sender, idle) => {
                    Err(LinkError::NoAnswer { node: self.node, address: self.address.to_owned(), reason })
                }
            }
        })
    }

    /// Hands the pieces to the link. It returns only to say why the answer is no longer worth waiting for.
    async fn feed(&self, parts: Parts, sender: mpsc::Sender<Option<Bytes>>, mut idle: Duration) -> String {
        let piece_bytes = AtomicUsize::new(PIECE_BYTES_FIRST);
        let echoes = pieces(parts, sender, &piece_bytes).map(|()| self.echo());
        let mut echoes = pin!(echoes.buffered(PIECES_IN_FLIGHT));
        loop {
            let delay = match timeout(self.patience, echoes.next()).await {
                Ok(Some(Ok(delay))) => delay,
                Ok(Some(Err(reason))) => return reason,
                Ok(None) => break,
                Err(_) => return format!("it took nothing for {} s", self.patience.as_secs()),
            };
            idle = idle.min(delay);
            piece_bytes.store(next_piece_bytes(piece_bytes.load(Relaxed), delay - idle), Relaxed);
            self.progress.inspect(|progress| progress.note());
        }

        sleep(self.patience).await;
        format!("nothing came within {} s of the request's end", self.patience.as_secs())
    }

    /// Returns how long the way there and back took.
    async fn echo(&self) -> Result<Duration, String> {
        let sent = Instant::now();
        let method = Method::Echo(self.method.lane());
        match self.link.call(self.node, self.address, method, whole(Vec::new()), self.patience.min(SILENCE_MAX)).await {
            // A node that lags may not know yet that this one is a member.
            Ok(_) | Err(LinkError::NotMember { .. }) => Ok(sent.elapsed()),
            Err(error) => Err(error.into_reason()),
        }
    }
}

fn next_piece_bytes(bytes: usize, queued: Duration) -> usize {
    let next = match queued {
        _ if queued > QUEUED_MAX => bytes - bytes / 4,
        _ if queued < QUEUED_MAX / 2 => bytes + bytes / 2,
        _ => bytes,
    };
    next.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX)
}

/// Yields whenever the link has taken a piece. `None` tells it that the request is complete.
fn pieces(parts: Parts, sender: mpsc::Sender<Option<Bytes>>, piece_bytes: &AtomicUsize) -> impl Stream<Item = ()> {
    stream::unfold((parts, Bytes::new(), sender), move |(mut parts, mut rest, sender)| async move {
        while rest.is_empty() {
            let Some(part) = parts.next().await else {
                sender.send(None).await.ok();
                return None;
            };
            rest = part.ok()?;
        }

        sender.send(Some(rest.split_to(rest.len().min(piece_bytes.load(Relaxed))))).await.ok()?;
        drop(sender.reserve().await.ok()?);
        Some(((), (parts, rest, sender)))
    })
}

/// A request that is given up ends with an error, since its beginning may be a valid message too.
fn body(receiver: mpsc::Receiver<Option<Bytes>>) -> Parts {
    Box::pin(stream::unfold(Some(receiver), async |receiver| {
        let mut receiver = receiver?;
        match receiver.recv().await {
            Some(piece) => Some((Ok(piece?), Some(receiver))),
            None => Some((Err("the transfer was given up".to_owned()), None)),
        }
    }))
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    #[tokio::test]
    async fn a_request_that_is_given_up_never_looks_complete() {
        for is_given_up in [false, true] {
            let (sender, receiver) = mpsc::channel(1);
            let piece_bytes = AtomicUsize::new(4);
            let sent = pieces(whole(vec![7; 10]), sender, &piece_bytes).take(if is_given_up { 2 } else { usize::MAX });

            let (_, received) = tokio::join!(sent.count(), body(receiver).try_collect::<Vec<_>>());
            assert_eq!(received.map(|pieces| pieces.concat()).ok(), (!is_given_up).then(|| vec![7; 10]));
        }
    }
}
