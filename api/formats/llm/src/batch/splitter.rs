//! Divides a batch into its requests or results while it arrives.

use bytes::{Buf, Bytes, BytesMut};

use super::{BOM, Error, is_wide};

/// Holds one item beside what was pushed last, and looks at each byte once.
pub struct Splitter {
    buffer: BytesMut,
    /// How much of the buffer is known to belong to the next item.
    scanned: usize,
    item_bytes_max: usize,
    /// Items so far. Blank lines count, so that numbers are those of an editor.
    count: u64,
    has_begun: bool,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    Lines,
    /// These tokens come before the next request.
    Before(&'static [&'static str]),
    Within {
        depth: usize,
        is_in_string: bool,
    },
    After,
    /// These tokens come before the end.
    Closing(&'static [&'static str]),
}

impl Splitter {
    /// For JSON Lines.
    pub fn lines(item_bytes_max: usize) -> Self {
        Self { buffer: BytesMut::new(), scanned: 0, item_bytes_max, count: 0, has_begun: false, state: State::Lines }
    }

    /// For `{"requests": […]}`.
    pub fn requests(item_bytes_max: usize) -> Self {
        Self { state: State::Before(&["{", "\"requests\"", ":", "["]), ..Self::lines(item_bytes_max) }
    }

    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The bytes that it holds.
    pub fn held_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// The number of the last item, from 1.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The next item, if it is complete. `is_end` says that nothing more will be pushed.
    ///
    /// # Errors
    /// If it is too large, or what is around it is wrong.
    pub fn item(&mut self, is_end: bool) -> Result<Option<Bytes>, Error> {
        if !self.has_begun {
            if self.buffer.len() < BOM.len() && !is_end {
                return Ok(None);
            }
            if is_wide(&self.buffer) {
                return Err(Error::Encoding);
            }
            self.has_begun = true;
            if self.buffer.starts_with(BOM) {
                self.buffer.advance(BOM.len());
            }
        }
        let is_complete =
            if matches!(self.state, State::Lines) { self.scan_line(is_end) } else { self.scan_request()? };
        if self.scanned > self.item_bytes_max {
            return Err(Error::TooLarge(self.item_bytes_max));
        }
        if !is_complete {
            let is_cut = is_end && !matches!(self.state, State::Lines | State::Closing([]));
            return if is_cut { Err(Error::NoRequests) } else { Ok(None) };
        }
        self.count += 1;
        let item = self.buffer.split_to(std::mem::take(&mut self.scanned)).freeze();
        Ok(Some(item.slice_ref(item.trim_ascii())))
    }

    /// Drops the whitespace at the start, and returns how many lines end in it.
    fn skip_whitespace(&mut self) -> u64 {
        let length = self.buffer.len() - self.buffer.trim_ascii_start().len();
        memchr::memchr_iter(b'\n', &self.buffer.split_to(length)).count() as u64
    }

    fn scan_line(&mut self, is_end: bool) -> bool {
        self.count += self.skip_whitespace();
        let found = memchr::memchr(b'\n', &self.buffer[self.scanned..]);
        self.scanned = found.map_or(self.buffer.len(), |offset| self.scanned + offset + 1);
        found.is_some() || is_end && self.scanned > 0
    }

    fn scan_request(&mut self) -> Result<bool, Error> {
        loop {
            self.skip_whitespace();
            let (token, next) = match (self.state, self.buffer.first()) {
                (_, None) => return Ok(false),
                (State::Within { depth, is_in_string }, _) => return Ok(self.scan_object(depth, is_in_string)),
                (State::Before([token, rest @ ..]), _) => (*token, State::Before(rest)),
                (State::Before([]), Some(b'{')) => ("", State::Within { depth: 0, is_in_string: false }),
                (State::After, Some(b',')) => (",", State::Before(&[])),
                (State::After, _) => ("]", State::Closing(&["}"])),
                (State::Closing([token, rest @ ..]), _) => (*token, State::Closing(rest)),
                _ => return Err(Error::NoRequests),
            };
            match self.buffer.get(..token.len()) {
                None => return Ok(false),
                Some(found) if found != token.as_bytes() => return Err(Error::NoRequests),
                Some(_) => self.buffer.advance(token.len()),
            }
            self.state = next;
        }
    }

    fn scan_object(&mut self, mut depth: usize, mut is_in_string: bool) -> bool {
        while let Some(rest @ [_, ..]) = self.buffer.get(self.scanned..) {
            let found =
                if is_in_string { memchr::memchr2(b'"', b'\\', rest) } else { memchr::memchr3(b'"', b'{', b'}', rest) };
            self.scanned += found.map_or(rest.len(), |offset| offset + 1);
            match found.map(|offset| rest[offset]) {
                // The escaped byte may be yet to come.
                Some(b'\\') => self.scanned += 1,
                Some(b'"') => is_in_string = !is_in_string,
                Some(b'{') => depth += 1,
                Some(_) if depth == 1 => {
                    self.state = State::After;
                    return true;
                }
                Some(_) => depth -= 1,
                None => {}
            }
        }
        self.state = State::Within { depth, is_in_string };
        false
    }
}
