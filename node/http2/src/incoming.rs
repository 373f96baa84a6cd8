//! The body of a message that arrives. Its sender gets window back only for what was taken from here.

use std::cell::Cell;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use octelium_http::{BodyError, Source};
use octelium_http1::shared::{Timer, trailer_is_allowed};

use crate::flood_guard::FloodGuard;
use crate::unread_body::{self, UnreadBody};
use crate::window_tuner::ReadRate;

/// Shorter pieces are joined while nobody takes them, because each piece has a cost of its own.
const SMALL_BYTES: usize = 4 << 10;

/// Set whenever something is sent on a stream. One direction of a gRPC call may be silent for as long as the other
/// isn't.
pub(crate) type Activity = Rc<Cell<bool>>;

pub(crate) struct Incoming {
    /// `None` only once this is being dropped.
    stream: Option<RecvStream>,
    /// Where the stream is put when this is dropped before the body's end, if anybody wants it.
    pub(crate) unread_slot: Option<unread_body::Slot>,
    flood_guard: Rc<FloodGuard>,
    read_rate: ReadRate,
    /// Bytes left, if the sender said how many.
    left: Option<u64>,
    /// Set when the body is first polled, if the client waits for a 100.
    pub(crate) wanted: Option<Rc<Cell<bool>>>,
    trailers_max: usize,
    idle_timeout: Duration,
    /// Length of the piece that was handed out last. The next poll means that it was used, and gives its window back.
    held: usize,
    /// What arrived while nobody took it, at most a stream's window: small pieces joined, and what came after them.
    gathered: BytesMut,
    next: Option<Option<Result<Bytes, h2::Error>>>,
    has_data_ended: bool,
    trailers: Option<HeaderMap>,
    idle: Timer,
    /// Restarts the idle timeout.
    pub(crate) activity: Option<Activity>,
}

impl Incoming {
    pub(crate) fn new(
        stream: RecvStream,
        flood_guard: Rc<FloodGuard>,
        left: Option<u64>,
        trailers_max: usize,
        idle_timeout: Duration,
    ) -> Self {
        Self {
            stream: Some(stream),
            unread_slot: None,
            flood_guard,
            read_rate: ReadRate::default(),
            left,
            wanted: None,
            trailers_max,
            idle_timeout,
            held: 0,
            gathered: BytesMut::new(),
            next: None,
            has_data_ended: false,
            trailers: None,
            idle: Timer::default(),
            activity: None,
        }
    }

    fn stream(&mut self) -> &mut RecvStream {
        self.stream.as_mut().expect("it is taken when this is dropped")
    }

    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, h2::Error>>> {
        if !self.gathered.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.gathered).freeze())));
        }
        match self.next.take() {
            Some(next) => Poll::Ready(next),
            None => self.stream().poll_data(cx),
        }
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if !self.has_data_ended {
            match ready!(self.poll_data(cx)) {
                Some(Ok(data)) => {
                    self.held = data.len();
                    if let Some(left) = &mut self.left {
                        *left = left.saturating_sub(data.len() as u64);
                    }
                    return Poll::Ready(Some(Ok(data)));
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(body_error(&error)))),
                None => self.has_data_ended = true,
            }
        }
        match ready!(self.stream().poll_trailers(cx)) {
            Ok(None) => Poll::Ready(None),
            Ok(Some(trailers)) if trailers.len() > self.trailers_max => {
                Poll::Ready(Some(Err(BodyError::Framing("too many trailers"))))
            }
            Ok(Some(trailers)) => {
                self.trailers = Some(allowed(trailers));
                Poll::Ready(None)
            }
            Err(error) => Poll::Ready(Some(Err(body_error(&error)))),
        }
    }
}

impl Source for Incoming {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if let Some(wanted) = self.wanted.take() {
            wanted.set(true);
        }
        let held = std::mem::take(&mut self.held);
        if held > 0 {
            self.flood_guard.windows.record_read(&mut self.read_rate, held);
            if self.stream().flow_control().release_capacity(held).is_err() {
                return Poll::Ready(Some(Err(BodyError::Closed)));
            }
        }
        match self.poll_piece(cx) {
            Poll::Ready(next) => {
                self.idle.clear();
                Poll::Ready(next)
            }
            Poll::Pending => {
                if self.activity.as_ref().is_some_and(|activity| activity.take()) {
                    self.idle.clear();
                }
                ready!(self.idle.poll_after(self.idle_timeout, cx));
                Poll::Ready(Some(Err(BodyError::Timeout)))
            }
        }
    }

    fn length(&self) -> Option<u64> {
        self.left
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn awaits_end(&self) -> bool {
        self.left == Some(0) && !self.has_data_ended
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        while self.next.is_none() && !self.has_data_ended {
            match self.stream().poll_data(cx) {
                Poll::Ready(Some(Ok(piece))) if piece.len() < SMALL_BYTES => self.gathered.extend_from_slice(&piece),
                Poll::Ready(next) => self.next = Some(next),
                Poll::Pending => break,
            }
        }
        Ok(())
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if let (Some(slot), Some(stream)) = (&self.unread_slot, self.stream.take())
            && !stream.is_end_stream()
        {
            slot.set(Some(UnreadBody::new(stream)));
        }
    }
}

/// Whether a body is a stream of events or of gRPC messages, which may be far apart.
pub(crate) fn is_live(headers: &HeaderMap) -> bool {
    is_grpc(headers) || has_type(headers, b"text/event-stream")
}

/// Whether a body consists of gRPC messages.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    has_type(headers, b"application/grpc")
}

fn has_type(headers: &HeaderMap, prefix: &[u8]) -> bool {
    let start = headers.get(CONTENT_TYPE).and_then(|found| found.as_bytes().get(..prefix.len()));
    start.is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}

/// Removes the trailers that a recipient would have to know before the body.
pub(crate) fn allowed(mut trailers: HeaderMap) -> HeaderMap {
    let forbidden: Vec<_> = trailers.keys().filter(|name| !trailer_is_allowed(name.as_str())).cloned().collect();
    for name in forbidden {
        trailers.remove(name);
    }
    trailers
}

fn body_error(error: &h2::Error) -> BodyError {
    if let Some(error) = error.get_io() {
        BodyError::Io(error.kind())
    } else if error.is_library() {
        BodyError::Framing("the body breaks HTTP/2's rules")
    } else {
        BodyError::Closed
    }
}
