//! Keeps the start of a streamed request body, so that the request can be sent again if no upstream began it.

use std::{
    cell::RefCell,
    rc::Rc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use octelium_http::{Body, BodyError, Source};
use octelium_plugins::Reservation;

/// An upstream gives no window for a stream that it hasn't begun. Go's first window, a large one, is half of this.
const KEPT_BYTES_MAX: usize = 2 << 20;

/// A body that several attempts may read, one after the other. Trailers are dropped. Dropping this frees the copy.
pub struct Recording(Rc<RefCell<State>>);

struct State {
    rest: Body,
    /// All that was read; `None` once some of it is lost.
    kept: Option<Vec<u8>>,
    /// `None`: the body can be read again only if it wasn't begun.
    reservation: Option<Box<dyn Reservation>>,
}

impl Recording {
    /// Keeps what is read of `body`, as far as `reservation` has room.
    pub fn new(body: Body, reservation: Option<Box<dyn Reservation>>) -> Self {
        Self(Rc::new(RefCell::new(State { rest: body, kept: Some(Vec::new()), reservation })))
    }

    /// The body from its start, unless that is lost. Earlier readers must be gone.
    pub fn body(&self) -> Option<Body> {
        let state = self.0.borrow();
        let (kept, rest) = (state.kept.as_ref()?, Body::from_source(Reader(self.0.clone())));
        Some(if kept.is_empty() { rest } else { Body::prefixed(Bytes::copy_from_slice(kept), rest) })
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.0.borrow_mut().forget();
    }
}

impl State {
    fn keep(&mut self, piece: &[u8]) -> Option<()> {
        let kept = self.kept.as_mut()?;
        let length = kept.len() + piece.len();
        if length > kept.capacity() {
            let capacity = length.next_power_of_two();
            (capacity <= KEPT_BYTES_MAX && self.reservation.as_mut()?.resize(capacity)).then_some(())?;
            kept.reserve_exact(capacity - kept.len());
        }
        kept.extend_from_slice(piece);
        Some(())
    }

    fn forget(&mut self) {
        (self.kept, self.reservation) = (None, None);
    }
}

struct Reader(Rc<RefCell<State>>);

impl Source for Reader {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let state = &mut *self.0.borrow_mut();
        let next = ready!(state.rest.poll_next(cx));
        // After an error the rest looks like a body that has ended.
        if next.as_ref().is_some_and(|piece| piece.as_ref().ok().and_then(|piece| state.keep(piece)).is_none()) {
            state.forget();
        }
        Poll::Ready(next)
    }

    fn length(&self) -> Option<u64> {
        self.0.borrow().rest.length()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.0.borrow_mut().rest.poll_progress(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    struct Room(usize);

    impl Reservation for Room {
        fn resize(&mut self, bytes: usize) -> bool {
            bytes <= self.0
        }

        fn bytes_max(&self) -> usize {
            self.0
        }
    }

    #[test]
    fn a_body_is_read_again_whole_or_not_at_all() {
        for (first, room, is_kept) in
            [(3, Some(8), true), (3, Some(2), false), (3, None, false), (3 << 20, Some(usize::MAX), false)]
        {
            let body = Body::prefixed(vec![b'a'; first].into(), Body::full("rest"));
            let recording = Recording::new(body, room.map(|room| Box::new(Room(room)) as _));
            drop(recording.body().unwrap());
            recording.body().expect("nothing was read").next().now_or_never().unwrap();
            let again = recording.body().map(|body| body.collect(100).now_or_never().unwrap().unwrap());
            assert_eq!(again.as_deref(), is_kept.then_some(&b"aaarest"[..]), "{first} {room:?}");
        }
        let recording = Recording::new(Body::failed(BodyError::Closed), Some(Box::new(Room(8))));
        recording.body().unwrap().next().now_or_never().unwrap();
        assert!(recording.body().is_none());
    }
}
