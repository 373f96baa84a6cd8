//! What the requests under a path get from the routes around it.

use super::{is_under, numbered, prefix};
use crate::{
    core::service::{
        Spec,
        spec::{PathRoute, UpstreamAuth, config::http::Header},
    },
    long_form::{headers, upstream},
    meta::Duration,
};

/// The settings that replace the Service's, each with the position of the route that has it.
#[derive(Debug, Default)]
pub struct Settings<'s> {
    /// The innermost route with an upstream.
    pub mount: Option<(usize, &'s PathRoute)>,
    /// The innermost `upstreamAuth` that was written for that upstream.
    pub credential: Option<(usize, &'s UpstreamAuth)>,
    /// The innermost `timeout`.
    pub timeout: Option<(usize, Duration)>,
}

impl<'s> Settings<'s> {
    /// Those at a path of a Service as it is written.
    pub fn at(written: &'s Spec, path: &str) -> Self {
        let mut settings = Self::default();
        for (index, route) in enclosing(written, path) {
            if !upstream::of_route(route).is_empty() {
                settings.mount = Some((index, route));
                // The credentials so far are for another upstream.
                settings.credential = None;
            }
            settings.credential = route.upstream_auth.as_ref().map(|auth| (index, auth)).or(settings.credential);
            settings.timeout = route.timeout.map(|time| (index, time)).or(settings.timeout);
        }
        settings
    }
}

/// Whether a route changes how its requests are forwarded, apart from their upstream.
pub fn has_settings(route: &PathRoute) -> bool {
    route.header.is_some() || route.timeout.is_some() || route.upstream_auth.is_some()
}

/// The `header` blocks of the routes that have this path, as one.
pub fn header_at(written: &Spec, path: &str) -> Option<Header> {
    let mut joined: Option<Header> = None;
    for block in enclosing(written, path).into_iter().filter_map(|(_, route)| route.header.as_ref()) {
        headers::append(joined.get_or_insert_default(), block);
    }
    joined
}

/// Whether the routes give the requests for two paths the same credential and headers.
pub fn sends_alike(written: &Spec, one: &str, other: &str) -> bool {
    let sent = |path: &str| {
        let header = header_at(written, path).unwrap_or_default();
        let of_requests = Header { add_response_headers: Vec::new(), remove_response_headers: Vec::new(), ..header };
        (Settings::at(written, path).credential.map(|(_, auth)| auth), of_requests)
    };
    sent(one) == sent(other)
}

/// The routes that have this path, the outermost first.
fn enclosing<'s>(written: &'s Spec, path: &str) -> Vec<(usize, &'s PathRoute)> {
    let mut all: Vec<_> = numbered(written).filter(|(_, route)| is_under(path, &route.path)).collect();
    all.sort_by_key(|(_, route)| prefix(&route.path).len());
    all
}
