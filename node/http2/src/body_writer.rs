//! Sends a body as fast as its recipient gives window for it.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use h2::{Reason, SendStream};
use http::HeaderMap;
use octelium_http::{Body, BodyError};
use octelium_http1::fair_share::FairShare;
use octelium_http1::shared::Timer;

use crate::incoming::{Activity, allowed};
use crate::send_budget::{BudgetWaiter, SendBudget};

/// Why a stream ended before the body did.
pub(crate) enum StreamError {
    /// The recipient gave the stream up, or the connection ended.
    Closed,
    /// The recipient gave no window within the timeout.
    Timeout,
    /// The body failed or isn't as long as it says.
    Body(BodyError),
}

const LONGER: StreamError = StreamError::Body(BodyError::Framing("body is longer than its length"));
const SHORTER: StreamError = StreamError::Body(BodyError::Framing("body is shorter than its length"));

pub(crate) struct BodyWriter<'a> {
    stream: SendStream<Bytes>,
    body: Body,
    /// Bytes of the announced length that weren't pulled yet.
    left: Option<u64>,
    /// The trailers, if the body's end was seen together with its last piece.
    trailers: Option<HeaderMap>,
    /// Pulled and not yet sent.
    piece: Bytes,
    waiting: Timer,
    write_timeout: Duration,
    share: FairShare,
    budget: Option<BudgetWaiter<'a>>,
    /// Shared with the body that arrives on the same stream.
    pub(crate) activity: Option<Activity>,
}

impl<'a> BodyWriter<'a> {
    /// `budget`: what the streams of the connection share, if they do.
    pub(crate) fn new(
        stream: SendStream<Bytes>,
        body: Body,
        write_timeout: Duration,
        budget: Option<&'a SendBudget>,
    ) -> Self {
        let left = body.length();
        Self {
            stream,
            left,
            trailers: None,
            body,
            piece: Bytes::new(),
            waiting: Timer::default(),
            write_timeout,
            share: FairShare::default(),
            budget: budget.map(BudgetWaiter::new),
            activity: None,
        }
    }

    /// Sends what is possible. Ready when everything is sent, or when the stream has ended early.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        let result = ready!(self.poll_pieces(cx));
        // Trailers need no window, so they also reach a recipient that gives none.
        if matches!(result, Err(StreamError::Body(_)))
            && let Some(trailers) = self.body.take_error_trailers()
        {
            return Poll::Ready(self.stream.send_trailers(trailers).map_err(|_| StreamError::Closed));
        }
        match &result {
            Ok(()) | Err(StreamError::Closed) => {}
            Err(StreamError::Timeout | StreamError::Body(BodyError::Withdrawn)) => {
                self.stream.send_reset(Reason::CANCEL)
            }
            Err(StreamError::Body(_)) => self.stream.send_reset(Reason::INTERNAL_ERROR),
        }
        Poll::Ready(result)
    }

    fn poll_pieces(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        let mut has_window = false;
        loop {
            if self.share.poll_ready(cx).is_pending() {
                return self.stream.poll_reset(cx).map(|_| Err(StreamError::Closed));
            }
            if self.budget.as_mut().is_some_and(|waiter| waiter.poll_available(cx).is_pending()) {
                return self.held_up(cx);
            }
            if self.piece.is_empty() {
                // Nothing is pulled before there is window for some of it; the end needs none.
                if self.left != Some(0) && !has_window {
                    ready!(self.poll_window(1, cx))?;
                }
                match self.body.poll_next(cx) {
                    Poll::Ready(Some(Ok(piece))) if piece.is_empty() => continue,
                    Poll::Ready(Some(Ok(piece))) => {
                        if let Some(left) = &mut self.left {
                            *left = left.checked_sub(piece.len() as u64).ok_or(LONGER)?;
                        }
                        self.piece = piece;
                    }
                    Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(StreamError::Body(error))),
                    Poll::Ready(None) => return Poll::Ready(self.end()),
                    Poll::Pending => {
                        // A client that disconnects meanwhile is noticed here.
                        return self.stream.poll_reset(cx).map(|_| Err(StreamError::Closed));
                    }
                }
            }
            // One more byte is reserved for the next piece, which saves a call of its own.
            let capacity = ready!(self.poll_window(self.piece.len() + usize::from(self.left != Some(0)), cx))?;
            has_window = capacity > self.piece.len();
            let piece = self.piece.split_to(capacity.min(self.piece.len()));
            self.share.consume(piece.len());
            if let Some(waiter) = &self.budget {
                waiter.budget.spend(piece.len());
            }
            if let Some(activity) = &self.activity {
                activity.set(true);
            }
            let is_last = self.piece.is_empty() && self.left == Some(0) && self.ends_plainly(cx)?;
            self.stream.send_data(piece, is_last).map_err(|_| StreamError::Closed)?;
            if is_last {
                return Poll::Ready(Ok(()));
            }
        }
    }

    /// Whether the body ends with the piece that completes its length, as far as is known now. Its source may still
    /// have trailers, and must see the end: an upstream takes a stream that is dropped before for given up.
    fn ends_plainly(&mut self, cx: &mut Context<'_>) -> Result<bool, StreamError> {
        if !self.body.awaits_end() {
            return Ok(true);
        }
        match self.body.poll_next(cx) {
            Poll::Ready(None) => {
                self.trailers = self.body.take_trailers();
                Ok(self.trailers.is_none())
            }
            Poll::Ready(Some(Ok(more))) if !more.is_empty() => Err(LONGER),
            Poll::Ready(Some(Err(error))) => Err(StreamError::Body(error)),
            Poll::Ready(Some(Ok(_))) | Poll::Pending => Ok(false),
        }
    }

    /// Waits until at least one byte may be sent, and returns how many may be.
    fn poll_window(&mut self, wanted: usize, cx: &mut Context<'_>) -> Poll<Result<usize, StreamError>> {
        self.stream.reserve_capacity(wanted);
        loop {
            let capacity = self.stream.capacity();
            if capacity > 0 {
                self.waiting.clear();
                return Poll::Ready(Ok(capacity));
            }
            match self.stream.poll_capacity(cx) {
                Poll::Ready(Some(Ok(_))) => {}
                Poll::Ready(_) => return Poll::Ready(Err(StreamError::Closed)),
                Poll::Pending => {
                    if self.waiting.poll_after(self.write_timeout, cx).is_ready() {
                        return Poll::Ready(Err(StreamError::Timeout));
                    }
                    return self.held_up(cx);
                }
            }
        }
    }

    /// Called while nothing can be sent: the body's source may go on working, and a recipient that disconnects is
    /// noticed.
    fn held_up<T>(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, StreamError>> {
        match self.body.poll_progress(cx) {
            Ok(()) => self.stream.poll_reset(cx).map(|_| Err(StreamError::Closed)),
            Err(error) => Poll::Ready(Err(StreamError::Body(error))),
        }
    }

    fn end(&mut self) -> Result<(), StreamError> {
        if self.left.is_some_and(|left| left > 0) {
            return Err(SHORTER);
        }
        let trailers = self.trailers.take().or_else(|| self.body.take_trailers());
        let trailers = trailers.map(allowed).filter(|trailers| !trailers.is_empty());
        match trailers {
            Some(trailers) => self.stream.send_trailers(trailers),
            None => self.stream.send_data(Bytes::new(), true),
        }
        .map_err(|_| StreamError::Closed)
    }
}
