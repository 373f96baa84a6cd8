//! One connection's stream with its read buffer, body decoder and deadlines.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::chunked::{Decoder, Step};
use crate::outbox::Outbox;
use crate::timer::Timer;
use octelium_http::BodyError;

const SCRATCH_BYTES: usize = 64 * 1024;
/// Two of TCP's largest segments. A power of two would be written with a further packet for its last few bytes.
const LARGE_READ_BYTES: usize = 2 * 65_483;
const LARGE_BUFFERS_MAX: usize = 8;
/// From this many expected bytes on, a read goes into a large buffer instead of being copied out of the scratch.
const DIRECT_READ_BYTES: u64 = 16 * 1024;

thread_local! {
    /// Where reads of unknown size land first, so that a waiting connection needs no buffer of its own.
    static SCRATCH: Cell<Option<Box<[u8]>>> = const { Cell::new(None) };
    /// Where large bodies are read. Transfers share them, so that the one in use stays in the CPU's cache.
    static LARGE_BUFFERS: Cell<Vec<BytesMut>> = const { Cell::new(Vec::new()) };
}

fn with_scratch<T>(read: impl FnOnce(&mut [u8]) -> T) -> T {
    let mut scratch = SCRATCH.take().unwrap_or_else(|| vec![0; SCRATCH_BYTES].into_boxed_slice());
    let result = read(&mut scratch);
    SCRATCH.set(Some(scratch));
    result
}

/// Reads once, and appends what has arrived to `buffer`. `bytes_max` is at most [`SCRATCH_BYTES`].
#[inline]
pub(crate) fn poll_append(
    io: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    bytes_max: usize,
    cx: &mut Context<'_>,
) -> Poll<io::Result<usize>> {
    with_scratch(|scratch| {
        let mut space = ReadBuf::new(&mut scratch[..bytes_max]);
        ready!(Pin::new(io).poll_read(cx, &mut space))?;
        buffer.extend_from_slice(space.filled());
        Poll::Ready(Ok(space.filled().len()))
    })
}

/// Runs `read` with an empty buffer, of which all pieces that were split off before have been dropped.
fn with_large_buffer<T>(read: impl FnOnce(&mut BytesMut) -> T) -> T {
    let mut buffers = LARGE_BUFFERS.take();
    let free = buffers.iter_mut().position(|buffer| buffer.try_reclaim(LARGE_READ_BYTES)).unwrap_or_else(|| {
        buffers.truncate(LARGE_BUFFERS_MAX - 1);
        buffers.insert(0, BytesMut::with_capacity(LARGE_READ_BYTES));
        0
    });
    let result = read(&mut buffers[free]);
    buffers[free].clear();
    LARGE_BUFFERS.set(buffers);
    result
}

pub(crate) struct Wire<IO> {
    pub(crate) io: IO,
    /// Read and not yet parsed.
    pub(crate) buffer: BytesMut,
    /// Decodes the body that is being read.
    pub(crate) decoder: Decoder,
    pub(crate) read_timer: Timer,
    pub(crate) write_timer: Timer,
}

impl<IO: AsyncRead + AsyncWrite + Unpin> Wire<IO> {
    pub(crate) fn new(io: IO) -> Self {
        Self {
            io,
            buffer: BytesMut::new(),
            decoder: Decoder::Done(None),
            read_timer: Timer::default(),
            write_timer: Timer::default(),
        }
    }

    /// Reads once into the buffer; 0 is the end of the stream.
    pub(crate) fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.decoder.expected() >= DIRECT_READ_BYTES && self.buffer.is_empty() {
            return self.poll_fill_large(cx);
        }
        poll_append(&mut self.io, &mut self.buffer, SCRATCH_BYTES, cx)
    }

    #[inline(never)]
    fn poll_fill_large(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // It may be the empty rest of a large buffer.
        self.buffer = BytesMut::new();
        with_large_buffer(|large| {
            let read = ready!(pin!(self.io.read_buf(large)).poll(cx))?;
            // Whoever keeps a piece counts its length, so a small one must not hold the whole buffer.
            self.buffer = if read >= LARGE_READ_BYTES / 2 { large.split() } else { BytesMut::from(&large[..]) };
            Poll::Ready(Ok(read))
        })
    }

    /// Reads once and passes the bytes to `take`, which returns how many it has consumed. The rest goes into the
    /// buffer, which must be empty. 0 is the end of the stream.
    pub(crate) fn poll_fill_via(
        &mut self,
        cx: &mut Context<'_>,
        take: impl FnOnce(&[u8], &mut Context<'_>) -> usize,
    ) -> Poll<io::Result<usize>> {
        debug_assert!(self.buffer.is_empty());
        with_scratch(|scratch| {
            let mut space = ReadBuf::new(scratch);
            ready!(Pin::new(&mut self.io).poll_read(cx, &mut space))?;
            let filled = space.filled();
            if !filled.is_empty() {
                let taken = take(filled, cx);
                if taken < filled.len() {
                    self.buffer = BytesMut::from(&filled[taken..]);
                }
            }
            Poll::Ready(Ok(filled.len()))
        })
    }

    /// The next piece of the body that is being read.
    pub(crate) fn poll_body(
        &mut self,
        cx: &mut Context<'_>,
        idle_timeout: Duration,
    ) -> Poll<Option<Result<Bytes, BodyError>>> {
        loop {
            match self.decoder.step(&mut self.buffer) {
                Ok(Step::Data(data)) => return Poll::Ready(Some(Ok(data))),
                Ok(Step::End) => return Poll::Ready(None),
                Ok(Step::More) => {}
                Err(reason) => return Poll::Ready(Some(Err(BodyError::Framing(reason)))),
            }
            let error = match self.poll_fill(cx) {
                Poll::Ready(Ok(0)) if matches!(self.decoder, Decoder::UntilClose) => {
                    self.decoder = Decoder::Done(None);
                    continue;
                }
                Poll::Ready(Ok(0)) => BodyError::Closed,
                Poll::Ready(Ok(_)) => {
                    self.read_timer.clear();
                    continue;
                }
                Poll::Ready(Err(error)) => BodyError::Io(error.kind()),
                Poll::Pending => {
                    ready!(self.read_timer.poll_after(idle_timeout, cx));
                    BodyError::Timeout
                }
            };
            self.decoder = Decoder::Failed;
            return Poll::Ready(Some(Err(error)));
        }
    }

    /// Writes and flushes all of `out`.
    pub(crate) fn poll_write(
        &mut self,
        out: &mut Outbox,
        cx: &mut Context<'_>,
        timeout: Duration,
    ) -> Poll<io::Result<()>> {
        loop {
            match out.poll_write(&mut self.io, cx) {
                Poll::Ready(Ok(finished)) => {
                    self.write_timer.clear();
                    if finished {
                        return Poll::Ready(Ok(()));
                    }
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    ready!(self.write_timer.poll_after(timeout, cx));
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
            }
        }
    }
}
