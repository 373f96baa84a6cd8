//! Requests at a Gateway's port: finds their route and draws its backend. From there on they are requests to a Service like any other.

use std::{borrow::Cow, rc::Rc, sync::Arc};

use http::header;
use octelium_actors::router::{
    EffectiveConfig, Port, Route, Routes,
    matching::{Found, Site},
    routing::{Backend, HeaderSource, Search, Target},
};
use octelium_http::Headers;
use octelium_plugins::path;
use octelium_tokens::browser::find_cookie;

use super::readings;
use crate::{
    exchange::Request,
    identity::{authenticate::TokenVerifier, browser, certificate, strip_credentials},
    protocol,
    respond::{Code, Rejection},
    upstream::{forward::kubernetes::KubernetesServices, persistence, scrub},
};

/// What is known of a request at a Gateway's port.
#[derive(Clone, Default)]
pub struct Routed {
    /// The port that the caller has dialled.
    port: u16,
    /// The positions of its rule, and of the backend in that.
    chosen: Option<(usize, usize)>,
    /// Whether a browser's cookie counts.
    has_login: bool,
    /// Whether its match has read headers, which a repeated lookup needs too.
    reads_headers: bool,
    /// The route that has handed it over to another Service.
    via: Option<Arc<Route>>,
    /// What that route has taken from the start of the path, if the Service needs to know.
    removed_prefix: Option<Rc<str>>,
    /// Set if its route has `callerCertificate`.
    pub(crate) certificate: Option<Rc<certificate::route::Admitted>>,
}

impl Request {
    /// The port that the caller has dialled, if that is a Gateway's.
    pub fn listener_port(&self) -> Option<u16> {
        self.routed.as_ref().map(|routed| routed.port)
    }

    /// The route that has matched, and the place of the rule in its Kubernetes object.
    pub fn matched(&self) -> Option<(&Route, u32)> {
        let routed = self.routed.as_ref()?;
        let route: &Route = routed.via.as_ref().or(self.route.as_ref())?;
        Some((route, route.routing.as_ref()?.rules.get(routed.chosen?.0)?.index))
    }

    /// The position of that rule in the route.
    pub(crate) fn rule_position(&self) -> Option<usize> {
        Some(self.routed.as_ref()?.chosen?.0)
    }

    /// Whether a route has handed it over to its Service.
    #[inline]
    pub(crate) fn is_handed_over(&self) -> bool {
        self.routed.as_ref().is_some_and(|routed| routed.via.is_some())
    }

    /// The path below which the caller reaches a Service that [names its own URL](protocol::service::names_own_url).
    pub(crate) fn removed_prefix(&self) -> &str {
        self.routed.as_ref().and_then(|routed| routed.removed_prefix.as_deref()).unwrap_or_default()
    }

    /// Whether it is at a Gateway's port where people can't log in for it.
    #[inline]
    pub(crate) fn lacks_login(&self) -> bool {
        self.routed.as_ref().is_some_and(|routed| !routed.has_login)
    }

    #[inline]
    pub(crate) fn is_matched_by_headers(&self) -> bool {
        self.routed.as_ref().is_some_and(|routed| routed.reads_headers)
    }

    /// The configuration of the backend that was drawn for it at `route`.
    #[inline]
    pub(crate) fn drawn_config<'r>(&self, route: &'r Route) -> Option<&'r Arc<EffectiveConfig>> {
        let (rule, backend) = self.routed.as_ref()?.chosen?;
        route.routing.as_ref()?.rules.get(rule)?.backends.get(backend)?.config.as_ref()
    }

    /// Its configuration at `route`, unless a rule has yet to choose that.
    #[inline]
    pub(crate) fn known_config<'r>(&self, route: &'r Route) -> Option<&'r Arc<EffectiveConfig>> {
        match route.routing {
            Some(_) => self.drawn_config(route),
            None => route.config.as_ref().filter(|_| route.rules.is_empty()),
        }
    }

    /// What its cookie is sealed for, beside the host: its Service, or the owner of its route.
    #[inline]
    pub(crate) fn cookie_realm(&self) -> Option<&Arc<str>> {
        let route = self.route.as_ref().filter(|_| !self.lacks_login())?;
        Some(route.routing.as_ref().map_or(&route.uid, |routing| &routing.owner))
    }
}

/// Headers without the gateway's credentials. By matching them, a route's author could find one out bit by bit.
struct Visible<'a> {
    headers: &'a Headers,
    verifier: &'a TokenVerifier,
    routes: &'a Routes,
}

impl HeaderSource for Visible<'_> {
    fn value(&self, name: &str) -> Option<Cow<'_, [u8]>> {
        if !self.headers.get_all(name).any(|line| strip_credentials::holds_credential(line, self.verifier, self.routes))
        {
            return self.headers.value(name);
        }
        let mut rest = Headers::new();
        rest.copy(name, self.headers);
        strip_credentials::from_request(&mut rest, self.verifier, self.routes);
        rest.value(name).map(|value| Cow::Owned(value.into_owned()))
    }
}

fn search<'a>(request: &'a Request, headers: &'a dyn HeaderSource) -> Search<'a> {
    Search { method: &request.method, path: request.path(), query: request.query().unwrap_or_default(), headers }
}

fn port_of<'r>(request: &Request, routes: &'r Routes) -> Option<&'r Arc<Port>> {
    routes.ports.get(request.peer.local_port?).filter(|port| port.terms == request.peer.port_terms)
}

/// Finds the Service of a request at a Gateway's port, and notes it in the request. A refusal is the Gateway's own until a route
/// has matched. Without `pods`, every backend counts as ready.
pub(crate) fn find<'r>(
    request: &mut Request,
    routes: &'r Routes,
    verifier: &TokenVerifier,
    pods: Option<&KubernetesServices>,
    random: impl FnOnce() -> u64,
) -> Result<&'r Arc<Route>, Rejection> {
    let changed = || Rejection::new(Code::Misdirected, "the port has changed since the connection was made");
    let port = port_of(request, routes).ok_or_else(changed)?;
    let mut routed = Routed { port: port.port, ..Routed::default() };
    let looked_up = request.canonicalize().and_then(|()| look_up(request, port, routes, verifier, &mut routed));
    let (route, found) = *looked_up.as_ref().unwrap_or(&(&port.service, None));
    routed.chosen = found.map(|found| match found.rule().backends.len() {
        0 | 1 => (found.position, 0),
        _ => {
            let headers = Visible { headers: &request.headers, verifier, routes };
            (found.position, choose(request, &found, &headers, pods, random()))
        }
    });
    let backend = found.zip(routed.chosen).and_then(|(found, (_, backend))| found.rule().backends.get(backend));
    (request.route, request.routed) = (Some(route.clone()), Some(routed));
    // The log-in at a host serves all of its owner's routes, even if the first is closed.
    let Some(found) = looked_up?.1 else { return Ok(route) };
    route.check_route()?;
    let invalid = |cause: &str| Rejection::new(Code::RouteInvalid, format!("rule {}: {cause}", found.rule().index));
    let backend = backend.ok_or_else(|| invalid("it has no backend"))?;
    match &backend.target {
        Target::Config => {
            let has_body = !request.body.is_end();
            request.wants_upgrade |=
                octelium_http1::offered_upgrade(&request.headers, request.version, has_body).is_some();
            Ok(route)
        }
        Target::Invalid(cause) => Err(invalid(cause)),
        Target::Service(_) if route.redirects_to_https && !request.peer.is_https => Ok(route),
        Target::Service(name) => hand_over(request, backend, routes.backend(route, name)?),
    }
}

/// The position of a request's backend: the one that it has an affinity to, the one that it asks for, or one by weight.
fn choose(
    request: &Request,
    found: &Found<'_>,
    headers: &Visible<'_>,
    pods: Option<&KubernetesServices>,
    random: u64,
) -> usize {
    let rule = found.rule();
    let is_empty = |backend: &Backend| {
        let service = backend.config.as_ref().and_then(|config| config.delivery.as_ref()?.kubernetes.as_ref());
        pods.zip(service).is_some_and(|(pods, service)| pods.lacks_pods(found.route, service))
    };
    let pinned = rule.backends.iter().enumerate().filter_map(|(at, backend)| {
        let affinity = backend.config.as_ref().filter(|_| matches!(backend.target, Target::Config))?.affinity()?;
        let age = persistence::position(request, found.route, affinity, &headers.verifier.sealer(headers.routes))?;
        (!is_empty(backend)).then_some((age, at))
    });
    if let Some((_, at)) = pinned.min() {
        return at;
    }
    let cookie = |name: &str| {
        find_cookie(request.headers.get_all("cookie"), name).filter(|_| !scrub::is_own_cookie(name.as_bytes()))
    };
    let at = rule.selected(headers, cookie).unwrap_or_else(|| rule.choose(|| random));
    // Gateway API wants the share of an empty backend to fail.
    if at > 0 && found.routing.is_ingress && is_empty(&rule.backends[at]) { 0 } else { at }
}

/// Whether a load balancer probes an Ingress class's port: `/healthz` at a host that no Ingress names. Only a rule for that
/// very path comes before it.
#[inline]
pub(crate) fn is_health_check(request: &Request, routes: &Routes) -> bool {
    let is_unclaimed = |port: &Arc<Port>| {
        let Ok(site) = routes.site(port, &request.host) else { return true };
        let rule = |path| {
            let found = site.find(&Search { path, ..search(request, &request.headers) })?;
            Some((Arc::as_ptr(found.route), found.position))
        };
        !site.is_named() && rule("/healthz").is_none_or(|own| rule("/-") == Some(own))
    };
    request.escaped_path() == "/healthz"
        && port_of(request, routes).filter(|port| port.is_ingress).is_some_and(is_unclaimed)
}

/// Replaces the upstream's `Strict-Transport-Security` by that of the request's port, if it has one.
#[inline]
pub(crate) fn set_hsts(request: &Request, routes: &Routes, headers: &mut Headers) {
    if request.peer.is_tls
        && let Some(value) = port_of(request, routes).and_then(|port| port.hsts.as_ref())
    {
        headers.insert(&header::STRICT_TRANSPORT_SECURITY, value);
    }
}

/// The route and its rule. A step of the log-in has no rule.
fn look_up<'r>(
    request: &Request,
    port: &Port,
    routes: &'r Routes,
    verifier: &TokenVerifier,
    routed: &mut Routed,
) -> Result<(&'r Arc<Route>, Option<Found<'r>>), Rejection> {
    if request.peer.tls_name.get().is_some_and(|name| port.is_misdirected(name, &request.host)) {
        return Err(Rejection::new(Code::Misdirected, "the host belongs to another listener than the TLS name"));
    }
    let site = routes.site(port, &request.host)?;
    routed.has_login = site.login().is_some();
    if routes.offers_login && request.has_readings {
        match (browser::reserved_name(request).as_deref(), site.login()) {
            (Some(_), Some(route)) => return Ok((route, None)),
            // The same host may have a log-in at another Gateway, whose tickets no backend here must get.
            (Some("finish"), None) => return Err(Rejection::new(Code::NotFound, "nobody logs in at this host")),
            _ => {}
        }
    }
    let headers = Visible { headers: &request.headers, verifier, routes };
    let search = search(request, &headers);
    let found = site.find(&search).ok_or_else(|| Rejection::new(Code::RouteUnknown, "no route of the host matches"))?;
    if (found.has_twin || request.has_readings) && is_evasive(request, &site, &found, search) {
        return Err(Rejection::new(Code::PathInvalid, "some backends read it as a path that another rule protects"));
    }
    routed.reads_headers = found.reads_headers;
    Ok((found.route, Some(found)))
}

/// Whether some reading of the request leads to another rule that protects it. Both may have the same backend.
#[cold]
fn is_evasive(request: &Request, site: &Site<'_, '_>, found: &Found<'_>, search: Search<'_>) -> bool {
    let is_evaded = |path: &str, query: &str| site.is_evaded(found, &Search { path, query, ..search });
    // Most frameworks don't end a segment at an escaped slash.
    let unsplit = request.escaped_path().replace("%2F", "%252F").replace("%2f", "%252f");
    let others = if request.has_readings { readings::others(request.path(), &request.target) } else { Vec::new() };
    is_evaded(search.path, search.query)
        || unsplit != request.escaped_path()
            && is_evaded(&percent_encoding::percent_decode_str(&unsplit).decode_utf8_lossy(), search.query)
        || others.iter().any(|other| is_evaded(&other.path, other.target.query().unwrap_or_default()))
}

/// Makes it a request to `service`, under that Service's own name. A cookie doesn't count there: with it, the route's pages could
/// act at the Service as whoever opens them.
fn hand_over<'r>(
    request: &mut Request,
    backend: &Backend,
    service: &'r Arc<Route>,
) -> Result<&'r Arc<Route>, Rejection> {
    let rewrite = backend.config.as_ref().and_then(|config| config.path.as_deref());
    if let Some(mut target) = rewrite.and_then(|rules| path::rewrite(request.escaped_path(), rules)) {
        if let Some(routed) = request.routed.as_mut().filter(|_| protocol::service::names_own_url(service)) {
            let sent = request.target.path();
            routed.removed_prefix = Some(sent.strip_suffix(target.as_str()).unwrap_or(sent).into());
        }
        target.push_str(path::split_target(request.target.as_str()).1);
        request.target = target.into();
        request.canonicalize()?;
    }
    request.headers.remove(header::HOST);
    request.headers.try_append(&header::HOST, service.fqdn.as_bytes());
    let via = request.route.replace(service.clone());
    if let Some(routed) = &mut request.routed {
        (routed.via, routed.has_login) = (via, false);
    }
    service.check_served().map(|()| service)
}

/// The Service that now decides about a request under way. Its credentials are hidden by then.
///
/// # Errors
/// If its route is gone or closed.
pub(crate) fn current<'r>(request: &Request, routes: &'r Routes) -> Result<&'r Arc<Route>, Rejection> {
    let gone = || Rejection::new(Code::RouteUnknown, "the route is gone");
    let (began, _) = request.matched().ok_or_else(gone)?;
    let own = routes.routed.get(&began.reference.name).filter(|route| route.uid == began.uid);
    let route = successor(request, began, routes).or(own).ok_or_else(gone)?;
    route.check_route()?;
    certificate::route::recheck(request, route)?;
    match request.route.as_ref().filter(|_| request.is_handed_over()) {
        Some(service) => {
            Some(routes.backend(route, &service.reference.name)?).filter(|now| now.uid == service.uid).ok_or_else(gone)
        }
        None => Ok(route),
    }
}

/// A rule moves to another Service when it gets a Policy, and a new route may protect what an open one has served. A request that
/// needed a permission never goes on as an open one.
fn successor<'r>(request: &Request, began: &Route, routes: &'r Routes) -> Option<&'r Arc<Route>> {
    // The path of a hand-over is no longer the one that has matched.
    let old = began.routing.as_deref().filter(|_| !request.is_handed_over())?;
    let site = routes.site(port_of(request, routes)?, &request.host).ok()?;
    let Found { route, routing: new, .. } = site.find(&search(request, &request.headers))?;
    (new.owner == old.owner && (old.is_open || !new.is_open && new.object == old.object)).then_some(route)
}
