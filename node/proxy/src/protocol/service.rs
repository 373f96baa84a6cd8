//! What follows from the protocols that a Service offers, whichever of them a request speaks.
//!
//! A Service can offer several, so there is no variant to match, and the compiler doesn't ask a new protocol about these.

use octelium_actors::router::Route;

/// Whether the failures of its upstreams are judged one by one, and not as the Service's.
pub(crate) fn judges_each_target(route: &Route) -> bool {
    route.llm.is_some()
}

/// Whether its spans may hold the content of requests and responses.
pub(crate) fn exports_content(route: &Route) -> bool {
    route.llm.as_ref().is_some_and(|service| service.exports_content)
}

/// Whether its rules can read what an upstream must first be asked for.
pub(crate) fn asks_upstream_for_rules(route: &Route) -> bool {
    route.mcp.is_some()
}

/// Whether its responses tell callers its own URL.
pub(crate) fn names_own_url(route: &Route) -> bool {
    route.a2a.is_some()
}

/// Whether recognizing a request may rewrite its target, move its key, or tie it to the Service's settings.
#[inline]
pub(crate) fn edits_heads(route: &Route) -> bool {
    route.llm.is_some() || route.mcp.is_some() || route.a2a.is_some()
}
