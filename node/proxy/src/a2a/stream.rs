//! Seals the IDs in an agent's events as they stream. The caller gets only whole events, so an error can always follow.

use std::{
    rc::Rc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use octelium_a2a::response::Events;
use octelium_http::{Body, BodyError, Response, Source};
use octelium_plugins::Reservation;

use super::{
    Call, MESSAGE_BYTES_MAX,
    ids::OwnedIds,
    marks::Tracker,
    response::{check_encoding, set_body},
};
use crate::{
    exchange::{Exchange, Request},
    inbound::body,
    respond::{Code, Rejection},
};

pub(super) fn seal(
    call: Rc<Call>,
    exchange: &Exchange,
    ids: OwnedIds,
    tracker: Option<Tracker>,
    response: &mut Response,
) -> Result<(), Rejection> {
    check_encoding(&response.headers)?;
    let sealed = SealedEvents {
        call,
        ids,
        body: std::mem::take(&mut response.body),
        events: Events::default(),
        reservation: body::reserve_answer(&exchange.request),
        marking: tracker.map(|tracker| Rc::new(Marking { tracker, cause: exchange.request.copy() })),
        held: None,
    };
    set_body(response, Body::from_source(sealed));
    Ok(())
}

struct SealedEvents {
    call: Rc<Call>,
    ids: OwnedIds,
    body: Body,
    events: Events,
    /// For an unfinished event, and those that the caller is reading.
    reservation: Box<dyn Reservation>,
    marking: Option<Rc<Marking>>,
    /// Events that the caller gets once their marks are stored.
    held: Option<LocalBoxFuture<'static, Result<Bytes, BodyError>>>,
}

/// Others may add to a task while its stream is open, so any event can bring marks.
struct Marking {
    tracker: Tracker,
    cause: Request,
}

impl SealedEvents {
    fn push(&mut self, piece: &[u8], out: &mut Vec<u8>) -> Result<(), BodyError> {
        let pushed = self.events.push(piece, &mut self.ids, &mut self.call.summary.borrow_mut(), out);
        pushed.map_err(|_| BodyError::Framing("an event of the agent is no A2A response"))?;

        if self.events.held_bytes() > MESSAGE_BYTES_MAX {
            return Err(BodyError::Framing("an event of the agent is too large"));
        }
        let has_room = self.reservation.resize(self.events.held_bytes() + out.len());
        if has_room { Ok(()) } else { Err(BodyError::Interrupted(Code::Overloaded)) }
    }
}

impl Source for SealedEvents {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if let Some(held) = &mut self.held {
            let events = ready!(held.as_mut().poll(cx));
            self.held = None;
            if let Err(error) = &events {
                self.body = Body::failed(*error);
            }
            return Poll::Ready(Some(events));
        }

        // The last events have been taken.
        self.reservation.resize(self.events.held_bytes());
        let Some(piece) = ready!(self.body.poll_next(cx)).transpose()? else {
            return Poll::Ready((self.events.held_bytes() > 0).then_some(Err(BodyError::Closed)));
        };

        let mut out = Vec::new();
        if let Err(error) = self.push(&piece, &mut out) {
            // The events before it may tell the caller its task.
            self.body = Body::failed(error);
        }

        let events = Bytes::from(out);
        let is_due = |marking: &&Rc<Marking>| !events.is_empty() && marking.tracker.is_due(&self.call.summary.borrow());
        let Some(marking) = self.marking.as_ref().filter(is_due).cloned() else { return Poll::Ready(Some(Ok(events))) };
        let names = self.ids.names_in_table(&self.call.summary.borrow());
        self.held = Some(Box::pin(async move {
            let passed = marking.tracker.pass(&marking.cause, &names).await;
            passed.map(|()| events).map_err(|rejection| BodyError::Interrupted(rejection.code))
        }));
        self.poll_next(cx)
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.poll_progress(cx)
    }
}
