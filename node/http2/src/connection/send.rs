//! Sends frames: messages within the peer's windows, and window for what was read.

use std::task::Context;

use http::StatusCode;
use octelium_http::{Headers, memory::Pressure};
use octelium_http1::shared::keep_waker;

use super::{Connection, Role, SEND_BUDGET_BYTES};
use crate::error::Aborted;
use crate::frame::{self, PAYLOAD_BYTES_MAX};
use crate::hpack::BlockWriter;
use crate::stream::State;

/// The most that one stream sends at once.
const PIECE_BYTES_MAX: i64 = 64 << 10;

/// How much of a body a stream may send now.
pub(crate) enum Capacity {
    /// At least one byte.
    Bytes(usize),
    /// The peer has given no window.
    NoWindow,
    /// The outbox has to be written first.
    NoRoom,
}

impl Connection {
    /// Sends the header block that `write` makes.
    #[inline]
    pub(crate) fn send_headers(
        &mut self,
        state: &mut State,
        is_last: bool,
        write: impl FnOnce(&mut BlockWriter<'_>),
    ) -> Result<(), Aborted> {
        state.check_sending()?;
        frame::write_headers(self.outbox.frames(), state.id, is_last, |out| write(&mut self.encoder.block(out)));
        self.sent(state, is_last);
        Ok(())
    }

    /// Sends an interim response, unless the final one is out. A hint is dropped if the client doesn't read.
    pub(crate) fn send_interim(&mut self, state: &mut State, status: StatusCode, headers: &Headers) {
        if state.unanswered_since.is_some()
            && (status == StatusCode::CONTINUE || self.outbox.held() < SEND_BUDGET_BYTES)
        {
            let sent = self.send_headers(state, false, |block| {
                block.status(status);
                headers.iter().for_each(|(name, value)| block.field(name, value));
            });
            // The stream's task learns of a reset by itself.
            sent.ok();
        }
    }

    /// Whether a caller that doesn't read may hold only little, and briefly. Ending its streams leaves their frames in the outbox.
    pub(crate) fn is_shedding(&self) -> bool {
        self.role == Role::Server && Pressure::EndLarge.is_reached()
    }

    #[inline]
    fn has_room(&self) -> bool {
        let held = self.outbox.held();
        held < PIECE_BYTES_MAX as usize || held < SEND_BUDGET_BYTES && !self.is_shedding()
    }

    /// If there is no capacity, the task is woken when there may be some.
    pub(crate) fn capacity(&mut self, state: &mut State, cx: &Context<'_>) -> Result<Capacity, Aborted> {
        state.check_sending()?;
        let window = state.send_window.min(self.sending.window);
        let has_room = self.has_room();
        if window > 0 && has_room {
            return Ok(Capacity::Bytes(window.min(PIECE_BYTES_MAX) as usize));
        }
        keep_waker(&mut state.sender, cx);
        state.is_blocked = true;
        self.sending.has_blocked |= state.send_window > 0;
        Ok(if window > 0 { Capacity::NoRoom } else { Capacity::NoWindow })
    }

    /// Sends bytes for which there is capacity.
    pub(crate) fn send_data(&mut self, state: &mut State, mut data: &[u8], is_last: bool) -> Result<(), Aborted> {
        state.check_sending()?;
        state.send_window -= data.len() as i64;
        self.sending.window -= data.len() as i64;
        self.sending.bytes += data.len() as u64;
        self.sending.last_sender = state.id;
        state.is_active = true;
        loop {
            let (payload, rest) = data.split_at(data.len().min(PAYLOAD_BYTES_MAX));
            let flags = if is_last && rest.is_empty() { frame::END_STREAM } else { 0 };
            self.outbox.push_data(state.id, flags, payload);
            self.flood_guard.sent_data(payload.len());
            if rest.is_empty() {
                self.sent(state, is_last);
                return Ok(());
            }
            data = rest;
        }
    }

    /// Ends a body: with its last DATA frame if that is still the last frame in the outbox, or else with an empty one.
    pub(crate) fn send_end(&mut self, state: &mut State) -> Result<(), Aborted> {
        state.check_sending()?;
        if !self.outbox.end_last_data(state.id) {
            return self.send_data(state, &[], true);
        }
        self.sent(state, true);
        Ok(())
    }

    fn sent(&mut self, state: &mut State, is_last: bool) {
        if is_last {
            state.is_sent = true;
            self.flood_guard.sent_end();
            self.remove_if_closed(state);
        }
    }

    /// Wakes the streams that wait for capacity and have some now. They take turns at going first.
    pub(crate) fn wake_blocked(&mut self) {
        if !self.sending.has_blocked || self.sending.window <= 0 || !self.has_room() {
            return;
        }
        self.sending.has_blocked = false;
        let first = self.streams.partition_point(|(id, _)| *id <= self.sending.last_sender);
        for (_, state) in self.streams.range(first..).chain(self.streams.range(..first)) {
            let state = &mut *state.borrow_mut();
            if state.send_window > 0 {
                state.unblock();
            }
        }
    }

    /// Gives window back for bytes of a body that its reader has used.
    pub(crate) fn release(&mut self, state: &mut State, bytes: usize) {
        state.unreleased -= bytes;
        self.release_stream_window(state, bytes);
        self.release_window(bytes);
    }

    /// Drops the body that a stream has received, and all that it will receive.
    pub(crate) fn discard_body(&mut self, state: &mut State) {
        state.discarded.get_or_insert(0);
        if state.unreleased > 0 {
            state.body = Default::default();
            self.release(state, state.unreleased);
        }
    }

    pub(super) fn release_stream_window(&mut self, state: &mut State, bytes: usize) {
        if state.is_receiving()
            && let Some(increment) = state.receive_window.release(bytes as u32)
        {
            self.send_window_update(state.id, increment);
        }
    }

    pub(super) fn release_window(&mut self, bytes: usize) {
        if let Some(increment) = self.receive_window.release(bytes as u32).filter(|_| !self.has_ended) {
            self.send_window_update(0, increment);
        }
    }

    /// Doubles the windows, if the tuner agrees. No stream may be borrowed.
    pub(crate) fn grow_windows(&mut self) {
        // Different callers share a client's connection, so each of its streams must be able to fill its window.
        let streams = if self.role == Role::Client { self.streams_in_use } else { 1 };
        let Some((each, all)) = self.windows.grow(streams) else { return };
        self.streams.iter().for_each(|(_, state)| state.borrow_mut().receive_window.widen(each));
        self.send_settings(&[(frame::INITIAL_WINDOW_SIZE, self.windows.stream())]);
        self.widen_window(all);
    }

    pub(super) fn widen_window(&mut self, bytes: u32) {
        if bytes > 0 {
            self.receive_window.widen(bytes);
            self.send_window_update(0, bytes);
        }
    }

    fn send_window_update(&mut self, id: u32, increment: u32) {
        frame::write(self.outbox.frames(), frame::WINDOW_UPDATE, 0, id, &increment.to_be_bytes());
    }

    pub(super) fn send_settings(&mut self, settings: &[(u16, u32)]) {
        let payload: Vec<u8> =
            settings.iter().flat_map(|(id, value)| id.to_be_bytes().into_iter().chain(value.to_be_bytes())).collect();
        frame::write(self.outbox.frames(), frame::SETTINGS, 0, 0, &payload);
        self.windows.settings_sent();
    }

    pub(crate) fn send_ping(&mut self, payload: [u8; 8]) {
        frame::write(self.outbox.frames(), frame::PING, 0, 0, &payload);
    }
}
