//! The events of a stream. They are written anew from what was read, so that nothing unread reaches the caller.

use std::ops::Range;

use bytes::Bytes;
use octelium_llm::{Framing, Position, eventstream};

use super::ending::Ending;
use crate::Error;

/// One event.
#[derive(Debug, Clone, Default)]
pub struct Event {
    /// The lines `event`, `id` and `retry` of a server-sent event, or the type of a Bedrock message.
    pub(super) head: String,
    /// Its JSON, if it has any. That of a chunk is decoded.
    pub data: Bytes,
    /// The padding of a chunk.
    pub(super) padding: String,
    /// Whether it only keeps the stream alive, and may overtake others.
    pub(super) is_filler: bool,
    /// Whether it is known to differ from the one before only in its text.
    pub(super) is_repeated: bool,
}

/// Finds the events of a stream, wherever the network has cut it.
pub struct Splitter {
    framing: Framing,
    position: Position,
    bytes_max: usize,
    /// The beginning of an event.
    held: Vec<u8>,
    /// Whether the last event ended with a CR, whose LF may still come.
    is_after_return: bool,
}

impl Event {
    /// Whether it has JSON.
    pub fn has_json(&self) -> bool {
        !matches!(&*self.data, b"" | b"[DONE]")
    }

    /// Whether it is an event of Bedrock's InvokeModel.
    pub(super) fn is_chunk(&self) -> bool {
        self.head == eventstream::CHUNK
    }

    /// It with these parts of its JSON, which are in order, written in another way.
    pub(super) fn with(self, changes: impl Iterator<Item = (Range<usize>, String)>) -> Self {
        let (mut data, mut copied) = (Vec::new(), 0);
        for (range, text) in changes {
            data.extend(self.data[copied..range.start].iter().chain(text.as_bytes()));
            copied = range.end;
        }
        if copied == 0 {
            return self;
        }
        data.extend_from_slice(&self.data[copied..]);
        Self { data: data.into(), ..self }
    }

    /// About how much memory it takes.
    pub(super) fn size(&self) -> usize {
        self.head.len() + self.data.len() + self.padding.len() + 256
    }
}

impl Splitter {
    /// For events of at most `bytes_max`.
    pub fn new(framing: Framing, bytes_max: usize) -> Self {
        Self { framing, position: Position::start(framing), bytes_max, held: Vec::new(), is_after_return: false }
    }

    /// The bytes that it holds.
    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// Takes the next event from `piece`, or else all of it.
    ///
    /// # Errors
    /// If that is too large, or has an unknown form.
    pub fn next(&mut self, piece: &mut Bytes) -> Result<Option<Event>, Error> {
        while !piece.is_empty() {
            let length = self.position.advance(piece);
            let part = piece.split_to(length.unwrap_or(piece.len()));
            if self.held.len() + part.len() > self.bytes_max {
                return Err(Error::Unreadable("an event is too large"));
            }
            if length.is_none() || !self.held.is_empty() {
                self.held.extend_from_slice(&part);
            }
            if length.is_some() {
                let held = std::mem::take(&mut self.held);
                let bytes = if held.is_empty() { &part[..] } else { &held };
                let is_second_half =
                    std::mem::replace(&mut self.is_after_return, part.ends_with(b"\r")) && bytes == b"\n";
                if !is_second_half {
                    return self.read(bytes).map(Some);
                }
            }
        }
        Ok(None)
    }

    /// The last event of a stream that has ended, if its server has left out the empty line.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub fn end(&mut self) -> Result<Option<Event>, Error> {
        let rest = std::mem::take(&mut self.held);
        (!rest.trim_ascii().is_empty()).then(|| self.read(&rest)).transpose()
    }

    fn read(&self, bytes: &[u8]) -> Result<Event, Error> {
        const UNKNOWN: Error = Error::Unreadable("an event has an unknown form");
        if self.framing == Framing::Sse
            && let Some(data) = only_data(bytes)
        {
            return Ok(Event { data: Bytes::copy_from_slice(data), ..Event::default() });
        }

        let (kind, data) = self.framing.data(bytes);
        let mut event = Event { data: Bytes::copy_from_slice(data.trim_ascii()), ..Event::default() };
        match self.framing {
            Framing::Array => {}
            Framing::Lines => event.is_filler = event.data.is_empty(),
            Framing::EventStream if kind.is_empty() => return Err(UNKNOWN),
            Framing::EventStream => event.head = str::from_utf8(kind).map_err(|_| UNKNOWN)?.to_owned(),
            Framing::Sse => {
                let text = str::from_utf8(bytes).map_err(|_| UNKNOWN)?.trim_start_matches('\u{feff}');
                let mut start = 0;
                for end in memchr::memchr2_iter(b'\n', b'\r', text.as_bytes()).chain([text.len()]) {
                    let line = &text[std::mem::replace(&mut start, end + 1)..end];
                    if line.is_empty() || line.starts_with("data:") || line.starts_with(':') {
                        continue;
                    }
                    if !["event:", "id:", "retry:"].into_iter().any(|name| line.starts_with(name)) {
                        return Err(UNKNOWN);
                    }
                    event.head.extend([line, "\n"]);
                }
                event.is_filler = event.head.is_empty() && event.data.is_empty();
                if event.is_filler && text.starts_with(':') {
                    event.head.push_str(": keep-alive\n");
                }
            }
        }
        if event.is_chunk() {
            let (data, padding) = eventstream::read_chunk(&data).ok_or(UNKNOWN)?;
            (event.data, event.padding) = (data.into(), padding);
        }
        Ok(event)
    }
}

/// The data of a server-sent event that has just one line, as those of Chat do.
fn only_data(event: &[u8]) -> Option<&[u8]> {
    let line = event.strip_prefix(b"data:")?.strip_suffix(b"\n\n")?;
    let is_one_line = memchr::memchr2(b'\n', b'\r', line).is_none() && str::from_utf8(line).is_ok();
    Some(line.trim_ascii()).filter(|data| is_one_line && !data.is_empty())
}

/// Writes the events that the caller gets.
pub struct Writer {
    framing: Framing,
    has_begun: bool,
    ending: Option<Ending>,
}

impl Writer {
    /// Only that of a model's stream can [cut it off](Self::cut_off).
    pub fn new(framing: Framing, is_of_model: bool) -> Self {
        Self { framing, has_begun: false, ending: is_of_model.then(Ending::default) }
    }

    /// The bytes that it holds.
    pub fn held_bytes(&self) -> usize {
        self.ending.as_ref().map_or(0, Ending::held_bytes)
    }

    /// Writes an event.
    pub fn write(&mut self, event: &Event, out: &mut Vec<u8>) {
        self.ending.iter_mut().for_each(|ending| ending.note(event));
        let Event { head, data, padding, is_filler, .. } = event;
        match self.framing {
            Framing::Sse => {
                out.reserve(head.len() + "data: \n\n".len() + data.len());
                out.extend_from_slice(head.as_bytes());
                if !is_filler {
                    out.extend_from_slice(b"data: ");
                    let start = out.len();
                    out.extend_from_slice(data);
                    if memchr::memchr2(b'\n', b'\r', data).is_some() {
                        out[start..]
                            .iter_mut()
                            .filter(|byte| matches!(byte, b'\n' | b'\r'))
                            .for_each(|byte| *byte = b' ');
                    }
                    out.push(b'\n');
                }
                out.push(b'\n');
            }
            Framing::Array => {
                let is_first = !std::mem::replace(&mut self.has_begun, true);
                let sign = match (is_first, data.is_empty()) {
                    (true, true) => "[]",
                    (true, false) => "[",
                    (false, true) => "]",
                    (false, false) => ",\r\n",
                };
                out.extend(sign.as_bytes().iter().chain(data));
            }
            Framing::Lines => out.extend(data.iter().chain(b"\n")),
            Framing::EventStream if event.is_chunk() => out.extend(eventstream::chunk(data, padding)),
            Framing::EventStream if head.ends_with("Exception") => out.extend(eventstream::exception(head, data)),
            Framing::EventStream => out.extend(eventstream::event(head, data)),
        }
    }

    /// Ends the stream as its provider would after its own filter. Returns whether the events so far allow that.
    pub fn cut_off(&mut self, out: &mut Vec<u8>) -> bool {
        let mut events = self.ending.take().map(Ending::events).unwrap_or_default();
        if self.framing == Framing::Array && !events.is_empty() {
            events.push(Event::default());
        }
        events.iter().for_each(|event| self.write(event, out));
        !events.is_empty()
    }
}
