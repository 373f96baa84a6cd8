//! One connection to an upstream, driven by a task of its own.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use octelium_http1::shared::Timer;
use octelium_http1::{PoolLimits, SendError, clock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};

use super::watchdog::Watchdog;
use crate::Limits;
use crate::connection::{Connection, Role, SEND_BUDGET_BYTES, Shared};
use crate::error::{Aborted, Reason};
use crate::wire::{ReadEnd, Wire};

/// Streams on one connection; the upstream may want fewer.
pub(super) const STREAMS_MAX: usize = 100;
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// Window for all streams: different callers share a connection, and one who doesn't read must not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX as u32 * STREAM_WINDOW_BYTES;
/// SETTINGS and PING frames in a second, and as many frames that carry nothing.
const CONTROL_FRAMES_MAX: u32 = 10_000;
/// With less send window than this for all streams together, a connection gets no more bodies: an upload that the
/// upstream doesn't read may hold the rest.
const WINDOW_BYTES_MIN: i64 = 16 << 10;
/// With more bytes than this that the upstream hasn't taken, a connection gets no more streams.
const OUTBOX_BYTES_MAX: usize = 2 * SEND_BUDGET_BYTES;
/// After this many resets a connection gets no more streams. Upstreams take many for a flood and end the connection, with the
/// streams of other callers. The streams that are open may add as many again.
const RESETS_MAX: u64 = 100;
/// How long the upstream may take to close after our GOAWAY.
const LINGER: Duration = Duration::from_secs(1);

/// A connection in the pool. Once this is dropped, the connection closes when its streams have ended.
pub(super) struct PooledConnection {
    pub(super) shared: Rc<Shared>,
    pub(super) lane: usize,
    /// Takes no new streams from then on: its address may lead to other servers by now.
    expires_at: Instant,
    /// Takes no new streams, because the upstream doesn't answer.
    pub(super) is_retired: Cell<bool>,
    /// Timers of earlier requests, at most one for each stream. They are still armed, so the next request needn't touch the
    /// runtime's timer wheel.
    pub(super) timers: RefCell<Vec<Timer>>,
}

impl PooledConnection {
    /// Waits for the upstream's settings: they say how many streams it takes, and that it speaks HTTP/2 at all.
    pub(super) async fn new<IO>(io: IO, lane: usize, limits: &PoolLimits) -> Result<Self, SendError>
    where
        IO: AsyncRead + AsyncWrite + Unpin + 'static,
    {
        let of_upstream = Limits {
            header_list_bytes_max: u32::try_from(limits.head_bytes_max).unwrap_or(u32::MAX),
            // An upstream may answer early and reset the stream of each upload (RFC 9113 §8.1).
            resets_max: u64::MAX,
            // Streams of many callers share a connection, so an upstream may send more of these frames than one caller may.
            control_frames_per_second_max: CONTROL_FRAMES_MAX,
            stream_window_bytes: STREAM_WINDOW_BYTES,
            connection_window_bytes: CONNECTION_WINDOW_BYTES,
            ..Limits::default()
        };
        let shared = Connection::open(Role::Client, &of_upstream);
        let mut wire = Wire::new(io, shared.clone(), limits.write_timeout);
        let settled = poll_fn(|cx| match poll_turn(&mut wire, cx) {
            Poll::Pending if shared.borrow().peer.has_settings => Poll::Ready(Ok(())),
            ended => ended.map(Err),
        });
        match settled.await {
            Ok(()) => {}
            Err(Aborted::Io(kind)) if shared.borrow().peer.bytes_read == 0 => {
                return Err(SendError::Connect(kind.into()));
            }
            // An upstream that drains may go away before the first request.
            Err(Aborted::Reset | Aborted::Io(_)) if shared.borrow().peer.has_settings => {
                return Err(SendError::Connect(io::ErrorKind::ConnectionAborted.into()));
            }
            Err(_) => return Err(SendError::Framing("the upstream doesn't speak HTTP/2")),
        }
        let mut watchdog = Watchdog::new(&shared.borrow(), limits.response_head_timeout);
        tokio::task::spawn_local(async move {
            let why = poll_fn(|cx| match poll_turn(&mut wire, cx) {
                Poll::Pending => {
                    watchdog.poll(&mut wire.connection.borrow_mut(), cx).map(|()| Aborted::Io(io::ErrorKind::TimedOut))
                }
                ended => ended,
            })
            .await;
            if matches!(why, Aborted::Io(io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)) {
                // A write may fail before the upstream's last frames were read: responses, and which streams it never began.
                wire.connection.borrow_mut().peer.goes_away = true;
                timeout(LINGER, poll_fn(|cx| wire.poll_read(cx, || {}))).await.ok();
            }
            wire.connection.borrow_mut().end(why);
            wire.close(LINGER).await;
        });
        let expires_at = Instant::now() + limits.age();
        Ok(Self { shared, lane, expires_at, is_retired: Cell::new(false), timers: RefCell::default() })
    }

    /// Whether new streams may be begun, now or later.
    pub(super) fn is_open(&self) -> bool {
        let connection = self.shared.borrow();
        connection.takes_streams()
            && connection.resets_sent < RESETS_MAX
            && !self.is_retired.get()
            && clock::now() < self.expires_at
    }

    /// Whether the upstream has yet to answer a probe.
    pub(super) fn is_suspect(&self) -> bool {
        self.shared.borrow().peer.is_probed
    }

    pub(super) fn has_capacity(&self, has_body: bool) -> bool {
        let connection = self.shared.borrow();
        connection.streams_in_use < STREAMS_MAX.min(connection.windows.streams_max()).min(connection.peer.streams_max)
            && connection.outbox.held() < OUTBOX_BYTES_MAX
            && (!has_body || connection.sending.window >= WINDOW_BYTES_MIN)
    }

    pub(super) fn is_idle(&self, now: Instant, since: Duration) -> bool {
        let connection = self.shared.borrow();
        connection.streams_in_use == 0 && now - connection.unused_since >= since
    }

    pub(super) fn streams_in_use(&self) -> usize {
        self.shared.borrow().streams_in_use
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let connection = &mut *self.shared.borrow_mut();
        connection.is_abandoned = true;
        connection.outbox.wake_writer();
    }
}

/// Handles what has arrived, and writes what the streams have sent. Ready at the connection's end.
fn poll_turn<IO: AsyncRead + AsyncWrite + Unpin>(wire: &mut Wire<IO>, cx: &mut Context<'_>) -> Poll<Aborted> {
    wire.connection.borrow_mut().outbox.begin_turn();
    match wire.poll_read(cx, || {}) {
        Poll::Ready(ReadEnd::Closed) => return Poll::Ready(Aborted::Io(io::ErrorKind::ConnectionAborted)),
        Poll::Ready(ReadEnd::Io(error)) => return Poll::Ready(Aborted::Io(error.kind())),
        Poll::Ready(ReadEnd::Peer(error)) => {
            wire.connection.borrow_mut().go_away(error.reason());
            return Poll::Ready(Aborted::Malformed);
        }
        Poll::Pending => {}
    }
    let written = wire.poll_write(cx);
    let connection = &mut *wire.connection.borrow_mut();
    match written {
        Poll::Ready(Err(error)) => Poll::Ready(Aborted::Io(error.kind())),
        Poll::Ready(Ok(())) if connection.is_spent() => {
            connection.go_away(Reason::NO_ERROR);
            Poll::Ready(Aborted::Reset)
        }
        _ => Poll::Pending,
    }
}
