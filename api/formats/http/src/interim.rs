//! Interim responses (1xx) on their way from an upstream to a client (RFC 9110 §15.2).

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    task::{Context, Poll, Waker},
};

use http::{StatusCode, header::LINK};

use crate::headers::Headers;

/// Takes interim responses for one request.
pub trait InterimSink {
    /// Sends an interim response to the client of exchange `exchange`, or drops it. The status is never 100 or 101.
    fn push(&self, exchange: u64, status: StatusCode, headers: &Headers);

    /// See [`Interims::end_at_half_close`].
    fn end_at_half_close(&self, _exchange: u64) {}
}

/// Passes the interim responses of a request on. By default they go nowhere.
#[derive(Clone, Default)]
pub struct Interims {
    sink: Option<(Rc<dyn InterimSink>, u64)>,
    dropped: [bool; 3],
    expectation: Option<Rc<Expectation>>,
}

impl Interims {
    /// To `sink`, for its exchange number `exchange`.
    #[inline]
    pub fn new(sink: Rc<dyn InterimSink>, exchange: u64) -> Self {
        Self { sink: Some((sink, exchange)), ..Self::default() }
    }

    /// Makes the engine give up the request as soon as its client has closed its own side of the connection.
    pub fn end_at_half_close(&self) {
        if let Some((sink, exchange)) = &self.sink {
            sink.end_at_half_close(*exchange);
        }
    }

    /// Chooses which of the statuses 102, 103 and 104 the client gets. By default it gets all three.
    #[inline]
    pub fn pass_only(&mut self, is_wanted: impl Fn(u16) -> bool) {
        self.dropped = [!is_wanted(102), !is_wanted(103), !is_wanted(104)];
    }

    /// Makes the engine send `Expect: 100-continue` with the request. The result is met when the upstream sends 100.
    pub fn expect_continue(&mut self) -> Rc<Expectation> {
        self.expectation.get_or_insert_default().clone()
    }

    /// Whether the request is sent with `Expect: 100-continue`.
    #[inline]
    pub fn expects_continue(&self) -> bool {
        self.expectation.is_some()
    }

    /// Takes an upstream's interim response. The client gets only the statuses and headers that have a defined meaning, since
    /// header rules don't apply to them.
    pub fn push(&self, status: StatusCode, headers: &Headers) {
        let is_passed: fn(&[u8]) -> bool = match status.as_u16() {
            100 => return self.expectation.iter().for_each(|expectation| expectation.meet()),
            102 if !self.dropped[0] => |_| false,
            // RFC 8297
            103 if !self.dropped[1] => |name| name == LINK.as_str().as_bytes(),
            // draft-ietf-httpbis-resumable-upload
            104 if !self.dropped[2] => |name| name == b"location" || name.starts_with(b"upload-"),
            _ => return,
        };
        if let Some((sink, exchange)) = &self.sink {
            let mut passed = headers.clone();
            passed.retain(|name, _| is_passed(name));
            sink.push(*exchange, status, &passed);
        }
    }
}

impl std::fmt::Debug for Interims {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Interims").field(&self.sink.is_some()).finish()
    }
}

/// The wait for an upstream's `100 Continue` (RFC 9110 §10.1.1).
#[derive(Default)]
pub struct Expectation {
    is_met: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Expectation {
    /// Ready once the upstream has asked for the body.
    pub fn poll_met(&self, cx: &Context<'_>) -> Poll<()> {
        if self.is_met.get() {
            return Poll::Ready(());
        }
        self.waker.replace(Some(cx.waker().clone()));
        Poll::Pending
    }

    /// Releases the body.
    pub fn meet(&self) {
        self.is_met.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
