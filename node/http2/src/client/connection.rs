//! One connection to an upstream, driven by a task of its own.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use octelium_http1::{PoolLimits, SendError, clock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::send_error;
use crate::Limits;
use crate::flood_guard::FloodGuard;
use crate::wire::Wire;

/// Streams on one connection; the upstream may want fewer.
const STREAMS_MAX: usize = 100;
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// Window for all streams: different callers share a connection, and one who doesn't read must not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX as u32 * STREAM_WINDOW_BYTES;
const SEND_BUFFER_BYTES: usize = 64 << 10;
/// Memory that small DATA frames may use until their streams take them, which they do within a turn. Beyond it, `h2`
/// ends the connection with all of its streams.
const SMALL_FRAMES_BYTES: usize = 32 << 20;
/// Streams that were reset and whose last frames may still come.
const RESET_STREAMS_MAX: usize = 1000;
/// SETTINGS and PING frames in a second, and as many frames that carry nothing.
const CONTROL_FRAMES_MAX: u32 = 10_000;
/// With less send window than this for all streams together, a connection gets no more bodies: an upload that the
/// upstream doesn't read may hold the rest.
const WINDOW_BYTES_MIN: i64 = 16 << 10;

pub(super) struct Connection {
    send: RefCell<SendRequest<Bytes>>,
    flood_guard: Rc<FloodGuard>,
    has_ended: Rc<Cell<bool>>,
    /// Notified of the upstream's first bytes, and of the end.
    state_changed: Rc<Notify>,
    /// Takes no new streams, because the upstream doesn't answer.
    is_retired: Cell<bool>,
    /// Takes no new streams from then on: the upstream's address may have changed.
    expires_at: Instant,
    streams: Rc<Cell<usize>>,
    last_used: Cell<Instant>,
}

impl Connection {
    pub(super) async fn new<IO>(io: IO, limits: &PoolLimits) -> Result<Self, SendError>
    where
        IO: AsyncRead + AsyncWrite + Unpin + 'static,
    {
        let head_bytes_max = u32::try_from(limits.head_bytes_max).unwrap_or(u32::MAX);
        let flood_guard = Rc::new(FloodGuard::of_server(&Limits {
            header_list_bytes_max: head_bytes_max,
            // An upstream may answer early and reset the stream of each upload (RFC 9113 §8.1).
            resets_max: u64::MAX,
            // Streams of many callers share a connection, so an upstream may send more of these frames than one caller
            // may.
            control_frames_per_second_max: CONTROL_FRAMES_MAX,
            stream_window_bytes: STREAM_WINDOW_BYTES,
            connection_window_bytes: CONNECTION_WINDOW_BYTES,
            ..Limits::default()
        }));
        let wire = Wire::new(io, flood_guard.clone());
        let (send, connection) = Builder::new()
            .enable_push(false)
            .initial_max_send_streams(STREAMS_MAX)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(head_bytes_max)
            .max_send_buffer_size(SEND_BUFFER_BYTES)
            .data_frame_budget(SMALL_FRAMES_BYTES)
            .max_concurrent_reset_streams(RESET_STREAMS_MAX)
            .max_local_error_reset_streams(None)
            .handshake::<_, Bytes>(wire.clone())
            .await
            .map_err(send_error)?;
        let has_ended = Rc::new(Cell::new(false));
        let state_changed = Rc::new(Notify::new());
        let ended = EndGuard(has_ended.clone(), state_changed.clone());
        // The task ends by itself once no permit is left and the pool has dropped the connection.
        let streams = Rc::new(Cell::new(0));
        tokio::task::spawn_local(drive(
            connection,
            wire,
            flood_guard.clone(),
            streams.clone(),
            ended,
            limits.write_timeout,
        ));
        let made = Self {
            send: RefCell::new(send),
            flood_guard,
            has_ended,
            state_changed,
            is_retired: Cell::new(false),
            expires_at: Instant::now() + limits.age_max,
            streams,
            last_used: Cell::new(Instant::now()),
        };
        made.settled().await?;
        Ok(made)
    }

    /// Waits for the upstream's settings: they say how many streams it takes, and that it speaks HTTP/2 at all.
    async fn settled(&self) -> Result<(), SendError> {
        while self.flood_guard.bytes_read() == 0 && !self.has_ended.get() {
            self.state_changed.notified().await;
        }
        match (self.has_ended.get(), self.flood_guard.bytes_read()) {
            (false, _) => Ok(()),
            (true, 0) => Err(SendError::Closed),
            (true, _) => Err(SendError::Framing("the upstream doesn't speak HTTP/2")),
        }
    }

    /// Whether new streams may be begun, now or later.
    pub(super) fn is_open(&self) -> bool {
        // A GOAWAY shows here.
        let ready = self.send.borrow_mut().poll_ready(&mut Context::from_waker(Waker::noop()));
        let is_old = clock::now() >= self.expires_at;
        !self.has_ended.get() && !self.is_retired.get() && !is_old && !matches!(ready, Poll::Ready(Err(_)))
    }

    pub(super) fn has_capacity(&self, has_body: bool) -> bool {
        let streams_max = STREAMS_MAX.min(self.flood_guard.windows.streams_max());
        self.streams.get() < streams_max
            && self.streams.get() < self.send.borrow().current_max_send_streams()
            && (!has_body || self.flood_guard.window() >= WINDOW_BYTES_MIN)
    }

    pub(super) fn is_idle(&self, now: Instant, since: Duration) -> bool {
        self.streams.get() == 0 && now - self.last_used.get() >= since
    }
}

struct EndGuard(Rc<Cell<bool>>, Rc<Notify>);

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.0.set(true);
        self.1.notify_one();
    }
}

async fn drive<IO: AsyncRead + AsyncWrite + Unpin>(
    mut connection: h2::client::Connection<Wire<IO>, Bytes>,
    wire: Wire<IO>,
    flood_guard: Rc<FloodGuard>,
    streams: Rc<Cell<usize>>,
    ended: EndGuard,
    write_timeout: Duration,
) {
    let mut is_settled = false;
    poll_fn(|cx| {
        if let Some((stream, all)) = flood_guard.windows.next_windows(streams.get())
            && connection.set_initial_window_size(stream).is_ok()
        {
            connection.set_target_window_size(all);
        }
        let polled = Pin::new(&mut connection).poll(cx);
        let sent = wire.poll_send(write_timeout, cx);
        // Each of its streams gets the reason from `h2`.
        if polled.is_ready() || flood_guard.flood().is_some() || matches!(sent, Poll::Ready(Err(_))) {
            return Poll::Ready(());
        }
        if !is_settled && flood_guard.bytes_read() > 0 {
            is_settled = true;
            ended.1.notify_one();
        }
        Poll::Pending
    })
    .await;
    drop(ended);
}

/// The right to one stream on a connection.
pub(super) struct StreamPermit(Rc<Connection>);

impl StreamPermit {
    pub(super) fn new(connection: Rc<Connection>) -> Self {
        connection.streams.set(connection.streams.get() + 1);
        Self(connection)
    }

    pub(super) fn send(&self) -> SendRequest<Bytes> {
        self.0.send.borrow().clone()
    }

    /// Bytes that have come on the connection so far.
    pub(super) fn bytes_read(&self) -> u64 {
        self.0.flood_guard.bytes_read()
    }

    pub(super) fn flood_guard(&self) -> Rc<FloodGuard> {
        self.0.flood_guard.clone()
    }

    /// Gives this connection no more streams, because the upstream doesn't answer on it.
    pub(super) fn retire(&self) {
        self.0.is_retired.set(true);
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.0.streams.set(self.0.streams.get() - 1);
        self.0.last_used.set(clock::now());
    }
}
