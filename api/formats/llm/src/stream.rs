//! Reads a provider's stream while it passes. Only whole events go on, so that an error can follow any of them.

use bytes::Bytes;

use crate::{
    Endpoint, Framing, Prompt, Reading, Recognized,
    envelope::Matcher,
    framing::{Position, error_line},
    json::Json,
    rewrite::hides_usage,
};

/// How much is read of an event that is too large to hold.
const TAIL_BYTES: usize = 8 << 10;

/// A stream on its way to the caller.
#[derive(Debug)]
pub struct Stream {
    endpoint: Endpoint,
    framing: Framing,
    position: Position,
    envelopes: Matcher,
    hides_usage: bool,
    /// Whether the last event was taken out, and ended with a CR whose LF may still come.
    hides_line_feed: bool,
    /// Whether an array was closed before its last item. The caller gets an error in place of the bracket.
    is_closed_early: bool,
    /// The event that replaces an `error:` line, which SDKs would ignore.
    error_event: Vec<u8>,
    /// The beginning of an event.
    held: Vec<u8>,
    /// Whether the present event is too large to hold, and passes unread.
    is_passing: bool,
    /// Its last bytes so far.
    tail: Vec<u8>,
    /// Whether any event has passed unread.
    pub has_unread: bool,
    /// How many events were read.
    pub events: u64,
    /// What they said.
    pub reading: Reading,
}

impl Stream {
    /// The response to a request.
    pub fn new(route: &Recognized, prompt: &Prompt, framing: Framing) -> Self {
        Self {
            endpoint: route.endpoint,
            framing,
            position: Position::start(framing),
            envelopes: Matcher::default(),
            hides_usage: hides_usage(route, prompt),
            hides_line_feed: false,
            is_closed_early: false,
            error_event: Vec::new(),
            held: Vec::new(),
            is_passing: false,
            tail: Vec::new(),
            has_unread: false,
            events: 0,
            reading: Reading::default(),
        }
    }

    /// How it is divided into events.
    pub fn framing(&self) -> Framing {
        self.framing
    }

    /// The bytes that it holds back.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// Whether the caller has a part of an event, so that nothing else can be sent now.
    pub fn is_within_event(&self) -> bool {
        self.is_passing
    }

    /// Reads the next piece, and returns what the caller gets now. An event of more than `event_bytes_max` passes unread.
    /// Nothing follows the provider's error but the end of an array.
    pub fn push(&mut self, piece: &Bytes, event_bytes_max: usize) -> Bytes {
        // The result is `copied` and then `piece[from..at]`. Usually nothing is copied.
        let (mut copied, mut from, mut at) = (Vec::new(), 0, 0);
        let has_failed = self.reading.failure.is_some();
        while at < piece.len() && self.reading.failure.is_none() && !self.is_closed_early {
            if let Some(repeated) = self.envelopes.next(&piece[at..], event_bytes_max) {
                self.events += 1;
                self.reading.output_bytes += repeated.output_bytes;
                at += repeated.length;
                continue;
            }

            let length = self.position.advance(&piece[at..]);
            let part = &piece[at..at + length.unwrap_or(piece.len() - at)];
            if self.is_passing || self.held.len() + part.len() > event_bytes_max {
                self.reading.output_bytes += (self.held.len() + part.len()) as u64;
                (self.is_passing, self.has_unread, self.reading.has_content) = (length.is_none(), true, true);
                self.read_tail(part);
                // Only the first event of a piece can have begun before it.
                copied.append(&mut std::mem::take(&mut self.held));
            } else if length.is_none() {
                self.held.extend_from_slice(part);
                break;
            } else if self.held.is_empty() {
                if !self.read(part) {
                    copied.extend_from_slice(&piece[from..at]);
                    from = at + part.len();
                }
            } else {
                let mut event = std::mem::take(&mut self.held);
                event.extend_from_slice(part);
                from = part.len();
                if self.read(&event) {
                    copied = event;
                }
            }
            at += part.len();
        }
        let ends_array = self.framing == Framing::Array && !has_failed && self.reading.failure.is_some();
        if copied.is_empty() && !ends_array && self.error_event.is_empty() {
            return piece.slice(from..at);
        }
        copied.extend_from_slice(&piece[from..at]);
        copied.extend(ends_array.then_some(b']'));
        copied.append(&mut self.error_event);
        copied.into()
    }

    /// The last bytes of a stream that has ended. Some servers leave out the empty line after their last event.
    pub fn end(&mut self) -> Bytes {
        let rest = std::mem::take(&mut self.held);
        let (_, data) = self.framing.data(&rest);
        let is_whole = matches!(data.trim_ascii(), b"" | b"[DONE]") || crate::json::check(&data).is_ok();
        let is_read = is_whole && self.framing != Framing::EventStream && self.read(&rest);
        if self.endpoint == Endpoint::Other && (is_read || rest.is_empty()) && !self.is_passing {
            self.reading.end_other();
            // The event that was too large may have had the last usage.
            self.reading.is_usage_final &= !self.has_unread;
        }
        let is_sent = is_read && self.reading.is_complete;
        if rest.trim_ascii().is_empty() && !self.has_unread {
            self.reading.end_at_checkpoint();
        }
        if is_sent { rest.into() } else { std::mem::take(&mut self.error_event).into() }
    }

    /// Keeps the last bytes of a large event, and reads them at its end.
    fn read_tail(&mut self, part: &[u8]) {
        for bytes in [&self.held, part] {
            self.tail.extend_from_slice(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..]);
        }
        if !self.is_passing || self.tail.len() > 2 * TAIL_BYTES {
            self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
        }
        if !self.is_passing {
            self.reading.add_event_tail(self.endpoint, &std::mem::take(&mut self.tail));
        }
    }

    /// Returns whether the caller gets the event.
    fn read(&mut self, event: &[u8]) -> bool {
        let (kind, data) = self.framing.data(event);
        let is_second_half = std::mem::take(&mut self.hides_line_feed) && event == b"\n";
        if data.is_empty() {
            let may_be_complete = self.reading.is_complete || self.has_unread;
            self.is_closed_early |= self.framing == Framing::Array && !may_be_complete;
            return !is_second_half && !self.is_closed_early;
        }
        self.events += 1;
        let output_before = self.reading.output_bytes;
        let is_usage = self.reading.add(self.endpoint, kind, Json::new(&data));
        if self.reading.failure.is_some() && self.framing == Framing::Sse && error_line(event).is_some() {
            self.error_event = [b"data: ", &*data, b"\n\n"].concat();
            return false;
        }
        self.envelopes.note(
            self.endpoint,
            self.framing,
            event,
            self.reading.output_bytes.saturating_sub(output_before),
        );

        let is_hidden = is_usage && self.hides_usage;
        self.hides_line_feed = is_hidden && event.ends_with(b"\r");
        !is_hidden
    }
}
