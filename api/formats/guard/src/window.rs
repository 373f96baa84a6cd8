//! A text that arrives in pieces. Only what could still become part of a match is held.

use crate::{
    Error, Scanner,
    rules::CONTEXT_BYTES,
    scanner::{Edit, Progress},
};

/// The most that a text may have undecided.
pub(crate) const HELD_BYTES_MAX: usize = 4096;
pub(crate) const TOO_LONG: Error = Error::Unreadable("a possible match is longer than 4096 bytes");

/// What may follow a piece.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// More of its text.
    Open,
    /// Nothing is expected, so all is decided now. If more comes anyway, the rest of a match is still found.
    Pause,
    /// Nothing. The next piece begins another text.
    Last,
}

#[derive(Default)]
pub(crate) struct Window {
    /// What is undecided, after a little of what came before.
    held: String,
    /// Where that begins in the whole text.
    base: usize,
    progress: Progress,
    /// What lies before it can't be changed any more.
    decided: usize,
}

impl Window {
    /// Adds the edits that are certain now, and returns the position before which there will be no others.
    pub fn push(
        &mut self,
        scanner: &mut Scanner,
        piece: &str,
        end: End,
        edits: &mut Vec<Edit>,
    ) -> Result<usize, Error> {
        if end == End::Last && self.held.is_empty() {
            return scanner.find((piece, 0), piece.len(), true, &mut Progress::default(), edits);
        }
        self.held.push_str(piece);
        let (text, mut new) = ((&*self.held, self.base), Vec::new());
        let needed = scanner.find(text, piece.len(), end == End::Last, &mut self.progress, &mut new)?;
        let mut decided = needed;
        if end == End::Pause {
            decided = scanner.find(text, 0, true, &mut self.progress.clone(), &mut new)?;
        }
        let open = new.into_iter().filter(|edit| edit.range.end > self.decided);
        edits.extend(open.map(|Edit { range, text }| Edit { range: range.start.max(self.decided)..range.end, text }));
        decided = decided.max(self.decided);
        if end == End::Last {
            *self = Self::default();
            return Ok(decided);
        }
        if self.base + self.held.len() - needed > HELD_BYTES_MAX {
            return Err(TOO_LONG);
        }
        let dropped = self.held.floor_char_boundary((needed - self.base).saturating_sub(CONTEXT_BYTES));
        self.held.drain(..dropped);
        self.held.shrink_to(2 * HELD_BYTES_MAX);
        (self.base, self.decided) = (self.base + dropped, decided);
        Ok(decided)
    }
}
