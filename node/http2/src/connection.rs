//! The state of one connection, for either role, without I/O: bytes go in by [`Connection::receive`] and come out of its
//! outbox.
//!
//! The task that drives the connection and the handles of its streams share it. A borrow lasts for one call, and never
//! while a handler's or a body's code runs.

mod messages;
mod receive;
mod send;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use octelium_http1::{MalformedRequest, clock};
use tokio::time::Instant;

use crate::error::{Aborted, Reason};
use crate::fields::Fields;
use crate::flood_guard::FloodGuard;
use crate::frame::{self, FIRST_WINDOW};
use crate::hpack::{Decoder, Encoder};
use crate::limits::HEADER_LIST_SLACK;
use crate::outbox::Outbox;
use crate::stream::{SharedState, State};
use crate::window::ReceiveWindow;
use crate::window_tuner::WindowTuner;
use crate::{Limits, PREFACE};

pub(crate) use send::Capacity;

/// Bodies wait while the outbox holds this much. That bounds what all streams have on their way to a peer that doesn't read.
pub(crate) const SEND_BUDGET_BYTES: usize = 256 << 10;
/// Streams that we reset and whose last frames may still come.
const RESET_STREAMS_MAX: usize = 1000;

/// An upstream that has been silent for this long is probed when one of its streams is given up.
const SUSPECT_SILENCE: Duration = Duration::from_millis(100);

/// Which end of the connection the gateway is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// A stream that a client began.
pub(crate) enum Arrival {
    Request(SharedState, Fields),
    /// It was reset or ignored, and only needs its record.
    Refused(MalformedRequest),
    /// The stream before this was the last one that the connection has room for.
    LimitReached,
}

/// A connection as its task and its streams hold it.
pub(crate) struct Shared(RefCell<Connection>);

impl Deref for Shared {
    type Target = RefCell<Connection>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

pub(crate) struct Connection {
    role: Role,
    streams_max: usize,
    header_list_bytes_max: usize,
    /// What is left of [`Limits::heads_bytes_max`].
    heads_bytes_left: usize,
    pub(crate) outbox: Outbox,
    encoder: Encoder,
    decoder: Decoder,
    reader: receive::Reader,
    flood_guard: FloodGuard,

    /// The open streams, in the order of their ids.
    streams: VecDeque<(u32, SharedState)>,
    /// The highest id that the client has used.
    pub(crate) last_id: u32,
    reset_ids: VecDeque<u32>,
    /// What a server has yet to hand to its handler.
    pub(crate) arrivals: Vec<Arrival>,
    /// Streams that have a handle, open or not, and since when there is none.
    pub(crate) streams_in_use: usize,
    pub(crate) unused_since: Instant,

    pub(crate) windows: WindowTuner,
    receive_window: ReceiveWindow,
    pub(crate) sending: Sending,
    pub(crate) peer: Peer,
    /// The last stream id of our final GOAWAY.
    final_id: Option<u32>,
    /// Streams that we have reset.
    pub(crate) resets_sent: u64,
    /// Whether a client's pool has dropped the connection.
    pub(crate) is_abandoned: bool,
    pub(crate) has_ended: bool,
}

/// What the streams share when they send bodies.
pub(crate) struct Sending {
    /// The connection's send window, now and at its widest.
    pub(crate) window: i64,
    pub(crate) widest: i64,
    /// Bytes of all bodies so far.
    pub(crate) bytes: u64,
    /// Whether a stream may be waiting although it has window of its own.
    has_blocked: bool,
    /// The stream that sent last. Those after it go first when there is room again.
    last_sender: u32,
}

/// What the peer has told us.
pub(crate) struct Peer {
    pub(crate) has_settings: bool,
    pub(crate) streams_max: usize,
    stream_window: u32,
    pub(crate) goes_away: bool,
    /// Whether its GOAWAY accepted some streams and not others.
    pub(crate) has_rotated: bool,
    /// The payload of its last answer to a PING.
    pub(crate) pong: Option<[u8; 8]>,
    pub(crate) bytes_read: u64,
    /// When an upstream last sent anything, and whether it was probed since.
    pub(crate) heard_at: Instant,
    pub(crate) is_probed: bool,
}

impl Connection {
    /// A connection whose outbox has our preface.
    pub(crate) fn open(role: Role, limits: &Limits) -> Rc<Shared> {
        let (stream_window, window) =
            (limits.stream_window_bytes.max(FIRST_WINDOW), limits.connection_window_bytes.max(FIRST_WINDOW));
        let mut connection = Self {
            role,
            streams_max: limits.streams_max as usize,
            header_list_bytes_max: limits.header_list_bytes_max as usize,
            heads_bytes_left: limits.heads_bytes_max(),
            outbox: Outbox::default(),
            encoder: Encoder::default(),
            decoder: Decoder::default(),
            reader: receive::Reader::new(role),
            flood_guard: FloodGuard::new(limits),
            streams: VecDeque::new(),
            last_id: 0,
            reset_ids: VecDeque::new(),
            arrivals: Vec::new(),
            streams_in_use: 0,
            unused_since: clock::now(),
            windows: WindowTuner::new(stream_window, window),
            receive_window: ReceiveWindow::new(FIRST_WINDOW),
            sending: Sending {
                window: FIRST_WINDOW.into(),
                widest: FIRST_WINDOW.into(),
                bytes: 0,
                has_blocked: false,
                last_sender: 0,
            },
            peer: Peer {
                has_settings: false,
                streams_max: usize::MAX,
                stream_window: FIRST_WINDOW,
                goes_away: false,
                has_rotated: false,
                pong: None,
                bytes_read: 0,
                heard_at: clock::now(),
                is_probed: false,
            },
            final_id: None,
            resets_sent: 0,
            is_abandoned: false,
            has_ended: false,
        };
        let (first, list_bytes_max) = match role {
            // A client that is told the real limit may fail by itself, and its user would never see the 431.
            Role::Server => (
                (frame::MAX_CONCURRENT_STREAMS, limits.streams_max),
                limits.header_list_bytes_max.saturating_mul(HEADER_LIST_SLACK as u32),
            ),
            Role::Client => {
                connection.outbox.frames().extend_from_slice(PREFACE);
                ((frame::ENABLE_PUSH, 0), limits.header_list_bytes_max)
            }
        };
        connection.send_settings(&[
            first,
            (frame::INITIAL_WINDOW_SIZE, stream_window),
            (frame::MAX_HEADER_LIST_SIZE, list_bytes_max),
        ]);
        connection.widen_window(window - FIRST_WINDOW);
        Rc::new(Shared(RefCell::new(connection)))
    }

    /// Whether a client may begin another stream, now or later.
    pub(crate) fn takes_streams(&self) -> bool {
        !self.has_ended && !self.peer.goes_away && self.last_id < frame::U31_MAX
    }

    /// Whether a client has no streams, and will begin none.
    pub(crate) fn is_spent(&self) -> bool {
        self.streams_in_use == 0 && (self.is_abandoned || self.peer.goes_away)
    }

    /// Begins a client's next stream. Its HEADERS must be sent before another stream begins.
    pub(crate) fn begin_stream(&mut self) -> Option<SharedState> {
        self.takes_streams().then(|| {
            self.last_id = (self.last_id + 1) | 1;
            self.add_stream(self.last_id)
        })
    }

    fn add_stream(&mut self, id: u32) -> SharedState {
        let state = State::new(id, self.peer.stream_window, self.windows.stream());
        self.streams.push_back((id, state.clone()));
        state
    }

    /// The open stream with this id.
    pub(crate) fn stream(&self, id: u32) -> Option<SharedState> {
        self.position(id).ok().map(|at| self.streams[at].1.clone())
    }

    fn position(&self, id: u32) -> Result<usize, usize> {
        self.streams.binary_search_by_key(&id, |(id, _)| *id)
    }

    /// Forgets a stream if both of its messages have ended, or if it was aborted.
    fn remove_if_closed(&mut self, state: &State) {
        if state.is_closed()
            && let Ok(at) = self.position(state.id)
        {
            self.streams.remove(at);
        }
    }

    /// Resets an open stream.
    pub(crate) fn reset(&mut self, state: &mut State, reason: Reason, why: Aborted) {
        if !state.is_closed() {
            self.send_reset(state.id, reason);
            state.abort(why);
            self.remove_if_closed(state);
        }
    }

    fn send_reset(&mut self, id: u32, reason: Reason) {
        frame::write(self.outbox.frames(), frame::RST_STREAM, 0, id, &reason.0.to_be_bytes());
        self.resets_sent += 1;
        if self.role == Role::Server {
            if self.reset_ids.len() == RESET_STREAMS_MAX {
                self.reset_ids.pop_front();
            }
            self.reset_ids.push_back(id);
        }
    }

    /// Called when a stream's last handle is gone. A server that has answered needs no more of the request (RFC 9113 §8.1).
    pub(crate) fn drop_stream(&mut self, state: &mut State) {
        if self.role == Role::Client && !state.is_closed() && clock::now() - self.peer.heard_at >= SUSPECT_SILENCE {
            self.probe();
        }
        let is_answered = self.role == Role::Server && state.is_sent;
        self.reset(state, if is_answered { Reason::NO_ERROR } else { Reason::CANCEL }, Aborted::Reset);
        self.discard_body(state);
        self.heads_bytes_left += state.head_bytes;
        self.streams_in_use -= 1;
        if self.streams_in_use == 0 && self.role == Role::Client {
            self.unused_since = clock::now();
            if self.is_spent() {
                self.outbox.wake_writer();
            }
        }
    }

    /// Makes the peer send something. Not by PING: gRPC servers end a connection after a few of those.
    pub(crate) fn probe(&mut self) {
        self.peer.is_probed = true;
        if !self.windows.awaits_acknowledgement() {
            self.send_settings(&[]);
        }
    }

    /// Tells the peer to begin no more streams. Those that are on their way are still served.
    pub(crate) fn announce_end(&mut self) {
        self.write_goaway(frame::U31_MAX, Reason::NO_ERROR);
    }

    /// Sends the final GOAWAY. A server ignores streams that begin after it.
    pub(crate) fn go_away(&mut self, reason: Reason) {
        if self.final_id.is_none() || reason != Reason::NO_ERROR {
            let id = *self.final_id.get_or_insert(if self.role == Role::Server { self.last_id } else { 0 });
            self.write_goaway(id, reason);
        }
    }

    pub(crate) fn has_gone_away(&self) -> bool {
        self.final_id.is_some()
    }

    fn write_goaway(&mut self, id: u32, reason: Reason) {
        frame::write(
            self.outbox.frames(),
            frame::GOAWAY,
            0,
            0,
            [id.to_be_bytes(), reason.0.to_be_bytes()].as_flattened(),
        );
    }

    /// Aborts all open streams. Nothing more is received or sent.
    pub(crate) fn end(&mut self, why: Aborted) {
        self.has_ended = true;
        if self.reader.abandon().is_some_and(|id| self.is_request(id)) {
            self.refuse_unfinished();
        }
        self.streams.drain(..).for_each(|(_, state)| state.borrow_mut().abort(why));
    }
}
