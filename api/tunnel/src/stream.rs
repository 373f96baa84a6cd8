//! A TCP connection inside a tunnel, as a stream of tokio.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    net::SocketAddrV4,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    sync::watch,
    task::coop,
};

use crate::{
    Tunnel,
    stack::{Key, Stack},
};

/// The first and the largest buffer of [`splice`], for each direction.
const SPLICE_BYTES: (usize, usize) = (4 << 10, 64 << 10);

/// A connection inside a tunnel. If the tunnel ends before the stream, reads and writes fail: that never looks like
/// the stream's end.
pub struct Stream {
    pub(crate) tunnel: Tunnel,
    pub(crate) key: Key,
}

impl Stream {
    /// The address of this side.
    pub fn local(&self) -> SocketAddrV4 {
        self.key.local
    }

    /// Turns true when its tunnel is about to end.
    pub fn draining(&self) -> watch::Receiver<bool> {
        self.tunnel.0.is_draining.subscribe()
    }

    /// Ends the connection with a reset.
    pub fn abort(self) {
        self.tunnel.with_stack(|stack| stack.abort(self.key));
    }

    pub(crate) async fn opened(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll(cx, Stack::poll_open)).await
    }

    /// Takes part in tokio's budget, as a socket does: a stream that is always ready mustn't hold its thread.
    fn poll<T>(&self, cx: &mut Context<'_>, work: impl FnOnce(&mut Stack, Key, &Context<'_>) -> Poll<T>) -> Poll<T> {
        let budget = ready!(coop::poll_proceed(cx));
        let result = ready!(self.tunnel.with_stack(|stack| work(stack, self.key, cx)));
        budget.made_progress();
        Poll::Ready(result)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.tunnel.with_stack(|stack| stack.release(self.key));
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, |stack, key, cx| stack.poll_read(key, cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(cx, |stack, key, cx| stack.poll_write(key, cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, Stack::poll_shutdown)
    }
}

/// Copies bytes both ways until both directions have ended.
///
/// # Errors
/// If either side fails. `stream` is reset then, so that its other end can't take a part for the whole.
pub async fn splice(stream: Stream, other: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    splice_holding(stream, other, ()).await
}

/// The same. `held` is dropped once all that `stream` has brought is written to `other`.
///
/// # Errors
/// As [`splice`].
pub async fn splice_holding(
    mut stream: Stream,
    other: &mut (impl AsyncRead + AsyncWrite + Unpin),
    held: impl Sized,
) -> io::Result<()> {
    let (from_stream, to_stream) = tokio::io::split(&mut stream);
    let (from_other, to_other) = tokio::io::split(other);
    let delivering = async {
        let _held = held;
        copy(from_stream, to_other).await
    };
    let copied = tokio::try_join!(delivering, copy(from_other, to_stream));
    if copied.is_err() {
        stream.abort();
    }
    copied.map(drop)
}

/// Copies one direction. The buffer grows only for a connection that fills it.
async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(SPLICE_BYTES.0);
    while from.read_buf(&mut buffer).await? > 0 {
        to.write_all(&buffer).await?;
        to.flush().await?;
        let wanted = (4 * buffer.len()).min(SPLICE_BYTES.1);
        buffer.clear();
        buffer.reserve_exact(wanted);
    }
    to.shutdown().await
}
