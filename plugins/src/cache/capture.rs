//! Copies a response's body while it streams to its caller, who never waits for that.

use std::{
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Source};

use super::share::{Holder, Permit, Pool};

/// The part of a body that has arrived.
pub(super) struct Buffer {
    bytes: Vec<u8>,
    bytes_max: usize,
    /// The capacity of `bytes`, taken from the node's budget.
    reserved: Permit,
}

impl Buffer {
    /// `None` if a body of this length is too large, or the holder's share of the budget is used up.
    pub fn new(length: Option<u64>, bytes_max: usize, budget: &Arc<Pool>, holder: Holder) -> Option<Self> {
        let mut buffer = Self { bytes: Vec::new(), bytes_max, reserved: budget.take(holder, 0)? };
        buffer.reserve(usize::try_from(length.unwrap_or(0)).ok()?)?;
        Some(buffer)
    }

    fn reserve(&mut self, more: usize) -> Option<()> {
        let needed = self.bytes.len().checked_add(more).filter(|needed| *needed <= self.bytes_max)?;
        let held = self.reserved.count();
        if needed > held {
            let capacity = needed.max(2 * held).min(self.bytes_max);
            self.reserved.resize(capacity).then_some(())?;
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        Some(())
    }

    /// Returns false if there is no room for the piece.
    pub fn push(&mut self, piece: &[u8]) -> bool {
        self.reserve(piece.len()).map(|()| self.bytes.extend_from_slice(piece)).is_some()
    }

    /// The body keeps its share of the budget until its last reader is done, also after it has left the store.
    pub fn freeze(mut self) -> Bytes {
        self.bytes.shrink_to_fit();
        self.reserved.resize(self.bytes.len());
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Wraps `body`. `done` gets the copy, or `None` if the body is too large or has trailers. It isn't called for a body
/// that breaks off or is given up.
pub(super) fn capture(body: Body, buffer: Buffer, done: impl FnOnce(Option<Bytes>) + 'static) -> Body {
    if body.is_end() {
        done(Some(Bytes::new()));
        return body;
    }
    Body::from_source(Capture { body, trailers: None, copy: Some((buffer, done)) })
}

struct Capture<F> {
    body: Body,
    trailers: Option<HeaderMap>,
    copy: Option<(Buffer, F)>,
}

impl<F: FnOnce(Option<Bytes>)> Capture<F> {
    fn finish(&mut self, is_whole: bool) {
        if let Some((buffer, done)) = self.copy.take() {
            done(is_whole.then(|| buffer.freeze()));
        }
    }
}

impl<F: FnOnce(Option<Bytes>)> Source for Capture<F> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let next = ready!(self.body.poll_next(cx));
        match (&next, &mut self.copy) {
            (Some(Ok(chunk)), Some((buffer, _))) => {
                let fits = buffer.push(chunk);
                // A body of known length isn't asked for more after its last byte.
                if !fits || self.body.is_end() {
                    self.finish(fits);
                }
            }
            (Some(_), _) => self.copy = None,
            (None, _) => {
                self.trailers = self.body.take_trailers();
                self.finish(self.trailers.is_none());
            }
        }
        Poll::Ready(next)
    }

    fn length(&self) -> Option<u64> {
        self.body.length()
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn awaits_end(&self) -> bool {
        self.body.awaits_end()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.poll_progress(cx).inspect_err(|_| self.copy = None)
    }
}
