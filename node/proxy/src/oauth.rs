//! A Service as a protected resource (RFC 9728): it tells OAuth clients where to log in, and takes only their tokens for itself.

use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{access::ANONYMOUS, router::Route, sessions::SessionEntry};
use octelium_http::{Body, Response};
use octelium_tokens::browser::origin_of;
use serde_json::json;

use super::{
    Proxy, browser,
    exchange::{Exchange, Request},
    respond::Rejection,
};

/// The resource's path follows it.
const METADATA: &str = "/.well-known/oauth-protected-resource";
/// With the origin, it must fit into the `resource` of a client's request.
const PATH_BYTES_MAX: usize = 240;

/// The scope, if OAuth clients can log in for the host of this request.
fn scope(request: &Request, route: &Route) -> Option<&'static str> {
    route.oauth_scope().filter(|_| browser::takes_cookies(request, route))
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

/// Answers a request for the metadata document, or its preflight.
#[inline]
pub(crate) fn metadata(proxy: &Proxy, exchange: &mut Exchange, route: &Route) -> Option<Result<Response, Rejection>> {
    let request = &exchange.request;
    let path = request.escaped_path().strip_prefix(METADATA).filter(|path| path.is_empty() || path.starts_with('/'))?;
    let scope = scope(request, route)?;
    let response = match request.method {
        Method::GET => document(proxy, &request.host, path, scope),
        Method::OPTIONS => preflight(),
        _ => return None,
    };
    Some(exchange.charge().map(|()| {
        exchange.outcome.decision = Some(ANONYMOUS);
        for_any_page(response)
    }))
}

fn document(proxy: &Proxy, host: &str, path: &str, scope: &str) -> Response {
    let document = json!({
        "resource": format!("{}{path}", origin_of(host, &proxy.public_url)),
        "authorization_servers": [&*proxy.public_url],
        "scopes_supported": [scope],
        "bearer_methods_supported": ["header"],
    });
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
    let path = Some(request.escaped_path()).filter(fits).unwrap_or_default();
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
    let Some(client) = session.status().and_then(|status| status.oauth_client.as_ref()) else { return Ok(()) };
    match route.zip(client.service_ref.as_ref()).filter(|(route, approved)| *route.uid == *approved.uid) {
        Some((route, _)) if route.oauth_scope().is_some() => Ok(()),
        Some(_) => Err("the Service no longer takes OAuth clients"),
        None => Err("the OAuth client's token is for another Service"),
    }
}
