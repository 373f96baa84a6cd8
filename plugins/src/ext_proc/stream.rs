//! The state of one gRPC stream: what waits to be sent, what has come, and how it ended. It does no I/O.

use std::{
    collections::VecDeque,
    task::{Context, Waker},
    time::Duration,
};

use bytes::Bytes;
use prost::Message;

use super::{
    Failure,
    mode::{Direction, Part},
    proto::{CommonResponse, ImmediateResponse, Kind, Mutation, ProcessingMode, ProcessingResponse},
};

/// No more of a body is read while this much waits to be sent.
const OUTBOX_BYTES_MAX: usize = 128 << 10;
/// The processor isn't read while this much of its answers waits to be taken.
const INBOX_BYTES_MAX: usize = 256 << 10;
/// The same while one direction waits for an answer, which may come behind many for the other.
const INBOX_BYTES_MAX_WHILE_AWAITED: usize = 8 << 20;
/// Messages that carry no bytes of a body and answer nothing, beyond two for each that was sent.
const IDLE_MESSAGES_MAX: usize = 16;

/// An answer to headers, body or trailers.
pub struct Reply {
    pub part: Part,
    pub common: CommonResponse,
    pub mode_override: Option<ProcessingMode>,
}

/// Why no more answers come.
#[derive(Clone)]
pub enum End {
    /// The processor ended the stream with status OK: the rest passes without it.
    Closed,
    /// It answers the caller itself.
    Immediate(Box<ImmediateResponse>),
    Failed(Failure),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// A task that waits for a change of the stream.
#[derive(Default)]
pub struct Waiter(Option<Waker>);

impl Waiter {
    pub fn register(&mut self, cx: &Context<'_>) {
        if !self.0.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
            self.0 = Some(cx.waker().clone());
        }
    }

    pub fn wake(&mut self) {
        if let Some(waker) = self.0.take() {
            waker.wake();
        }
    }
}

/// The answers for one direction.
#[derive(Default)]
pub struct Inbox {
    /// Each with the memory that it holds.
    replies: VecDeque<(Reply, usize)>,
    /// The parts that were sent and aren't answered, in order. A body in full duplex stands there once.
    due: VecDeque<Part>,
    /// Set once a body is being sent in full duplex.
    is_duplex: bool,
    /// The timeout that the processor asked for since its last answer.
    pub extension: Option<Duration>,
    pub reader: Waiter,
}

impl Inbox {
    /// Crosses off what `reply` answers, and returns whether that was due.
    fn accept(&mut self, reply: &Reply) -> bool {
        if self.is_duplex && self.due.front() == Some(&Part::Body) {
            match (reply.part, &reply.common.body_mutation.mutation) {
                (Part::Body, Some(Mutation::Streamed(chunk))) if !chunk.end_of_stream => return true,
                (Part::Trailers, _) => drop(self.due.pop_front()),
                _ => {}
            }
        }
        self.due.pop_front() == Some(reply.part)
    }
}

#[derive(Default)]
pub struct Stream {
    outbox: VecDeque<Bytes>,
    outbox_bytes: usize,
    /// By direction.
    inboxes: [Inbox; 2],
    pub inbox_bytes: usize,
    sent_messages: usize,
    idle_messages: usize,
    pub end: Option<End>,
    /// Whether the request has no more use for the stream.
    pub is_released: bool,
    pub driver: Waiter,
}

impl Stream {
    pub fn inbox(&mut self, direction: Direction) -> &mut Inbox {
        &mut self.inboxes[direction as usize]
    }

    /// Queues the pieces of one message. `is_duplex`: it is a chunk that needs no answer of its own.
    pub fn send(&mut self, direction: Direction, part: Part, is_duplex: bool, pieces: [Bytes; 2]) {
        let inbox = self.inbox(direction);
        if !(is_duplex && inbox.is_duplex) {
            inbox.due.push_back(part);
        }
        inbox.is_duplex |= is_duplex;
        self.sent_messages += 1;
        for piece in pieces.into_iter().filter(|piece| !piece.is_empty()) {
            self.outbox_bytes += piece.len();
            self.outbox.push_back(piece);
        }
        self.driver.wake();
    }

    pub fn can_send(&self) -> bool {
        self.outbox_bytes < OUTBOX_BYTES_MAX
    }

    /// The next bytes for the processor.
    pub fn take_outgoing(&mut self) -> Option<Bytes> {
        if !self.can_send() {
            self.wake_readers();
        }
        self.outbox.pop_front().inspect(|piece| self.outbox_bytes -= piece.len())
    }

    pub fn can_receive(&self) -> bool {
        let is_awaited = self.inboxes.iter().any(|inbox| inbox.replies.is_empty() && !inbox.due.is_empty());
        self.inbox_bytes < if is_awaited { INBOX_BYTES_MAX_WHILE_AWAITED } else { INBOX_BYTES_MAX }
    }

    /// Takes in a message of the processor.
    pub fn receive(&mut self, message: Bytes, timeout_max: Duration) -> Result<(), End> {
        let bytes = message.len() + size_of::<Reply>();
        let ProcessingResponse { response, mode_override, override_message_timeout } =
            ProcessingResponse::decode(message)
                .map_err(|_| Failure::new("the processor's message is no ProcessingResponse"))?;
        if let Some(timeout) = override_message_timeout {
            self.extend(timeout, timeout_max);
            return self.count_idle();
        }
        let trailers = |header_mutation| CommonResponse { header_mutation, ..CommonResponse::default() };
        let (direction, part, common) = match response.ok_or(Failure::new("the processor's message has no answer"))? {
            Kind::RequestHeaders(answer) => (Direction::Request, Part::Headers, answer.response),
            Kind::ResponseHeaders(answer) => (Direction::Response, Part::Headers, answer.response),
            Kind::RequestBody(answer) => (Direction::Request, Part::Body, answer.response),
            Kind::ResponseBody(answer) => (Direction::Response, Part::Body, answer.response),
            Kind::RequestTrailers(answer) => (Direction::Request, Part::Trailers, trailers(answer.header_mutation)),
            Kind::ResponseTrailers(answer) => (Direction::Response, Part::Trailers, trailers(answer.header_mutation)),
            Kind::Immediate(response) => return Err(End::Immediate(Box::new(response))),
        };
        if matches!(&common.body_mutation.mutation, Some(Mutation::Streamed(chunk)) if chunk.body.is_empty()) {
            self.count_idle()?;
        }
        let (inbox, reply) = (self.inbox(direction), Reply { part, common, mode_override });
        if !inbox.accept(&reply) {
            return Err(Failure::new("the processor sent an answer that wasn't due").into());
        }
        inbox.extension = None;
        inbox.replies.push_back((reply, bytes));
        inbox.reader.wake();
        self.inbox_bytes += bytes;
        Ok(())
    }

    /// Grants a new timeout, once for each answer. One that is out of range is ignored, as Envoy does.
    fn extend(&mut self, timeout: prost_types::Duration, timeout_max: Duration) {
        let timeout = Duration::try_from(timeout).ok();
        let timeout = timeout.filter(|timeout| (Duration::from_millis(1)..=timeout_max).contains(timeout));
        for inbox in self.inboxes.iter_mut().filter(|inbox| !inbox.due.is_empty()) {
            inbox.extension = inbox.extension.or(timeout);
            inbox.reader.wake();
        }
    }

    fn count_idle(&mut self) -> Result<(), End> {
        self.idle_messages += 1;
        // For each message the processor may ask for time, and then answer with an empty chunk.
        if self.idle_messages > 2 * self.sent_messages + IDLE_MESSAGES_MAX {
            return Err(Failure::new("the processor sent too many messages that say nothing").into());
        }
        Ok(())
    }

    pub fn take_reply(&mut self, direction: Direction) -> Option<Reply> {
        let (reply, bytes) = self.inbox(direction).replies.pop_front()?;
        if self.inbox_bytes >= INBOX_BYTES_MAX {
            self.driver.wake();
        }
        self.inbox_bytes -= bytes;
        Some(reply)
    }

    /// Ends the stream. Answers that came before can still be taken, and the first end stands.
    pub fn finish(&mut self, end: End) {
        self.end.get_or_insert(end);
        self.outbox.clear();
        self.outbox_bytes = 0;
        self.wake_readers();
        self.driver.wake();
    }

    /// Whether the stream is reset rather than closed in order: it failed, or the request went away while the processor worked on it.
    pub fn is_cancelled(&self) -> bool {
        match &self.end {
            Some(end) => matches!(end, End::Failed(_)),
            None => self.is_released && self.inboxes.iter().any(|inbox| !inbox.due.is_empty()),
        }
    }

    fn wake_readers(&mut self) {
        self.inboxes.iter_mut().for_each(|inbox| inbox.reader.wake());
    }
}
