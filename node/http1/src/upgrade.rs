//! An upgraded connection, after a 101: bytes are copied both ways until both sides have closed.

mod frames;
pub(crate) mod takeover;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use octelium_http::{Observe, TimeLimit, Upgrade};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::client::Stream;
use crate::fair_share::FairShare;
use crate::timer::Timer;
use crate::wire::Wire;
use frames::{Frames, GOING_AWAY};

/// How long a node that stops waits for the end of the current frame, and for the client's Close frame.
const CLOSE_WITHIN: Duration = Duration::from_millis(500);

/// The upstream's side of an upgraded connection.
pub(crate) struct UpgradedStream {
    pub(crate) wire: Wire<Box<dyn Stream>>,
    observer: Option<Box<dyn Observe>>,
    /// The configuration's limit, which replaces [`TunnelTimeouts::idle_timeout`].
    idle: Option<TimeLimit>,
}

/// How long an upgraded connection may make no progress.
#[derive(Debug, Clone, Copy)]
pub struct TunnelTimeouts {
    /// Without a byte in either direction.
    pub idle_timeout: Duration,
    /// The same once one side has closed.
    pub(crate) half_closed_timeout: Duration,
    /// For a write without progress, while nothing moves in the other direction either.
    pub write_timeout: Duration,
}

impl UpgradedStream {
    pub(crate) fn new(wire: Wire<Box<dyn Stream>>, idle: Option<TimeLimit>) -> Self {
        Self { wire, observer: None, idle }
    }
}

impl Upgrade for UpgradedStream {
    fn observe(&mut self, observer: Box<dyn Observe>) {
        self.observer = Some(observer);
    }
}

/// Copies bytes between the client and the upstream of an upgraded connection.
pub(crate) struct Tunnel {
    upgrade: UpgradedStream,
    timeouts: TunnelTimeouts,
    down: Direction,
    up: Direction,
    closing: Timer,
}

impl Tunnel {
    /// Each call of [`poll`](Self::poll) must get the same `client`.
    pub(crate) fn new<IO>(
        client: &mut Wire<IO>,
        mut upgrade: UpgradedStream,
        timeouts: TunnelTimeouts,
        is_websocket: bool,
    ) -> Self {
        client.read_timer.clear();
        client.write_timer.clear();
        upgrade.wire.read_timer.clear();
        let down = Direction { frames: is_websocket.then(Frames::default), ..Direction::default() };
        Self { upgrade, timeouts, down, up: Direction::default(), closing: Timer::default() }
    }

    /// Copies bytes until both sides have closed, one fails, or nothing has moved for too long. True if both sides were
    /// read until they closed.
    pub(crate) fn poll<IO>(&mut self, client: &mut Wire<IO>, cx: &mut Context<'_>) -> Poll<io::Result<bool>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let Self { upgrade: UpgradedStream { wire: upstream, observer, idle }, timeouts, down, up, closing } = self;
        if let Some(observer) = observer.as_mut()
            && observer.is_withdrawn(cx)
        {
            if !observer.is_going_away() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            down.is_going_away = true;
        }
        let to_upstream = up.poll(client, upstream, cx)?;
        let to_client = down.poll(upstream, client, cx)?;
        if to_upstream + to_client > 0 {
            client.read_timer.clear();
            client.write_timer.clear();
            upstream.read_timer.clear();
            if let Some(observer) = observer {
                observer.moved(to_client, to_upstream);
            }
        }
        if up.is_closed && down.is_closed {
            let is_clean = !(up.has_failed || down.has_failed);
            if let Some(observer) = observer.as_mut().filter(|_| is_clean && !down.is_going_away) {
                observer.closed();
            }
            return Poll::Ready(Ok(is_clean));
        }
        if down.is_going_away && closing.poll_after(CLOSE_WITHIN, cx).is_ready() {
            return Poll::Ready(Ok(false));
        }
        let mut is_late =
            client.read_timer.poll_after(idle.map_or(timeouts.idle_timeout, TimeLimit::time), cx).is_ready();
        if let (true, Some(limit), Some(observer)) = (is_late, *idle, observer) {
            observer.timed_out(limit);
        }
        if up.has_ended || down.has_ended {
            is_late |= upstream.read_timer.poll_after(timeouts.half_closed_timeout, cx).is_ready();
        }
        if up.is_stalled || down.is_stalled {
            is_late |= client.write_timer.poll_after(timeouts.write_timeout, cx).is_ready();
        } else {
            client.write_timer.clear();
        }
        if is_late { Poll::Ready(Err(io::Error::from(io::ErrorKind::TimedOut))) } else { Poll::Pending }
    }
}

/// One direction of copying, from a source to a target.
#[derive(Default)]
struct Direction {
    /// The source has closed.
    has_ended: bool,
    /// The target was closed in turn.
    is_closed: bool,
    /// Bytes wait for the target to take them, here or in its TLS layer.
    is_stalled: bool,
    /// The target hasn't flushed all bytes that it took.
    is_unflushed: bool,
    /// The target takes nothing any more. What it sent before is still copied in the other direction.
    has_failed: bool,
    share: FairShare,
    /// Follows what a WebSocket's client has been sent, until our own Close frame.
    frames: Option<Frames>,
    /// The current frame is the source's last one.
    is_going_away: bool,
}

impl Direction {
    /// Copies what is available and returns the number of bytes. An error ends both directions, unless it only says
    /// that the target has disconnected.
    fn poll<A, B>(&mut self, from: &mut Wire<A>, to: &mut Wire<B>, cx: &mut Context<'_>) -> io::Result<u64>
    where
        A: AsyncRead + AsyncWrite + Unpin,
        B: AsyncRead + AsyncWrite + Unpin,
    {
        let mut moved = 0;
        while !self.is_closed && self.share.poll_ready(cx).is_ready() {
            match self.copy_some(from, to, cx) {
                Poll::Ready(Ok(bytes)) => {
                    self.share.consume(usize::try_from(bytes).unwrap_or(usize::MAX));
                    moved += bytes;
                }
                Poll::Ready(Err(CopyError::Write(error))) if is_disconnect(&error) => {
                    (self.has_ended, self.is_closed, self.has_failed, self.is_unflushed) = (true, true, true, false);
                    from.buffer = bytes::BytesMut::new();
                }
                Poll::Ready(Err(CopyError::Write(error) | CopyError::Read(error))) => return Err(error),
                Poll::Pending => break,
            }
        }
        self.is_stalled = !from.buffer.is_empty() || self.is_unflushed;
        Ok(moved)
    }

    fn copy_some<A, B>(
        &mut self,
        from: &mut Wire<A>,
        to: &mut Wire<B>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<u64, CopyError>>
    where
        A: AsyncRead + AsyncWrite + Unpin,
        B: AsyncRead + AsyncWrite + Unpin,
    {
        if let Some(frames) = self.frames.take_if(|frames| self.is_going_away && frames.pending() == 0) {
            from.buffer.clear();
            if !frames.has_close && !self.has_ended {
                // The client echoes it, which tells the upstream.
                from.buffer.extend_from_slice(GOING_AWAY);
            }
            self.has_ended = true;
        }
        let bytes_max = self.frames.as_ref().filter(|_| self.is_going_away).map_or(usize::MAX, Frames::pending);
        if !from.buffer.is_empty() {
            let bytes = ready!(self.write(&mut to.io, &from.buffer, bytes_max, cx)).map_err(CopyError::Write)?;
            if bytes == 0 {
                return Poll::Ready(Err(CopyError::Write(io::ErrorKind::WriteZero.into())));
            }
            from.buffer.advance(bytes);
            if from.buffer.is_empty() {
                // A quiet connection holds no buffer.
                from.buffer = bytes::BytesMut::new();
            }
            return Poll::Ready(Ok(bytes as u64));
        }
        self.is_unflushed = true;
        ready!(Pin::new(&mut to.io).poll_flush(cx)).map_err(CopyError::Write)?;
        self.is_unflushed = false;
        if self.has_ended {
            ready!(Pin::new(&mut to.io).poll_shutdown(cx)).map_err(CopyError::Write)?;
            self.is_closed = true;
            return Poll::Ready(Ok(0));
        }
        let io = &mut to.io;
        let mut wrote = Ok(0);
        let read = ready!(from.poll_fill_via(cx, |bytes, cx| match self.write(io, bytes, bytes_max, cx) {
            Poll::Ready(Ok(written)) => {
                wrote = Ok(written as u64);
                written
            }
            Poll::Ready(Err(error)) => {
                wrote = Err(error);
                bytes.len()
            }
            Poll::Pending => 0,
        }))
        .map_err(CopyError::Read)?;
        self.has_ended = read == 0;
        Poll::Ready(wrote.map_err(CopyError::Write))
    }

    fn write<B: AsyncWrite + Unpin>(
        &mut self,
        to: &mut B,
        bytes: &[u8],
        bytes_max: usize,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(to).poll_write(cx, &bytes[..bytes.len().min(bytes_max)]))?;
        if let Some(frames) = &mut self.frames {
            frames.advance(&bytes[..written]);
        }
        Poll::Ready(Ok(written))
    }
}

/// The side on which copying failed.
enum CopyError {
    Read(io::Error),
    Write(io::Error),
}

fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected)
}
