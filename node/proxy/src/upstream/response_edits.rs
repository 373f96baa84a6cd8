//! Where the pipeline meets `replace`, `rewriteRedirects` and `expires`.

use std::mem;

use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::router::{Access, EffectiveConfig};
use octelium_http::{Headers, Response};
use octelium_plugins::response_edits::{Address, ResponseEdits};

use crate::{
    RouteContext,
    decision::approval,
    exchange::{Exchange, Request},
    respond::Rejection,
};

/// Gets a response that can be edited, and rewrites its redirect.
pub(crate) async fn forward(
    cx: RouteContext<'_>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
    edits: &ResponseEdits,
) -> Result<Response, Rejection> {
    let headers = upstream_headers(&exchange.request, edits);
    let has_range = exchange.request.method == Method::GET && headers.contains_key("range");
    let mut response = send(cx, exchange, config, headers).await?;

    // Videos need their ranges, and only the response tells that this one's offsets would be wrong.
    let is_part = response.status == StatusCode::PARTIAL_CONTENT;
    if has_range && is_part && response.headers.get("content-type").is_some_and(|name| edits.replaces_in(name)) {
        drop(response);
        let mut headers = upstream_headers(&exchange.request, edits);
        headers.remove(header::RANGE);
        response = send(cx, exchange, config, headers).await?;
    }

    edits.rewrite_redirects(&address(&exchange.request), &mut response.headers);
    Ok(response)
}

fn upstream_headers(request: &Request, edits: &ResponseEdits) -> Headers {
    let mut headers = request.headers.clone();
    if !edits.has_replacements() {
        return headers;
    }
    headers.insert(&header::ACCEPT_ENCODING, &HeaderValue::from_static("identity"));
    if request.method != Method::GET {
        return headers;
    }

    // The response to several ranges doesn't show its type.
    let has_one_range = headers.get_one("range").is_some_and(|ranges| !ranges.contains(&b','));
    let can_repeat = request.body.is_end() && request.approvals.is_none();
    if !(has_one_range && can_repeat) {
        headers.remove(header::RANGE);
    }

    // An edited page has no validators, so these are of a copy from before the rule.
    let preferred = headers.get("accept").and_then(|types| types.split(|byte| *byte == b',').next());
    if preferred.is_some_and(|name| edits.replaces_in(name)) {
        headers.remove(header::IF_NONE_MATCH);
        headers.remove(header::IF_MODIFIED_SINCE);
    }
    headers
}

async fn send(
    RouteContext { proxy, route, routes }: RouteContext<'_>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
    headers: Headers,
) -> Result<Response, Rejection> {
    // Rules that are evaluated again must see what the caller sent.
    let received = mem::replace(&mut exchange.request.headers, headers);
    let prepared = proxy.forwarder.prepare(exchange, route, config, routes, true).await;
    exchange.request.headers = received;

    let prepared = prepared?;
    approval::consume(exchange).await?;
    proxy.forwarder.deliver(exchange, route, routes, prepared).await
}

#[inline]
pub(crate) fn replace(exchange: &Exchange, response: &mut Response) {
    if let Some(edits) = exchange.outcome.config.as_ref().and_then(|config| config.response_edits.as_ref())
        && is_editable(exchange, response)
    {
        edits.replace(address(&exchange.request), response);
    }
}

#[cold]
pub(super) fn set_expiry(edits: &ResponseEdits, exchange: &Exchange, response: &mut Response) {
    if is_editable(exchange, response) {
        let is_open = exchange.request.route.as_ref().is_some_and(|route| route.access == Access::Anonymous);
        edits.set_expiry(exchange.request.started, !is_open, response);
    }
}

/// Only the upstream's responses are. A plugin's may be a page for log-in, which must neither be kept nor get a text that is
/// meant for those who are admitted.
fn is_editable(Exchange { request, outcome, .. }: &Exchange, response: &Response) -> bool {
    let is_from_cache = outcome.effects.has_cache && response.headers.contains_key("age");
    outcome.rejection.is_none()
        && (!outcome.is_from_plugin || is_from_cache)
        && request.protocol.has_editable_responses()
}

pub(crate) fn address(request: &Request) -> Address {
    let head = request.head();
    Address::new(request.is_public_https(), head.host, head.port)
}
