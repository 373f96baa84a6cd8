//! Copies a response's body while it streams to its caller, who never waits for that. Nor does the copy wait for the caller:
//! while that is held up, the body is read ahead into the copy, and the caller catches up from there.

use std::{
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Source};

use super::share::{Holder, Permit, Pool};

/// The largest piece for a caller that catches up.
const PIECE_BYTES_MAX: usize = 64 << 10;
/// Pieces that are read ahead before the task gives way.
const TURN_PIECES: usize = 16;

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
    let (left, copy) = (body.length(), Some((buffer, done)));
    Body::from_source(Capture { body, left, copy, sent: 0, unsent: Bytes::new(), overflow: None, trailers: None })
}

struct Capture<F> {
    body: Body,
    /// What the caller has yet to get, if the length is known.
    left: Option<u64>,
    copy: Option<(Buffer, F)>,
    /// The bytes of the copy that the caller has got.
    sent: usize,
    /// The others, once the copy has ended. They keep its share of the budget.
    unsent: Bytes,
    /// What follows them: the piece that found no room, or the error.
    overflow: Option<Result<Bytes, BodyError>>,
    trailers: Option<HeaderMap>,
}

impl<F: FnOnce(Option<Bytes>)> Capture<F> {
    /// Ends the copy, and keeps what the caller lacks of it.
    fn close(&mut self) -> Option<(Bytes, F)> {
        let (buffer, done) = self.copy.take()?;
        let bytes = buffer.freeze();
        if self.sent < bytes.len() {
            self.unsent = bytes.slice(self.sent..);
        }
        Some((bytes, done))
    }

    fn finish(&mut self, is_whole: bool) {
        if let Some((bytes, done)) = self.close() {
            done(is_whole.then_some(bytes));
        }
    }

    /// Adds what the body has yielded to the copy. Returns whether that was a piece, and the copy has it now.
    fn add(&mut self, next: Option<&Result<Bytes, BodyError>>, is_sent: bool) -> bool {
        match (next, &mut self.copy) {
            (Some(Ok(piece)), Some((buffer, _))) => {
                let fits = buffer.push(piece);
                self.sent += if fits && is_sent { piece.len() } else { 0 };
                // A body of known length isn't asked for more after its last byte.
                if !fits || self.body.is_end() {
                    self.finish(fits);
                }
                return fits;
            }
            (Some(_), _) => drop(self.close()),
            (None, _) => {
                self.trailers = self.trailers.take().or_else(|| self.body.take_trailers());
                self.finish(self.trailers.is_none());
            }
        }
        false
    }

    /// The next piece of what was read ahead.
    fn catch_up(&mut self) -> Option<Result<Bytes, BodyError>> {
        let piece = match &self.copy {
            Some((buffer, _)) => {
                let piece = buffer.bytes[self.sent..].chunks(PIECE_BYTES_MAX).next()?;
                self.sent += piece.len();
                Bytes::copy_from_slice(piece)
            }
            None if self.unsent.is_empty() => return self.overflow.take(),
            None => self.unsent.split_to(self.unsent.len().min(PIECE_BYTES_MAX)),
        };
        Some(Ok(piece))
    }

    fn read_ahead(&mut self, cx: &mut Context<'_>) {
        for _ in 0..TURN_PIECES {
            if self.copy.is_none() {
                return;
            }
            let Poll::Ready(next) = self.body.poll_next(cx) else { return };
            if !self.add(next.as_ref(), false) {
                self.overflow = next;
            }
        }
        cx.waker().wake_by_ref();
    }
}

impl<F: FnOnce(Option<Bytes>)> Source for Capture<F> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let mut next = self.catch_up();
        if next.is_none() {
            next = ready!(self.body.poll_next(cx));
            self.add(next.as_ref(), true);
        }
        if let (Some(Ok(piece)), Some(left)) = (&next, &mut self.left) {
            *left = left.saturating_sub(piece.len() as u64);
        }
        Poll::Ready(next)
    }

    fn length(&self) -> Option<u64> {
        self.left
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn awaits_end(&self) -> bool {
        self.body.awaits_end()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.read_ahead(cx);
        self.body.poll_progress(cx).inspect_err(|_| drop(self.close()))
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, rc::Rc, task::Waker};

    use http::{HeaderValue, header};

    use super::{super::share::Limits, *};

    const HOLDER: Holder = Holder { service: 1, caller: 2 };
    const BUDGET: usize = 1 << 20;

    /// Pieces of a body whose length is unknown.
    struct Pieces(std::vec::IntoIter<Result<Bytes, BodyError>>, Option<HeaderMap>);

    impl Source for Pieces {
        fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
            Poll::Ready(self.0.next())
        }

        fn take_trailers(&mut self) -> Option<HeaderMap> {
            self.1.take()
        }
    }

    #[test]
    fn a_caller_that_pauses_gets_all_in_order_however_the_copy_ends() {
        let pieces: Vec<_> = (0..40).map(|number| Bytes::from(vec![number; 10_000])).collect();
        let whole = Bytes::from(pieces.concat());
        let trailers = HeaderMap::from_iter([(header::ETAG, HeaderValue::from_static("a"))]);
        let cx = &mut Context::from_waker(Waker::noop());
        for (bytes_max, error, trailers, expected) in [
            (BUDGET, None, None, Some(Some(whole.clone()))),
            (255_000, None, None, Some(None)),
            (BUDGET, None, Some(trailers), Some(None)),
            (BUDGET, Some(BodyError::Closed), None, None),
        ] {
            let budget = Pool::new(Limits { total: BUDGET, service: BUDGET, caller: BUDGET });
            let (copy, all) = (Rc::new(RefCell::new(None)), pieces.iter().cloned().map(Ok).chain(error.map(Err)));
            let source = Body::from_source(Pieces(all.collect::<Vec<_>>().into_iter(), trailers.clone()));
            let (buffer, kept) = (Buffer::new(None, bytes_max, &budget, HOLDER).unwrap(), copy.clone());
            let mut body = capture(source, buffer, move |bytes| *kept.borrow_mut() = Some(bytes));
            let mut got = Vec::new();
            for _ in 0..4 {
                let Poll::Ready(Some(Ok(piece))) = body.poll_next(cx) else { panic!("no piece") };
                got.extend_from_slice(&piece);
                body.poll_progress(cx).unwrap();
            }
            assert!(copy.take() == expected, "the copy has ended before the caller has it");
            assert!(budget.take(HOLDER, BUDGET).is_none(), "what the caller lacks is counted");
            let end = loop {
                match body.poll_next(cx) {
                    Poll::Ready(Some(Ok(piece))) => got.extend_from_slice(&piece),
                    end => break end,
                }
            };
            assert!(got == whole);
            assert_eq!((end, body.take_trailers()), (Poll::Ready(error.map(Err)), trailers));
            assert!(budget.take(HOLDER, BUDGET).is_some());
        }
    }
}
