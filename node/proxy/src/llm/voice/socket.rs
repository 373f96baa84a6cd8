//! One WebSocket of a conversation: reads and writes whole messages, in bounded memory.
//!
//! tungstenite allocates the length that a frame declares, and never shrinks a buffer. So it gets only frames that have
//! arrived whole and are counted, and its state lasts for one message. Between messages, a socket holds no buffer.

use std::{
    future::poll_fn,
    io::{self, Cursor},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use octelium_http1::{Switched, clock, fair_share::FairShare};
use octelium_plugins::Reservation;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    time::Instant,
};
use tungstenite::protocol::{
    CloseFrame, Role, WebSocketConfig, WebSocketContext,
    frame::{
        Frame, FrameHeader,
        coding::{Data, OpCode},
    },
};

use crate::inbound::body::Reserver;

/// Larger messages count against the memory for bodies. Ordinary audio doesn't, so a full pool doesn't end it.
const UNCOUNTED_BYTES_MAX: usize = 64 << 10;
/// A message is in memory beside its frame, first the one that is read and then the one that is written.
const COPIES: usize = 2;
/// tungstenite zeroes this much before each read.
const DECODER_BYTES: usize = 4096;
/// What a frame takes of the fair share beside its bytes, so that empty ones can't hold up the worker.
const FRAME_COST_BYTES: usize = 256;
/// RFC 6455 §5.5.
pub(super) const CONTROL_BYTES_MAX: usize = 125;
/// The time from a message's first byte to its last.
const MESSAGE_WITHIN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Caller,
    Provider,
}

pub(super) struct Message {
    pub kind: Data,
    pub payload: Bytes,
}

impl Message {
    pub fn text(payload: impl Into<Bytes>) -> Self {
        Self { kind: Data::Text, payload: payload.into() }
    }
}

/// Why a socket has no further message. Each text continues "the caller" or "the provider".
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("closed the WebSocket")]
    Closed(Option<CloseFrame>),
    #[error("disconnected without closing the WebSocket")]
    Disconnected,
    #[error("sent an invalid frame ({0})")]
    Frame(String),
    #[error("sent text that isn't UTF-8")]
    Utf8,
    #[error("sent a message of more than {0} bytes")]
    TooLarge(usize),
    #[error("sent a large message for which the gateway has no memory now")]
    Full,
    #[error("didn't finish a message within {} seconds", MESSAGE_WITHIN.as_secs())]
    Unfinished,
    #[error("didn't read a message within writeTimeout")]
    Stalled,
}

impl From<tungstenite::Error> for Error {
    fn from(error: tungstenite::Error) -> Self {
        match error {
            // Its text may quote the message.
            tungstenite::Error::Utf8(_) => Self::Utf8,
            tungstenite::Error::Protocol(error) => Self::Frame(error.to_string()),
            error => Self::Frame(error.to_string()),
        }
    }
}

pub(super) struct Socket {
    pub side: Side,
    stream: Switched,
    message_bytes_max: usize,
    reserver: Reserver,
    /// Covers a large message until the next one is asked for.
    reservation: Option<Box<dyn Reservation>>,
    share: FairShare,
    /// Holds the fragments of an unfinished message.
    decoder: Option<Box<WebSocketContext>>,
    fragment_bytes: usize,
    unfinished_since: Option<Instant>,
    has_ended: bool,
    unwritten: BytesMut,
    is_flushed: bool,
    /// Only the latest ping needs an answer (RFC 6455 §5.5.3), so pongs can't pile up.
    ping: Option<Bytes>,
    stalled_since: Option<Instant>,
    /// False after our Close, or a failed write.
    is_writable: bool,
    pub read_bytes: u64,
    pub written_bytes: u64,
}

impl Socket {
    pub fn new(side: Side, stream: Switched, message_bytes_max: usize, reserver: Reserver) -> Self {
        Self {
            side,
            read_bytes: stream.buffered.len() as u64,
            written_bytes: 0,
            stream,
            message_bytes_max,
            reserver,
            reservation: None,
            share: FairShare::default(),
            decoder: None,
            fragment_bytes: 0,
            unfinished_since: None,
            has_ended: false,
            unwritten: BytesMut::new(),
            is_flushed: true,
            ping: None,
            stalled_since: None,
            is_writable: true,
        }
    }

    /// The next message, while what is queued is written.
    pub async fn next(&mut self) -> Result<Message, Error> {
        poll_fn(|cx| {
            self.flush(cx);
            self.poll_message(cx)
        })
        .await
    }

    /// The next message. The one before must have left memory. Pings are answered on the way.
    pub fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<Message, Error>> {
        if self.has_ended {
            return Poll::Ready(Err(Error::Disconnected));
        }
        let Poll::Ready(read) = self.poll_frames(cx) else {
            let is_unfinished = self.decoder.is_some() || !self.stream.buffered.is_empty();
            self.unfinished_since = is_unfinished.then(|| self.unfinished_since.unwrap_or_else(clock::now));
            return Poll::Pending;
        };
        self.unfinished_since = None;
        self.has_ended = read.is_err();
        Poll::Ready(read)
    }

    fn poll_frames(&mut self, cx: &mut Context<'_>) -> Poll<Result<Message, Error>> {
        loop {
            ready!(self.share.poll_ready(cx));
            let size = self.next_size()?;
            let arrived = size.map_or(0, |size| size.whole.min(self.stream.buffered.len()));
            self.reserve(self.fragment_bytes + arrived)?;

            let Some(size) = size.filter(|size| size.whole == arrived) else {
                let Ok(read @ 1..) = ready!(self.stream.poll_fill(cx)) else {
                    return Poll::Ready(Err(Error::Disconnected));
                };
                self.share.consume(read);
                self.read_bytes += read as u64;
                continue;
            };
            self.share.consume(FRAME_COST_BYTES);
            match self.decode(size)? {
                Some(tungstenite::Message::Text(text)) => return Poll::Ready(Ok(Message::text(text))),
                Some(tungstenite::Message::Binary(payload)) => {
                    return Poll::Ready(Ok(Message { kind: Data::Binary, payload }));
                }
                Some(tungstenite::Message::Close(frame)) => return Poll::Ready(Err(Error::Closed(frame))),
                Some(tungstenite::Message::Ping(payload)) => {
                    // A copy, because the payload may share the buffer of a large fragment.
                    self.ping = Some(Bytes::copy_from_slice(&payload));
                    self.flush(cx);
                }
                _ => {}
            }
        }
    }

    /// The size of the next frame, once its header has arrived.
    fn next_size(&self) -> Result<Option<FrameSize>, Error> {
        let mut cursor = Cursor::new(&self.stream.buffered[..]);
        let Some((header, length)) = FrameHeader::parse(&mut cursor)? else { return Ok(None) };

        let payload = usize::try_from(length).unwrap_or(usize::MAX);
        match header.opcode {
            OpCode::Control(_) if payload > CONTROL_BYTES_MAX => Err(Error::Frame("control frame too long".into())),
            OpCode::Data(_) if payload > self.message_bytes_max - self.fragment_bytes => {
                Err(Error::TooLarge(self.message_bytes_max))
            }
            _ => Ok(Some(FrameSize { payload, whole: cursor.position() as usize + payload })),
        }
    }

    fn reserve(&mut self, message_bytes: usize) -> Result<(), Error> {
        if message_bytes <= UNCOUNTED_BYTES_MAX {
            self.reservation = None;
            return Ok(());
        }
        let reservation = self.reservation.get_or_insert_with(|| match self.side {
            Side::Caller => self.reserver.reserve(),
            Side::Provider => self.reserver.reserve_answer(),
        });
        if reservation.resize(COPIES * message_bytes) { Ok(()) } else { Err(Error::Full) }
    }

    /// Consumes a frame that has arrived whole. `None`: more fragments follow.
    fn decode(&mut self, size: FrameSize) -> Result<Option<tungstenite::Message>, Error> {
        let is_within_message = self.decoder.is_some();
        let decoder = self.decoder.get_or_insert_with(|| {
            let role = if self.side == Side::Caller { Role::Server } else { Role::Client };
            let config = WebSocketConfig::default().read_buffer_size(DECODER_BYTES).max_frame_size(None);
            Box::new(WebSocketContext::new(role, Some(config)))
        });
        let buffered = &mut self.stream.buffered;
        let decoded = decoder.read(&mut OneFrame(&buffered[..size.whole]));

        buffered.advance(size.whole);
        if buffered.len() < size.whole {
            // Frees the frame's memory.
            *buffered = BytesMut::from(&buffered[..]);
        }

        if matches!(decoded, Err(tungstenite::Error::Io(_))) {
            self.fragment_bytes += size.payload;
            return Ok(None);
        }
        let message = decoded?;
        if !is_within_message || message.is_text() || message.is_binary() {
            self.decoder = None;
            self.fragment_bytes = 0;
        }
        Ok(Some(message))
    }

    /// Queues a message for [`flush`](Self::flush).
    pub fn send(&mut self, message: Message) {
        self.queue(Frame::message(message.payload, OpCode::Data(message.kind), true));
    }

    /// Queues the last frame.
    pub fn close(&mut self, frame: Option<CloseFrame>) {
        self.queue(Frame::close(frame));
        self.is_writable = false;
    }

    fn queue(&mut self, mut frame: Frame) {
        if !self.is_writable {
            return;
        }
        frame.header_mut().mask = (self.side == Side::Provider).then(rand::random);
        self.unwritten.reserve(frame.len());
        frame.format(&mut (&mut self.unwritten).writer()).expect("writing to memory can't fail");
        self.is_flushed = false;
    }

    /// Writes what is queued, and returns whether nothing is left. Otherwise the task is woken.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> bool {
        loop {
            if !self.is_flushed {
                let Poll::Ready(written) = self.poll_write(cx) else {
                    self.stalled_since.get_or_insert_with(clock::now);
                    return false;
                };
                // Reading reports the end, after the last messages, which may say why the peer has left.
                self.is_writable &= written.is_ok();
                self.unwritten = BytesMut::new();
                self.is_flushed = true;
                self.stalled_since = None;
            }
            let Some(payload) = self.ping.take() else { return true };
            self.queue(Frame::pong(payload));
        }
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            let written = ready!(Pin::new(&mut self.stream.io).poll_write(cx, &self.unwritten))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.unwritten.advance(written);
            self.written_bytes += written as u64;
        }
        Pin::new(&mut self.stream.io).poll_flush(cx)
    }

    /// Writes what is queued, and ends this direction of the connection.
    pub async fn shut_down(&mut self) {
        poll_fn(|cx| if self.flush(cx) { Poll::Ready(()) } else { Poll::Pending }).await;
        self.stream.io.shutdown().await.ok();
    }

    /// Fails if a message has been on its way for too long, in either direction. Progress within it doesn't count,
    /// or a slow peer could hold its memory for ever.
    pub fn check_progress(&self, write_timeout: Duration) -> Result<(), Error> {
        if self.stalled_since.is_some_and(|since| since.elapsed() >= write_timeout) {
            return Err(Error::Stalled);
        }
        if self.unfinished_since.is_some_and(|since| since.elapsed() >= MESSAGE_WITHIN) {
            return Err(Error::Unfinished);
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct FrameSize {
    payload: usize,
    /// With the header.
    whole: usize,
}

/// The stream that tungstenite sees. Its replies are dropped, since the socket writes its own.
struct OneFrame<'a>(&'a [u8]);

impl io::Read for OneFrame<'_> {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        if self.0.is_empty() { Err(io::ErrorKind::WouldBlock.into()) } else { io::Read::read(&mut self.0, space) }
    }
}

impl io::Write for OneFrame<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
