//! Recognizes an A2A request, and reads it before the rules and after the plugins.

use std::{
    cell::{Cell, OnceCell, RefCell},
    rc::Rc,
    sync::Arc,
};

use http::Method;
use octelium_a2a::{Fault, Request};
use octelium_actors::router::{Route, a2a::A2aService};
use octelium_api::a2a::CARD_PATH;
use octelium_http::Detail;
use octelium_plugins::path;

use super::{Call, JSON, MESSAGE_BYTES_MAX, advise, is_message, marks};
use crate::{
    Proxy,
    exchange::{self, Exchange},
    inbound::body,
    protocol::Protocol,
    respond::{Code, Rejection},
    shutdown::work::Kind,
};

/// Older clients ask for the second.
const CARD_PATHS: [&str; 2] = [CARD_PATH, "/.well-known/agent.json"];

/// Every request at an agent's Service is one, so that none reaches the agent as plain HTTP.
pub(crate) fn recognize(request: &mut exchange::Request, service: &Arc<A2aService>) {
    let is_read = matches!(request.method, Method::GET | Method::HEAD) && !request.wants_upgrade;
    request.protocol = Protocol::A2a(Rc::new(Call {
        service: service.clone(),
        is_card: is_read && CARD_PATHS.contains(&request.path()),
        request: OnceCell::new(),
        stray_id: OnceCell::new(),
        is_sent: Cell::new(false),
        summary: RefCell::default(),
    }));
}

/// Reads the request of an authenticated caller. Its IDs stay sealed for rules, plugins and approvers. A rehearsal has no
/// `proxy`, and inherits no marks.
pub(crate) async fn read(
    call: Rc<Call>,
    proxy: Option<&Proxy>,
    exchange: &mut Exchange,
    route: &Route,
) -> Result<(), Rejection> {
    if call.is_card {
        return Ok(());
    }
    check_head(&exchange.request)?;

    let request = match parse(exchange).await? {
        Parsed::Valid(request) => call.request.get_or_init(|| *request),
        Parsed::Invalid { fault, id } => {
            call.stray_id.get_or_init(|| id);
            return Err(call.refuse(&fault));
        }
    };
    exchange.request.buffered = Some(request.bytes().clone());
    if let Some(proxy) = proxy.filter(|proxy| marks::may_inherit(proxy, exchange, request)) {
        Box::pin(marks::inherit(proxy, route, exchange, request)).await?;
    }

    match &exchange.guard {
        Some(guard) if is_message(request.method) => guard.begin_call(Kind::ToolCall),
        _ => Ok(()),
    }
}

fn check_head(request: &exchange::Request) -> Result<(), Rejection> {
    let only = |methods: &str| {
        Rejection::new(Code::MethodNotAllowed, format!("this path of an agent takes only {methods}"))
            .with_detail(Detail::Methods(methods.to_owned()))
    };
    match request.path() {
        "/" if request.method != Method::POST || request.wants_upgrade => Err(only("POST")),
        "/" if request.headers.has_media_type(JSON) => Ok(()),
        "/" => Err(Rejection::new(Code::MediaTypeUnsupported, "the Content-Type isn't application/json")),
        path if CARD_PATHS.contains(&path) => Err(only("GET, HEAD")),
        _ => Err(advise(Code::NotFound, &format!("This agent takes JSON-RPC at `/`. Its card is at `{CARD_PATH}`."))),
    }
}

enum Parsed {
    Valid(Box<Request>),
    Invalid { fault: Fault, id: Vec<u8> },
}

async fn parse(exchange: &mut Exchange) -> Result<Parsed, Rejection> {
    let bytes = body::decoded(exchange, MESSAGE_BYTES_MAX).await?;
    let owned = bytes.clone();
    let read = move |bytes: &[u8]| match Request::read(owned) {
        Ok(request) => Parsed::Valid(Box::new(request)),
        Err(fault) => Parsed::Invalid { fault, id: Request::id_in(bytes).to_vec() },
    };
    body::offload(exchange.request.owner(), &bytes, read).await
}

/// The request as plugins have left it, if they have replaced its body. They can't change what the rules have allowed it to be.
pub(super) async fn after_plugins(call: &Call, exchange: &mut Exchange) -> Result<Option<Request>, Rejection> {
    let refused =
        |what: &str| Rejection::new(Code::EditRefused, format!("a plugin has changed an A2A request: {what}"));
    let edits = &exchange.outcome.effects.edits;
    let has_other_method = edits.method().is_some_and(|method| *method != exchange.request.method);
    let has_other_path =
        edits.target().is_some_and(|target| path::split_target(target).0 != exchange.request.escaped_path());
    if has_other_method || has_other_path {
        return Err(refused("its path and its HTTP method must stay"));
    }

    let Some(original) = call.request.get().filter(|_| edits.has_body()) else { return Ok(None) };
    match parse(exchange).await? {
        Parsed::Valid(edited) if edited.method == original.method => Ok(Some(*edited)),
        Parsed::Valid(_) => Err(refused("its `method` must stay")),
        Parsed::Invalid { fault, .. } => Err(refused(&fault.message)),
    }
}
