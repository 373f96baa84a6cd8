//! The frames that a connection has yet to write. They leave in one write for each turn.

use std::cell::RefCell;
use std::task::{Context, Waker};

use octelium_http1::shared::keep_waker;

use crate::frame;

/// Buffers that a thread keeps for its connections, so that a waiting connection holds none.
const KEPT_MAX: usize = 8;
const KEPT_BYTES_MAX: usize = 256 << 10;
const NEW_BYTES: usize = 4 << 10;

thread_local! {
    static KEPT: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

#[derive(Default)]
pub(crate) struct Outbox {
    bytes: Vec<u8>,
    written: usize,
    /// The stream and the position of the last frame, if that is DATA.
    last_data: Option<(u32, usize)>,
    /// The task that writes, and whether it has to be woken for more frames.
    writer: Option<Waker>,
    is_writer_asleep: bool,
}

impl Outbox {
    /// The buffer to append frames to.
    #[inline]
    pub(crate) fn frames(&mut self) -> &mut Vec<u8> {
        if self.bytes.capacity() == 0 {
            self.bytes = KEPT.try_with(|kept| kept.borrow_mut().pop()).ok().flatten().unwrap_or_default();
            self.bytes.reserve(NEW_BYTES);
        }
        self.last_data = None;
        self.wake_writer();
        &mut self.bytes
    }

    pub(crate) fn push_data(&mut self, stream: u32, flags: u8, payload: &[u8]) {
        let at = self.bytes.len();
        frame::write(self.frames(), frame::DATA, flags, stream, payload);
        self.last_data = Some((stream, at));
    }

    /// Makes the last frame end its stream, if it is DATA of this stream and nothing was written since. Returns whether it did.
    pub(crate) fn end_last_data(&mut self, stream: u32) -> bool {
        let last = self.last_data.filter(|(id, _)| *id == stream);
        last.map(|(_, at)| self.bytes[at + frame::FLAGS_AT] |= frame::END_STREAM).is_some()
    }

    /// Bytes since it was last empty, written or not.
    pub(crate) fn held(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn unwritten(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    pub(crate) fn advance(&mut self, bytes: usize) {
        self.written += bytes;
        self.last_data = None;
        if self.written < self.bytes.len() {
            return;
        }
        let mut buffer = std::mem::take(&mut self.bytes);
        self.written = 0;
        buffer.clear();
        KEPT.with_borrow_mut(|kept| {
            if kept.len() < KEPT_MAX && buffer.capacity() <= KEPT_BYTES_MAX {
                kept.push(buffer);
            }
        });
    }

    #[inline]
    pub(crate) fn wake_writer(&mut self) {
        if std::mem::take(&mut self.is_writer_asleep) {
            self.writer.iter().for_each(Waker::wake_by_ref);
        }
    }

    /// The writer's turn begins: it will see what is added from now on.
    pub(crate) fn begin_turn(&mut self) {
        self.is_writer_asleep = false;
    }

    /// The writer has seen everything, and is woken for more.
    pub(crate) fn end_turn(&mut self, cx: &Context<'_>) {
        keep_waker(&mut self.writer, cx);
        self.is_writer_asleep = true;
    }
}
