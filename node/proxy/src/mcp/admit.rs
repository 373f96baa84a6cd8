//! Recognizes an MCP request, and reads and checks its message and its session.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use futures_util::FutureExt;
use http::HeaderName;
use octelium_actors::router::{EffectiveConfig, Route, Routes, mcp::McpService};
use octelium_http::Headers;
use octelium_mcp::{
    Fault, Kind, Message, Meta, Method, Session, Version,
    fault::{HEADER_MISMATCH, INVALID_REQUEST},
    headers::{self, Sent},
};
use octelium_plugins::path;
use percent_encoding::percent_decode_str;

use super::{Call, approval, seal::Seal, search, unknown_method};
use crate::{
    Now, Proxy,
    exchange::{Exchange, Request, Target},
    inbound::{body, readings},
    observe::trace::Trace,
    protocol::Protocol,
    respond::{Code, Rejection},
    upstream::forward,
};

/// How long a session lasts.
pub(super) const SESSION_SECONDS: i64 = 24 * 60 * 60;
/// So much of a refused request's body is searched for its ID, if it has arrived.
const PEEKED_BYTES_MAX: usize = 16 << 10;

/// Notes that the request is for the Service's MCP endpoint, if it is.
pub(crate) fn recognize(request: &mut Request, service: &McpService) {
    // An upstream might take these paths for the endpoint. As plain HTTP, the request would get around the rules for tools.
    let resembles = |path: &str| service.endpoint.as_ref().is_none_or(|endpoint| is_alike(path, endpoint));
    if service.is_exclusive
        || resembles(request.path())
        || request.has_readings
            && readings::others(request.path(), &request.target).iter().any(|other| resembles(&other.path))
    {
        let sent_path = service.endpoint.as_deref().and_then(|endpoint| correct_slash(request, endpoint));
        request.protocol = Protocol::Mcp(Rc::new(Call { sent_path, ..Call::default() }));
        // A modern client cancels a call by closing its connection.
        request.interims.end_at_half_close();
    }
}

/// Gives a request the endpoint's own spelling of the final slash, so that rules and servers see one path. Returns the old one.
fn correct_slash(request: &mut Request, endpoint: &str) -> Option<String> {
    let path = request.escaped_path();
    if path.strip_suffix('/') != Some(endpoint) && endpoint.strip_suffix('/') != Some(path) {
        return None;
    }
    let sent = path.to_owned();
    request.target = [endpoint, &request.target.as_str()[sent.len()..]].concat().into();
    request.decoded_path = None;
    Some(sent)
}

fn is_alike(path: &str, other: &str) -> bool {
    path.trim_end_matches('/').eq_ignore_ascii_case(other.trim_end_matches('/'))
}

/// Refuses a plain request that would reach the upstream's MCP endpoint by another path of the Service.
pub(crate) fn check_plain(
    exchange: &Exchange,
    service: &McpService,
    config: &EffectiveConfig,
) -> Result<(), Rejection> {
    let own = config.servers.as_ref().filter(|servers| !servers.is_federated).and_then(|servers| servers.all.first());
    let (Some(server), Some(endpoint)) = (own, service.endpoint.as_deref()) else { return Ok(()) };
    let rewritten = config.path.as_ref().and_then(|rules| path::rewrite(endpoint, rules));
    let theirs = if server.path.is_empty() { rewritten.as_deref().unwrap_or(endpoint) } else { &server.path };
    let theirs = percent_decode_str(theirs.split('?').next().unwrap_or_default()).decode_utf8_lossy();
    let target: Target = forward::upstream_path(exchange).into_owned().into();
    let path = percent_decode_str(target.path()).decode_utf8_lossy();
    match is_alike(&path, &theirs) || readings::others(&path, &target).iter().any(|one| is_alike(&one.path, &theirs)) {
        true => Err(Rejection::new(Code::NotFound, format!("the MCP endpoint of this Service is {endpoint}"))),
        false => Ok(()),
    }
}

/// Refuses web pages that `cors` doesn't allow, also those that have pointed their own name at the gateway.
pub(crate) fn check_origin(request: &Request, route: &Route, routes: &Routes) -> Result<(), Rejection> {
    let is_checked =
        route.mcp.as_ref().is_some_and(|service| service.checks_origin) && request.headers.contains_key("origin");
    let has_safe_host = || request.route.as_ref().is_some_and(|route| request.has_safe_host(route, routes));
    match is_checked && !request.cors.as_ref().is_some_and(|cors| cors.is_trusted(has_safe_host())) {
        true => Err(Rejection::new(Code::OriginDenied, "`cors` doesn't allow the request's `Origin`")),
        false => Ok(()),
    }
}

/// Prepares the refusal of a request whose body may not have been read. It doesn't wait for that.
pub(crate) fn before_refusal(call: &Call, request: &mut Request, rejection: &mut Rejection) {
    if rejection.code == Code::Misdirected {
        rejection.code = Code::OriginDenied;
    }
    if call.message.get().is_none()
        && rejection.code != Code::OriginDenied
        && !request.headers.contains_key("expect")
        && let Some(Some(Ok(piece))) = request.body.next().now_or_never()
    {
        call.stray_id.get_or_init(|| Message::id_in(&piece[..piece.len().min(PEEKED_BYTES_MAX)]).to_owned());
    }
}

fn media_type(value: &[u8]) -> &[u8] {
    value.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii()
}

fn accepts(headers: &Headers, wanted: [&str; 2]) -> bool {
    let mut types =
        headers.get_all("accept").flat_map(|line| line.split(|byte| *byte == b',')).map(media_type).peekable();
    types.peek().is_none()
        || types.any(|one| one == b"*/*" || wanted.iter().any(|wanted| one.eq_ignore_ascii_case(wanted.as_bytes())))
}

/// Reads the request of an authenticated caller, so that rules can see it. A [rehearsal](crate::rehearsal) has no `proxy`, and
/// needs no session.
pub(crate) async fn read(
    call: &Call,
    proxy: Option<&Proxy>,
    exchange: &mut Exchange,
    service: &McpService,
    routes: &Routes,
) -> Result<(), Rejection> {
    let request = &exchange.request;
    if let Some(endpoint) = service.endpoint.as_deref().filter(|endpoint| *endpoint != request.path()) {
        return Err(Rejection::new(Code::NotFound, format!("the MCP endpoint of this Service is {endpoint}")));
    }
    let is_legacy = || {
        request.headers.contains_key(headers::SESSION)
            && request.headers.get(headers::VERSION) != Some(Version::MODERN.name().as_bytes())
    };
    match request.method {
        http::Method::POST => read_message(call, exchange, service).await?,
        http::Method::GET | http::Method::DELETE if is_legacy() => {}
        _ => {
            return Err(Rejection::new(
                Code::MethodNotAllowed,
                "the MCP endpoint takes POST, and GET or DELETE within a session",
            ));
        }
    }
    let (request, message) = (&exchange.request, call.message.get());
    let accepts_events = || accepts(&request.headers, ["text/event-stream", "text/*"]);
    let is_acceptable = match message.map(|message| message.kind) {
        // As all SDKs write it.
        _ if request.headers.get("accept") == Some(b"application/json, text/event-stream") => true,
        Some(Kind::Request) => accepts_events() && accepts(&request.headers, ["application/json", "application/*"]),
        None => request.method == http::Method::DELETE || accepts_events(),
        Some(_) => true,
    };
    if !is_acceptable {
        return Err(Rejection::new(Code::NotAcceptable, "`Accept` must name application/json and text/event-stream"));
    }
    let sent = sent(&request.headers).map_err(|fault| call.invalid(fault))?;
    let version = match message {
        Some(message) => sent.check(message, &service.versions),
        None => sent.version(&service.versions).map(|_| None),
    };
    let version = match (version.map_err(|fault| call.invalid(fault))?, proxy) {
        (Some(version), _) => version,
        (None, None) => {
            let legacy = service.versions.iter().copied().find(|version| !version.is_modern());
            sent.version.and_then(Version::named).or(legacy).unwrap_or(Version::MODERN)
        }
        (None, Some(proxy)) => {
            open_session(call, proxy, sent, &Seal::new(proxy, routes, request, exchange.session()), request, service)?
        }
    };
    call.version.set(Some(version));
    let Some(message) = message else { return Ok(()) };
    // A server might carry out a call that has no ID, without anybody having found its server or tool.
    if message.kind != Kind::Response
        && (message.kind == Kind::Notification) != message.method_name().starts_with("notifications/")
    {
        return Err(call.invalid(Fault::new(INVALID_REQUEST, "requests need an `id`, and notifications have none")));
    }
    let is_rejected =
        service.rejects_unknown_methods && message.method == Method::Other && message.kind != Kind::Response;
    if is_rejected || !message.method.exists_in(version) {
        return Err(unknown_method(message));
    }
    message.check_params().map_err(|fault| call.invalid(fault))?;
    if let Some(proxy) = proxy {
        continue_trace(proxy, &mut exchange.request, message);
    }
    Ok(())
}

async fn read_message(call: &Call, exchange: &mut Exchange, service: &McpService) -> Result<(), Rejection> {
    if !exchange.request.headers.has_media_type("application/json") {
        return Err(Rejection::new(Code::MediaTypeUnsupported, "the Content-Type isn't application/json"));
    }
    let bytes = body::decoded(exchange, service.request_bytes_max).await?;
    let invalid = |fault| {
        call.stray_id.get_or_init(|| Message::id_in(&bytes).to_owned());
        call.invalid(fault)
    };
    let mut message = parse(&exchange.request, &bytes).await?.map_err(invalid)?;
    if let Some(restored) = approval::restored(&message) {
        message = parse(&exchange.request, &restored).await?.map_err(invalid)?;
        exchange.request.body = octelium_http::Body::full(restored);
    }
    if service.searches_tools
        && let Some((wrapped, meant)) = search::unwrap(&message).map_err(invalid)?
    {
        let meant = parse(&exchange.request, &meant).await?.map_err(invalid)?;
        search::replace(&mut exchange.request, &message, &meant);
        call.wrapped.get_or_init(|| wrapped);
        message = meant;
    }
    exchange.request.buffered = Some(call.message.get_or_init(|| message).bytes().clone());
    Ok(())
}

pub(crate) async fn parse(request: &Request, bytes: &Bytes) -> Result<Result<Message, Fault>, Rejection> {
    let owned = bytes.clone();
    if bytes.len() <= body::INLINE_BYTES_MAX {
        return Ok(Message::read(owned));
    }
    Box::pin(body::offload_work(request.owner(), bytes.len(), move || Message::read(owned))).await
}

fn sent(all: &Headers) -> Result<Sent<'_>, Fault> {
    let mut sent = Sent::default();
    for (name, value) in all.iter() {
        let slot = match name {
            _ if name == headers::VERSION.as_bytes() => &mut sent.version,
            _ if name == headers::METHOD.as_bytes() => &mut sent.method,
            _ if name == headers::NAME.as_bytes() => &mut sent.name,
            _ if name == headers::SESSION.as_bytes() => &mut sent.session,
            _ => continue,
        };
        if slot.replace(value).is_some() {
            return Err(Fault::new(HEADER_MISMATCH, format!("the header `{}` appears twice", name.escape_ascii())));
        }
    }
    Ok(sent)
}

/// Returns the session's version.
fn open_session(
    call: &Call,
    proxy: &Proxy,
    sent: Sent<'_>,
    seal: &Seal,
    request: &Request,
    service: &McpService,
) -> Result<Version, Rejection> {
    let Some(text) = sent.session else {
        let message = "the request has no `MCP-Session-Id`; send `initialize` first, or use version 2026-07-28";
        return Err(call.invalid(Fault::new(INVALID_REQUEST, message)));
    };
    if service.requires_version && sent.version.is_none() {
        return Err(call.invalid(headers::mismatch("MCP-Protocol-Version")));
    }
    let unknown = |cause| Rejection::new(Code::McpSessionUnknown, cause);
    let session = seal.open_in_session("session", 0, text).and_then(Session::decode);
    let session = session.ok_or_else(|| unknown("its ID is forged, or of another Session or Service"))?;
    if Now::at(request.started).unix - session.begun_unix >= SESSION_SECONDS {
        return Err(unknown("it is older than 24 hours"));
    }
    if proxy.mcp.post.has_ended(session.id) {
        return Err(unknown("its client has ended it"));
    }
    if !service.versions.contains(&session.version) {
        return Err(unknown("its version isn't served any more"));
    }
    Ok(call.session.get_or_init(|| session).version)
}

/// SDKs name their span in `_meta`, and not in a header.
fn continue_trace(proxy: &Proxy, request: &mut Request, message: &Message) {
    if request.trace.parent_id.is_some() || request.trace.given_request_id().is_some() {
        return;
    }
    let Meta { trace_parent: parent, trace_state: state, .. } = message.meta();
    if let Some(parent) = parent.escaped() {
        let mut headers = Headers::new();
        headers.try_append(&HeaderName::from_static("traceparent"), parent);
        state.escaped().map(|state| headers.try_append(&HeaderName::from_static("tracestate"), state));
        request.trace = Trace::of(&headers, false, &proxy.random).sampled_by(proxy.access_log.options().sampler);
    }
}

/// Takes the message as plugins have left it. They may change anything but what has chosen its server.
pub(super) async fn after_plugins(
    call: &Call,
    exchange: &mut Exchange,
    route: &Arc<Route>,
) -> Result<Option<Message>, Rejection> {
    let mut message = call.message.get().cloned();
    if let Some(sent) = message.as_mut().filter(|_| exchange.outcome.effects.edits.has_body()) {
        let bytes = Box::pin(body::decoded(exchange, route.body.bytes_max)).await?;
        let edited =
            Box::pin(parse(&exchange.request, &bytes)).await?.and_then(|edited| edited.check_params().map(|()| edited));
        let edited = edited
            .map_err(|fault| Rejection::new(Code::EditRefused, format!("after the plugins, {}", fault.message)))?;
        let has_id = sent.kind == Kind::Notification || edited.has_id(sent.id());
        if !has_id || (edited.kind, edited.method_name(), edited.name()) != (sent.kind, sent.method_name(), sent.name())
        {
            return Err(Rejection::new(
                Code::EditRefused,
                "a plugin has changed the ID, the method or the name of an MCP request",
            ));
        }
        *sent = edited;
    }
    exchange.request.body = Default::default();
    Ok(message)
}
