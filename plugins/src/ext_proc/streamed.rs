//! A body that passes the processor while it is read: chunk by chunk, or only its trailers.

use std::{
    borrow::Cow,
    collections::VecDeque,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Code, Headers, Source};

use super::{
    Failure,
    channel::Channel,
    mode::{Mode, Part},
    mutation,
    proto::{BodyMode, Mutation},
    stream::{End, Reply},
};
use crate::run::{is_failure, log_excused};

/// Well below the 4 MiB that gRPC servers accept by default.
const CHUNK_BYTES_MAX: usize = 64 << 10;
/// Chunks that are kept until they are answered, and their bytes.
const UNANSWERED_MAX: usize = 64;
const UNANSWERED_BYTES_MAX: usize = 256 << 10;

/// The original body, read one piece ahead: a chunk is sent together with the news that it is the last.
#[derive(Default)]
struct Input {
    body: Body,
    piece: Bytes,
    end: Option<Result<(), BodyError>>,
    trailers: Option<HeaderMap>,
}

impl Input {
    /// Ready when there is a piece or the end.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BodyError>> {
        while self.piece.is_empty() && self.end.is_none() {
            match ready!(self.body.poll_next(cx)) {
                Some(Ok(piece)) => self.piece = piece,
                Some(Err(error)) => self.end = Some(Err(error)),
                None => (self.end, self.trailers) = (Some(Ok(())), self.body.take_trailers()),
            }
        }
        Poll::Ready(self.end.unwrap_or(Ok(())))
    }

    /// The next piece as it is.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, BodyError>> {
        self.poll_fill(cx).map_ok(|()| Some(std::mem::take(&mut self.piece)).filter(|piece| !piece.is_empty()))
    }
}

#[derive(Clone, Copy)]
enum State {
    Processing,
    /// What is left passes as it is.
    Passing,
    Failed(BodyError),
}

pub struct StreamedBody {
    channel: Channel,
    mode: Mode,
    state: State,
    input: Input,
    /// The chunks that were sent and aren't answered. They go on unchanged if the processor says so, or leaves.
    unanswered: VecDeque<Bytes>,
    /// Whether only the processor has some of the body, which then can't go on without it. That happens in full duplex.
    is_handed_over: bool,
    is_all_sent: bool,
}

impl StreamedBody {
    pub fn new(channel: Channel, body: Body) -> Self {
        Self {
            mode: channel.mode(),
            channel,
            state: State::Processing,
            input: Input { body, ..Input::default() },
            unanswered: VecDeque::new(),
            is_handed_over: false,
            is_all_sent: false,
        }
    }

    fn sends_chunks(&self) -> bool {
        matches!(self.mode.body, BodyMode::Streamed | BodyMode::FullDuplex)
    }

    fn sends_trailers(&self) -> bool {
        self.mode.trailers && self.input.trailers.is_some()
    }

    fn is_window_full(&self) -> bool {
        self.unanswered.len() >= UNANSWERED_MAX
            || self.unanswered.iter().map(Bytes::len).sum::<usize>() >= UNANSWERED_BYTES_MAX
    }

    /// Sends what there is room for. `Pending`: it waits for more of the body, not for the processor.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BodyError>> {
        while !self.is_all_sent && self.channel.can_send() {
            if self.is_window_full() {
                if self.mode.body != BodyMode::FullDuplex {
                    break;
                }
                self.hand_over();
            }
            ready!(self.input.poll_fill(cx))?;
            let chunk = self.input.piece.split_to(self.input.piece.len().min(CHUNK_BYTES_MAX));
            self.is_all_sent = self.input.poll_fill(cx)?.is_ready() && self.input.piece.is_empty();
            let is_end = self.is_all_sent && !self.sends_trailers();
            if is_end || !chunk.is_empty() {
                if !self.is_handed_over {
                    self.unanswered.push_back(chunk.clone());
                }
                self.channel.send_body(chunk, is_end);
            }
            if let Some(trailers) = self.input.trailers.as_ref().filter(|_| self.mode.trailers) {
                self.channel.send_headers(Part::Trailers, false, |out| {
                    trailers.iter().for_each(|(name, value)| out.header(name.as_ref(), value.as_bytes()));
                });
            }
        }
        Poll::Ready(Ok(()))
    }

    fn hand_over(&mut self) {
        self.is_handed_over = true;
        self.unanswered.clear();
    }

    /// The next answer; the body is sent meanwhile. The outer error is that of the original body.
    pub fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<Result<Result<Reply, End>, BodyError>> {
        if let Poll::Ready(reply) = self.channel.poll_reply(cx) {
            return Poll::Ready(Ok(reply));
        }
        // In full duplex a processor may wait for more of the body before it answers anything.
        if self.poll_send(cx)?.is_pending() && (self.mode.body == BodyMode::FullDuplex || self.unanswered.is_empty()) {
            return Poll::Pending;
        }
        self.channel.poll_timeout(cx).map(|end| Ok(Err(end)))
    }

    /// The bytes that go on after an answer.
    fn apply(&mut self, Reply { part, common, .. }: Reply) -> Result<Bytes, Failure> {
        let is_duplex = self.mode.body == BodyMode::FullDuplex;
        let (chunk, is_last) = match (part, common.body_mutation.mutation) {
            (Part::Trailers, _) => {
                let mut trailers = self.input.trailers.as_ref().map(Headers::from).unwrap_or_default();
                mutation::apply(common.header_mutation, &mut trailers)?;
                self.input.trailers = Some(trailers.to_map());
                (Bytes::new(), true)
            }
            (_, Some(Mutation::Streamed(chunk))) if is_duplex => {
                if chunk.end_of_stream {
                    // The processor's body is whole, whatever is left of the original one.
                    self.input = Input::default();
                }
                self.hand_over();
                (chunk.body, chunk.end_of_stream)
            }
            _ if is_duplex => {
                return Err(Failure::new("in FULL_DUPLEX_STREAMED a processor answers with streamed_response"));
            }
            (_, mutation) => {
                let chunk = mutation::new_body(mutation)?.or(self.unanswered.pop_front()).unwrap_or_default();
                (chunk, self.is_all_sent && self.unanswered.is_empty() && !self.sends_trailers())
            }
        };
        if is_last {
            self.unanswered.clear();
            self.state = State::Passing;
        }
        Ok(chunk)
    }

    /// Goes on without the processor, if that is allowed and nothing is lost. Otherwise the body fails, and the reason is returned.
    pub fn stop(&mut self, end: End) -> Result<(), End> {
        let conversation = &self.channel.conversation;
        let end = match end {
            End::Closed if self.is_handed_over => Failure::new("the processor ended its stream within a body").into(),
            end => end,
        };
        conversation.stream.borrow_mut().finish(end.clone());
        self.state = match &end {
            End::Closed => State::Passing,
            End::Failed(failure)
                if let Some(excused) = &conversation.excused
                    && is_failure(failure.code)
                    && !self.is_handed_over =>
            {
                excused.set(true);
                log_excused(&failure.rejection(&conversation.config));
                State::Passing
            }
            End::Failed(Failure { code, cause: Cow::Borrowed(cause) }) => {
                State::Failed(BodyError::Plugin(*code, cause))
            }
            End::Failed(Failure { code, cause }) => {
                tracing::debug!(plugin = %conversation.config.name, %cause, "a processor failed within a body");
                State::Failed(BodyError::Plugin(*code, "the processor failed within a body"))
            }
            End::Immediate(_) => {
                State::Failed(BodyError::Plugin(Code::Denied, "the processor sent an immediate response"))
            }
        };
        if matches!(self.state, State::Passing) { Ok(()) } else { Err(end) }
    }
}

impl Source for StreamedBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        loop {
            match self.state {
                State::Processing => {}
                State::Failed(error) => return Poll::Ready(Some(Err(error))),
                State::Passing => {
                    return match self.unanswered.pop_front() {
                        Some(chunk) => Poll::Ready(Some(Ok(chunk))),
                        None => self.input.poll_next(cx).map(Result::transpose),
                    };
                }
            }
            if !self.sends_chunks() {
                let piece = ready!(self.input.poll_next(cx))?;
                if piece.is_some() || !self.sends_trailers() {
                    return Poll::Ready(piece.map(Ok));
                }
            }
            match ready!(self.poll_reply(cx))?.and_then(|reply| Ok(self.apply(reply)?)) {
                Ok(chunk) if chunk.is_empty() => {}
                Ok(chunk) => return Poll::Ready(Some(Ok(chunk))),
                // The next round acts on the state that this leaves.
                Err(end) => drop(self.stop(end)),
            }
        }
    }

    fn length(&self) -> Option<u64> {
        self.input.body.length().filter(|_| !self.sends_chunks() && !self.sends_trailers())
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.input.trailers.take()
    }

    fn awaits_end(&self) -> bool {
        !self.sends_chunks() && self.input.body.awaits_end()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.input.body.poll_progress(cx)
    }
}
