//! Reads a form while it arrives.

use bytes::{Buf, Bytes, BytesMut};
use memchr::memmem;

use super::{HEAD_BYTES_MAX, PARTS_MAX, UNUSUAL_PART, delimiter, is_announced, part};
use crate::Invalid;

/// The headers of a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// The name of its field.
    pub name: String,
    /// All between its boundary and its content, except for `Content-Length`: the content may change.
    pub bytes: Vec<u8>,
}

/// What comes next in a form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    /// A part begins.
    Head(Head),
    /// Some of its content.
    Content(Bytes),
    /// The last boundary.
    End,
}

/// Holds at most a part's head beside what was pushed last.
pub struct Reader {
    content_type: Vec<u8>,
    /// With the line end before it. Empty until the first line has come.
    delimiter: Vec<u8>,
    buffer: BytesMut,
    is_in_content: bool,
    parts: usize,
}

impl Reader {
    /// For a request with this `Content-Type`.
    pub fn new(content_type: &[u8]) -> Self {
        let (delimiter, buffer) = Default::default();
        Self { content_type: content_type.to_vec(), delimiter, buffer, is_in_content: false, parts: 0 }
    }

    /// Adds the next bytes of the body.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next piece; `None` if more bytes are needed.
    ///
    /// # Errors
    /// If the form is broken or unusual.
    pub fn piece(&mut self) -> Result<Option<Piece>, Invalid> {
        if self.delimiter.is_empty() {
            if self.buffer.len() < HEAD_BYTES_MAX && !self.buffer.contains(&b'\r') {
                return Ok(None);
            }
            let line = delimiter(&self.buffer).filter(|_| is_announced(&self.content_type, &self.buffer));
            let line = line.ok_or(Invalid::Form("no first line with the boundary that its Content-Type names"))?;
            self.delimiter = [b"\r\n", line].concat();
            self.buffer.advance(self.delimiter.len() - 2);
        }
        if self.is_in_content {
            let found = memmem::find(&self.buffer, &self.delimiter);
            if found != Some(0) {
                let length = found.unwrap_or(self.buffer.len().saturating_sub(self.delimiter.len()));
                return Ok((length > 0).then(|| Piece::Content(self.buffer.split_to(length).freeze())));
            }
            self.buffer.advance(self.delimiter.len());
            self.is_in_content = false;
        }
        if self.buffer.starts_with(b"--") { Ok(Some(Piece::End)) } else { Ok(self.head()?.map(Piece::Head)) }
    }

    fn head(&mut self) -> Result<Option<Head>, Invalid> {
        if self.buffer.len() < HEAD_BYTES_MAX && memmem::find(&self.buffer, b"\r\n\r\n").is_none() {
            return Ok(None);
        }
        if self.parts == PARTS_MAX {
            return Err(Invalid::Form("more than 256 parts"));
        }
        let part = part(&self.buffer).filter(|part| part.head.starts_with(b"\r\n")).ok_or(UNUSUAL_PART)?;
        let lines = part.head.split_inclusive(|byte| *byte == b'\n');
        let kept = lines.filter(|line| !line.to_ascii_lowercase().starts_with(b"content-length:"));
        let (head, length) =
            (Head { name: part.name.to_owned(), bytes: kept.flatten().copied().collect() }, part.head.len());
        self.buffer.advance(length);
        (self.is_in_content, self.parts) = (true, self.parts + 1);
        Ok(Some(head))
    }
}
