//! Finds the route of a request at a Gateway's port: the most specific listener, its host names from the most specific on, and their
//! matches in the order of the Gateway API. `index` keeps the matches, in `shards`.
//!
//! Pages of one origin can use each other's cookies. So a host at a listener has an *owner*: that of the oldest route with the most
//! specific name for it. People log in only at the owner's routes, and if they can, nobody else's routes serve the host.

mod index;
mod shards;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::Method;
use octelium_api::name::API_NAMESPACE;
use octelium_http::{Code, Headers, Rejection};
use smallvec::SmallVec;

pub use self::index::Index;
use self::index::{Entry, Group, Member};
use super::{
    Access, Port, Route, Routes,
    caller_certificate::CallerCertificate,
    listeners::keys,
    routing::{Path, Routing, Rule, Search, Target, without_slash},
};

/// The routes of one host at one port.
pub struct Site<'r, 'h> {
    index: &'r Index,
    host: &'h str,
    /// The most specific first.
    groups: SmallVec<&'r Group, 4>,
    /// Whether a team has the host.
    is_teams: bool,
    /// The owner's oldest route that asks for a Session, if people can log in here.
    login: Option<&'r Member>,
}

/// The rule that a request belongs to.
#[derive(Clone, Copy)]
pub struct Found<'r> {
    /// Its Service.
    pub route: &'r Arc<Route>,
    /// The `route` block of that.
    pub routing: &'r Routing,
    /// Its position there.
    pub position: usize,
    /// Whether the match has read headers.
    pub reads_headers: bool,
    /// Whether another match would come first, but for case or a last slash.
    pub has_twin: bool,
}

impl<'r> Found<'r> {
    /// The rule itself.
    #[inline]
    pub fn rule(&self) -> &'r Rule {
        &self.routing.rules[self.position]
    }
}

/// Whether a route may refuse a request before its rule has a say.
fn is_protected(route: &Route) -> bool {
    route.routing.as_ref().is_some_and(|routing| !routing.is_open || routing.caller_certificate.is_some())
        || route.check_route().is_err()
        || !route.pre_auth.is_empty()
}

/// One pass through a site's matches.
struct Pass<'a> {
    search: &'a Search<'a>,
    /// Whether case and a last slash are ignored, as many applications do.
    is_loose: bool,
    has_twin: bool,
}

impl<'r> Site<'r, '_> {
    /// The route at which people log in. Its owner's other routes share the cookie.
    pub fn login(&self) -> Option<&'r Arc<Route>> {
        self.login.map(|member| &member.0)
    }

    /// The most specific host name that has a route for the host. Ingresses leave nothing to the others.
    fn closest(&self) -> Option<&'r Group> {
        self.groups.iter().copied().find(|group| group.members.iter().any(|member| self.serves(group, member)))
    }

    /// Whether a route has the host by its name or by a wildcard.
    pub fn is_named(&self) -> bool {
        self.closest().is_some_and(|group| !group.host.is_empty())
    }

    /// What its routes ask of callers' certificates.
    pub fn caller_certificates(&self) -> Vec<&'r CallerCertificate> {
        let Some(group) = self.closest() else { return Vec::new() };
        let asking = group.members.iter().filter_map(|member| Some((member, member.caller_certificate.as_deref()?)));
        asking.filter(|(member, _)| self.serves(group, member)).map(|(_, block)| block).collect()
    }

    /// The rule of a request.
    #[inline]
    pub fn find(&self, search: &Search<'_>) -> Option<Found<'r>> {
        self.first(search, false)
    }

    /// Whether a backend that reads the request as `other` could serve what another rule than `found` protects.
    pub fn is_evaded(&self, found: &Found<'_>, other: &Search<'_>) -> bool {
        [false, true].into_iter().filter_map(|is_loose| self.first(other, is_loose)).any(|other| {
            match Arc::ptr_eq(other.route, found.route) {
                // The Service's Policies see every reading themselves.
                true => other.position != found.position && other.rule().may_refuse(),
                false => is_protected(other.route) || other.rule().may_refuse(),
            }
        })
    }

    fn first(&self, search: &Search<'_>, is_loose: bool) -> Option<Found<'r>> {
        // `OPTIONS *` has no path.
        let search = Search { path: if search.path.starts_with('/') { search.path } else { "/" }, ..*search };
        let mut pass = Pass { search: &search, is_loose, has_twin: false };
        let (mut entry, mut asked) = (None, 0);
        for &group in &self.groups {
            (entry, asked) = (self.first_in(group, false, &mut pass), asked + 1);
            // What an Ingress doesn't match of its hosts goes to no less specific name.
            let is_ingress = || group.members.iter().find(|it| self.serves(group, it)).is_some_and(|it| it.is_ingress);
            if entry.is_some() || is_ingress() {
                break;
            }
        }
        let mut groups = self.groups.iter().take(asked);
        let entry = entry.or_else(|| groups.find_map(|&group| self.first_in(group, true, &mut pass)))?;
        let (member, matcher) = (&entry.member, entry.matcher());
        Some(Found {
            route: &member.0,
            routing: member,
            position: matcher.rule,
            reads_headers: matcher.reads_headers(),
            has_twin: pass.has_twin,
        })
    }

    fn first_in(&self, group: &'r Group, is_default: bool, pass: &mut Pass<'_>) -> Option<&'r Entry> {
        let (search, path) = (pass.search, pass.search.path);
        let holds = |entry: &Entry| self.serves(group, &entry.member) && entry.matcher().holds(search);
        let whole = without_slash(path);
        // The longest prefix first. A caller's long path costs no more than the group's longest.
        let near = &whole.as_bytes()[..whole.len().min(group.key_bytes_max + 1)];
        let slashes = near.iter().enumerate().rev().filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
        let mut ends = Some(whole.len()).filter(|end| *end <= group.key_bytes_max).into_iter().chain(slashes);
        let literal = ends.find_map(|end| {
            let mut twin = None;
            for entry in self.index.bucket(group, is_default, &whole[..end]) {
                let is_same = match &entry.matcher().path {
                    Path::Exact(exact) if end == whole.len() => **exact == *path,
                    Path::Prefix(prefix) => **prefix == whole[..end],
                    Path::Exact(_) | Path::Regex(_) => continue,
                };
                match holds(entry) {
                    true if is_same => return Some(entry),
                    true => twin = twin.or(Some(entry)),
                    false => {}
                }
            }
            pass.has_twin |= twin.is_some();
            twin.filter(|_| pass.is_loose)
        });
        if group.regexes.is_empty() {
            return literal;
        }
        let lower = path.bytes().any(|byte| byte.is_ascii_uppercase()).then(|| path.to_ascii_lowercase());
        let plain = lower.as_deref().unwrap_or(path);
        let twins = [lower.as_deref(), plain.strip_suffix('/').filter(|rest| !rest.is_empty())];
        let earlier = group.regexes.iter().take_while(|entry| literal.is_none_or(|other| entry.order(other).is_lt()));
        for entry in earlier.filter(|entry| entry.member.is_default == is_default && holds(entry)) {
            let Path::Regex(pattern) = &entry.matcher().path else { continue };
            if pattern.is_match(path) {
                return Some(entry);
            }
            if twins.iter().flatten().any(|twin| pattern.is_match(twin)) {
                pass.has_twin = true;
                if pass.is_loose {
                    return Some(entry);
                }
            }
        }
        literal
    }

    /// Whether a route of this group may serve the host.
    #[inline]
    fn serves(&self, group: &Group, member: &Member) -> bool {
        // The wildcard of an Ingress stands for one label.
        let is_too_deep =
            || group.host.starts_with('.') && self.host.find('.') != Some(self.host.len() - group.host.len());
        let is_permitted = match &member.0.confinement {
            Some(confinement) => confinement.team().has_hostname(self.host),
            None => !self.is_teams,
        };
        is_permitted
            && !(member.is_ingress && is_too_deep())
            && self.login.is_none_or(|login| login.owner == member.owner)
    }

    /// A wildcard has no log-in: whoever made one could have tickets sent to any host.
    fn find_login(&self, listener_hostname: &str) -> Option<&'r Member> {
        if self.host.is_empty() || self.groups.iter().all(|group| group.with_sessions.is_empty()) {
            return None;
        }
        let groups = || self.groups.iter().copied();
        let mut naming = groups().filter(|group| listener_hostname == self.host || *group.host == *self.host);
        let owner = &naming.find_map(|group| group.members.iter().find(|member| self.serves(group, member)))?.owner;
        groups().find_map(|group| {
            let from = group.with_sessions.partition_point(|member| member.owner < *owner);
            let mut own = group.with_sessions[from..].iter().take_while(|member| member.owner == *owner);
            own.find(|member| self.serves(group, member))
        })
    }
}

/// A request that is only asked about.
#[allow(missing_docs, reason = "the parts of a request")]
pub struct Located<'a> {
    pub host: &'a str,
    /// The one that callers dial.
    pub port: u16,
    pub is_tls: bool,
    pub method: &'a Method,
    /// Path and query.
    pub target: &'a str,
    pub headers: &'a Headers,
}

impl Routes {
    /// The routes of a host at a port.
    ///
    /// # Errors
    /// If no route can have the host there.
    #[inline]
    pub fn site<'r, 'h>(&'r self, port: &Port, host: &'h str) -> Result<Site<'r, 'h>, Rejection> {
        let unknown = |cause: &str| Rejection::new(Code::RouteUnknown, cause);
        let listener = port.listener_of_routes(host).ok_or_else(|| unknown("no listener of this port has the host"))?;
        let below = host.strip_suffix(&*self.domain).and_then(|labels| labels.strip_suffix('.'));
        let namespace = below.and_then(|labels| labels.rsplit('.').next());
        if *host == *self.domain || matches!(namespace, Some("local" | API_NAMESPACE)) || self.route(host).is_some() {
            return Err(unknown("the host is the cluster's or a Service's, so no route serves it"));
        }
        let is_teams = !self.teams.is_empty()
            && (namespace.is_some_and(|namespace| self.teams.contains(namespace))
                || keys(host).any(|key| self.team_hostnames.contains(key)));
        let groups = keys(host).filter_map(|key| self.matches.group(listener.id, key)).collect();
        let mut site = Site { index: &self.matches, host, groups, is_teams, login: None };
        if port.is_tls && self.offers_login {
            site.login = site.find_login(&listener.hostname);
        }
        Ok(site)
    }

    /// Whether people can log in at a route with this host, at a port that callers dial by this number.
    pub fn has_route_login(&self, host: &str, port: u16) -> bool {
        let has_login = |port: &Arc<Port>| self.site(port, host).is_ok_and(|site| site.login.is_some());
        self.ports.iter().filter(|known| known.port == port).any(has_login)
    }

    /// The Service to which `route` hands requests over.
    ///
    /// # Errors
    /// If there is none of this name, or it would admit callers that the route or the Service itself keeps out.
    pub fn backend(&self, route: &Route, name: &str) -> Result<&Arc<Route>, Rejection> {
        let invalid = |problem: &str| Rejection::new(Code::RouteInvalid, format!("its backend `{name}` {problem}"));
        let is_open = route.routing.as_ref().is_some_and(|routing| routing.is_open);
        match self.service(name).ok_or_else(|| invalid("is no Service of the gateway"))? {
            service if !service.is_public => Err(invalid("isn't public")),
            service if !is_open && service.access != Access::Session => {
                Err(invalid("is anonymous, and the route demands a log-in"))
            }
            service => Ok(service),
        }
    }

    /// Each port at which a route has this request, its rule, and the Service that decides if the first backend is drawn.
    pub fn locate(&self, request: &Located<'_>) -> Vec<(&Port, Found<'_>, &Arc<Route>)> {
        let (path, query) = request.target.split_once('?').unwrap_or((request.target, ""));
        let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
        let search = Search { method: request.method, path: &path, query, headers: request.headers };
        let ports = self.ports.iter().filter(|port| port.port == request.port && port.is_tls == request.is_tls);
        let located = ports.filter_map(|port| {
            let found = self.site(port, request.host).ok()?.find(&search)?;
            let redirects = found.route.redirects_to_https && !request.is_tls;
            let backend = match found.rule().backends.first().map(|backend| &backend.target) {
                Some(Target::Service(name)) if found.route.check_route().is_ok() && !redirects => {
                    self.backend(found.route, name).ok()
                }
                _ => None,
            };
            Some((&**port, found, backend.unwrap_or(found.route)))
        });
        located.collect()
    }
}
