//! Buffers the body of a request if a rule or the Service needs it whole. All other bodies are streamed.

mod answer;
mod limit;
mod wait;

use std::{
    future::ready,
    pin::pin,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use octelium_actors::router::{self, Route};
use octelium_consensus::spawn::spawn_blocking;
use octelium_http::{
    Body,
    memory::{Pressure, SMALL_BYTES_MAX},
    occupancy::{Occupancy, WhenFull},
};
use octelium_llm::form;
use octelium_openapi::Operation;
use octelium_plugins::{
    BufferError, Reservation as _, buffer,
    compression::{self, Coding},
};
use octelium_policy::{Reads, Value};

pub(crate) use self::{answer::reserve_answer, limit::limit};
use super::{admission::AddressUsage, form_body, json_body};
use crate::{
    decision::in_flight,
    exchange::{self, Exchange},
    respond::{Code, Rejection},
    share::{self, Holding, Owner, Pool},
    upstream::sigv4,
};

/// The largest plain body that rules can read. A larger one is refused, never hidden from them.
pub const POLICY_BYTES_MAX: usize = 2 << 20;
/// The largest body that is parsed on the worker's own thread. Larger ones would hold up its other requests.
pub(crate) const INLINE_BYTES_MAX: usize = 128 << 10;
/// What a small body may need with its copies. No pressure refuses it.
const SMALL_RESERVATION_BYTES: usize = 4 * SMALL_BYTES_MAX;
/// All buffered bodies of the process together, see [`limit_buffers`].
static BUFFERED_BYTES_MAX: AtomicUsize = AtomicUsize::new(256 << 20);

static BUFFERED_BYTES: Pool = Pool::new();
/// The part of it that [`Spare`] reservations hold.
static SPARE_BYTES: Pool = Pool::new();

/// The threads of each worker for work on large bodies.
pub const THREADS_MAX: usize = 16;

thread_local! {
    /// Each job for those threads holds a clone.
    static OFFLOADED: Arc<()> = Arc::default();
}

/// Limits the memory for buffered bodies, those of all nodes of this process together.
pub fn limit_buffers(bytes: usize) {
    BUFFERED_BYTES_MAX.store(bytes, Ordering::Relaxed);
}

/// What any body may use of that memory. The rest is kept for [answers](answer).
fn common_bytes_max() -> usize {
    BUFFERED_BYTES_MAX.load(Ordering::Relaxed) - answer::kept_bytes()
}

/// A share of the process's memory for bodies, given back when dropped.
pub struct Reservation {
    owner: Owner,
    in_all: Holding,
    /// The usage of the caller's address, if that is counted.
    of_address: Option<(Arc<AddressUsage>, Holding)>,
}

impl Reservation {
    /// An empty reservation for a request.
    fn of(request: &exchange::Request) -> Self {
        let usage = request.permit.as_ref().and_then(|permit| permit.address_usage().cloned());
        Self {
            owner: request.owner(),
            in_all: Holding::default(),
            of_address: usage.map(|usage| (usage, Holding::default())),
        }
    }

    fn shrink(&mut self, bytes: usize) {
        BUFFERED_BYTES.shrink(&mut self.in_all, self.owner, bytes);
        if let Some((usage, holding)) = &mut self.of_address {
            usage.body_bytes.shrink(holding, self.owner, bytes);
        }
    }
}

impl octelium_plugins::Reservation for Reservation {
    fn bytes_max(&self) -> usize {
        let all = BUFFERED_BYTES_MAX.load(Ordering::Relaxed);
        if self.of_address.is_some() { all / 2 } else { share::unreserved(common_bytes_max()) }
    }

    fn resize(&mut self, bytes: usize) -> bool {
        let before = self.in_all.amount;
        let more @ 1.. = bytes.saturating_sub(before) else {
            self.shrink(bytes);
            return true;
        };
        if bytes > SMALL_RESERVATION_BYTES && Pressure::EndLarge.is_reached() {
            return false;
        }
        let all = BUFFERED_BYTES_MAX.load(Ordering::Relaxed);
        // An address gets half of what other addresses leave, and a reserve on top for its other callers and Services.
        let fits_address = self.of_address.as_mut().is_none_or(|(usage, holding)| {
            let of_others = BUFFERED_BYTES.used().saturating_sub(usage.body_bytes.used());
            usage.body_bytes.grow(holding, self.owner, more, all.saturating_sub(of_others) / 7 * 4)
        });
        let fits = fits_address && BUFFERED_BYTES.grow(&mut self.in_all, self.owner, more, common_bytes_max());
        if !fits {
            self.shrink(before);
        }
        fits
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

/// Makes reservations for a request, also where only a copy of it is at hand.
pub(crate) struct Reserver {
    model: Reservation,
    is_spare: bool,
}

impl Clone for Reserver {
    fn clone(&self) -> Self {
        Self { model: self.empty(), is_spare: self.is_spare }
    }
}

impl Reserver {
    pub fn of(request: &exchange::Request) -> Self {
        Self { model: Reservation::of(request), is_spare: false }
    }

    /// One that makes [`Spare`] reservations, which take nothing from the share of a caller's address.
    pub fn spare(owner: Owner) -> Self {
        Self { model: Reservation { owner, in_all: Holding::default(), of_address: None }, is_spare: true }
    }

    fn empty(&self) -> Reservation {
        let of_address = self.model.of_address.as_ref().map(|(usage, _)| (usage.clone(), Holding::default()));
        Reservation { owner: self.model.owner, in_all: Holding::default(), of_address }
    }

    /// An empty one.
    pub fn reserve(&self) -> Box<dyn octelium_plugins::Reservation> {
        let reservation = self.empty();
        match self.is_spare {
            true => Box::new(Spare { reservation, of_spare: Holding::default() }),
            false => Box::new(reservation),
        }
    }
}

/// An empty reservation for a request.
pub fn reserve(request: &exchange::Request) -> Box<dyn octelium_plugins::Reservation> {
    Box::new(Reservation::of(request))
}

/// A reservation for a copy that is useful but not needed. Together these get a quarter of the memory for bodies.
struct Spare {
    reservation: Reservation,
    of_spare: Holding,
}

impl octelium_plugins::Reservation for Spare {
    fn bytes_max(&self) -> usize {
        BUFFERED_BYTES_MAX.load(Ordering::Relaxed) / 4
    }

    fn resize(&mut self, bytes: usize) -> bool {
        let (owner, max) = (self.reservation.owner, self.bytes_max());
        let more = bytes.saturating_sub(self.of_spare.amount);
        let fits = SPARE_BYTES.grow(&mut self.of_spare, owner, more, max) && self.reservation.resize(bytes);
        SPARE_BYTES.shrink(&mut self.of_spare, owner, self.reservation.in_all.amount);
        fits
    }
}

impl Drop for Spare {
    fn drop(&mut self) {
        SPARE_BYTES.shrink(&mut self.of_spare, self.reservation.owner, 0);
    }
}

/// An empty [`Spare`] reservation, for a request or for the gateway itself.
pub fn reserve_spare(request: Option<&exchange::Request>) -> Box<dyn octelium_plugins::Reservation> {
    let own = || Reservation { owner: Owner::default(), in_all: Holding::default(), of_address: None };
    Box::new(Spare { reservation: request.map_or_else(own, Reservation::of), of_spare: Holding::default() })
}

/// Buffers the body if `reads` or the Service's settings ask for it.
///
/// # Errors
/// Too large, broken, not to be decoded, or not the JSON that is needed.
pub async fn buffer(exchange: &mut Exchange, route: &Route, reads: Reads) -> Result<(), Rejection> {
    let settings: router::Body = route.body;
    if !(settings.buffer || settings.json || reads.body || reads.body_map) {
        return Ok(());
    }
    // Boxed: most requests are streamed, and need no room for this.
    Box::pin(read(exchange, settings, reads)).await
}

async fn read(exchange: &mut Exchange, settings: router::Body, reads: Reads) -> Result<(), Rejection> {
    let by_rules = reads.body || reads.body_map;
    let limit = if by_rules { rule_bytes_max(&exchange.request, settings) } else { settings.bytes_max };
    let bytes =
        if by_rules || settings.json { decoded(exchange, limit).await? } else { whole(exchange, limit).await? };
    let request = &mut exchange.request;
    if reads.body_map && !bytes.is_empty() {
        let (map, reservation) = map_of(request, request.owner(), &bytes, reserve(request)).await?;
        (request.body_map, request.reservation) = (Some(map), Some(Rc::new(reservation)));
    } else if settings.json && !bytes.is_empty() {
        offload(request.owner(), &bytes, json_body::check).await?.map_err(invalid)?;
    }
    request.buffered = Some(bytes);
    Ok(())
}

fn invalid(error: String) -> Rejection {
    Rejection::new(Code::BodyInvalid, error)
}

/// The largest body that rules read of this request. A prompt or an MCP message has passed its own limit, and is in memory anyway.
pub(crate) fn rule_bytes_max(request: &exchange::Request, settings: router::Body) -> usize {
    let is_limited = request.protocol.has_own_body_limit() && request.buffered.is_some();
    if is_limited { settings.bytes_max } else { settings.bytes_max.min(POLICY_BYTES_MAX) }
}

/// Whether the buffered body would take too long to parse on a worker.
pub(crate) fn is_large(request: &exchange::Request) -> bool {
    request.buffered.as_ref().is_some_and(|bytes| bytes.len() > POLICY_BYTES_MAX)
}

/// All bytes of the request's body, decoded. The upstream gets the decoded body too: it reads what the gateway has read.
pub async fn decoded(exchange: &mut Exchange, limit: usize) -> Result<Bytes, Rejection> {
    let coding = match exchange.request.body.is_end() {
        true => None,
        false => Coding::of_body(&exchange.outcome.effects.edits.applied(&exchange.request.headers))?,
    };
    let bytes = whole(exchange, limit).await?;
    let Some(coding) = coding else { return Ok(bytes) };
    let _turn = Box::pin(share::turn(exchange.request.owner())).await;
    let bytes = Box::pin(compression::decode(coding, bytes, limit, reserve(&exchange.request))).await?;
    exchange.request.body = Body::full(bytes.clone());
    exchange.outcome.effects.edits.remove_encoding();
    Ok(bytes)
}

/// The memory that is reserved for a parsed body.
pub type MapReservation = Box<dyn octelium_plugins::Reservation>;

/// Whether the parsed body stays with the request and its copies to the end. Scripts can't parse a form themselves.
pub(crate) fn keeps_map(request: &exchange::Request) -> bool {
    is_large(request) || request.buffered.as_ref().is_some_and(|bytes| is_form(request, bytes))
}

fn is_form(request: &exchange::Request, bytes: &[u8]) -> bool {
    request.protocol.takes_forms() && form::is_form(bytes)
}

fn parse(bytes: &[u8], is_form: bool) -> Result<Value, String> {
    if is_form { form_body::object(bytes) } else { json_body::object(bytes) }
}

/// Parses a JSON object or a form, if there is room for it.
fn parse_map(
    bytes: &[u8],
    is_form: bool,
    mut reservation: MapReservation,
) -> Result<(Result<Value, String>, MapReservation), BufferError> {
    let has_room =
        reservation.resize(if is_form { form_body::object_bytes(bytes) } else { json_body::object_bytes(bytes) });
    has_room.then(|| (parse(bytes, is_form), reservation)).ok_or(BufferError::Full)
}

/// The buffered body of a plugin's copy of a request; `None` if it is no JSON object.
///
/// # Errors
/// If there is no room for it, or it is large.
pub fn map_of_copy(request: &exchange::Request) -> Result<Option<(Value, MapReservation)>, BufferError> {
    let Some(bytes) = &request.buffered else { return Ok(None) };
    if is_large(request) {
        return Err(BufferError::TooLarge(POLICY_BYTES_MAX));
    }
    let (map, reservation) = parse_map(bytes, is_form(request, bytes), reserve(request))?;
    Ok(map.ok().map(|map| (map, reservation)))
}

/// Parses a request's body or a JSON object within it, off the worker if that takes long.
///
/// # Errors
/// If there is no room, or it is no JSON object.
pub(crate) async fn map_of(
    request: &exchange::Request,
    owner: Owner,
    bytes: &Bytes,
    reservation: MapReservation,
) -> Result<(Value, MapReservation), Rejection> {
    let is_form = is_form(request, bytes);
    let (map, reservation) = offload(owner, bytes, move |bytes| parse_map(bytes, is_form, reservation)).await??;
    Ok((map.map_err(invalid)?, reservation))
}

/// The same for a value that is dropped at once, if there is room for it now.
pub(crate) fn map_for_now(request: &exchange::Request, part: &[u8]) -> Option<Value> {
    parse_map(Some(part).filter(|part| part.len() <= POLICY_BYTES_MAX)?, false, reserve(request)).ok()?.0.ok()
}

/// Parses the buffered body after the decision, and keeps the result with the request.
pub(crate) async fn parse_late(request: &mut exchange::Request, reservation: MapReservation) -> Result<(), Rejection> {
    let Some(bytes) = &request.buffered else { return Ok(()) };
    let (map, reservation) = map_of(request, request.owner(), bytes, reservation).await?;
    (request.body_map, request.reservation) = (Some(map), Some(Rc::new(reservation)));
    Ok(())
}

/// Drops the parsed body unless it is [kept](keeps_map), once everything is decided: the rest of the request may take long.
pub fn drop_map(exchange: &mut Exchange) {
    if !keeps_map(&exchange.request) {
        (exchange.request.body_map, exchange.request.reservation) = (None, None);
    }
}

/// The parsed body for expressions that are evaluated after the decision; `None`: there is no body.
///
/// # Errors
/// A sentence, if no rule wanted it when it was read, and it is a large prompt or no JSON object.
pub fn reparse_map(request: &exchange::Request) -> Result<Option<Value>, String> {
    match request.buffered.as_ref().filter(|bytes| !bytes.is_empty() && request.body_map.is_none()) {
        Some(_) if is_large(request) && !request.protocol.reparses_large_body() => Err("it is too large".to_owned()),
        Some(bytes) => parse(bytes, is_form(request, bytes)).map(Some),
        None => Ok(request.body_map.clone()),
    }
}

/// All bytes of the request's body, which stays there to be sent.
pub(crate) async fn whole(exchange: &mut Exchange, limit: usize) -> Result<Bytes, Rejection> {
    if let Some(bytes) = exchange.request.body.as_whole() {
        in_flight::or_revoked(exchange, pin!(ready(()))).await?;
        if bytes.len() > limit {
            return Err(BufferError::TooLarge(limit).into());
        }
        exchange.request.body = Body::full(bytes.clone());
        return Ok(bytes);
    }

    let reservation = if exchange.request.protocol.waits_for_memory() {
        let (guard, watched, _) = exchange.guarded();
        let waiting = pin!(wait::for_prompt(watched.request, watched.caller.is_some(), limit));
        in_flight::until_revoked(guard, watched, waiting).await??
    } else {
        reserve(&exchange.request)
    };
    let mut body = std::mem::take(&mut exchange.request.body);
    let read = in_flight::or_revoked(exchange, pin!(buffer::whole(&mut body, limit, || reservation))).await?;
    // The refusal of a push is made from its body.
    exchange.request.body = read.clone().map_or(body, Body::full);
    Ok(read?)
}

/// The SHA-256 of the body as it will be sent, in hexadecimal digits; the body is read whole for that, if that wasn't done before.
/// What rules see of it stays the same.
///
/// # Errors
/// Too large or broken.
pub async fn sha256(exchange: &mut Exchange, route: &Route) -> Result<String, Rejection> {
    offload(exchange.request.owner(), &whole(exchange, route.body.bytes_max).await?, sigv4::sha256).await
}

/// Parses a body as JSON and returns what `inspect` makes of it and of the depth of its nesting.
///
/// # Errors
/// If there is no room; within that a sentence, if it isn't one JSON value or has a key twice.
pub async fn json<T: Send + 'static>(
    request: &exchange::Request,
    bytes: Bytes,
    inspect: impl FnOnce(&serde_json::Value, usize) -> T + Send + 'static,
) -> Result<Result<T, String>, Rejection> {
    let mut reservation = Reservation::of(request);
    let parse = move |bytes: &[u8]| {
        let shape = match json_body::shape(bytes) {
            Ok(shape) => shape,
            Err(error) => return Ok(Err(error)),
        };
        if !reservation.resize(shape.bytes()) {
            return Err(BufferError::Full.into());
        }
        let value: Result<serde_json::Value, _> = serde_json::from_slice(bytes);
        Ok(value.map(|value| inspect(&value, shape.depth)).map_err(|error| error.to_string()))
    };
    offload(request.owner(), &bytes, parse).await?
}

/// Returns what `inspect` makes of a body, which it may parse for a schema.
///
/// # Errors
/// If there is no room for that.
pub async fn inspect_json<T: Send + 'static>(
    request: &exchange::Request,
    bytes: &Bytes,
    inspect: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Rejection> {
    if bytes.len() <= INLINE_BYTES_MAX {
        // A worker holds one of these at a time.
        return Ok(inspect(bytes));
    }
    let mut reservation = Reservation::of(request);
    let with_room = move |bytes: &[u8]| reservation.resize(Operation::memory_for(bytes)).then(|| inspect(bytes));
    Ok(offload(request.owner(), bytes, with_room).await?.ok_or(BufferError::Full)?)
}

/// Buffers `body` so that it can be sent again, if its length is known and there is room. Other bodies stay streams: no
/// request is refused for a retry that may never be needed.
///
/// # Errors
/// If it breaks off.
pub async fn buffer_for_retry(exchange: &mut Exchange, route: &Route, mut body: Body) -> Result<Body, Rejection> {
    let length = body.length().and_then(|length| usize::try_from(length).ok());
    let fits = length
        .is_some_and(|length| length <= route.body.bytes_max && Reservation::of(&exchange.request).resize(length));
    if !fits || body.replay().is_some() {
        return Ok(body);
    }
    let reservation = reserve(&exchange.request);
    let read = in_flight::or_revoked(exchange, pin!(buffer::whole(&mut body, usize::MAX, || reservation))).await?;
    match read {
        Ok(bytes) => Ok(Body::full(bytes)),
        Err(BufferError::TooLarge(_) | BufferError::Full) => Ok(body),
        Err(broken) => Err(broken.into()),
    }
}

/// Runs `inspect` on a body, on another thread if it is large. The bytes keep their reservation as long as the work lasts, even if the caller is
/// gone.
pub(crate) async fn offload<T: Send + 'static>(
    owner: Owner,
    bytes: &Bytes,
    inspect: impl FnOnce(&[u8]) -> T + Send + 'static,
) -> Result<T, Rejection> {
    if bytes.len() <= INLINE_BYTES_MAX {
        return Ok(inspect(bytes));
    }
    let bytes = bytes.clone();
    Box::pin(offload_work(owner, bytes.len(), move || inspect(&bytes))).await
}

/// The same for work on `length` bytes that it owns.
pub async fn offload_work<T: Send + 'static>(
    owner: Owner,
    length: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Rejection> {
    if length <= INLINE_BYTES_MAX {
        return Ok(work());
    }
    let turn = (share::turn(owner).await, OFFLOADED.with(Arc::clone));
    let working = spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    working.await.map_err(|error| Rejection::new(Code::Overloaded, error.to_string()))
}

pub(crate) fn occupancy() -> [Occupancy; 4] {
    let bytes_max = BUFFERED_BYTES_MAX.load(Ordering::Relaxed);
    [
        Occupancy::new("buffered_bytes", WhenFull::Refuse, BUFFERED_BYTES.used(), common_bytes_max()),
        answer::occupancy(),
        Occupancy::new("resend_bytes", WhenFull::Evict, SPARE_BYTES.used(), bytes_max / 4),
        wait::occupancy(),
    ]
}

pub(crate) fn thread_occupancy() -> Occupancy {
    Occupancy::new("body_threads", WhenFull::Wait, OFFLOADED.with(Arc::strong_count) - 1, THREADS_MAX)
}
