//! Splits what the peer sends into frames, and handles those that aren't part of a message.

use std::time::Duration;

use octelium_http1::clock;

use super::{Connection, Role};
use crate::PREFACE;
use crate::error::{Aborted, ConnectionError, Reason};
use crate::flood_guard::Flood;
use crate::frame::{self, HEAD_BYTES, Head, PAYLOAD_BYTES_MAX, U31_MAX, WRONG_SIZE};
use crate::limits::HEADER_LIST_SLACK;

/// Receiving pauses at this many arrivals, so that streams that are begun and given up don't pile up.
const ARRIVALS_MAX: usize = 128;
/// A header block may come in this many CONTINUATION frames, and in one more for each KiB.
const CONTINUATIONS_MAX: usize = 16;

const WINDOW_OVERFLOW: ConnectionError = ConnectionError::Protocol(Reason::FLOW_CONTROL_ERROR, "a window is too large");

/// What has arrived in part.
pub(super) struct Reader {
    /// The rest of a client's preface.
    preface: &'static [u8],
    /// The beginning of a frame. Complete frames are handled where the read put them.
    partial: Vec<u8>,
    block: Option<Block>,
    /// Frames so far; a header block counts as one.
    frames: u64,
}

/// A header block that hasn't ended.
struct Block {
    head: Head,
    bytes: Vec<u8>,
    continuations: usize,
}

impl Block {
    fn add(&mut self, head: Head, payload: &[u8], bytes_max: usize) -> Result<(), ConnectionError> {
        if head.kind != frame::CONTINUATION || head.stream != self.head.stream {
            return Err(ConnectionError::protocol("a header block is interrupted"));
        }
        self.continuations += 1;
        let bytes = self.bytes.len() + payload.len();
        if bytes > bytes_max || self.continuations > CONTINUATIONS_MAX + (bytes >> 10) {
            return Err(Flood::HeaderBlock.into());
        }
        self.bytes.extend_from_slice(payload);
        Ok(())
    }
}

impl Reader {
    pub(super) fn new(role: Role) -> Self {
        let preface = if role == Role::Server { &PREFACE[..] } else { &[] };
        Self { preface, partial: Vec::new(), block: None, frames: 0 }
    }

    /// Drops what has arrived in part, and returns its stream if it was a header block.
    pub(super) fn abandon(&mut self) -> Option<u32> {
        let partial = Head::parse(&std::mem::take(&mut self.partial)).ok().flatten();
        let head = self.block.take().map(|block| block.head).or(partial)?;
        (head.kind == frame::HEADERS).then_some(head.stream)
    }
}

impl Connection {
    /// Handles bytes from the peer, and removes them from `bytes`. It leaves some only if there are many arrivals.
    pub(crate) fn receive(&mut self, bytes: &mut &[u8]) -> Result<(), ConnectionError> {
        if !self.reader.preface.is_empty() {
            let length = self.reader.preface.len().min(bytes.len());
            if bytes.split_off(..length) != self.reader.preface.split_off(..length) {
                return Err(ConnectionError::protocol("the connection doesn't begin with the preface"));
            }
        }
        while !bytes.is_empty() && self.arrivals.len() < ARRIVALS_MAX {
            if self.reader.partial.is_empty()
                && let Some(head) = Head::parse(bytes)?
                && let Some(whole) = bytes.split_off(..HEAD_BYTES + head.length)
            {
                self.frame(head, &whole[HEAD_BYTES..])?;
                continue;
            }
            let partial = &mut self.reader.partial;
            let missing = HEAD_BYTES + Head::parse(partial)?.map_or(0, |head| head.length) - partial.len();
            partial.extend_from_slice(bytes.split_off(..missing.min(bytes.len())).unwrap_or_default());
            if let Some(head) = Head::parse(partial)?.filter(|head| partial.len() == HEAD_BYTES + head.length) {
                let whole = std::mem::take(partial);
                self.frame(head, &whole[HEAD_BYTES..])?;
            }
        }
        Ok(())
    }

    /// The number of the frame that has begun and not ended, unless that is DATA: a body has a timeout of its own.
    pub(crate) fn unfinished_frame(&self) -> Option<u64> {
        let Reader { partial, block, frames, .. } = &self.reader;
        let is_within = !partial.is_empty() && (partial.len() < HEAD_BYTES || partial[frame::KIND_AT] != frame::DATA);
        (is_within || block.is_some()).then_some(*frames)
    }

    fn frame(&mut self, head: Head, payload: &[u8]) -> Result<(), ConnectionError> {
        if !self.peer.has_settings && (head.kind != frame::SETTINGS || head.has(frame::ACK)) {
            return Err(ConnectionError::protocol("the first frame isn't SETTINGS"));
        }
        if let Some(block) = &mut self.reader.block {
            block.add(head, payload, HEADER_LIST_SLACK * self.header_list_bytes_max)?;
            let Some(block) = self.reader.block.take_if(|_| head.has(frame::END_HEADERS)) else { return Ok(()) };
            self.reader.frames += 1;
            return self.headers(block.head, &block.bytes);
        }
        let content = if matches!(head.kind, frame::DATA | frame::HEADERS) { head.content(payload)? } else { payload };
        self.flood_guard.count(head, content.len())?;
        if head.kind == frame::HEADERS && !head.has(frame::END_HEADERS) {
            self.reader.block = Some(Block { head, bytes: content.to_vec(), continuations: 0 });
            return Ok(());
        }
        self.reader.frames += 1;
        match (head.kind, head.stream) {
            (frame::HEADERS, _) => self.headers(head, content),
            (frame::DATA, _) => self.data(head, content),
            (frame::WINDOW_UPDATE, id) => self.window_update(id, frame::u31(frame::exactly(payload)?)),
            (frame::RST_STREAM, id) => self.peer_reset(id, Reason(u32::from_be_bytes(frame::exactly(payload)?))),
            (frame::PRIORITY, 1..) => head.check_priority(payload),
            (frame::SETTINGS, 0) => self.settings(head, payload),
            (frame::PING, 0) => self.ping(head, payload),
            (frame::GOAWAY, 0) => self.goaway(payload),
            (frame::PUSH_PROMISE, _) => Err(ConnectionError::protocol("PUSH_PROMISE isn't allowed")),
            (..=frame::CONTINUATION, _) => Err(ConnectionError::protocol("a frame is out of place")),
            // Unknown types are extensions (RFC 9113 §5.5).
            _ => Ok(()),
        }
    }

    /// Fails for a stream that the client hasn't begun (RFC 9113 §5.1).
    pub(super) fn check_begun(&self, id: u32) -> Result<(), ConnectionError> {
        match id % 2 == 1 && id <= self.last_id {
            true => Ok(()),
            false => Err(ConnectionError::protocol("a frame names a stream that hasn't begun")),
        }
    }

    fn window_update(&mut self, id: u32, increment: u32) -> Result<(), ConnectionError> {
        if increment == 0 {
            return Err(ConnectionError::protocol("a WINDOW_UPDATE gives no window"));
        }
        if id == 0 {
            self.sending.window += i64::from(increment);
            self.sending.widest = self.sending.widest.max(self.sending.window);
            return if self.sending.window > U31_MAX.into() { Err(WINDOW_OVERFLOW) } else { Ok(()) };
        }
        self.check_begun(id)?;
        let Some(state) = self.stream(id) else { return Ok(()) };
        let state = &mut *state.borrow_mut();
        self.sending.has_blocked |= state.is_blocked;
        match state.change_send_window(increment.into()) {
            true => Ok(()),
            false => self.fault(state, Reason::FLOW_CONTROL_ERROR),
        }
    }

    fn peer_reset(&mut self, id: u32, reason: Reason) -> Result<(), ConnectionError> {
        self.check_begun(id)?;
        let mut waited = Duration::ZERO;
        if let Some(state) = self.stream(id) {
            let state = &mut *state.borrow_mut();
            waited = state.unanswered_since.map_or(Duration::MAX, |since| clock::now() - since);
            state.abort(if reason == Reason::REFUSED_STREAM {
                Aborted::Unprocessed
            } else {
                Aborted::PeerReset(reason)
            });
            self.remove_if_closed(state);
        }
        Ok(self.flood_guard.count_reset(waited)?)
    }

    fn settings(&mut self, head: Head, payload: &[u8]) -> Result<(), ConnectionError> {
        let (settings, []) = payload.as_chunks() else { return Err(WRONG_SIZE) };
        if head.has(frame::ACK) {
            self.windows.settings_acknowledged();
            return if payload.is_empty() { Ok(()) } else { Err(WRONG_SIZE) };
        }
        let window = self.peer.stream_window;
        for &[a, b, c, d, e, f] in settings {
            match (u16::from_be_bytes([a, b]), u32::from_be_bytes([c, d, e, f])) {
                (frame::HEADER_TABLE_SIZE, bytes) => self.encoder.limit_table(bytes as usize),
                (frame::MAX_CONCURRENT_STREAMS, streams) => self.peer.streams_max = streams as usize,
                (frame::INITIAL_WINDOW_SIZE, bytes @ ..=U31_MAX) => self.peer.stream_window = bytes,
                (frame::INITIAL_WINDOW_SIZE, _) => return Err(WINDOW_OVERFLOW),
                (frame::MAX_FRAME_SIZE, bytes) if (PAYLOAD_BYTES_MAX..1 << 24).contains(&(bytes as usize)) => {}
                (frame::MAX_FRAME_SIZE, _) | (frame::ENABLE_PUSH, 2..) => {
                    return Err(ConnectionError::protocol("a setting is out of range"));
                }
                _ => {}
            }
        }
        // The change applies to the streams that are open, too (RFC 9113 §6.9.2).
        let change = i64::from(self.peer.stream_window) - i64::from(window);
        if change != 0 && !self.streams.iter().all(|(_, state)| state.borrow_mut().change_send_window(change)) {
            return Err(WINDOW_OVERFLOW);
        }
        self.sending.has_blocked |= change > 0;
        self.peer.has_settings = true;
        frame::write(self.outbox.frames(), frame::SETTINGS, frame::ACK, 0, &[]);
        Ok(())
    }

    fn ping(&mut self, head: Head, payload: &[u8]) -> Result<(), ConnectionError> {
        let payload = frame::exactly(payload)?;
        match head.has(frame::ACK) {
            true => self.peer.pong = Some(payload),
            false => frame::write(self.outbox.frames(), frame::PING, frame::ACK, 0, &payload),
        }
        Ok(())
    }

    fn goaway(&mut self, payload: &[u8]) -> Result<(), ConnectionError> {
        let &[a, b, c, d, ..] = payload.first_chunk::<8>().ok_or(WRONG_SIZE)?;
        self.peer.goes_away = true;
        if self.role == Role::Client {
            let last_id = frame::u31([a, b, c, d]);
            self.peer.has_rotated = (1..self.last_id).contains(&last_id);
            let processed = self.streams.partition_point(|(id, _)| *id <= last_id);
            self.streams.drain(processed..).for_each(|(_, state)| state.borrow_mut().abort(Aborted::Unprocessed));
        }
        Ok(())
    }
}
