//! One stream: its state, which its connection fills, and the handle through which a request or response uses it.

use std::cell::{RefCell, RefMut};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::StatusCode;
use octelium_http::Headers;
use octelium_http1::shared::keep_waker;
use tokio::time::Instant;

use crate::connection::{Connection, Shared};
use crate::error::Aborted;
use crate::frame::{PAYLOAD_BYTES_MAX, U31_MAX};
use crate::window::ReceiveWindow;

pub(crate) type SharedState = Rc<RefCell<State>>;

pub(crate) struct State {
    pub(crate) id: u32,
    handles: u32,
    /// What its request's head takes of [`Limits::heads_bytes_max`](crate::Limits::heads_bytes_max).
    pub(crate) head_bytes: usize,
    pub(crate) aborted: Option<Aborted>,
    /// Set whenever we send a part of a body. One direction of a gRPC call may be silent for as long as the other isn't.
    pub(crate) is_active: bool,

    /// Negative if the peer has made its windows smaller.
    pub(crate) send_window: i64,
    /// When a server got the request, until it sends the response's final head.
    pub(crate) unanswered_since: Option<Instant>,
    /// Whether our message has ended.
    pub(crate) is_sent: bool,
    /// Whether the sender waits for capacity. It is also woken when the stream is aborted.
    pub(crate) is_blocked: bool,
    pub(crate) sender: Option<Waker>,

    pub(crate) receive_window: ReceiveWindow,
    /// Whether a client waits for the response's final head.
    pub(crate) awaits_head: bool,
    pub(crate) interims: Vec<(StatusCode, Headers)>,
    pub(crate) interim_count: usize,
    pub(crate) head: Option<ResponseHead>,
    pub(crate) body: BodyBuffer,
    /// Bytes of the body that have yet to arrive, if its head says how many.
    pub(crate) expected: Option<u64>,
    /// Bytes of the body for which the peer has no window back: those in `body`, and those that the reader holds.
    pub(crate) unreleased: usize,
    /// Bytes that were dropped, once the body has no reader.
    pub(crate) discarded: Option<usize>,
    pub(crate) trailers: Option<Headers>,
    /// Whether the peer's message has ended.
    pub(crate) is_received: bool,
    pub(crate) receiver: Option<Waker>,
}

pub(crate) struct ResponseHead {
    pub(crate) status: StatusCode,
    pub(crate) headers: Headers,
    /// Bytes of the body that follows, if known.
    pub(crate) length: Option<u64>,
}

impl State {
    pub(crate) fn new(id: u32, send_window: u32, receive_window: u32) -> SharedState {
        Rc::new(RefCell::new(Self {
            id,
            handles: 0,
            head_bytes: 0,
            aborted: None,
            is_active: false,
            send_window: send_window.into(),
            unanswered_since: None,
            is_sent: false,
            is_blocked: false,
            sender: None,
            receive_window: ReceiveWindow::new(receive_window),
            awaits_head: false,
            interims: Vec::new(),
            interim_count: 0,
            head: None,
            body: BodyBuffer::default(),
            expected: None,
            unreleased: 0,
            discarded: None,
            trailers: None,
            is_received: false,
            receiver: None,
        }))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.aborted.is_some() || self.is_sent && self.is_received
    }

    /// Whether more of the peer's message can arrive.
    pub(crate) fn is_receiving(&self) -> bool {
        self.aborted.is_none() && !self.is_received
    }

    /// Whether the peer's message has ended, and nothing of it is left to read.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_received && self.unreleased == 0 && self.trailers.is_none()
    }

    pub(crate) fn check_sending(&self) -> Result<(), Aborted> {
        debug_assert!(!self.is_sent, "a message ends once");
        self.aborted.map_or(Ok(()), Err)
    }

    /// Closes the stream. What has arrived can still be read: a server may reset a stream after a complete response.
    pub(crate) fn abort(&mut self, why: Aborted) {
        self.aborted = Some(why);
        self.sender.take().into_iter().for_each(Waker::wake);
        self.wake_receiver();
    }

    pub(crate) fn wake_receiver(&mut self) {
        self.receiver.take().into_iter().for_each(Waker::wake);
    }

    /// False if the window overflows. More window wakes nobody here: the connection lets its streams take turns.
    pub(crate) fn change_send_window(&mut self, bytes: i64) -> bool {
        self.send_window += bytes;
        if bytes < 0 && self.send_window <= 0 {
            // A sender that waited only for the outbox has yet to start its timeout.
            self.unblock();
        }
        self.send_window <= U31_MAX.into()
    }

    /// Wakes a sender that waits for capacity.
    pub(crate) fn unblock(&mut self) {
        if std::mem::take(&mut self.is_blocked) {
            self.sender.iter().for_each(Waker::wake_by_ref);
        }
    }
}

/// The bytes of a body that wait for its reader. Small frames are joined, so they cost no more than their bytes.
#[derive(Default)]
pub(crate) struct BodyBuffer {
    full: VecDeque<Vec<u8>>,
    last: Vec<u8>,
}

impl BodyBuffer {
    pub(crate) fn push(&mut self, data: &[u8]) {
        if self.last.len() + data.len() > PAYLOAD_BYTES_MAX {
            self.full.push_back(std::mem::take(&mut self.last));
        }
        self.last.extend_from_slice(data);
    }

    pub(crate) fn pop(&mut self) -> Option<Bytes> {
        let piece = self.full.pop_front().unwrap_or_else(|| std::mem::take(&mut self.last));
        (!piece.is_empty()).then(|| piece.into())
    }
}

/// A handle to a stream. Dropping the last one resets the stream if it is still open.
pub(crate) struct Stream {
    pub(crate) connection: Rc<Shared>,
    state: SharedState,
}

impl Stream {
    /// The first handle to a stream.
    pub(crate) fn new(connection: &Rc<Shared>, state: SharedState) -> Self {
        connection.borrow_mut().streams_in_use += 1;
        state.borrow_mut().handles = 1;
        Self { connection: connection.clone(), state }
    }

    pub(crate) fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    /// Calls `act` with the connection and the stream's state.
    #[inline]
    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut Connection, &mut State) -> T) -> T {
        act(&mut self.connection.borrow_mut(), &mut self.state.borrow_mut())
    }

    /// Ready once nothing more can be sent.
    pub(crate) fn poll_aborted(&self, cx: &Context<'_>) -> Poll<Aborted> {
        let state = &mut *self.state();
        keep_waker(&mut state.sender, cx);
        state.aborted.map_or(Poll::Pending, Poll::Ready)
    }
}

impl Clone for Stream {
    fn clone(&self) -> Self {
        self.state().handles += 1;
        Self { connection: self.connection.clone(), state: self.state.clone() }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.with(|connection, state| {
            state.handles -= 1;
            if state.handles == 0 {
                connection.drop_stream(state);
            }
        });
    }
}
