//! Hands a request for an anonymous route to that [variant](octelium_actors::router::anonymous) of its Service.

use std::{borrow::Cow, collections::BTreeSet, sync::Arc};

use http::HeaderName;
use octelium_actors::router::{Route, Routes};
use octelium_api::long_form::upstream::split;
use octelium_http::normalized_name;

use crate::{
    exchange::{Exchange, Request},
    identity::{
        authenticate::{self, TokenVerifier},
        browser,
    },
    respond::{Code, Rejection},
};

/// The Service as it takes a request whose path is canonical.
#[inline]
pub(crate) fn enter<'r>(
    request: &mut Request,
    route: &'r Arc<Route>,
    routes: &Routes,
    verifier: &TokenVerifier,
) -> &'r Arc<Route> {
    if route.anonymous.is_none() { route } else { try_enter(request, route, routes, verifier).unwrap_or(route) }
}

fn try_enter<'r>(
    request: &mut Request,
    route: &'r Route,
    routes: &Routes,
    verifier: &TokenVerifier,
) -> Option<&'r Arc<Route>> {
    let open = variant(request, route, routes)?;
    let all = route.anonymous.as_ref()?;
    let is_beside = |value: &[u8]| {
        let found = str::from_utf8(value).ok().and_then(path_of).and_then(|path| all.find(path));
        found.is_some_and(|other| Arc::ptr_eq(other, open))
    };

    let is_exact = !request.headers.has_nonstandard_names();
    let has_own_headers = !all.identity_headers.is_empty();
    let mut withheld = BTreeSet::new();
    for (sent, value) in request.headers.iter() {
        let spelled = if is_exact { None } else { Some(Vec::from_iter(normalized_name(sent))) };
        let name = if let Some(spelled) = &spelled { spelled.as_slice() } else { sent };
        let is_withheld = match name {
            // WebDAV and S3 copy from or to this path.
            b"destination" | b"x-amz-copy-source" if !is_beside(value) => return None,
            b"script-name" | b"path-info" => true,
            [b'x', b'-', rest @ ..] => overrides_path(rest) || claims_identity(rest),
            [b'r', ..] => claims_identity(name),
            _ => false,
        };
        if is_withheld || has_own_headers && all.identity_headers.contains(name) {
            withheld.insert(sent.to_vec());
        }
    }

    request.route = Some(open.clone());
    if !withheld.is_empty() {
        withhold(request, &withheld, routes, verifier);
    }
    Some(open)
}

/// Removes these headers. The caller's token may have come in one of them, so it moves to the header that no upstream gets.
fn withhold(request: &mut Request, names: &BTreeSet<Vec<u8>>, routes: &Routes, verifier: &TokenVerifier) {
    let token = authenticate::optional_token(request, routes, verifier).map(Cow::into_owned);
    request.headers.retain(|name, _| !names.contains(name));
    if let Some(token) = token {
        request.headers.remove(authenticate::HEADER);
        request.headers.try_append(&HeaderName::from_static(authenticate::HEADER), token.as_bytes());
    }
}

/// The variant for the request's path.
pub(crate) fn variant<'r>(request: &Request, route: &'r Route, routes: &Routes) -> Option<&'r Arc<Route>> {
    let open = route.anonymous.as_ref()?.find(request.target.path())?;
    // The limits of their callers hold on every path.
    let has_caller = request.tool.is_some() || request.portal_caller.is_some();
    let is_open_at_gateway = || {
        let current = request.matched().and_then(|(began, _)| routes.routed.get(&began.reference.name));
        current.and_then(|route| route.routing.as_ref()).is_some_and(|routing| routing.is_open)
    };
    let needs_login = has_caller || request.routed.is_some() && !is_open_at_gateway();
    (!needs_login && !browser::is_reserved(request, route)).then_some(open)
}

/// Refuses an anonymous request that a plugin has sent to a path that needs a log-in.
#[inline]
pub(crate) fn check_rewrite(exchange: &Exchange, route: &Route) -> Result<(), Rejection> {
    if let Some(target) = exchange.outcome.effects.edits.target()
        && let Some(paths) = &route.open_paths
        && !paths.contains(target.split('?').next().unwrap_or_default())
    {
        return Err(Rejection::new(Code::PathInvalid, "a plugin has rewritten it to a path that needs a log-in"));
    }
    Ok(())
}

/// The path of a URL or an absolute path. Servers disagree about the rest.
fn path_of(address: &str) -> Option<&str> {
    let is_url = address.starts_with("https://") || address.starts_with("http://");
    let path = if is_url { split(address).1 } else { address };
    (path.starts_with('/') && !path.starts_with("//") && !address.contains(['?', '#', '\\'])).then_some(path)
}

/// Some frameworks route by such a header, or cut its value off the path. `name` lacks its `x-`.
fn overrides_path(name: &[u8]) -> bool {
    matches!(
        name,
        b"original-url"
            | b"original-uri"
            | b"rewrite-url"
            | b"override-url"
            | b"forwarded-uri"
            | b"forwarded-path"
            | b"forwarded-prefix"
            | b"replaced-path"
            | b"matched-path"
            | b"invoke-path"
            | b"middleware-subrequest"
            | b"script-name"
    )
}

/// Applications behind an authenticating proxy commonly trust these, and a plugin may set them on the other paths.
fn claims_identity(name: &[u8]) -> bool {
    let claim = name.strip_prefix(b"remote-").or_else(|| name.strip_prefix(b"forwarded-"));
    matches!(claim, Some(b"user" | b"name" | b"email" | b"group" | b"groups" | b"preferred-username"))
        || name.starts_with(b"auth-request-")
        || name.starts_with(b"webauth-")
}
