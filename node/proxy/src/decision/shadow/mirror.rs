//! A copy of a body that fills as the original is read, and never holds that up.

use std::{
    cell::RefCell,
    rc::{Rc, Weak},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use octelium_http::{Body, BodyError, Source};
use octelium_plugins::{Reservation, buffer};

use crate::{respond::Code, tap::tap};

/// Ends a copy that has fallen behind by more than there is room for.
pub(crate) const NO_ROOM: BodyError =
    BodyError::Plugin(Code::Overloaded, "no memory is left to copy the body for shadow mode");

/// What the original has yielded, and the copy hasn't.
struct Backlog {
    bytes: Vec<u8>,
    reservation: Box<dyn Reservation>,
    end: Option<Result<(), BodyError>>,
    waker: Option<Waker>,
}

struct Writer(Weak<RefCell<Backlog>>);

struct Reader(Rc<RefCell<Backlog>>);

/// The copy. It breaks off if the original isn't read to its end.
pub(crate) fn mirror(body: &mut Body, reservation: Box<dyn Reservation>) -> Body {
    if let Some(whole) = body.as_whole() {
        return buffer::counted(whole, reservation).map_or_else(|_| Body::failed(NO_ROOM), Body::full);
    }
    // Nobody asks such a body for its end.
    if body.is_end() {
        return Body::empty();
    }
    let backlog = Rc::new(RefCell::new(Backlog { bytes: Vec::new(), reservation, end: None, waker: None }));
    let writer = Writer(Rc::downgrade(&backlog));
    tap(body, move |piece, is_last| writer.add(piece, is_last.then_some(Ok(()))));
    Body::from_source(Reader(backlog))
}

impl Writer {
    fn add(&self, piece: &[u8], end: Option<Result<(), BodyError>>) {
        let Some(backlog) = self.0.upgrade() else { return };
        let backlog = &mut *backlog.borrow_mut();
        if backlog.end.is_some() {
            return;
        }
        if backlog.reservation.resize(backlog.bytes.len() + piece.len()) {
            backlog.bytes.extend_from_slice(piece);
            backlog.end = end;
        } else {
            backlog.end = Some(Err(NO_ROOM));
        }
        if let Some(waker) = backlog.waker.take() {
            waker.wake();
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.add(&[], Some(Err(BodyError::Closed)));
    }
}

impl Source for Reader {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let backlog = &mut *self.0.borrow_mut();
        if !backlog.bytes.is_empty() {
            // The reservation stays until the next piece is asked for: the reader holds this one meanwhile.
            return Poll::Ready(Some(Ok(std::mem::take(&mut backlog.bytes).into())));
        }
        backlog.reservation.resize(0);
        backlog.waker = Some(cx.waker().clone());
        backlog.end.map_or(Poll::Pending, |end| Poll::Ready(end.err().map(Err)))
    }
}
