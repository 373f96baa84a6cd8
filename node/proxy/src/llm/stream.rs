//! A provider's stream on its way to the caller, translated or not.

use bytes::Bytes;
use octelium_llm::{Framing, Reading};

pub(crate) enum Stream {
    Passed(Box<octelium_llm::Stream>),
    Translated(Box<octelium_translate::Stream>),
}

impl Stream {
    /// What the provider has said so far.
    pub fn reading(&self) -> &Reading {
        match self {
            Self::Passed(stream) => &stream.reading,
            Self::Translated(stream) => &stream.reading,
        }
    }

    /// How many events there were.
    pub fn events(&self) -> u64 {
        match self {
            Self::Passed(stream) => stream.events,
            Self::Translated(stream) => stream.events,
        }
    }

    /// That of the caller's side.
    pub fn framing(&self) -> Framing {
        match self {
            Self::Passed(stream) => stream.framing(),
            Self::Translated(stream) => stream.framing(),
        }
    }

    /// Whether an event was too large to read, and was passed on.
    pub fn has_unread(&self) -> bool {
        matches!(self, Self::Passed(stream) if stream.has_unread)
    }

    /// Whether the caller has a part of an event, so that nothing else can be sent now.
    pub fn is_within_event(&self) -> bool {
        matches!(self, Self::Passed(stream) if stream.is_within_event())
    }

    /// The names of what its translation has left out so far.
    pub fn dropped(&self) -> &[String] {
        match self {
            Self::Passed(_) => &[],
            Self::Translated(stream) => stream.dropped(),
        }
    }

    pub fn held_bytes(&self) -> usize {
        match self {
            Self::Passed(stream) => stream.held_bytes(),
            Self::Translated(stream) => stream.held_bytes(),
        }
    }

    /// Reads the next piece, and returns what the caller gets now.
    pub fn push(&mut self, piece: &Bytes, event_bytes_max: usize) -> Bytes {
        match self {
            Self::Passed(stream) => stream.push(piece, event_bytes_max),
            Self::Translated(stream) => stream.push(piece, event_bytes_max),
        }
    }

    /// The caller's last bytes.
    pub fn end(&mut self) -> Bytes {
        match self {
            Self::Passed(stream) => stream.end(),
            Self::Translated(stream) => stream.end(),
        }
    }
}
