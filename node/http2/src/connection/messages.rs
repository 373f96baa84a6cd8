//! Receives the frames of messages: heads, bodies and trailers (RFC 9113 §8.1).

use http::StatusCode;
use octelium_http1::{MalformedRequest, clock};

use super::{Arrival, Connection, Role};
use crate::error::{Aborted, ConnectionError, Reason};
use crate::fields::Fields;
use crate::frame::{END_STREAM, Head};
use crate::stream::{ResponseHead, State};

/// Bytes of a body without a reader for which its sender gets window back.
const DISCARDED_BYTES_MAX: usize = 1 << 20;
/// Interim responses that may wait for their reader; more are dropped.
const INTERIMS_MAX: usize = 8;

impl Connection {
    pub(super) fn headers(&mut self, head: Head, block: &[u8]) -> Result<(), ConnectionError> {
        let (id, is_last) = (head.stream, head.has(END_STREAM));
        let is_request = self.is_request(id);
        // Every block is decoded, also one that is ignored: it may change the table.
        let (mut fields, bytes_max) = (Fields::default(), self.header_list_bytes_max);
        if let Err(error) = self.decoder.decode(block, |field| fields.push(field, bytes_max)) {
            if is_request {
                self.refuse(StatusCode::BAD_REQUEST, "the connection breaks HTTP/2's rules");
            }
            return Err(error);
        }
        if is_request {
            return self.request(id, fields, is_last);
        }
        self.check_begun(id)?;
        let Some(state) = self.stream(id) else {
            let closed = ConnectionError::Protocol(Reason::STREAM_CLOSED, "HEADERS name a stream that is closed");
            // Decoding it was work that no request explains.
            return if self.is_ignored(id) { Ok(self.flood_guard.count_fault()?) } else { Err(closed) };
        };
        let state = &mut *state.borrow_mut();
        if state.is_received {
            return self.fault(state, Reason::STREAM_CLOSED);
        }
        let is_valid = match state.awaits_head {
            true => response(state, fields, is_last),
            false => {
                let is_valid = is_last && fields.is_trailers();
                state.trailers = Some(fields.headers);
                is_valid
            }
        };
        if is_valid { self.received(state, is_last) } else { self.fault(state, Reason::PROTOCOL_ERROR) }
    }

    fn request(&mut self, id: u32, fields: Fields, is_last: bool) -> Result<(), ConnectionError> {
        self.last_id = id;
        if self.has_gone_away() {
            self.refuse_unfinished();
            return Ok(self.flood_guard.count_fault()?);
        }
        if !fields.is_request() || is_last && fields.length.is_some_and(|length| length > 0) {
            self.send_reset(id, Reason::PROTOCOL_ERROR);
            self.refuse(StatusCode::BAD_REQUEST, "request breaks HTTP/2's rules");
            return Ok(self.flood_guard.count_fault()?);
        }
        let head_bytes = fields.bytes.min(self.header_list_bytes_max);
        if self.streams.len() >= self.streams_max || head_bytes > self.heads_bytes_left {
            self.send_reset(id, Reason::REFUSED_STREAM);
            self.refuse(StatusCode::TOO_MANY_REQUESTS, "more streams at once than allowed");
            return Ok(());
        }
        self.heads_bytes_left -= head_bytes;
        let shared = self.add_stream(id);
        {
            let state = &mut *shared.borrow_mut();
            (state.expected, state.is_received) = (fields.length, is_last);
            (state.head_bytes, state.unanswered_since) = (head_bytes, Some(clock::now()));
        }
        self.arrivals.push(Arrival::Request(shared, fields));
        if self.streams.len() == self.streams_max {
            self.arrivals.push(Arrival::LimitReached);
        }
        Ok(())
    }

    /// Whether HEADERS with this id begin a request.
    pub(super) fn is_request(&self, id: u32) -> bool {
        self.role == Role::Server && id % 2 == 1 && id > self.last_id
    }

    pub(super) fn refuse_unfinished(&mut self) {
        self.refuse(StatusCode::BAD_REQUEST, "the connection ended before the request began");
    }

    fn refuse(&mut self, status: StatusCode, reason: &'static str) {
        self.arrivals.push(Arrival::Refused(MalformedRequest { status, reason }));
    }

    pub(super) fn data(&mut self, head: Head, data: &[u8]) -> Result<(), ConnectionError> {
        self.check_begun(head.stream)?;
        if !self.receive_window.take(head.length as u32) {
            return Err(ConnectionError::Protocol(Reason::FLOW_CONTROL_ERROR, "DATA exceeds the connection's window"));
        }
        let kept = match self.stream(head.stream) {
            Some(state) => self.stream_data(&mut state.borrow_mut(), head, data)?,
            None if self.is_ignored(head.stream) => 0,
            None => {
                self.send_reset(head.stream, Reason::STREAM_CLOSED);
                self.flood_guard.count_fault()?;
                0
            }
        };
        // Also if that is nothing: with less window left, an update for earlier bytes may be due.
        self.release_window(head.length - kept);
        Ok(())
    }

    /// Returns how many bytes wait for the body's reader.
    fn stream_data(&mut self, state: &mut State, head: Head, data: &[u8]) -> Result<usize, ConnectionError> {
        let fault = if state.is_received {
            Some(Reason::STREAM_CLOSED)
        } else if !state.receive_window.take(head.length as u32) {
            Some(Reason::FLOW_CONTROL_ERROR)
        } else {
            let left = state.expected.map(|expected| expected.checked_sub(data.len() as u64));
            state.expected = left.flatten();
            (state.awaits_head || left == Some(None)).then_some(Reason::PROTOCOL_ERROR)
        };
        if let Some(reason) = fault {
            return self.fault(state, reason).map(|()| 0);
        }
        let (kept, released) = match &mut state.discarded {
            Some(discarded) if *discarded > DISCARDED_BYTES_MAX => (0, 0),
            Some(discarded) => {
                *discarded += head.length;
                (0, head.length)
            }
            None => {
                state.body.push(data);
                state.unreleased += data.len();
                (data.len(), head.length - data.len())
            }
        };
        self.received(state, head.has(END_STREAM))?;
        self.release_stream_window(state, released);
        Ok(kept)
    }

    /// Tells the reader that a part of the message has arrived.
    fn received(&mut self, state: &mut State, is_last: bool) -> Result<(), ConnectionError> {
        if is_last && state.expected.is_some_and(|expected| expected > 0) {
            return self.fault(state, Reason::PROTOCOL_ERROR);
        }
        state.is_received = is_last;
        state.wake_receiver();
        self.remove_if_closed(state);
        Ok(())
    }

    /// Whether frames of this closed stream may have left the peer before it knew (RFC 9113 §5.1). A client gives up any
    /// number of streams for its callers, so it doesn't keep their ids.
    fn is_ignored(&self, id: u32) -> bool {
        self.role == Role::Client || self.final_id.is_some_and(|last| id > last) || self.reset_ids.contains(&id)
    }

    /// Resets a stream on which the peer broke the rules.
    pub(super) fn fault(&mut self, state: &mut State, reason: Reason) -> Result<(), ConnectionError> {
        self.reset(state, reason, Aborted::Malformed);
        Ok(self.flood_guard.count_fault()?)
    }
}

/// Takes a response's head, interim or final. False if it is malformed.
fn response(state: &mut State, fields: Fields, is_last: bool) -> bool {
    let Some(status) = fields.response_status() else { return false };
    if status.is_informational() {
        state.interim_count += 1;
        if state.interims.len() < INTERIMS_MAX {
            state.interims.push((status, fields.headers));
        }
        return !is_last;
    }
    // The length in such a response describes a body that isn't sent.
    let has_no_body = matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    state.expected = if has_no_body { Some(0) } else { state.expected.or(fields.length) };
    state.awaits_head = false;
    if is_last && state.expected.is_some_and(|expected| expected > 0) {
        return false;
    }
    state.head = Some(ResponseHead { status, headers: fields.headers, length: state.expected });
    true
}
