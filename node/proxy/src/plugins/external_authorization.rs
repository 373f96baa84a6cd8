//! The gateway's side of the plugin `externalAuthorization`: the subrequest, and the headers that callers can't forge.

use std::{sync::Arc, time::Duration};

use http::{HeaderName, Version};
use octelium_actors::router::{EffectiveConfig, Route, subrequests::Subrequests};
use octelium_api::{origin, subrequests::Variables};
use octelium_http::{Body, Code, Headers, Response, normalized_name};
use octelium_plugins::Subrequest;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::time::{Instant, timeout_at};

use crate::{
    Proxy, RouteContext,
    exchange::{self, Caller, Exchange},
    inbound::readings,
    protocol::Protocol,
    respond::Rejection,
    upstream::header_rules,
};

/// A larger body of a denial is left out.
const BODY_BYTES_MAX: usize = 64 << 10;
/// A reading of the path that was decoded twice can have these, which no request line may.
const ESCAPED_IN_TARGET: &AsciiSet = &CONTROLS.add(b' ').add(b'#');

/// Keeps a caller's copies of `upstreamHeaders` from every upstream of the Service. These edits are the first, so they hold
/// whichever plugins run or fail, and for what an MCP server is asked before the decision. Expressions don't see them either.
///
/// # Errors
/// If there are more than a request can have edits.
pub(crate) fn remove_forged(exchange: &mut Exchange, subrequests: &Subrequests) -> Result<(), Rejection> {
    if subrequests.vouched_headers.is_empty() {
        return Ok(());
    }
    let mut spelled = Vec::new();
    for (name, _) in exchange.request.headers.iter() {
        spelled.clear();
        spelled.extend(normalized_name(name));
        if subrequests.vouched_headers.contains(&spelled)
            && let Ok(name) = HeaderName::from_bytes(&spelled)
        {
            exchange.outcome.effects.edits.remove(name)?;
        }
    }
    exchange.request.headers.retain(|name, _| !is_hidden(name, subrequests));
    Ok(())
}

/// Whether rules don't see a caller's header of this name.
pub(crate) fn is_hidden(name: &[u8], subrequests: &Subrequests) -> bool {
    let name: Vec<_> = normalized_name(name).collect();
    // The gateway may still need these two to identify the caller.
    !matches!(&*name, b"authorization" | b"cookie") && subrequests.vouched_headers.contains(&name)
}

/// Sends `request` about the caller's request `cause` to the configuration `name`. The response's body is whole.
///
/// # Errors
/// Why there is no response within `timeout`.
pub(crate) async fn ask(
    cx: RouteContext<'_>,
    cause: (&exchange::Request, Option<&Caller>),
    name: &str,
    request: Subrequest<'_>,
    timeout: Duration,
) -> Result<Response, String> {
    let route = cx.route;
    let config = route.subrequests.as_ref().and_then(|all| all.authorizers.get(name));
    let config = config.ok_or_else(|| format!("there is no configuration `{name}`"))?;
    let deadline = Instant::now() + timeout;
    let asking = async {
        // As for Policies, every reading of the path must be allowed.
        let others = cause.0.has_readings.then(|| readings::others(cause.0.path(), &cause.0.target));
        for other in others.iter().flatten() {
            let response = send(cx, cause, config, &request, other.target.as_str()).await?;
            if !response.status.is_success() {
                return Ok(response);
            }
        }
        send(cx, cause, config, &request, cause.0.target.as_str()).await
    };
    let sent = timeout_at(deadline, asking).await;
    let sent = sent.map_err(|_| format!("no response within `timeout` ({timeout:?})"))?;
    let mut response = sent.map_err(|error| format!("{}: {}", error.code.text(), error.cause))?;
    // The head decides. The body of a 2xx is read too, so that its connection can be used again.
    let body = timeout_at(deadline, std::mem::take(&mut response.body).collect(BODY_BYTES_MAX)).await;
    match body {
        Ok(Ok(bytes)) => response.body = Body::full(bytes),
        _ => _ = response.headers.remove("content-encoding"),
    }
    Ok(response)
}

async fn send(
    cx: RouteContext<'_>,
    (cause, caller): (&exchange::Request, Option<&Caller>),
    config: &Arc<EffectiveConfig>,
    request: &Subrequest<'_>,
    about: &str,
) -> Result<Response, Rejection> {
    let RouteContext { proxy, route, routes } = cx;
    let authority = &host(proxy, cause, route);
    let variables = Variables {
        scheme: if cause.peer.is_https { "https" } else { "http" },
        host: origin::split_port(authority).map_or(authority.as_str(), |(host, _)| host),
        authority,
        method: cause.method.as_str(),
        target: about,
    };
    let target = (request.target)(variables).filter(|target| target.starts_with('/'));
    let target = target.ok_or_else(|| Rejection::new(Code::PathInvalid, "the request makes no path for the server"))?;
    let mut exchange = Exchange::child(cause.copy(), caller.cloned());
    header_rules::switch_config(&mut exchange, route, config)?;
    exchange.request = exchange::Request {
        method: request.method.clone(),
        target: utf8_percent_encode(&target, ESCAPED_IN_TARGET).to_string().into(),
        decoded_path: None,
        has_readings: false,
        version: Version::HTTP_11,
        headers: request.headers.clone(),
        body: if request.body.is_empty() { Body::empty() } else { Body::full(request.body.clone()) },
        declared_bytes: Some(request.body.len() as u64),
        buffered: None,
        wants_upgrade: false,
        protocol: Protocol::Http,
        approvals: None,
        ..exchange.request
    };
    let mut prepared = proxy.forwarder.prepare(&mut exchange, route, config, routes, false).await?;
    describe(variables, &cause.peer.ip, config, prepared.headers());
    proxy.forwarder.deliver(&mut exchange, route, routes, prepared).await
}

/// The Service's own name. With an alias or another port, a caller could choose among the server's rules.
fn host(proxy: &Proxy, cause: &exchange::Request, route: &Route) -> String {
    if let Some(fixed) = cause.egress.as_deref().or(cause.peer.fixed_host()) {
        return fixed.to_owned();
    }
    if route.is_transparent {
        return crate::inbound::redirect::dialled_authority(cause);
    }
    let host: &str = if route.hostnames.iter().any(|name| **name == *cause.host) { &cause.host } else { &route.fqdn };
    let is_public_port = cause.port.is_some_and(|port| proxy.public_url.ends_with(&format!(":{port}")));
    if is_public_port { cause.authority_of(host) } else { host.to_owned() }
}

/// Tells the server what the caller has asked for, in the headers of both Traefik and ingress-nginx.
/// A header rule that sets one of them wins.
fn describe(request: Variables<'_>, ip: &str, config: &EffectiveConfig, headers: &mut Headers) {
    let Variables { scheme, authority: host, method, target, .. } = request;
    let url = format!("{scheme}://{host}{target}");
    let rules = || config.headers.iter().flat_map(|rules| &rules.request.add);
    let is_replaced = |name: &str| rules().any(|rule| !rule.append && rule.name() == name);
    for (name, value) in [
        ("x-forwarded-method", method),
        ("x-forwarded-proto", scheme),
        ("x-forwarded-host", host),
        ("x-forwarded-uri", target),
        ("x-forwarded-for", ip),
        ("x-original-method", method),
        ("x-original-url", &*url),
    ] {
        if !is_replaced(name) {
            headers.remove_all_spellings(name);
            headers.try_append(&HeaderName::from_static(name), value.as_bytes());
        }
    }
}
