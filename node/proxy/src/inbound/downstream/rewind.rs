//! Reads the first bytes of a connection, which decide who reads it, and gives them back to that reader.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes, BytesMut};
use octelium_http2::PREFACE;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// How many bytes are read ahead at once: enough for most first requests.
const FIRST_BYTES: usize = 2048;

/// A stream of which some bytes were read ahead. They are read again.
pub struct Rewind<IO> {
    prefix: Bytes,
    io: IO,
}

impl<IO: AsyncRead + Unpin> Rewind<IO> {
    /// A stream of which nothing was read yet.
    pub fn new(io: IO) -> Self {
        Self { prefix: Bytes::new(), io }
    }

    /// The same bytes over what `wrap` makes of the stream.
    pub fn map<T>(self, wrap: impl FnOnce(IO) -> T) -> Rewind<T> {
        Rewind { prefix: self.prefix, io: wrap(self.io) }
    }

    /// The stream itself.
    pub fn get_ref(&self) -> &IO {
        &self.io
    }

    /// Reads into `seen` once, however little there is. Returns the number of bytes; 0 is the end.
    ///
    /// # Errors
    /// If reading fails.
    pub async fn read_ahead(&mut self, seen: &mut BytesMut) -> io::Result<usize> {
        // The buffer is on the stack of one poll: a connection that waits holds no memory for it.
        poll_fn(|cx| {
            let mut room = [MaybeUninit::uninit(); FIRST_BYTES];
            let mut room = ReadBuf::uninit(&mut room);
            ready!(Pin::new(&mut *self).poll_read(cx, &mut room))?;
            seen.extend_from_slice(room.filled());
            Poll::Ready(Ok(room.filled().len()))
        })
        .await
    }

    /// Gives back bytes that were read ahead and aren't used up.
    pub fn rewind(&mut self, seen: BytesMut) {
        debug_assert!(self.prefix.is_empty(), "what was put back before is looked at first");
        self.prefix = seen.freeze();
    }

    /// Whether `seen` and what follows are HTTP/2; reads on while it could be.
    ///
    /// # Errors
    /// If reading fails.
    pub async fn begins_http2(&mut self, seen: &mut BytesMut) -> io::Result<bool> {
        loop {
            let length = seen.len().min(PREFACE.len());
            if seen[..length] != PREFACE[..length] {
                return Ok(false);
            }
            if length == PREFACE.len() {
                return Ok(true);
            }
            if self.read_ahead(seen).await? == 0 {
                return Ok(false);
            }
        }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for Rewind<IO> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.prefix.is_empty() {
            return Pin::new(&mut self.io).poll_read(cx, buf);
        }
        let length = self.prefix.len().min(buf.remaining());
        buf.put_slice(&self.prefix[..length]);
        self.prefix.advance(length);
        if self.prefix.is_empty() {
            self.prefix = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for Rewind<IO> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn the_preface_is_told_apart_however_it_arrives_and_nothing_is_lost() {
        let cases: [(&[u8], bool); 6] = [
            (b"GET / HTTP/1.1\r\n\r\n", false),
            (b"P", false),
            (b"POST / HTTP/1.1\r\n\r\n", false),
            (b"PRI / HTTP/1.1\r\n\r\n", false),
            (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", true),
            (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", true),
        ];
        for (bytes, expected) in cases {
            for piece in [1, 5, 1000] {
                let (mut near, far) = duplex(64);
                let write = async {
                    for piece in bytes.chunks(piece) {
                        near.write_all(piece).await.unwrap();
                        tokio::task::yield_now().await;
                    }
                    drop(near);
                };
                let read = async {
                    let mut io = Rewind::new(far);
                    let mut seen = BytesMut::new();
                    io.read_ahead(&mut seen).await.unwrap();
                    let found = io.begins_http2(&mut seen).await.unwrap();
                    io.rewind(seen);
                    let mut all = Vec::new();
                    io.read_to_end(&mut all).await.unwrap();
                    (found, all)
                };
                let ((), found) = tokio::join!(write, read);
                assert_eq!(found, (expected, bytes.to_vec()));
            }
        }
    }
}
