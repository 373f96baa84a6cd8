//! Finds where the events of a stream end, wherever the network has cut it.

use std::borrow::Cow;

use crate::{
    Protocol, Recognized, eventstream,
    json::{self, Json},
};

/// How a stream is divided into events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// Server-sent events.
    Sse,
    /// Gemini's JSON array, which is sent an item at a time.
    Array,
    /// Bedrock's binary messages.
    EventStream,
    /// One JSON object a line, as Cohere's `/v1/chat` sends them.
    Lines,
}

impl Framing {
    /// The `Content-Type` of [`Self::Lines`].
    pub const LINES_TYPE: &str = "application/stream+json";
    /// The `Content-Type` of [`Self::EventStream`].
    pub const EVENT_STREAM_TYPE: &str = "application/vnd.amazon.eventstream";

    /// That of a success with this `Content-Type`; `None` if it is no stream.
    #[inline]
    pub fn of(route: &Recognized, media_type: &[u8]) -> Option<Self> {
        let is =
            |name: &str| media_type.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()));
        match () {
            () if is("text/event-stream") => Some(Self::Sse),
            () if is(Self::EVENT_STREAM_TYPE) => Some(Self::EventStream),
            () if route.endpoint.is_of_cohere() && is(Self::LINES_TYPE) => Some(Self::Lines),
            () => (route.protocol == Protocol::Gemini && route.is_stream).then_some(Self::Array),
        }
    }

    /// The events of a stream that is in memory. The last one may lack its end.
    pub fn events(self, mut stream: &[u8]) -> impl Iterator<Item = &[u8]> {
        let mut position = Position::start(self);
        std::iter::from_fn(move || {
            let length = position.advance(stream).unwrap_or(stream.len());
            stream.split_off(..length).filter(|event| !event.is_empty())
        })
    }

    /// The type of a Bedrock event, and the JSON of any.
    pub fn data(self, event: &[u8]) -> (&[u8], Cow<'_, [u8]>) {
        match self {
            Self::Sse => (&[], error_line(event).map_or_else(|| sse_data(event), Cow::Owned)),
            Self::Array => (&[], event[memchr::memchr(b'{', event).unwrap_or(event.len())..].into()),
            Self::Lines => (&[], event.trim_ascii().into()),
            Self::EventStream => {
                let (kind, payload) = eventstream::read(event).unwrap_or_default();
                (kind, payload.into())
            }
        }
    }
}

/// The usual JSON for an error that a server based on llama.cpp sends as `error: {…}`.
pub(crate) fn error_line(event: &[u8]) -> Option<Vec<u8>> {
    let line = event.trim_ascii().strip_prefix(b"error:")?;
    let is_json = memchr::memchr2(b'\n', b'\r', line).is_none() && json::check(line).is_ok();
    let outer = is_json.then(|| Json::new(line))?;
    let error = [outer.get("error"), outer].into_iter().find(|error| error.is_set())?;
    Some([br#"{"error":"#, error.raw(), b"}"].concat())
}

/// The `data` lines of an event, joined (HTML Standard §9.2.6).
fn sse_data(mut event: &[u8]) -> Cow<'_, [u8]> {
    event = event.strip_prefix("\u{feff}".as_bytes()).unwrap_or(event);
    let mut data = Cow::Borrowed(&[][..]);
    while !event.is_empty() {
        let (line, rest) = event.split_at(memchr::memchr2(b'\n', b'\r', event).map_or(event.len(), |end| end + 1));
        match line.strip_prefix(b"data:") {
            Some(line) if data.is_empty() => data = line.into(),
            Some(line) => data.to_mut().extend_from_slice(line),
            None => {}
        }
        event = rest;
    }
    data
}

/// Where in an event a stream is.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "one for each framing")]
pub enum Position {
    Sse { is_in_line: bool, is_after_return: bool },
    Array { depth: usize, is_in_string: bool, is_escaped: bool },
    EventStream { read: usize, length: usize },
    Lines,
}

impl Position {
    /// Before the first event.
    pub fn start(framing: Framing) -> Self {
        match framing {
            Framing::Sse => Self::Sse { is_in_line: false, is_after_return: false },
            Framing::Array => Self::Array { depth: 0, is_in_string: false, is_escaped: false },
            Framing::Lines => Self::Lines,
            Framing::EventStream => Self::EventStream { read: 0, length: 0 },
        }
    }

    /// Goes on through `bytes` until an event ends, and returns how many bytes that took; `None` if all of them didn't.
    pub fn advance(&mut self, bytes: &[u8]) -> Option<usize> {
        match self {
            Self::Sse { is_in_line, is_after_return } => {
                let mut at = 0;
                while let Some(&byte) = bytes.get(at) {
                    let is_second_half = std::mem::take(is_after_return) && byte == b'\n';
                    at += 1;
                    if !matches!(byte, b'\n' | b'\r') {
                        *is_in_line = true;
                        at += memchr::memchr2(b'\n', b'\r', &bytes[at..])?;
                    } else if std::mem::take(is_in_line) {
                        *is_after_return = byte == b'\r';
                    } else if !is_second_half {
                        // The second half of a CRLF that comes later is an empty event.
                        return Some(at + usize::from(byte == b'\r' && bytes.get(at) == Some(&b'\n')));
                    }
                }
                None
            }
            Self::Array { depth, is_in_string, is_escaped } => {
                let is_last = |byte: &u8| {
                    match (*is_in_string, byte) {
                        _ if std::mem::take(is_escaped) => {}
                        (true, b'\\') => *is_escaped = true,
                        (_, b'"') => *is_in_string = !*is_in_string,
                        (false, b'{' | b'[') => *depth += 1,
                        (false, b'}' | b']') => {
                            *depth = depth.saturating_sub(1);
                            return *depth <= 1;
                        }
                        _ => {}
                    }
                    false
                };
                bytes.iter().position(is_last).map(|at| at + 1)
            }
            Self::Lines => memchr::memchr(b'\n', bytes).map(|at| at + 1),
            Self::EventStream { read, length } => {
                let before = *read;
                *length = bytes
                    .iter()
                    .take(4_usize.saturating_sub(before))
                    .fold(*length, |length, byte| length << 8 | usize::from(*byte));
                *read += bytes.len();
                let end = (*length).max(4);
                if *read < end {
                    return None;
                }
                (*read, *length) = (0, 0);
                Some(end - before)
            }
        }
    }
}
