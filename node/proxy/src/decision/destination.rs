//! `COPY` and `MOVE` write to a second path, in `Destination` (RFC 4918 §10.3). It is decided like a request of its own, in each
//! way that an upstream may read it.

use std::{collections::BTreeSet, sync::Arc};

use http::{HeaderValue, Method};
use octelium_actors::{
    access, context_of,
    router::{Access, EffectiveConfig, Route, Routes},
    sessions::SessionEntry,
};
use octelium_api::{
    Object,
    conditions::{self, Test},
    core::service::{Spec, spec::PathRoute},
    long_form::routes::{is_under, sends_alike, with_config},
};
use octelium_http::{Detail, normalized_name, urls};
use octelium_plugins::{Plugin, path};
use octelium_policy::Context;
use percent_encoding::{CONTROLS, percent_decode_str, percent_encode};

use super::{
    approval,
    configure::{self, GeneratedConfigs},
    context::RequestContext,
    openapi,
};
use crate::{
    Now,
    exchange::{Exchange, Request},
    identity::authenticate::TokenVerifier,
    inbound::{readings, routed},
    respond::{Code, Rejection},
    upstream::{
        forward,
        url_map::{UrlMap, request::DESTINATION},
    },
};

const METHOD_OVERRIDES: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];
const ESCAPED: &percent_encoding::AsciiSet = &CONTROLS.add(b' ');
/// Each reading of it is decided, so a longer one would cost more than a request should.
const BYTES_MAX: usize = 8192;

/// Why a `Destination` is refused.
#[derive(Debug, Clone, Copy, thiserror::Error)]
enum Refusal {
    #[error("isn't one URL with an unambiguous path")]
    Ambiguous,
    #[error("must have the scheme, host and port of the request")]
    Foreign,
    #[error("lies outside the upstream or base path that serves the request; download and upload instead")]
    Elsewhere,
    #[error("must have the upstream's own path, unless the Service sets `config.http.header.translateRequests: true`")]
    Untranslated,
    #[error("or the source is, or contains, a path that you may not use")]
    Denied,
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        let code = if matches!(refusal, Refusal::Denied) { Code::Denied } else { Code::PathInvalid };
        let cause = format!("`Destination` {refusal}");
        Self::new(code, &cause).with_detail(Detail::Advice(format!("{cause}.")))
    }
}

/// An allowed request with a `Destination`, after its plugins.
pub(crate) struct Transfer<'a> {
    pub exchange: &'a Exchange,
    pub route: &'a Arc<Route>,
    pub config: &'a Arc<EffectiveConfig>,
    pub routes: &'a Routes,
    pub verifier: &'a TokenVerifier,
    pub generated: &'a GeneratedConfigs,
}

impl Transfer<'_> {
    /// Decides. Returns the target on the upstream, if `Destination` is to be translated.
    #[cold]
    pub(crate) fn check(&self) -> Result<Option<Box<str>>, Rejection> {
        let request = &self.exchange.request;
        let map = UrlMap::new(self.exchange, self.route, self.config);
        let translates = self.config.translates_requests(self.route);
        let sent = request.headers.get_one("destination").filter(|sent| sent.len() <= BYTES_MAX);
        let url = percent_encode(sent.unwrap_or_default(), ESCAPED).to_string();
        let absolute = map.split(&url).filter(|_| !url.starts_with('/'));
        let is_public = absolute.as_ref().is_some_and(|(origin, _)| map.is_public(origin));

        // With other methods, the header can mean anything. Nextcloud's uploads name their file in it.
        if !(self.is_copy_or_move() || translates && is_public) {
            return Ok(None);
        }
        if url.is_empty() || absolute.is_none() && may_hide_host(&url) {
            return Err(Refusal::Ambiguous.into());
        }
        if translates && absolute.is_some() && !is_public {
            return Err(Refusal::Foreign.into());
        }
        self.check_members(request)?;

        // Many upstreams ignore the host.
        let target = absolute.map_or(url.as_str(), |(_, target)| if target.is_empty() { "/" } else { target });
        if !target.starts_with('/') {
            // CouchDB takes it for a sibling's name, and Go's server for a path from the root.
            let source = forward::upstream_path(self.exchange);
            let parent = source.rsplit_once('/').unwrap_or_default().0;
            self.check_untranslated(&format!("{parent}/{target}"))?;
            self.check_untranslated(&format!("/{target}"))?;
        } else if self.is_echoed_by_plugin() {
            self.check_untranslated(target)?;
        } else if !map.is_from_caller(&DESTINATION) {
            self.check_canonical(target)?;
            self.check_public(target)?;
        } else if translates {
            return Ok(Some(self.translate(target)?.into()));
        } else {
            self.check_untranslated(target)?;
        }
        Ok(None)
    }

    fn is_copy_or_move(&self) -> bool {
        let Exchange { request, outcome, .. } = self.exchange;
        let is_override = |name: &[u8]| METHOD_OVERRIDES.iter().any(|known| normalized_name(name).eq(known.bytes()));
        let overrides = request.headers.iter().filter(|(name, _)| is_override(name)).map(|(_, value)| value);
        let parameters: Vec<_> = url::form_urlencoded::parse(request.query().unwrap_or_default().as_bytes()).collect();
        let in_query = parameters.iter().filter(|(name, _)| name == "_method").map(|(_, value)| value.as_bytes());
        let methods = outcome.effects.edits.method().into_iter().chain([&request.method]);

        let all = methods.map(|method| method.as_str().as_bytes()).chain(overrides).chain(in_query);
        let mut all = all.flat_map(|list| list.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
        all.any(|method| method.eq_ignore_ascii_case(b"COPY") || method.eq_ignore_ascii_case(b"MOVE"))
    }

    /// Some external processors set every header again.
    fn is_echoed_by_plugin(&self) -> bool {
        let sent = self.exchange.request.headers.get(DESTINATION);
        let mut edits = self.exchange.outcome.effects.edits.of_headers(0);
        edits.any(|(name, value)| name == DESTINATION && value.map(HeaderValue::as_bytes) == sent)
    }

    fn translate(&self, target: &str) -> Result<String, Refusal> {
        // What a script has made of one path says nothing about another.
        if self.upstream_path(&self.exchange.request, self.config) != forward::upstream_path(self.exchange) {
            return Err(Refusal::Elsewhere);
        }
        Ok(self.check_public(target)? + urls::split_path(target).1)
    }

    /// Decides about a target as callers write it, and returns its path on the upstream.
    fn check_public(&self, target: &str) -> Result<String, Refusal> {
        let request = self.request_for(target)?;
        let canonical = request.target.clone();
        let request = self.routed(request)?;
        let config = self.decide(&request)?;
        if let Some(cut) = cut_at_escaped_query(canonical.path()) {
            self.check_public(cut)?;
        }
        Ok(self.upstream_path(&request, &config))
    }

    /// Decides about a target that the upstream gets as it is, and so takes for one of its own.
    fn check_untranslated(&self, target: &str) -> Result<(), Refusal> {
        let (own, query) = urls::split_path(target);
        self.check_canonical(target)?;

        let rules: Vec<_> = self.exchange.path_rules().collect();
        let public = rules.iter().try_rfold(own.to_owned(), |path, (rules, removed)| {
            path::move_prefix(&path, rules.add_prefix.as_deref().unwrap_or_default(), removed)
        });
        let request = self.request_for(&(public.ok_or(Refusal::Untranslated)? + query))?;
        // After a hand-over, that is already the Service's path, and not the route's.
        let request = if request.is_handed_over() { request } else { self.routed(request)? };
        let config = self.decide(&request)?;
        if !Arc::ptr_eq(&config, self.config) && self.upstream_path(&request, &config) != own {
            return Err(Refusal::Elsewhere);
        }

        // An upstream that knows its public prefix removes that itself.
        let prefix: String = rules.iter().map(|(_, removed)| *removed).collect();
        if !prefix.is_empty() && path::move_prefix(own, &prefix, "").is_some() {
            self.check_public(target)?;
        }
        cut_at_escaped_query(own).map_or(Ok(()), |cut| self.check_untranslated(cut))
    }

    /// An upstream may or may not remove dot segments.
    fn check_canonical(&self, target: &str) -> Result<(), Refusal> {
        (self.request_for(target)?.target.as_str() == target).then_some(()).ok_or(Refusal::Ambiguous)
    }

    fn request_for(&self, target: &str) -> Result<Request, Refusal> {
        // To some upstreams, a query or fragment is more of the path.
        let query = percent_decode_str(urls::split_path(target).1).decode_utf8_lossy();
        if target.contains('#') || query.contains(['/', '\\']) {
            return Err(Refusal::Ambiguous);
        }

        let mut request = self.exchange.request.copy();
        request.target = target.to_owned().into();
        request.canonicalize().map_err(|_| Refusal::Ambiguous)?;
        Ok(request)
    }

    /// At a Gateway's port, the path chooses the Service.
    fn routed(&self, mut request: Request) -> Result<Request, Refusal> {
        let source = &self.exchange.request;
        if source.routed.is_none() {
            return Ok(request);
        }
        let found = routed::find(&mut request, self.routes, self.verifier, None, || 0);
        let route = found.map_err(|_| Refusal::Elsewhere)?;

        // The caller has proved who it is only to the source's route.
        let is_other = |route: &Route| !source.matched().is_some_and(|(own, _)| std::ptr::eq(own, route));
        let (matched, _) = request.matched().ok_or(Refusal::Elsewhere)?;
        let needs_certificate = matched.routing.as_ref().is_some_and(|routing| routing.caller_certificate.is_some());
        let needs_session = route.uid != self.route.uid && route.access == Access::Session;
        if needs_session || needs_certificate && is_other(matched) {
            return Err(Refusal::Denied);
        }

        // Within one rule, the backend that was drawn serves both.
        if !is_other(matched) && request.rule_position() == source.rule_position() {
            request.routed.clone_from(&source.routed);
        }
        // The source may have its Service's variant for anonymous routes.
        if route.uid == self.route.uid {
            request.route = Some(self.route.clone());
        }
        Ok(request)
    }

    /// Returns the configuration that would serve the request.
    fn decide(&self, request: &Request) -> Result<Arc<EffectiveConfig>, Refusal> {
        let route = self.route_of(request);
        self.check_rules(request.copy())?;
        // Rules may admit `COPY` as a way to read.
        self.check_rules(Request { method: Method::PUT, ..request.copy() })?;
        self.check_members(request)?;

        let choose = |context: &Context<'_>| configure::choose(route, context, self.generated).ok().flatten();
        let config = request.drawn_config(route).cloned();
        let config = config.or_else(|| self.with_context(request, self.session_at(request), choose));
        let config = config.ok_or(Refusal::Elsewhere)?;

        // The upstream gets only the source's credential and headers, which may stand for another account or site.
        if self.spec().is_some_and(|spec| !sends_alike(spec, self.exchange.request.path(), request.path())) {
            return Err(Refusal::Elsewhere);
        }

        // Apart from those, the configurations of `routes` send alike. Others may choose another site by their headers.
        let has_mounts = self.spec().is_some_and(|spec| with_config(spec).next().is_some());
        let has_same_settings = Arc::ptr_eq(&config, self.config) || has_mounts && Arc::ptr_eq(route, self.route);
        let has_same_paths = has_same_settings || config.path.is_none() && self.config.path.is_none();
        if !has_same_paths || config.direct.is_some() || servers(&config) != servers(self.config) {
            return Err(Refusal::Elsewhere);
        }
        let mount = config.path.as_deref().filter(|rules| rules.is_mount);
        if mount.is_some_and(|rules| path::mount::is_left_by(request.escaped_path(), rules)) {
            return Err(Refusal::Ambiguous);
        }

        self.check_plugins(request, None, &route.pre_auth, Arc::ptr_eq(route, self.route))?;
        self.check_plugins(request, self.session_at(request), &config.plugins, has_same_settings)?;
        Ok(config)
    }

    fn check_rules(&self, mut request: Request) -> Result<(), Refusal> {
        let api = self.route_of(&request).openapi.as_ref();
        request.operation = api.and_then(|api| openapi::find(&request, &request.target, api));

        let route = self.route_of(&request);
        if route.open_paths.as_ref().is_some_and(|open| !open.contains(request.escaped_path())) {
            return Err(Refusal::Denied);
        }

        // At an anonymous route, only rules know the caller.
        let of_token = self.exchange.session().filter(|_| route.is_anonymous_variant());
        let session = self.session_at(&request).or(of_token.map(AsRef::as_ref));
        let decision = self.with_context(&request, session, |context| access::decide(route, session, context));
        approval::still_allows(&request, &decision).then_some(()).ok_or(Refusal::Denied)
    }

    /// A collection is copied or replaced with all that is in it, so each route and selected path below it must admit the caller too.
    fn check_members(&self, collection: &Request) -> Result<(), Refusal> {
        let others = readings::others(collection.path(), &collection.target);
        let paths = others.iter().map(|reading| reading.path.as_str()).chain([collection.path()]);
        let paths: Vec<_> = paths.map(str::to_ascii_lowercase).collect();

        let parts = conditions::of(&self.route.service.stored().object);
        let selected = parts.iter().filter(|part| part.restricts).flat_map(|part| match &part.test {
            Test::Selector(selector) => &selector.paths[..],
            Test::Expression(_) => &[],
        });
        for member in self.path_routes().map(|route| &route.path).chain(selected) {
            let lower = member.to_ascii_lowercase();
            if paths.iter().any(|path| is_under(&lower, path)) {
                self.check_rules(self.request_for(member)?)?;
            }
        }
        Ok(())
    }

    /// Plugins run only for the source, so none may guard only the destination.
    fn check_plugins(
        &self,
        request: &Request,
        session: Option<&SessionEntry>,
        plugins: &[Plugin],
        is_shared: bool,
    ) -> Result<(), Refusal> {
        let is_covered = self.with_context(&self.exchange.request, session, |source| {
            self.with_context(request, session, |destination| {
                let passed = is_shared.then_some(source);
                octelium_plugins::covers_path(plugins, &self.route.reference.name, passed, destination)
            })
        });
        is_covered.then_some(()).ok_or(Refusal::Denied)
    }

    fn upstream_path(&self, request: &Request, config: &EffectiveConfig) -> String {
        let public = request.escaped_path();
        let rules = path::applied(public, &self.exchange.outcome.effects.edits, config.path.as_deref());
        rules.fold(public.to_owned(), |path, (rules, _)| path::rewrite(&path, rules).unwrap_or(path))
    }

    fn spec(&self) -> Option<&Spec> {
        if let Object::Service(it) = &self.route.service.stored().object { it.spec.as_ref() } else { None }
    }

    fn path_routes(&self) -> impl Iterator<Item = &PathRoute> {
        self.spec().into_iter().flat_map(|spec| &spec.routes)
    }

    fn route_of<'r>(&'r self, request: &'r Request) -> &'r Arc<Route> {
        request.route.as_ref().unwrap_or(self.route)
    }

    fn session_at(&self, request: &Request) -> Option<&SessionEntry> {
        self.exchange.session().filter(|_| self.route_of(request).access == Access::Session).map(AsRef::as_ref)
    }

    fn with_context<T>(
        &self,
        request: &Request,
        session: Option<&SessionEntry>,
        read: impl FnOnce(&Context<'_>) -> T,
    ) -> T {
        let mut seen = RequestContext::new(request, None);
        // Parsing it again for each decision would cost too much, so rules that read it fail.
        if request.buffered.as_ref().is_some_and(|body| !body.is_empty()) {
            seen = seen.with_unread_body();
        }
        read(&context_of(self.route_of(request), session, Some(&seen), Now::at(request.started).unix_nanos))
    }
}

/// The host, port and serving User of each endpoint.
fn servers(config: &EffectiveConfig) -> BTreeSet<(&str, u16, Option<&str>)> {
    let others = config.delivery.iter().flat_map(|delivery| &delivery.endpoints);
    config.upstream.iter().chain(others).map(|it| (&*it.host, it.port, it.user.as_deref())).collect()
}

/// Whether some upstream may find a scheme or host in a reference that seems to have none.
fn may_hide_host(reference: &str) -> bool {
    let decoded = percent_decode_str(reference).decode_utf8_lossy().to_ascii_lowercase();
    if reference.starts_with('/') {
        return !urls::is_path(&decoded);
    }
    ["//", ":/", "\\", "http:", "https:"].iter().any(|mark| decoded.contains(mark))
}

/// What is left of a path for an upstream that decodes the URL before it splits it, as WsgiDAV does.
fn cut_at_escaped_query(path: &str) -> Option<&str> {
    ["%3F", "%3f"].iter().filter_map(|mark| path.find(mark)).min().map(|end| &path[..end])
}
