//! Message heads: a strict scan of their bytes first, `httparse` for the grammar afterwards.
//!
//! The scan sees what the parser hides: line feeds without carriage return, and folded lines. It works line by line in the
//! order of the bytes, so that its verdict doesn't depend on how they arrived. Control bytes and bare carriage returns are
//! left to `httparse`, which refuses them everywhere.
//!
//! A head that arrives complete and in the usual form takes a shortcut, `parse_fast`. A property test holds it to the same result.

pub(crate) mod framing;
pub mod host;
pub(crate) mod known_headers;
pub(crate) mod request;
pub(crate) mod response;
#[cfg(test)]
mod tests;
pub(crate) mod trailers;

use std::mem::MaybeUninit;

use memchr::memchr_iter;
use octelium_http::printable_length;

/// The upper bound for every limit on header lines: parsing reserves this many slots on the stack.
pub(crate) const HEADERS_CAP: usize = 256;

/// How far a head has been checked.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scan {
    line: usize,
    searched: usize,
    past_first: bool,
}

/// What the scan says of the bytes so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scanned {
    /// No error so far, but the head isn't complete.
    Partial,
    /// The head is this long, final empty line included.
    Complete(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeadError {
    FirstLineTooLong,
    TooLong,
    Malformed(&'static str),
}

impl Scan {
    /// Whether nothing has been checked yet.
    pub(crate) fn is_fresh(&self) -> bool {
        self.searched == 0
    }

    /// For header lines without a start line.
    pub(crate) fn trailers() -> Self {
        Self { past_first: true, ..Self::default() }
    }

    /// Checks the bytes that arrived since the last call. `bytes` must begin at the same position in each call.
    pub(crate) fn step(&mut self, bytes: &[u8], first_line_max: usize, total_max: usize) -> Result<Scanned, HeadError> {
        let searched = self.searched;
        for feed in memchr_iter(b'\n', &bytes[searched..]).map(|at| searched + at) {
            if !self.past_first && feed - self.line > first_line_max + 1 {
                return Err(HeadError::FirstLineTooLong);
            }
            if feed + 1 > total_max {
                return Err(HeadError::TooLong);
            }
            let Some((b'\r', line)) = bytes[self.line..feed].split_last() else {
                return Err(HeadError::Malformed("line feed without carriage return"));
            };
            if self.past_first && matches!(line.first(), Some(b' ' | b'\t')) {
                return Err(HeadError::Malformed("folded header line"));
            }
            let is_last = line.is_empty();
            self.line = feed + 1;
            self.searched = feed + 1;
            if is_last {
                return match self.past_first {
                    true => Ok(Scanned::Complete(feed + 1)),
                    false => Err(HeadError::Malformed("empty start line")),
                };
            }
            self.past_first = true;
        }
        self.searched = bytes.len();
        if !self.past_first && bytes.len() - self.line > first_line_max + 1 {
            return Err(HeadError::FirstLineTooLong);
        }
        if bytes.len() > total_max {
            return Err(HeadError::TooLong);
        }
        Ok(Scanned::Partial)
    }
}

/// The first line without its CRLF, if it is complete and printable.
fn plain_line(bytes: &[u8]) -> Option<&[u8]> {
    let (line, rest) = bytes.split_at(printable_length(bytes));
    rest.starts_with(b"\r\n").then_some(line)
}

/// Uninitialised slots for a head's headers.
fn header_slots<'b>() -> [MaybeUninit<httparse::Header<'b>>; HEADERS_CAP] {
    [const { MaybeUninit::uninit() }; HEADERS_CAP]
}
