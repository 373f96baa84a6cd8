//! Sends one request of `octeliumctl check service` to one endpoint. It is made and dialled as a caller's is, but isn't repeated,
//! follows no redirect, and doesn't count towards the endpoint's health.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderValue, Method, header};
use octelium_actors::symptom::{Kind, Probe, Probed};
use octelium_api::{long_form::egress, origin::Origin};
use octelium_http::{Body, Request, Response};
use octelium_http1::SendError;
use octelium_plugins::path::{PathRewrite, mount};
use octelium_tokens::browser::origin_of;
use tokio::time::{Instant, timeout_at};
use url::{Position, Url};

use super::{Prepared, code, destinations::Destination, upstream_path};
use crate::{
    RouteContext,
    exchange::Exchange,
    grpc,
    observe::symptoms::upstream::{Addresses, Sent, is_grpc},
    protocol,
    respond::{Code, Rejection},
    upstream::{header_rules, response_edits, url_map},
};

/// So much of a page is searched for links, as far as it arrives in this time.
const PAGE_BYTES_MAX: usize = 256 << 10;
const PAGE_WITHIN: Duration = Duration::from_secs(1);

/// Whoever waits for it must limit the time.
pub(crate) async fn run(cx: RouteContext<'_>, mut exchange: Exchange, probe: &Probe) -> Result<Probed, Rejection> {
    let RouteContext { proxy, route, routes } = cx;
    let config = &probe.config;
    let missing = || Rejection::new(Code::UpstreamNotReady, "the upstream has no such endpoint");
    let failed = |error: &SendError| Rejection::new(code(error), error.to_string());

    let endpoints = config.delivery.as_ref().map_or(config.upstream.as_slice(), |delivery| &delivery.endpoints);
    let upstream = endpoints.get(probe.endpoint).ok_or_else(missing)?;
    let pods = match config.delivery.as_ref().and_then(|delivery| delivery.kubernetes.as_ref()) {
        Some(service) => Some(proxy.forwarder.kubernetes.pods(route, service).await),
        None => None,
    };
    let pods = pods.transpose().map_err(|error| failed(&SendError::Connect(error)))?;
    let pod = pods.as_ref().map(|pods| pods.first().ok_or_else(missing)).transpose()?;

    as_caller(cx, &mut exchange, probe)?;
    // An expression may need a caller.
    let is_bare =
        probe.is_bare || upstream.is_grpc || header_rules::switch_config(&mut exchange, route, config).is_err();
    let (mut request, credential) = if is_bare {
        let mut request = match upstream.is_grpc {
            true => grpc::health::request(""),
            false => Request::new(Method::GET, upstream_path(&exchange).into_owned()),
        };
        request.headers.append(&header::USER_AGENT, &HeaderValue::from_static("octelium"));
        (request, None)
    } else {
        let Prepared { request, credential, .. } =
            proxy.forwarder.prepare(&mut exchange, route, config, routes, true).await?;
        (request, credential)
    };
    request.headers.remove(header::HOST);
    header_rules::set_host(config.headers.as_ref(), &exchange, route, upstream, &mut request.headers);
    if config.delivery.is_some() {
        url_map::request::translate(&exchange, route, config, upstream, &mut request.headers);
    }
    if let Some(subprotocol) = probe.websocket {
        make_handshake(cx, &mut request, subprotocol);
    }
    if let Some(credential) = &credential {
        credential.sign(&request.method, &request.target, &mut request.headers);
    }

    let sent = Sent::of(&request.headers, upstream);
    let share = octelium_actors::router::Share::new("", 1);
    let mut response =
        match proxy.forwarder.send_once(Destination::new(upstream, pod, &share), routes, request, &|| None).await? {
            Ok(response) => response,
            Err(error) => return Ok(Probed { symptom: sent.failure(&error), ..failed(&error).into() }),
        };
    url_map::response::translate(&exchange, route, config, &mut response);

    let mut symptom = sent.response(&exchange.request, config, routes, &response);
    symptom.take_if(|symptom| is_bare && symptom.kind == Kind::CredentialRefused);
    if is_page(&response) {
        response_edits::replace(&exchange, &mut response);
        let page = beginning(&mut response.body).await;
        symptom = Addresses { request: &exchange.request, upstream, routes }.link(&page);
    }
    let redirect = own_redirect(cx, probe, &response);
    Ok(Probed {
        status: response.status.as_u16(),
        failure: None,
        symptom,
        redirect,
        is_grpc: is_grpc(&response.headers),
    })
}

/// Makes it a GET of the Service's public URL.
fn as_caller(cx: RouteContext<'_>, exchange: &mut Exchange, probe: &Probe) -> Result<(), Rejection> {
    let origin = origin_of(&cx.route.fqdn, &cx.proxy.public_url);
    exchange.outcome.config = Some(probe.config.clone());

    let request = &mut exchange.request;
    request.egress =
        egress::position_of(&probe.config.name).and_then(|position| cx.route.egress.get(position).cloned());
    request.method = Method::GET;
    request.target = probe.target.clone().into();
    protocol::before_check(request, cx.route);
    request.port = Origin::parse(&origin).and_then(|origin| origin.port);
    request.headers.append(&header::ACCEPT, &HeaderValue::from_static("*/*"));
    if probe.has_origin {
        request.headers.try_append(&header::ORIGIN, origin.as_bytes());
        request.headers.try_append(&header::REFERER, format!("{origin}{}", probe.target).as_bytes());
    }
    request.canonicalize()?;

    // A bare request doesn't pass `prepare`, which checks the same.
    let leaves_mount = |rules: &PathRewrite| rules.is_mount && mount::is_left_by(request.target.path(), rules);
    match request.has_readings && probe.config.path.as_deref().is_some_and(leaves_mount) {
        true => Err(Rejection::new(Code::PathInvalid, "some upstreams read it as a path outside its prefix")),
        false => Ok(()),
    }
}

/// Makes it the opening handshake of a WebSocket (RFC 6455 §4.1). The connection closes with the response.
fn make_handshake(cx: RouteContext<'_>, request: &mut Request, subprotocol: &str) {
    let nonce = [cx.proxy.random.next().to_le_bytes(), cx.proxy.random.next().to_le_bytes()].concat();
    request.wants_upgrade = true;
    request.headers.append_own(&header::SEC_WEBSOCKET_KEY, BASE64_STANDARD.encode(nonce));
    request.headers.append_own(&header::SEC_WEBSOCKET_VERSION, "13");
    if !subprotocol.is_empty() {
        request.headers.append_own(&header::SEC_WEBSOCKET_PROTOCOL, subprotocol);
    }
}

fn own_redirect(cx: RouteContext<'_>, probe: &Probe, response: &Response) -> Option<String> {
    let location = response.headers.get("location").filter(|_| response.status.is_redirection())?;
    let asked = Url::parse(&(origin_of(&cx.route.fqdn, &cx.proxy.public_url) + &probe.target)).ok()?;
    let next = asked.join(str::from_utf8(location).ok()?).ok()?;
    (next.origin() == asked.origin()).then(|| next[Position::BeforePath..Position::AfterQuery].to_owned())
}

fn is_page(Response { status, headers, .. }: &Response) -> bool {
    let media_type = String::from_utf8_lossy(headers.get("content-type").unwrap_or_default());
    status.is_success() && !headers.is_live() && ["html", "json", "xml"].iter().any(|part| media_type.contains(part))
}

async fn beginning(body: &mut Body) -> Vec<u8> {
    let deadline = Instant::now() + PAGE_WITHIN;
    let mut page = Vec::new();
    while page.len() < PAGE_BYTES_MAX
        && let Ok(Some(Ok(piece))) = timeout_at(deadline, body.next()).await
    {
        page.extend(piece.iter().take(PAGE_BYTES_MAX - page.len()));
    }
    page
}
