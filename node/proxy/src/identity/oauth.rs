//! A Service as a protected resource (RFC 9728): it tells OAuth clients where to log in, and takes only their tokens for itself.

use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{access::ANONYMOUS, router::Route, sessions::SessionEntry};
use octelium_http::{Body, Response};
use octelium_tokens::browser::origin_of;
use serde_json::{Value, json};
use url::form_urlencoded;

use super::browser;
use crate::{
    Proxy,
    exchange::{Exchange, Request},
    respond::Rejection,
};

/// The resource's path follows it.
const METADATA: &str = "/.well-known/oauth-protected-resource";
/// Clients of MCP 2025-03-26 know only this document, and look for it at the server's own host.
const SERVER_METADATA: &str = "/.well-known/oauth-authorization-server";
/// With the origin, it must fit into the `resource` of a client's request.
const PATH_BYTES_MAX: usize = 240;

/// The scope, if OAuth clients can log in for the host of this request.
fn scope(request: &Request, route: &Route) -> Option<&'static str> {
    route.oauth_scope().filter(|_| browser::takes_cookies(request, route) && request.routed.is_none())
}

/// Lets a page of any origin read the response, which must not depend on a cookie. Some clients run in a browser.
pub fn for_any_page(mut response: Response) -> Response {
    response.headers.insert(&header::ACCESS_CONTROL_ALLOW_ORIGIN, &HeaderValue::from_static("*"));
    response
}

/// The response to a preflight for a GET or POST. To browsers, `*` doesn't include `Authorization`.
pub fn preflight() -> Response {
    let mut response = Response::new(StatusCode::NO_CONTENT);
    response.headers.insert(&header::ACCESS_CONTROL_ALLOW_HEADERS, &HeaderValue::from_static("Authorization, *"));
    response
}

/// Answers a request for a metadata document, or its preflight.
#[inline]
pub(crate) fn metadata(
    public_url: &str,
    exchange: &mut Exchange,
    route: &Route,
) -> Option<Result<Response, Rejection>> {
    let request = &exchange.request;
    let path = request.escaped_path().strip_prefix(METADATA).filter(|path| path.is_empty() || path.starts_with('/'));
    if path.is_none() && request.escaped_path() != SERVER_METADATA {
        return None;
    }
    let scope = scope(request, route).filter(|scope| path.is_some() || *scope == "mcp")?;
    let origin = origin_of(&request.host, public_url);
    let response = match request.method {
        Method::GET => json_response(&match path {
            Some(path) => resource_document(public_url, &format!("{origin}{path}"), scope),
            None => server_document(public_url, &origin),
        }),
        Method::OPTIONS => preflight(),
        _ => return None,
    };
    Some(exchange.charge().map(|()| {
        exchange.outcome.decision = Some(ANONYMOUS);
        for_any_page(response)
    }))
}

fn resource_document(issuer: &str, resource: &str, scope: &str) -> Value {
    json!({
        "resource": resource,
        "authorization_servers": [issuer],
        "scopes_supported": [scope],
        "bearer_methods_supported": ["header"],
    })
}

/// Its clients send no `resource`, so their requests go through the Service's `origin`, which adds it.
fn server_document(issuer: &str, origin: &str) -> Value {
    json!({
        "issuer": issuer,
        "authorization_endpoint": format!("{origin}/.octelium/authorize"),
        "token_endpoint": format!("{issuer}/oauth2/token"),
        "registration_endpoint": format!("{issuer}/oauth2/register"),
        "response_types_supported": ["code"],
        "grant_types_supported": ["authorization_code", "refresh_token"],
        "token_endpoint_auth_methods_supported": ["none"],
        "code_challenge_methods_supported": ["S256"],
    })
}

/// Where `/.octelium/authorize` leads: to the same request at the domain, by default for this Service.
pub(crate) fn authorization_url(proxy: &Proxy, request: &Request) -> String {
    let mut given = form_urlencoded::parse(request.query().unwrap_or_default().as_bytes());
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(given);
    if !given.any(|(name, value)| name == "resource" && !value.is_empty()) {
        query.append_pair("resource", &origin_of(&request.host, &proxy.public_url));
    }
    format!("{}/oauth2/authorize?{}", proxy.public_url, query.finish())
}

fn json_response(document: &Value) -> Response {
    let mut response = Response::new(StatusCode::OK);
    response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
    response.headers.append(&header::X_CONTENT_TYPE_OPTIONS, &HeaderValue::from_static("nosniff"));
    response.body = Body::full(document.to_string());
    response
}

/// Adds the document's URL to the gateway's challenge for a bearer token.
pub(crate) fn adapt_refusal(proxy: &Proxy, request: &Request, response: &mut Response) {
    let Some(scope) = request.route.as_ref().and_then(|route| scope(request, route)) else { return };
    let Some(challenge) = response.headers.get(header::WWW_AUTHENTICATE).filter(|it| it.starts_with(b"Bearer ")) else {
        return;
    };
    let fits = |path: &&str| {
        path.starts_with('/') && (2..=PATH_BYTES_MAX).contains(&path.len()) && !path.contains(['"', '\\'])
    };
    // A client compares the document's `resource` with its own URL.
    let sent = request.protocol.sent_path();
    let path = Some(sent.unwrap_or(request.escaped_path())).filter(fits).unwrap_or_default();
    let origin = origin_of(&request.host, &proxy.public_url);
    let more = format!(r#", resource_metadata="{origin}{METADATA}{path}", scope="{scope}""#);
    if let Ok(challenge) = HeaderValue::from_bytes(&[challenge, more.as_bytes()].concat()) {
        response.headers.insert(&header::WWW_AUTHENTICATE, &challenge);
    }
}

/// Refuses an OAuth client's Session, unless it was approved for this Service and that still takes such clients.
#[inline]
pub(crate) fn check_audience(route: Option<&Route>, session: &SessionEntry) -> Result<(), &'static str> {
    // All of them have a scope, and most other Sessions have none.
    if session.scopes.is_empty() {
        return Ok(());
    }
    // There a token brings only duties.
    if route.is_some_and(Route::is_anonymous_variant) {
        return Ok(());
    }
    let Some(client) = session.status().and_then(|status| status.oauth_client.as_ref()) else { return Ok(()) };
    // Its scope leaves it only the methods about tasks there.
    if session.task.is_some() && route.is_some_and(|route| route.reference.name == octelium_api::name::API_SERVICE) {
        return Ok(());
    }
    match route.zip(client.service_ref.as_ref()).filter(|(route, approved)| *route.uid == *approved.uid) {
        Some((route, _)) if route.oauth_scope().is_some() => Ok(()),
        Some(_) => Err("the Service no longer takes OAuth clients"),
        None => Err("the OAuth client's token is for another Service"),
    }
}
