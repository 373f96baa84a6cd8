//! The stream that `h2` reads and writes. What is written is buffered and sent once for each turn of the connection,
//! because `h2` flushes after nearly every frame.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use octelium_http1::shared::Timer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::flood_guard::FloodGuard;

/// Up to this many bytes are buffered. A longer write goes out at once, together with them.
const GATHERED_BYTES_MAX: usize = 32 << 10;

/// A handle; clones are the same stream.
pub(crate) struct Wire<IO>(Rc<Inner<IO>>);

struct Inner<IO> {
    flood_guard: Rc<FloodGuard>,
    state: RefCell<State<IO>>,
}

struct State<IO> {
    io: IO,
    out: BytesMut,
    /// Bytes that were buffered last. The next buffer begins with room for as many, so that it seldom has to grow.
    batch_bytes: usize,
    /// Bytes that the stream has taken so far, and how many these were at the last look at the timer.
    sent: u64,
    seen: u64,
    write_timer: Timer,
    /// Whether the last write of `h2` has to wait.
    is_full: bool,
    is_shut: bool,
}

impl<IO> Clone for Wire<IO> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Wire<IO> {
    pub(crate) fn new(io: IO, flood_guard: Rc<FloodGuard>) -> Self {
        let state = RefCell::new(State {
            io,
            out: BytesMut::new(),
            batch_bytes: 0,
            sent: 0,
            seen: 0,
            write_timer: Timer::default(),
            is_full: false,
            is_shut: false,
        });
        Self(Rc::new(Inner { flood_guard, state }))
    }

    /// Sends what was buffered. Ready when nothing is left, here or in `h2`; fails with `TimedOut` if nothing could be
    /// sent for `timeout`.
    pub(crate) fn poll_send(&self, timeout: Duration, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.state.borrow_mut();
        let sent = match state.poll_send(cx) {
            Poll::Ready(Ok(())) if state.is_full => Poll::Pending,
            sent => sent,
        };
        // `h2` may have sent something itself since the last call.
        if std::mem::replace(&mut state.seen, state.sent) != state.sent {
            state.write_timer.clear();
        }
        match sent {
            Poll::Pending => {
                ready!(state.write_timer.poll_after(timeout, cx));
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
            sent => {
                state.write_timer.clear();
                sent
            }
        }
    }

    /// Reads and drops bytes; 0 is the end of the stream.
    pub(crate) fn poll_discard(&self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut discarded = [0; 4096];
        let mut discarded = ReadBuf::new(&mut discarded);
        let state = &mut *self.0.state.borrow_mut();
        ready!(Pin::new(&mut state.io).poll_read(cx, &mut discarded))?;
        Poll::Ready(Ok(discarded.filled().len()))
    }
}

impl<IO: AsyncWrite + Unpin> State<IO> {
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.out.is_empty() {
            let sent = ready!(Pin::new(&mut self.io).poll_write(cx, &self.out))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += sent as u64;
            self.out.advance(sent);
        }
        // A waiting connection holds no buffer.
        self.out = BytesMut::new();
        Pin::new(&mut self.io).poll_flush(cx)
    }

    /// Buffers `bufs`, or sends them together with what was buffered.
    fn poll_write(&mut self, bufs: &[IoSlice<'_>], cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let length: usize = bufs.iter().map(|buf| buf.len()).sum();
        if self.out.len() + length <= GATHERED_BYTES_MAX {
            if self.out.capacity() == 0 {
                self.out.reserve(length.max(self.batch_bytes).max(1024));
            }
            for buf in bufs {
                self.out.extend_from_slice(buf);
            }
            self.batch_bytes = self.out.len();
            return Poll::Ready(Ok(length));
        }
        loop {
            let mut all = Slices::new();
            all.push(&self.out);
            bufs.iter().for_each(|buf| all.push(buf));
            let sent = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, all.get()))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += sent as u64;
            let gathered = self.out.len();
            if sent > gathered {
                self.out.clear();
                return Poll::Ready(Ok(sent - gathered));
            }
            self.out.advance(sent);
        }
    }
}

/// A few slices without an allocation: `h2` writes a frame's head and its payload. Slices that don't fit are written
/// later.
struct Slices<'a> {
    slices: [IoSlice<'a>; 8],
    count: usize,
}

impl<'a> Slices<'a> {
    fn new() -> Self {
        Self { slices: [IoSlice::new(&[]); 8], count: 0 }
    }

    fn push(&mut self, bytes: &'a [u8]) {
        if let Some(slice) = self.slices.get_mut(self.count) {
            *slice = IoSlice::new(bytes);
            self.count += 1;
        }
    }

    fn get(&self) -> &[IoSlice<'a>] {
        &self.slices[..self.count]
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for Wire<IO> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Inner { flood_guard, state } = &*self.0;
        if flood_guard.flood().is_some() {
            return Poll::Pending; // the server is about to close
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut state.borrow_mut().io).poll_read(cx, buf))?;
        if flood_guard.check_incoming(&buf.filled()[before..]).is_err() {
            buf.set_filled(before);
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Wire<IO> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Inner { flood_guard, state } = &*self.0;
        let written = {
            let state = &mut *state.borrow_mut();
            let written = state.poll_write(bufs, cx);
            state.is_full = written.is_pending();
            ready!(written)?
        };
        let mut left = written;
        for buf in bufs {
            let of_this = left.min(buf.len());
            flood_guard.record_outgoing(&buf[..of_this]);
            left -= of_this;
        }
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does nothing: [`Wire::poll_send`] flushes.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.state.borrow_mut();
        if !state.is_shut {
            ready!(state.poll_send(cx))?;
            ready!(Pin::new(&mut state.io).poll_shutdown(cx))?;
            state.is_shut = true;
        }
        Poll::Ready(Ok(()))
    }
}
