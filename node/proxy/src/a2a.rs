//! Serves an A2A agent, and keeps its callers' tasks apart without storing them (`docs/src/a2a.md`).
//!
//! [`admit`] reads a request for the rules. [`send`] opens its [`ids`] and forwards it, and [`response`] and [`stream`] seal those
//! that come back. [`marks`] follow the IDs. [`refusal`] writes errors, and [`record`] the access record. The format itself is
//! `octelium_a2a`.

pub(crate) mod admit;
mod ids;
mod marks;
pub(crate) mod record;
pub(crate) mod refusal;
mod response;
mod stream;

use std::{
    cell::{Cell, OnceCell, RefCell},
    rc::Rc,
    sync::Arc,
};

use bytes::Bytes;
use http::{HeaderValue, header};
use octelium_a2a::{Fault, Method, Request, card::Gateway, response::Summary};
use octelium_actors::router::{Access, EffectiveConfig, a2a::A2aService};
use octelium_api::a2a::CARD_METHOD;
use octelium_http::{Body, Detail, Response, Sniffed, memory::SMALL_BYTES_MAX};
use octelium_plugins::{Reservation, buffer};

use self::{ids::OwnedIds, marks::Tracker};
use crate::{
    RouteContext,
    decision::{approval, in_flight},
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
    upstream::{persistence::Persistence, url_map::UrlMap},
};

/// The largest request, response or event. Files travel inside them.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
const JSON: &str = "application/json";
const EVENTS: &str = "text/event-stream";

/// A request at an agent's Service.
pub struct Call {
    service: Arc<A2aService>,
    /// Whether it is a `GET` or `HEAD` of the public card.
    is_card: bool,
    /// As the caller has sent it.
    request: OnceCell<Request>,
    /// The JSON-RPC `id` of a request that couldn't be read.
    stray_id: OnceCell<Vec<u8>>,
    /// Whether the agent has got a message, and has begun to respond.
    pub(crate) is_sent: Cell<bool>,
    /// What the caller was told.
    summary: RefCell<Summary>,
}

impl Call {
    /// The method's name in version 1.0, once it is known.
    pub(crate) fn method(&self) -> Option<&'static str> {
        if self.is_card { Some(CARD_METHOD) } else { Some(self.request.get()?.method.name()) }
    }

    /// The method's name, if it has the agent work. Reading a task or the card is free.
    pub(crate) fn metered_as(&self) -> Option<&'static str> {
        let method = self.request.get()?.method;
        is_message(method).then(|| method.name())
    }

    /// Whether the agent has responded with an internal error.
    pub(crate) fn has_failed(&self) -> bool {
        self.summary.borrow().error_code == Some(Fault::INTERNAL_ERROR)
    }

    /// The agent gets no other path, since its REST binding would take any ID.
    pub(crate) fn upstream_path(&self) -> &str {
        if self.is_card { &self.service.card_path } else { &self.service.endpoint }
    }

    /// The JSON-RPC `id` as JSON; empty if it isn't known.
    fn id(&self) -> &[u8] {
        self.request.get().map(Request::id).or(self.stray_id.get().map(Vec::as_slice)).unwrap_or_default()
    }

    /// Notes the fault's number, and returns the refusal that has its text.
    fn refuse(&self, fault: &Fault) -> Rejection {
        self.summary.borrow_mut().error_code = Some(fault.code);
        let code = match fault.code {
            Fault::TASK_NOT_FOUND => Code::A2aTaskUnknown,
            Fault::PUSH_UNSUPPORTED | Fault::UNSUPPORTED => Code::A2aUnsupported,
            _ => Code::A2aInvalid,
        };
        advise(code, &fault.message)
    }
}

/// A refusal whose cause the caller reads too.
fn advise(code: Code, advice: &str) -> Rejection {
    Rejection::new(code, advice).with_detail(Detail::Advice(advice.to_owned()))
}

fn is_message(method: Method) -> bool {
    matches!(method, Method::SendMessage | Method::SendStreamingMessage)
}

/// Counts a large copy against the node's memory for bodies.
fn counted(copy: Bytes, reserve: impl FnOnce() -> Box<dyn Reservation>) -> Result<Bytes, Rejection> {
    if copy.len() <= SMALL_BYTES_MAX {
        return Ok(copy);
    }
    Ok(buffer::counted(copy, reserve())?)
}

/// Refuses what [`send`] would refuse, before anybody is asked to approve it.
pub(crate) async fn review(cx: RouteContext<'_>, call: &Call, exchange: &Exchange) -> Result<(), Rejection> {
    let Some(request) = call.request.get() else { return Ok(()) };
    let mut ids = OwnedIds::of(cx.proxy, cx.route, exchange, request).await?;
    request.open(&mut ids).map(drop).map_err(|fault| call.refuse(&fault))
}

/// Gets the agent's response to an allowed request.
pub(crate) async fn send(
    cx: RouteContext<'_>,
    call: Rc<Call>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
) -> Result<Response, Rejection> {
    let edited = match exchange.outcome.effects.edits.is_empty() {
        true => None,
        false => Box::pin(admit::after_plugins(&call, exchange)).await?,
    };
    let Some(request) = edited.as_ref().or(call.request.get()) else {
        ask_for_whole_card(exchange)?;
        return Box::pin(fetch_card(cx, &call, exchange, config)).await;
    };

    let mut ids = OwnedIds::of(cx.proxy, cx.route, exchange, request).await?;
    let mut opened = request.open(&mut ids).map_err(|fault| call.refuse(&fault))?;
    if opened.as_ptr() != request.bytes().as_ptr() {
        opened = counted(opened, || body::reserve(&exchange.request))?;
        exchange.outcome.effects.edits.remove_encoding();
    }
    exchange.request.body = Body::full(opened);
    // With a `charset` such as UTF-7, the agent would find other members than the gateway has.
    exchange.outcome.effects.edits.set(header::CONTENT_TYPE, const { HeaderValue::from_static(JSON) })?;
    if request.method == Method::GetExtendedAgentCard {
        return Box::pin(fetch_card(cx, &call, exchange, config)).await;
    }

    let tracker = Tracker::of(cx.proxy, exchange, request);
    if let Some(tracker) = &tracker {
        tracker.before_sending(&ids, request).await?;
    }

    let mut response = forward(cx, exchange, config).await?;
    call.is_sent.set(is_message(request.method));
    if response.is_untyped() {
        in_flight::or_revoked(exchange, Box::pin(response.sniff_type(Sniffed::media_type)).as_mut()).await?;
    }
    if request.method.is_streaming() && response.headers.has_media_type(EVENTS) {
        stream::seal(call.clone(), exchange, ids, tracker, &mut response)?;
        return Ok(response);
    }

    response::seal(&call, exchange, request, ids, &mut response).await?;
    let tracker = tracker.filter(|tracker| tracker.is_due(&call.summary.borrow()));
    if let Some(tracker) = tracker {
        let ids = OwnedIds::of(cx.proxy, cx.route, exchange, request).await?;
        let names = ids.names_in_table(&call.summary.borrow());
        Box::pin(tracker.pass(&exchange.request, &names)).await?;
    }
    Ok(response)
}

/// The agent's ranges, validators and length aren't those of the card that the caller gets.
fn ask_for_whole_card(exchange: &mut Exchange) -> Result<(), Rejection> {
    exchange.request.body = Body::empty();

    let edits = &mut exchange.outcome.effects.edits;
    edits.set_method(http::Method::GET)?;
    edits.remove_range()?;
    edits.remove(header::IF_NONE_MATCH)?;
    Ok(edits.remove(header::IF_MODIFIED_SINCE)?)
}

async fn fetch_card(
    cx: RouteContext<'_>,
    call: &Call,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
) -> Result<Response, Rejection> {
    let request = &exchange.request;
    let url = UrlMap::new(exchange, cx.route, config).public_url(&[request.removed_prefix(), "/"].concat());
    // The card may be the only path that is open to all.
    let has_login = cx.route.access == Access::Session || cx.route.open_paths.is_some();
    let needs_token = has_login && request.peer.tunnel.is_none();

    let mut response = forward(cx, exchange, config).await?;
    response::rewrite_card(call, exchange, &Gateway { url: &url, needs_token }, &mut response).await?;
    Ok(response)
}

async fn forward(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
) -> Result<Response, Rejection> {
    let RouteContext { proxy, route, routes } = cx;
    exchange.outcome.effects.edits.set(header::ACCEPT_ENCODING, const { HeaderValue::from_static("identity") })?;
    exchange.outcome.persistence =
        config.affinity().map(|affinity| Persistence::begin(cx, &exchange.request, affinity));

    let keeps_headers = in_flight::reads(exchange.session(), route).headers || exchange.request.is_matched_by_headers();
    let prepared = proxy.forwarder.prepare(exchange, route, config, routes, keeps_headers).await?;
    approval::consume(exchange).await?;
    proxy.forwarder.deliver(exchange, route, routes, prepared).await
}
