//! Translates a stream while it arrives, wherever the network has cut it.

use bytes::Bytes;
use octelium_llm::{
    Endpoint, Failure, Framing, Position, Reading,
    envelope::{Delta, Matcher, Repeated},
    json::{self, Json},
};

use crate::{
    Back,
    back::senseless,
    invoke,
    response::{Events, Kind, Response},
    responses::read_response::Progress,
};

/// What must be remembered of a response may take as much memory as so many of the largest events.
const HELD_EVENTS_MAX: usize = 4;
/// An image comes in one event.
const IMAGE_EVENT_BYTES_MAX: usize = 32 << 20;

/// A provider's stream on its way to a caller of another format.
#[derive(Debug)]
pub struct Stream {
    back: Back,
    response: Response,
    progress: Progress,
    framing: Framing,
    position: Position,
    envelopes: Matcher,
    /// The beginning of an event.
    held: Vec<u8>,
    written: Events,
    /// Whether the caller has its last event.
    is_over: bool,
    /// How many events were written.
    pub events: u64,
    /// What the provider's events said. After a `failure`, the caller has an error event.
    pub reading: Reading,
}

impl Stream {
    pub(crate) fn new(back: Back, response: Response, framing: Framing) -> Self {
        Self {
            back,
            response,
            progress: Progress::default(),
            framing,
            position: Position::start(framing),
            envelopes: Matcher::default(),
            held: Vec::new(),
            written: Events::default(),
            is_over: false,
            events: 0,
            reading: Reading::default(),
        }
    }

    /// How the caller's stream is divided into events.
    pub fn framing(&self) -> Framing {
        self.back.framing
    }

    /// The names of what was left out so far: at most 32, and fit for a header.
    pub fn dropped(&self) -> &[String] {
        &self.response.dropped
    }

    /// The memory that it takes for an unfinished event and for what later events need.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.held.len() + self.response.held_bytes
    }

    /// Reads the next piece, and returns the whole events that the caller gets now.
    pub fn push(&mut self, mut piece: &[u8], event_bytes_max: usize) -> Bytes {
        let event_bytes_max = if self.back.may_have_images { IMAGE_EVENT_BYTES_MAX } else { event_bytes_max };
        self.written.bytes.reserve(if self.is_over { 0 } else { 2 * piece.len().min(32 << 10) + 256 });
        while !piece.is_empty() && !self.is_over {
            let repeated = self.envelopes.next(piece, event_bytes_max);
            let length = repeated.as_ref().map(|event| event.length).or_else(|| self.position.advance(piece));
            let part;
            (part, piece) = piece.split_at(length.unwrap_or(piece.len()));
            let result = if self.held.len() + part.len() > event_bytes_max {
                Err(senseless("an event of the provider is too large to translate"))
            } else if self.response.held_bytes / HELD_EVENTS_MAX > event_bytes_max {
                Err(senseless("the response is too large to translate"))
            } else if let Some(event) = repeated {
                self.read_repeated(&event)
            } else if length.is_some() && self.held.is_empty() {
                self.read(part)
            } else {
                self.held.extend_from_slice(part);
                let event = length.map(|_| std::mem::take(&mut self.held));
                event.map_or(Ok(()), |event| self.read(&event))
            };
            result.unwrap_or_else(|failure| self.fail(failure));
        }
        self.take()
    }

    /// The last events of a stream that has ended. There are none unless `reading` is complete or has failed.
    pub fn end(&mut self) -> Bytes {
        // Some servers leave out the empty line after their last event.
        let rest = std::mem::take(&mut self.held);
        let (_, data) = self.framing.data(&rest);
        let is_whole = self.framing == Framing::Sse && (data.trim_ascii() == b"[DONE]" || json::check(&data).is_ok());
        if is_whole && !self.is_over {
            self.read(&rest).unwrap_or_else(|failure| self.fail(failure));
        }
        if self.reading.is_complete && !self.is_over {
            self.finish().unwrap_or_else(|failure| self.fail(failure));
        }
        self.take()
    }

    fn take(&mut self) -> Bytes {
        self.events = self.written.count;
        if self.written.bytes.is_empty() { Bytes::new() } else { std::mem::take(&mut self.written.bytes).into() }
    }

    fn read_repeated(&mut self, event: &Repeated<'_>) -> Result<(), Failure> {
        self.reading.output_bytes += event.output_bytes;
        match event.delta {
            Delta::Text => self.response.add(Kind::Text, event.text),
            Delta::Reasoning => self.response.add(Kind::Reasoning, event.text),
            Delta::Arguments(number) => self.response.add_arguments(number, event.text),
        }
        self.response.write_events(self.back.writer(), &mut self.written, false).map_err(senseless)
    }

    fn read(&mut self, event: &[u8]) -> Result<(), Failure> {
        let (kind, data) = self.framing.data(event);
        let data = Json::new(&data);
        if self.framing == Framing::EventStream {
            let is_intact =
                event.split_last_chunk().is_some_and(|(rest, sum)| crc32fast::hash(rest).to_be_bytes() == *sum);
            if !is_intact || data.raw().is_empty() {
                return Err(senseless("an event of the provider is damaged"));
            }
        } else if data.raw().is_empty() {
            return Ok(());
        }
        // Its texts are copied as they are, so they must be valid.
        if data.raw() != b"[DONE]" && json::check(data.raw()).is_err() {
            // A broken object may have been a part of the answer, which would then be wrong.
            if data.raw().starts_with(b"{") {
                return Err(senseless("an event of the provider isn't JSON"));
            }
            self.response.leave_out(b"event");
            return Ok(());
        }
        let output_before = self.reading.output_bytes;
        self.reading.add(self.back.provider, kind, data);
        if let Some(failure) = self.reading.failure.take() {
            return Err(failure);
        }
        if self.back.provider == Endpoint::InvokeModel {
            self.is_over = self.reading.is_over;
            return if kind == b"chunk" {
                invoke::write_event(&mut self.written, data).map_err(senseless)
            } else {
                self.response.leave_out(kind);
                Ok(())
            };
        }

        self.back.read(&mut self.response, &mut self.progress, kind, data, &self.reading);
        if !std::mem::take(&mut self.response.has_dropped_event) {
            let output_bytes = self.reading.output_bytes.saturating_sub(output_before);
            self.envelopes.note(self.back.provider, self.framing, event, output_bytes);
        }
        // What the caller gets can't be taken back, so it is content even if it is only the name of a tool.
        self.reading.has_content |= !self.response.blocks.is_empty();
        if self.reading.is_over || self.reading.is_complete && kind == b"metadata" {
            return self.finish();
        }
        self.response.write_events(self.back.writer(), &mut self.written, false).map_err(senseless)
    }

    fn finish(&mut self) -> Result<(), Failure> {
        if self.back.provider == Endpoint::InvokeModel {
            return Err(senseless("the stream has ended without `message_stop`"));
        }
        self.back.conclude(&mut self.response, &self.reading)?;
        self.response.write_events(self.back.writer(), &mut self.written, true).map_err(senseless)?;
        (self.is_over, self.reading.is_over) = (true, true);
        Ok(())
    }

    fn fail(&mut self, failure: Failure) {
        self.written.bytes.extend(self.back.error_event(&failure, self.written.count));
        self.written.count += 1;
        (self.is_over, self.reading.failure, self.held) = (true, Some(failure), Vec::new());
    }
}
