//! Server-sent events (HTML Standard §9.2.6), wherever the network has cut them.

use bytes::{Bytes, BytesMut};

/// Keeps a silent stream open.
pub const COMMENT: Bytes = Bytes::from_static(b": keep-alive\n\n");

/// After a longer line, a decoder gives up the buffer that has grown for it.
const LONG_LINE_BYTES: usize = 64 << 10;

/// An event of the type `message`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Event {
    /// Empty in one that only sets the ID.
    pub data: Bytes,
    /// Where a client can resume the stream.
    pub id: Option<Bytes>,
    /// How many milliseconds it should wait before that.
    pub retry: Option<u32>,
}

impl Event {
    /// Its bytes. `data` must be JSON, in which line ends are white space, and `id` must have none.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.data.len() + 32);
        if let Some(id) = &self.id {
            [b"id: ", &id[..], b"\n"].iter().for_each(|part| out.extend_from_slice(part));
        }
        if let Some(retry) = self.retry {
            out.extend_from_slice(format!("retry: {retry}\n").as_bytes());
        }
        out.extend_from_slice(if self.data.is_empty() { b"data: " } else { b"event: message\ndata: " });
        out.extend(self.data.iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }));
        out.extend_from_slice(b"\n\n");
        out.into()
    }
}

impl From<Bytes> for Event {
    fn from(data: Bytes) -> Self {
        Self { data, ..Self::default() }
    }
}

/// Finds the events of a stream.
#[derive(Debug, Default)]
pub struct Decoder {
    unread: BytesMut,
    /// So much of `unread` has no line end.
    searched: usize,
    is_after_return: bool,
    has_begun: bool,
    data: Vec<u8>,
    event: Event,
    is_of_other_type: bool,
    keeps_all_types: bool,
}

impl Decoder {
    /// One that takes an event of any type for a `message`.
    pub fn of_all_types() -> Self {
        Self { keeps_all_types: true, ..Self::default() }
    }

    /// Adds the stream's next bytes.
    pub fn push(&mut self, piece: &[u8]) {
        self.unread.extend_from_slice(piece);
    }

    /// The bytes that it holds of events which it hasn't returned.
    pub fn held_bytes(&self) -> usize {
        self.unread.len() + self.data.len() + self.event.id.as_ref().map_or(0, Bytes::len)
    }

    /// The next event that is complete.
    pub fn event(&mut self) -> Option<Event> {
        loop {
            let Some(end) = memchr::memchr2(b'\n', b'\r', &self.unread[self.searched..]) else {
                self.searched = self.unread.len();
                return None;
            };
            let line = self.unread.split_to(std::mem::take(&mut self.searched) + end + 1);
            if line.len() > LONG_LINE_BYTES.max(self.unread.len()) {
                self.unread = BytesMut::from(&self.unread[..]);
            }
            let (end, mut line) = line.split_last()?;
            if std::mem::replace(&mut self.is_after_return, *end == b'\r') && line.is_empty() && *end == b'\n' {
                continue;
            }
            if !std::mem::replace(&mut self.has_begun, true) {
                line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
            }
            if !line.is_empty() {
                self.field(line);
                continue;
            }
            let mut data = std::mem::take(&mut self.data);
            data.pop();
            if std::mem::take(&mut self.is_of_other_type) {
                data.clear();
            }
            let event = Event { data: data.into(), ..std::mem::take(&mut self.event) };
            if event != Event::default() {
                return Some(event);
            }
        }
    }

    fn field(&mut self, line: &[u8]) {
        let (name, value) = memchr::memchr(b':', line).map_or((line, &[][..]), |at| (&line[..at], &line[at + 1..]));
        let value = value.strip_prefix(b" ").unwrap_or(value);
        match name {
            b"data" => {
                self.data.reserve(value.len() + 1);
                self.data.extend_from_slice(value);
                self.data.push(b'\n');
            }
            b"event" => self.is_of_other_type = !self.keeps_all_types && !matches!(value, b"" | b"message"),
            b"id" if !value.contains(&0) => self.event.id = Some(Bytes::copy_from_slice(value)),
            b"retry" => self.event.retry = str::from_utf8(value).ok().and_then(|text| text.parse().ok()),
            _ => {}
        }
    }
}
