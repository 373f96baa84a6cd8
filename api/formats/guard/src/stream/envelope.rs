//! Most events of a stream differ from the one before only in their text. Those needn't be parsed again.

use std::ops::Range;

use bytes::Bytes;
use octelium_llm::envelope::string_length;

use super::Event;
use crate::texts::MEDIA_BYTES_MIN;

/// A larger event isn't kept.
const BYTES_MAX: usize = 2048;

/// An event whose only text is a piece of a lane.
pub(super) struct Envelope {
    head: String,
    data: Bytes,
    /// Where the text is, without its quotes.
    written: Range<usize>,
    /// The lane's.
    pub place: usize,
}

impl Envelope {
    pub fn new(event: &Event, written: Range<usize>, place: usize) -> Option<Self> {
        let is_string = event.data[..written.start].ends_with(b"\"");
        (is_string && event.data.len() <= BYTES_MAX).then(|| Self {
            head: event.head.clone(),
            data: event.data.clone(),
            written,
            place,
        })
    }

    /// The text of an event that has nothing else of its own, and where that is written.
    pub fn text_of<'e>(&self, event: &'e Event) -> Option<(&'e str, Range<usize>)> {
        let Range { start, end } = self.written;
        let text = event.data.strip_prefix(&self.data[..start])?.strip_suffix(&self.data[end..])?;
        let written = start..start + text.len();
        // An empty text is no piece, and a long one may be a file.
        let is_same = event.head == self.head && (1..MEDIA_BYTES_MIN).contains(&text.len());
        (is_same && string_length(&event.data[start - 1..]) == Some(text.len() + 2)).then_some(())?;
        Some((str::from_utf8(text).ok()?, written))
    }
}
