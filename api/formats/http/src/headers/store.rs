//! The bytes and lines of one message's headers. A thread keeps them for its next messages.

use std::cell::RefCell;

use super::{HeaderKind, swar};

/// Stores that a thread keeps, and the room of those that are worth it.
const KEPT_MAX: usize = 512;
const KEPT_BYTES_MAX: usize = 8 * 1024;
const KEPT_LINES_MAX: usize = 128;
/// Room of a new one. With a power of two, the first bytes of all stores would compete for the same few sets of the cache.
const NEW_BYTES: usize = 1792;
const NEW_LINES: usize = 16;

thread_local! {
    #[allow(clippy::vec_box, reason = "they are handed out as boxes")]
    static KEPT: RefCell<Vec<Box<Store>>> = const { RefCell::new(Vec::new()) };
}

pub(super) struct Store {
    /// What the lines point into: a head, and lines in the form in which they are sent.
    pub(super) bytes: Vec<u8>,
    pub(super) lines: Vec<Line>,
}

pub(super) static EMPTY: Store = Store { bytes: Vec::new(), lines: Vec::new() };

impl Store {
    /// An empty one with some room.
    #[inline(never)]
    pub(super) fn take() -> Box<Self> {
        KEPT.with_borrow_mut(Vec::pop).unwrap_or_else(|| {
            Box::new(Self { bytes: Vec::with_capacity(NEW_BYTES), lines: Vec::with_capacity(NEW_LINES) })
        })
    }

    /// Gives it back. Its content is forgotten.
    #[inline(never)]
    pub(super) fn give(mut self: Box<Self>) {
        if self.bytes.capacity() > KEPT_BYTES_MAX || self.lines.capacity() > KEPT_LINES_MAX {
            return;
        }
        self.bytes.clear();
        self.lines.clear();
        // A thread that ends has no place for it any more; then it is freed.
        let _kept = KEPT.try_with(|kept| {
            let mut kept = kept.borrow_mut();
            if kept.len() < KEPT_MAX {
                kept.push(self);
            }
        });
    }
}

/// One line in the buffer: its name, then somewhere its value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Line {
    pub(super) name: u32,
    pub(super) name_length: u32,
    pub(super) value: u32,
    pub(super) value_length: u32,
    pub(super) kind: HeaderKind,
    /// Whether the whole line lies there as it is sent: name, colon, one space, value, line end.
    pub(super) is_as_sent: bool,
    /// See [`http::HeaderValue::is_sensitive`].
    pub(super) is_sensitive: bool,
}

impl Line {
    /// A line that lies at `start` as it is sent.
    #[inline]
    pub(super) fn as_sent(start: usize, name_length: usize, value_length: usize, kind: HeaderKind) -> Self {
        Self {
            name: span(start),
            name_length: span(name_length),
            value: span(start + name_length + 2),
            value_length: span(value_length),
            kind,
            is_as_sent: true,
            is_sensitive: false,
        }
    }

    #[inline]
    pub(super) fn name(self, bytes: &[u8]) -> &[u8] {
        bytes.get(self.name as usize..self.name as usize + self.name_length as usize).unwrap_or_default()
    }

    #[inline]
    pub(super) fn value(self, bytes: &[u8]) -> &[u8] {
        bytes.get(self.value as usize..self.value as usize + self.value_length as usize).unwrap_or_default()
    }

    #[inline]
    pub(super) fn is_named(self, name: &[u8], bytes: &[u8]) -> bool {
        self.name_length as usize == name.len() && swar::equal(name, self.name(bytes))
    }
}

/// Heads are limited to far less than 4 GiB.
#[allow(clippy::cast_possible_truncation, reason = "the limits on heads keep all spans small")]
#[inline]
pub(super) fn span(at: usize) -> u32 {
    debug_assert!(u32::try_from(at).is_ok());
    at as u32
}
