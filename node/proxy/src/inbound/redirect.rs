//! Redirects that are made of the request's own URL: `http.response.redirect` and `http.redirectToHTTPS`.
//!
//! `Location` is always absolute, so that no path can pass for a host.

use http::{StatusCode, header};
use octelium_actors::{access, router::direct::Redirect};
use octelium_api::origin::Origin;
use octelium_http::Response;
use octelium_plugins::path::{rewrite_query, split_target};

use crate::{
    exchange::{Exchange, Request},
    respond::{Code, Rejection},
    upstream::forward,
};

/// The response of a configuration that redirects.
///
/// # Errors
/// If it needs the request's host, and there is none.
pub(crate) fn respond(exchange: &Exchange, redirect: &Redirect) -> Result<Response, Rejection> {
    let request = &exchange.request;
    let is_https = redirect.is_https.unwrap_or(request.peer.is_https);
    let port = redirect.port.or_else(|| dialled_port(request).filter(|_| redirect.is_https.is_none()));
    let (path, query) = split_target(exchange.outcome.effects.edits.target().unwrap_or(request.target.as_str()));
    let rules = exchange.outcome.config.as_ref().and_then(|config| config.path.as_ref());
    let rewritten = rules.and_then(|rules| rewrite_query(path, query.get(1..).unwrap_or_default(), rules));
    let query = rewritten.as_deref().unwrap_or(query);
    let host = redirect.host.as_deref().unwrap_or(&request.host);
    response(redirect.status, is_https, (host, port), (&forward::upstream_path(exchange), query))
}

/// Sends a caller without HTTPS there. `None` in a tunnel or at a Service's own listener, where the host may be any.
#[cold]
pub(crate) fn to_https(public_url: &str, exchange: &mut Exchange) -> Option<Result<Response, Rejection>> {
    let request = &exchange.request;
    if request.peer.is_https || request.peer.fixed_host().is_some() || request.tool.is_some() {
        return None;
    }
    let of_node = || Origin::parse(public_url)?.port;
    let port = if request.listener_port().is_some() { None } else { of_node() };
    let target = split_target(request.target.as_str());
    let status = request.route.as_ref().map_or(StatusCode::PERMANENT_REDIRECT, |route| route.https_redirect_status());
    let response = response(status, true, (&request.host, port), target);
    exchange.outcome.decision = Some(access::ANONYMOUS);
    Some(response)
}

/// The port that the caller has dialled. That of a Gateway's listener isn't, if a proxy in front has changed the scheme.
fn dialled_port(request: &Request) -> Option<u16> {
    request.listener_port().filter(|_| request.peer.is_https == request.peer.is_tls).or(request.port)
}

/// The request's host with that port, as it stands in a URL.
pub(crate) fn dialled_authority(request: &Request) -> String {
    authority(request.peer.is_https, (&request.host, dialled_port(request)))
}

fn authority(is_https: bool, (host, port): (&str, Option<u16>)) -> String {
    let implied = if is_https { 443 } else { 80 };
    port.filter(|port| *port != implied).map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

fn response(
    status: StatusCode,
    is_https: bool,
    (host, port): (&str, Option<u16>),
    (path, query): (&str, &str),
) -> Result<Response, Rejection> {
    if host.is_empty() {
        return Err(Rejection::new(Code::HostUnknown, "a redirect needs the request's host, and it has none"));
    }
    let scheme = if is_https { "https" } else { "http" };
    // `OPTIONS *` has no path.
    let path = if path.starts_with('/') { path } else { "/" };
    let location = format!("{scheme}://{}{path}{query}", authority(is_https, (host, port)));
    let mut response = Response::new(status);
    match response.headers.try_append(&header::LOCATION, location.as_bytes()) {
        true => Ok(response),
        false => Err(Rejection::new(Code::PathInvalid, "the target isn't valid in `Location`")),
    }
}
