//! Moves bytes between a connection's state and its socket.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use octelium_http1::shared::Timer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop;

use crate::connection::{SEND_BUDGET_BYTES, Shared};
use crate::error::{Aborted, ConnectionError};

/// The longest write timeout while the node ends large transfers.
const SHEDDING_WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// What one turn reads before other connections are served.
const TURN_BYTES_MAX: usize = 128 << 10;
/// Nothing is read while the outbox holds this much: what a peer sends may have to be answered.
const OUTBOX_BYTES_MAX: usize = 4 * SEND_BUDGET_BYTES;
/// What is read and dropped after the end.
const LINGER_BYTES_MAX: usize = 256 << 10;
const READ_BYTES: usize = 64 << 10;

thread_local! {
    /// Where reads land, so that a waiting connection needs no buffer of its own. HTTP/1.1 has another one, as handlers
    /// use it while this one holds frames.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

fn with_scratch<T>(read: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut buffer = READ_BUFFER.take();
    buffer.resize(READ_BYTES, 0);
    let result = read(&mut buffer);
    READ_BUFFER.set(buffer);
    result
}

/// Polls the socket even if the streams have used up the task's budget: resets and responses must not wait for that.
fn unbudgeted<T>(cx: &mut Context<'_>, poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
    pin!(coop::unconstrained(poll_fn(poll))).poll(cx)
}

/// Why nothing more can be read.
pub(crate) enum ReadEnd {
    Closed,
    Io(io::Error),
    Peer(ConnectionError),
}

pub(crate) struct Wire<IO> {
    io: IO,
    pub(crate) connection: Rc<Shared>,
    write_timer: Timer,
    write_timeout: Duration,
    is_unflushed: bool,
    is_read_paused: bool,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Wire<IO> {
    pub(crate) fn new(io: IO, connection: Rc<Shared>, write_timeout: Duration) -> Self {
        Self {
            io,
            connection,
            write_timer: Timer::default(),
            write_timeout,
            is_unflushed: false,
            is_read_paused: false,
        }
    }

    /// Handles the frames that have arrived, and calls `received` after each batch of them. Ready at the connection's end.
    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>, mut received: impl FnMut()) -> Poll<ReadEnd> {
        with_scratch(|scratch| {
            let mut read = 0;
            while read < TURN_BYTES_MAX {
                self.is_read_paused = self.connection.borrow().outbox.held() >= OUTBOX_BYTES_MAX;
                if self.is_read_paused {
                    return Poll::Pending;
                }
                let mut space = ReadBuf::new(scratch);
                let mut bytes = match ready!(unbudgeted(cx, |cx| Pin::new(&mut self.io).poll_read(cx, &mut space))) {
                    Ok(()) if space.filled().is_empty() => return Poll::Ready(ReadEnd::Closed),
                    Ok(()) => space.filled(),
                    Err(error) => return Poll::Ready(ReadEnd::Io(error)),
                };
                read += bytes.len();
                self.connection.borrow_mut().peer.bytes_read += bytes.len() as u64;
                while !bytes.is_empty() {
                    let mut connection = self.connection.borrow_mut();
                    if let Err(error) = connection.receive(&mut bytes) {
                        return Poll::Ready(ReadEnd::Peer(error));
                    }
                    connection.wake_blocked();
                    drop(connection);
                    received();
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    /// Writes the outbox, and ends the turn. Ready when nothing is left; fails with `TimedOut` if nothing could be written
    /// for the write timeout.
    pub(crate) fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.borrow_mut().outbox.end_turn(cx);
        let written = unbudgeted(cx, |cx| self.poll_flush(cx));
        let connection = &mut *self.connection.borrow_mut();
        connection.wake_blocked();
        if self.is_read_paused && connection.outbox.held() < OUTBOX_BYTES_MAX {
            cx.waker().wake_by_ref();
        }
        if written.is_pending() {
            let most = if connection.is_shedding() { SHEDDING_WRITE_TIMEOUT } else { Duration::MAX };
            ready!(self.write_timer.poll_after(self.write_timeout.min(most), cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.write_timer.clear();
        written
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outbox = &mut self.connection.borrow_mut().outbox;
        while !outbox.unwritten().is_empty() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, outbox.unwritten()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => outbox.advance(written),
            }
            self.write_timer.clear();
            self.is_unflushed = true;
        }
        if self.is_unflushed {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
            self.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Writes the last frames, closes the sending side, and waits for the peer to close, all within `patience`.
    ///
    /// Closing a socket while bytes of the peer are unread or still arriving makes TCP reset the connection. The peer would
    /// lose what it hasn't read: the reason for the end, or the end of a download.
    pub(crate) async fn close(&mut self, patience: Duration) {
        let (mut is_shut, mut budget, mut waiting) = (false, LINGER_BYTES_MAX, Timer::default());
        poll_fn(|cx| {
            if !is_shut {
                match self.poll_shutdown(cx) {
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    shut => is_shut = shut.is_ready(),
                }
            }
            with_scratch(|scratch| {
                loop {
                    let mut space = ReadBuf::new(scratch);
                    match (Pin::new(&mut self.io).poll_read(cx, &mut space), space.filled().len()) {
                        (Poll::Ready(Ok(())), read @ 1..) if read < budget => budget -= read,
                        (Poll::Ready(_), _) => return Poll::Ready(()),
                        (Poll::Pending, _) => return waiting.poll_after(patience, cx),
                    }
                }
            })
        })
        .await;
    }

    fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(cx))?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl<IO> Drop for Wire<IO> {
    /// Streams may outlive a task that was cancelled.
    fn drop(&mut self) {
        self.connection.borrow_mut().end(Aborted::Io(io::ErrorKind::ConnectionAborted));
    }
}
