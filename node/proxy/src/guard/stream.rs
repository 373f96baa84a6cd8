//! Guards a stream while it passes. Nothing is read from upstream while a verdict is awaited.

use std::{
    cell::RefCell,
    future::poll_fn,
    rc::Rc,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::{StreamExt, stream::LocalBoxStream};
use http::header;
use octelium_actors::router::guards::Guard;
use octelium_guard::{
    Error, Shape,
    stream::{Batch, Event, Sieve, Splitter, Writer},
};
use octelium_http::{Body, BodyError, Response, Source};
use octelium_llm::Framing;
use octelium_plugins::{BufferError, Reservation};

use super::{Guards, Leg, Record};
use crate::{inbound::body, respond::Rejection};

/// So much is held without counting it against the node's memory for bodies.
const UNCOUNTED_BYTES_MAX: usize = 32 << 10;
/// A stream keeps room for so many events between two guards.
const EVENTS_KEPT: usize = 4;

/// The scopes that an MCP response may belong to.
pub(crate) type Scopes = &'static [&'static str];

pub(crate) fn response_shape(guard: &Guard, scopes: Scopes) -> Option<Shape> {
    (guard.on_response && scopes.iter().any(|scope| guard.has_scope(scope))).then_some(Shape::McpServer)
}

/// Why a stream ends early.
enum Stop {
    Upstream(BodyError),
    Guard(Rejection),
}

struct Flow {
    guards: Rc<Guards>,
    /// Shared with [`Guarded`], which lets it watch its time limits.
    body: Rc<RefCell<Body>>,
    /// What is left of its last piece.
    piece: Bytes,
    splitter: Splitter,
    /// The guard that answers for what none can read.
    first: Arc<Guard>,
    /// Set for MCP, where each event is a whole message.
    scopes: Option<Scopes>,
    sieves: Vec<(Arc<Guard>, Option<Sieve>)>,
    batches: Vec<(Arc<Guard>, Batch)>,
    /// What the next guard gets, and what the present one has released. Both are empty between two events.
    events: Vec<Event>,
    released: Vec<Event>,
    writer: Writer,
    out: Vec<u8>,
    reservation: Box<dyn Reservation>,
    /// Set once no more is read.
    end: Option<Result<(), Stop>>,
}

struct Guarded {
    body: Rc<RefCell<Body>>,
    pieces: LocalBoxStream<'static, Result<Bytes, BodyError>>,
}

impl From<Rejection> for Stop {
    fn from(rejection: Rejection) -> Self {
        Self::Guard(rejection)
    }
}

/// Waits for the first bytes that may go on, so that a stream which ends before them is refused with a status.
pub(crate) async fn guard(
    guards: Rc<Guards>,
    mut response: Response,
    (framing, event_bytes_max): (Framing, usize),
    scopes: Option<Scopes>,
) -> Result<Response, Rejection> {
    let all = guards.all.iter().filter(|one| match scopes {
        Some(scopes) => response_shape(&one.guard, scopes).is_some(),
        None => one.guard.on_response,
    });
    let Some(first) = all.clone().next().map(|one| one.guard.clone()) else { return Ok(response) };
    let of_model = all.filter(|_| scopes.is_none());
    let body = Rc::new(RefCell::new(std::mem::take(&mut response.body)));
    let mut flow = Box::new(Flow {
        guards: guards.clone(),
        body: body.clone(),
        piece: Bytes::new(),
        splitter: Splitter::new(framing, event_bytes_max),
        first,
        scopes,
        sieves: of_model
            .clone()
            .filter_map(|one| Some((one.guard.clone(), Some(Sieve::new(guards.scanner(one)?)))))
            .collect(),
        batches: of_model
            .filter(|one| one.guard.external.is_some())
            .map(|one| (one.guard.clone(), Batch::default()))
            .collect(),
        events: Vec::new(),
        released: Vec::new(),
        writer: Writer::new(framing, scopes.is_none()),
        out: Vec::new(),
        reservation: guards.reserve(Leg::Response),
        end: None,
    });
    flow.fill().await;
    if flow.out.is_empty() {
        match flow.end.replace(Ok(())) {
            Some(Err(Stop::Guard(rejection))) => return Err(rejection),
            Some(Err(Stop::Upstream(error))) => {
                return Err(Rejection::new(error.code_in_response(), error.to_string()));
            }
            _ => {}
        }
    }
    let pieces = futures_util::stream::unfold(flow, |mut flow| async move { Some((flow.next().await?, flow)) });
    response.headers.remove(header::CONTENT_LENGTH);
    Ok(Response { body: Body::from_source(Guarded { body, pieces: pieces.fuse().boxed_local() }), ..response })
}

impl Flow {
    async fn next(&mut self) -> Option<Result<Bytes, BodyError>> {
        self.fill().await;
        if !self.out.is_empty() {
            return Some(Ok(std::mem::take(&mut self.out).into()));
        }
        let rejection = match self.end.replace(Ok(()))?.err()? {
            Stop::Upstream(error) => return Some(Err(error)),
            Stop::Guard(rejection) => rejection,
        };
        let protocol = &self.guards.protocol;
        let is_denied = protocol.cuts_off_denied_stream() && protocol.guard_record().is_some_and(Record::has_denied);
        protocol.note_failure(&rejection);
        self.guards.failure.set(Some(rejection));
        // An error becomes the protocol's error event.
        let is_ended = is_denied && self.writer.cut_off(&mut self.out);
        Some(if is_ended { Ok(std::mem::take(&mut self.out).into()) } else { Err(BodyError::Closed) })
    }

    /// Goes on until there are bytes for the caller, or there will be none.
    async fn fill(&mut self) {
        while self.end.is_none() && self.out.is_empty() {
            if let Some(end) = self.read().await.map(|has_ended| has_ended.then_some(())).transpose() {
                // The provider stops working, and charging, now.
                self.body.take();
                self.guards.protocol.hide_messages(&self.guards);
                self.end = Some(end);
            }
            // A provider that never pauses must not keep the worker.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Passes on the events of one piece. Returns whether the stream has ended.
    async fn read(&mut self) -> Result<bool, Stop> {
        if self.piece.is_empty() {
            let piece = poll_fn(|cx| self.body.borrow_mut().poll_next(cx)).await;
            let Some(piece) = piece.transpose().map_err(Stop::Upstream)? else {
                if let Some(last) = self.splitter.end().map_err(|error| self.unreadable(error))? {
                    self.pass(Some(last)).await?;
                }
                self.pass(None).await?;
                return Ok(true);
            };
            self.piece = piece;
        }
        // What is released doesn't wait for the next verdict.
        for _ in 0..if self.guards.cause.is_some() { 1 } else { 64 } {
            let Some(event) = self.splitter.next(&mut self.piece).map_err(|error| self.unreadable(error))? else {
                break;
            };
            self.pass(Some(event)).await?;
        }
        let of_sieves = self.sieves.iter().filter_map(|(_, sieve)| sieve.as_ref()).map(Sieve::held_bytes);
        let waiting: usize = of_sieves.chain(self.batches.iter().map(|(_, batch)| batch.held_bytes())).sum();
        let held = waiting + self.splitter.held_bytes() + self.writer.held_bytes();
        let has_room = self.reservation.resize(held.saturating_sub(UNCOUNTED_BYTES_MAX));
        if has_room { Ok(false) } else { Err(Stop::Guard(BufferError::Full.into())) }
    }

    fn unreadable(&self, error: Error) -> Rejection {
        self.guards.stop(&self.first, Leg::Response, error)
    }

    /// Takes an event, or the stream's end, through all guards.
    async fn pass(&mut self, event: Option<Event>) -> Result<(), Rejection> {
        let Self { guards, events, released, .. } = self;
        let is_end = event.is_none();
        if let Some(mut event) = event {
            if let Some(scopes) = self.scopes.filter(|_| !event.data.is_empty()) {
                let shape = |guard: &Guard| response_shape(guard, scopes);
                event.data = Box::pin(guards.whole(Leg::Response, event.data.clone(), shape)).await?;
            }
            events.push(event);
        }

        for (guard, place) in &mut self.sieves {
            let is_small = events.iter().all(|event| event.data.len() <= body::INLINE_BYTES_MAX);
            if let Some(sieve) = place.as_mut().filter(|_| is_small) {
                sift(sieve, events, is_end, released).map_err(|error| guards.stop(guard, Leg::Response, error))?;
                std::mem::swap(events, released);
            } else {
                *events = Box::pin(sift_large(guards, guard, place, std::mem::take(events), is_end)).await?;
            }
            guards.note_change(guard, Leg::Response, place.as_ref().is_some_and(Sieve::has_changed));
        }
        for (guard, batch) in &mut self.batches {
            *events = Box::pin(collect(guards, guard, batch, std::mem::take(events), is_end)).await?;
        }

        events.iter().for_each(|event| self.writer.write(event, &mut self.out));
        events.clear();
        events.shrink_to(EVENTS_KEPT);
        released.shrink_to(EVENTS_KEPT);
        Ok(())
    }
}

/// Takes `events` through a guard's patterns.
fn sift(sieve: &mut Sieve, events: &mut Vec<Event>, is_end: bool, released: &mut Vec<Event>) -> Result<(), Error> {
    for event in events.drain(..) {
        sieve.push(Some(event), released)?;
    }
    if is_end { sieve.push(None, released) } else { Ok(()) }
}

/// The same on another thread. Returns the events that are released.
async fn sift_large(
    guards: &Guards,
    guard: &Guard,
    place: &mut Option<Sieve>,
    mut events: Vec<Event>,
    is_end: bool,
) -> Result<Vec<Event>, Rejection> {
    let length = events.iter().map(|event| event.data.len()).sum();
    let mut sieve = place.take().expect("it is put back unless the stream ends");
    let work = move || {
        let mut released = Vec::new();
        sift(&mut sieve, &mut events, is_end, &mut released).map(|()| (sieve, released))
    };
    let sifted = body::offload_work(guards.owner, length, work).await?;
    let (sieve, released) = sifted.map_err(|error| guards.stop(guard, Leg::Response, error))?;
    *place = Some(sieve);
    Ok(released)
}

/// The events that a guard's service releases.
async fn collect(
    guards: &Guards,
    guard: &Guard,
    batch: &mut Batch,
    events: Vec<Event>,
    is_end: bool,
) -> Result<Vec<Event>, Rejection> {
    let unreadable = |error: Error| guards.stop(guard, Leg::Response, error);
    let mut out = Vec::new();
    for event in events {
        out.extend(batch.push(event).map_err(unreadable)?);
    }
    let external = guard.external.as_ref().expect("only a guard with a service has a batch");
    let is_full = match external.format.redacts() {
        true => batch.is_full_at_boundary(external.chunk),
        false => batch.is_full(external.chunk),
    };
    if is_end || is_full {
        let question = Arc::new(batch.question(&external.format).map_err(unreadable)?);
        let new = guards.ask(guard, Leg::Response, &question, &Bytes::new()).await?;
        guards.note_change(guard, Leg::Response, !new.is_empty());
        out.extend(batch.release(&question, &new).map_err(unreadable)?);
    }
    Ok(out)
}

impl Source for Guarded {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        self.pieces.poll_next_unpin(cx)
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.borrow_mut().poll_progress(cx)
    }
}
