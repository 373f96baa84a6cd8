//! The gateway as the client of servers, on behalf of one request of a caller.

use std::{
    cell::{Cell, OnceCell, RefCell},
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_actors::{
    access,
    router::{
        Route, Routes,
        header_rules::Forwarded,
        mcp::{Server, Servers, hash},
        pins::{Pins, Viewer},
        user_token::PREFIX,
    },
    sessions::SessionEntry,
};
use octelium_http::{Body, Headers, Sniffed, normalized_name};
use octelium_mcp::{Json, Link, Version, headers};
use octelium_policy::{Context, Prospect, Value};

use super::{Call, lone_slash::Lookup, patience, query, redirect, reply::Reply, seal::Seal};
use crate::{
    Now, Proxy, RouteContext,
    decision::{configure, context::RequestContext, in_flight},
    exchange::{self, Caller, Exchange, Outcome},
    identity::bearer,
    respond::{Code, Rejection},
    share::Owner,
    upstream::{
        caller_headers::{self, IMPERSONAL},
        header_rules,
    },
};

/// The beginnings of the caller's headers that servers don't get: the gateway writes its own, or has checked them.
const REPLACED: [&str; 6] = ["mcp-", "accept", "content-", "last-event-id", "origin", "expect"];

/// With more servers, a client gets its session at each only when it uses that one.
const EAGER_SERVERS_MAX: usize = 8;
/// How often a request is sent, with redirects, the [`Lookup`] and the caller's name.
const ATTEMPTS_MAX: usize = 5;

/// It owns a copy of the request, because its work may go on within the response's body. Whoever polls that work watches for
/// revocation.
pub(super) struct Client {
    pub proxy: Rc<Proxy>,
    pub route: Arc<Route>,
    pub routes: Arc<Routes>,
    pub call: Rc<Call>,
    pub servers: Arc<Servers>,
    /// With its headers as plugins have left them.
    pub request: exchange::Request,
    pub caller: Option<Caller>,
    /// That of its exchange.
    pub epoch: u64,
    /// The headers that they have set, which every server gets.
    plugin_headers: Vec<HeaderName>,
    /// Its path and query as they have left them, if they have changed these.
    target: Option<String>,
    /// Whether the request has something by which a server could tell its caller from others.
    is_personal: bool,
    identity: OnceCell<u128>,
    agent: OnceCell<u128>,
    /// The ID of the session that this request begins.
    pub new_session: Cell<u128>,
    /// The sessions at servers that this request has begun for an existing session.
    pub begun: RefCell<Vec<Link>>,
    /// Whether it is a [catalog](Self::catalog).
    pub is_catalog: bool,
    catalog: OnceCell<Rc<Self>>,
    /// Whether only the caller is real, so that rules about the request can't be decided.
    pub is_preview: Cell<bool>,
    /// The headers of the server's response, for the caller.
    pub response_headers: RefCell<Headers>,
}

/// An HTTP request to a server.
pub(super) struct Outgoing<'a> {
    pub method: http::Method,
    /// Beside those that all requests have.
    pub headers: &'a Headers,
    pub body: Bytes,
    /// Whether it is the caller's own request, which has a span. Others pass no decision of their own.
    pub is_callers: bool,
}

/// In any spelling. Each of `beginnings` starts with a letter, which has only one.
#[inline]
fn begins_with_any(name: &[u8], beginnings: &[&str]) -> bool {
    let candidates = beginnings.iter().map(|start| start.as_bytes());
    candidates.filter(|start| start.first() == name.first()).any(|start| {
        name.get(..start.len()).is_some_and(|own| own == start || normalized_name(own).eq(start.iter().copied()))
    })
}

/// What stands for a session that its server has forgotten, until it is begun again.
pub(super) fn lost() -> Rejection {
    Rejection::new(Code::McpSessionUnknown, "the server has lost its session")
}

impl Client {
    pub fn new(cx: RouteContext<'_>, exchange: &Exchange, call: Rc<Call>, servers: &Arc<Servers>) -> Rc<Self> {
        let RouteContext { proxy, route, routes } = cx;
        let edits = &exchange.outcome.effects.edits;
        let mut request = exchange.request.copy();
        request.timeline = exchange.request.timeline.share();
        request.wants_upgrade = false;
        edits.apply(&mut request.headers);
        if servers.is_federated {
            // One server's cookies are none of another's business.
            request.headers.remove(header::COOKIE);
        }
        let is_personal = request.query().is_some()
            || edits.target().is_some()
            || differs_by_caller(exchange.session(), route, servers)
            || personal_headers(&request.headers).next().is_some();
        Rc::new(Self {
            proxy: proxy.clone(),
            route: route.clone(),
            routes: routes.clone(),
            call,
            servers: servers.clone(),
            request,
            caller: exchange.caller.clone(),
            epoch: exchange.epoch,
            plugin_headers: edits.added_names(),
            target: edits.target().map(str::to_owned),
            is_personal,
            identity: OnceCell::new(),
            agent: OnceCell::new(),
            new_session: Cell::new(0),
            begun: RefCell::default(),
            is_catalog: false,
            catalog: OnceCell::new(),
            is_preview: Cell::new(false),
            response_headers: RefCell::default(),
        })
    }

    fn copy(&self) -> Self {
        Self {
            proxy: self.proxy.clone(),
            route: self.route.clone(),
            routes: self.routes.clone(),
            call: self.call.clone(),
            servers: self.servers.clone(),
            request: self.request.copy(),
            caller: self.caller.clone(),
            plugin_headers: self.plugin_headers.clone(),
            target: self.target.clone(),
            identity: self.identity.clone(),
            agent: self.agent.clone(),
            new_session: self.new_session.clone(),
            begun: RefCell::default(),
            catalog: OnceCell::new(),
            is_preview: self.is_preview.clone(),
            response_headers: RefCell::default(),
            ..*self
        }
    }

    /// The client that greets and lists for a caller who has no session at a server yet. Nothing is ever called in its sessions, so
    /// all with the same [holder](Self::holder) share them.
    pub fn catalog(&self) -> Rc<Self> {
        self.catalog.get_or_init(|| Rc::new(Self { is_catalog: true, ..self.copy() })).clone()
    }

    /// The catalog of a legacy client that is about to begin its session.
    pub fn legacy_catalog(&self) -> Rc<Self> {
        Rc::new(Self { is_catalog: true, new_session: self.random_id().into(), ..self.copy() })
    }

    /// The same request as if it came now; `None` if nothing that its lists depend on has changed, unless `is_forced`.
    pub fn renewed(&self, is_forced: bool) -> Option<Rc<Self>> {
        let (routes, sessions) = (self.proxy.routes(), &self.proxy.views.sessions);
        let route = routes.route(self.request.service_host()).filter(|route| route.uid == self.route.uid)?.clone();
        let mut caller = self.caller.clone();
        if let Some(Caller { session, .. }) = &mut caller {
            if session.bearer.is_none() {
                *session = sessions.get(session.uid)?;
            } else if !sessions.issuers().is_current(session) {
                *session = bearer::renew(session, &route, &sessions.issuers(), Now::read()).ok()?;
            }
        }
        let prefix = format!("{PREFIX}{}/{}/", self.user(), route.uid);
        let is_same = Arc::ptr_eq(&route, &self.route)
            && caller.as_ref().map(|caller| Arc::as_ptr(&caller.session)) == self.session().map(Arc::as_ptr)
            && self
                .servers
                .all
                .iter()
                .filter_map(|server| server.service.as_deref())
                .all(|name| routes.service(name).map(Arc::as_ptr) == self.routes.service(name).map(Arc::as_ptr))
            && routes.secrets.ptr_eq(&self.routes.secrets)
            && routes.connections_with(&prefix).eq(self.routes.connections_with(&prefix));
        if is_same && !is_forced {
            return None;
        }
        let mut renewed = Self { route: route.clone(), routes, caller, ..self.copy() };
        (renewed.request.route, renewed.request.started) = (Some(route.clone()), Now::read().time);
        let config = renewed.with_context(|context| configure::choose(&route, context, &self.proxy.generated_configs));
        renewed.servers = config.ok()??.servers.clone()?;
        renewed.is_personal |= differs_by_caller(renewed.session(), &route, &renewed.servers);
        Some(Rc::new(renewed))
    }

    pub fn is_lazy(&self) -> bool {
        self.servers.all.len() > EAGER_SERVERS_MAX
    }

    pub fn random_id(&self) -> u128 {
        u128::from(self.proxy.random.next()) << 64 | u128::from(self.proxy.random.next())
    }

    /// The User's uid, or an anonymous caller's address.
    pub fn user(&self) -> &str {
        self.session().map_or(&*self.request.peer.ip, |session| &session.user.reference.uid)
    }

    pub fn session(&self) -> Option<&Arc<SessionEntry>> {
        self.caller.as_ref().map(|caller| &caller.session)
    }

    /// The ID of a legacy client's session; 0 without one.
    pub fn session_id(&self) -> u128 {
        self.call.session.get().map_or(self.new_session.get(), |session| session.id)
    }

    pub fn version(&self) -> Version {
        self.call.version.get().unwrap_or(Version::MODERN)
    }

    /// The caller's capabilities, and what it says of itself.
    pub fn introduction(&self) -> [Json<'_>; 2] {
        super::view::introduction(&self.call)
    }

    pub fn seal(&self) -> Seal<'_> {
        Seal::new(&self.proxy, &self.routes, &self.request, self.session())
    }

    /// Whose room a kept value takes, and how long to wait for another request that is making it.
    pub fn asker(&self) -> (Owner, Duration) {
        (self.request.owner(), patience::FOR_LIST + Duration::from_secs(1))
    }

    /// A request ID that no other request to any server has, as JSON.
    pub fn next_id(&self) -> String {
        format!(r#""{}-{}""#, self.request.id, self.call.sent.replace(self.call.sent.get().wrapping_add(1)))
    }

    /// A hash of the User, and of all that servers see of the caller.
    pub fn identity(&self) -> u128 {
        *self.identity.get_or_init(|| {
            let mut parts =
                vec![self.user().as_bytes(), self.target.as_deref().unwrap_or(self.request.target.as_str()).as_bytes()];
            parts.extend(personal_headers(&self.request.headers).flat_map(<[_; 2]>::from));
            // Servers tell the holders of exchanged tokens apart, also if these share a User.
            let is_exchanged = self.servers.all.iter().any(|server| server.config.exchanges_tokens());
            hash(&parts) ^ self.session().filter(|_| is_exchanged).map_or(0, |session| session.root_uid())
        })
    }

    /// A hash of all that tells a modern client from the User's others.
    pub fn agent(&self) -> u128 {
        *self.agent.get_or_init(|| {
            // The Session of a JWT ends with each token.
            let session = self.session().filter(|session| session.bearer.is_none()).map_or(0, |session| session.uid);
            let (name, capabilities) = (self.introduction()[1].get("name"), self.legacy_capabilities());
            hash(&[&self.identity().to_be_bytes(), &session.to_be_bytes(), name.raw(), capabilities.as_bytes()])
        })
    }

    /// The value of [`headers::CALLER`]. Servers keep files under its first part, so that must never change.
    fn name_at(&self, server: &Server) -> String {
        let user = hash(&[self.user().as_bytes(), self.route.uid.as_bytes(), server.name.as_bytes()]);
        match self.session_id() {
            session if session == 0 || self.is_catalog => format!("{user:032x}"),
            session => format!("{user:032x}.{session:032x}"),
        }
    }

    /// For whom it holds what `server` says without a session: 0 for everybody who has its shared credential.
    pub fn holder(&self, server: &Server) -> u128 {
        let sees_caller = server.config.has_evals()
            || server.needs_caller.load(Relaxed)
            || server.config.headers.as_ref().is_some_and(|rules| rules.forwarded == Forwarded::Set);
        if self.is_personal || sees_caller { self.identity() } else { 0 }
    }

    pub fn with_context<T>(&self, look: impl FnOnce(&Context<'_>) -> T) -> T {
        let request = RequestContext::new(&self.request, None);
        let request = (!self.is_preview.get()).then_some(&request as &dyn octelium_policy::Request);
        let now = Now::at(self.request.started).unix_nanos;
        look(&octelium_actors::context_of(&self.route, self.session().map(AsRef::as_ref), request, now))
    }

    /// Whether the caller could be allowed to send such a request.
    pub fn could_send(&self, context: &Context<'_>, prospect: &Prospect<'_>) -> bool {
        access::could_send(&self.route, self.session().map(AsRef::as_ref), context, prospect)
    }

    /// Whether the caller could be allowed anything of a server. Others aren't contacted for it.
    pub fn may_use(&self, server: &Server) -> bool {
        let prospect = Prospect { server: Some(&Value::String(server.name.clone())), ..Prospect::default() };
        self.with_context(|context| self.could_send(context, &prospect))
    }

    pub fn usable(&self) -> Vec<&Arc<Server>> {
        self.servers.all.iter().filter(|server| self.may_use(server)).collect()
    }

    /// Those of them that speak MCP, and whether there is an API beside them.
    pub fn usable_upstreams(&self) -> (Vec<&Arc<Server>>, bool) {
        let (upstreams, apis): (Vec<_>, Vec<_>) =
            self.usable().into_iter().partition(|server| server.service.is_none());
        (upstreams, !apis.is_empty())
    }

    /// The only definitions of tools that are served, if the Service has such.
    pub fn pins(&self) -> Option<&Pins> {
        self.route.mcp.as_ref()?.pins.as_deref()
    }

    /// Whose lists it gets.
    pub fn viewer(&self) -> Viewer {
        Viewer { user: self.request.user.unwrap_or_default(), version: self.version() as u8 }
    }

    /// `traceparent` for the caller's own request to a server, which is the next step of its timeline.
    pub fn trace_parent(&self) -> [u8; 55] {
        self.request.trace.parent_for(self.request.timeline.next_span())
    }

    /// Comes right before the caller's request has any effect.
    pub async fn consume_approval(&self) -> Result<(), Rejection> {
        match &self.request.approvals {
            Some(required) => Box::pin(required.consume()).await,
            None => Ok(()),
        }
    }

    /// Sends a request, and waits for the head of its response.
    ///
    /// # Errors
    /// If there is no response, or one that is about the gateway's credential or session.
    pub async fn send(&self, server: &Server, link: &Link, outgoing: Outgoing<'_>) -> Result<Reply, Rejection> {
        let config = match link.replica {
            0 => &server.config,
            replica => server
                .replicas
                .iter()
                .find(|(number, _)| *number == replica)
                .map(|(_, config)| config)
                .ok_or_else(lost)?,
        };
        let mut moved = None;
        let mut lookup = Lookup::begin(server, &outgoing.method);
        for _ in 0..ATTEMPTS_MAX {
            let is_named = server.needs_caller.load(Relaxed);
            let mut exchange = Exchange::child(self.request.copy(), self.caller.clone());
            exchange.outcome.is_background = !outgoing.is_callers;
            self.call.asking.replace(Some(server.name.clone()));
            let switched = header_rules::switch_config(&mut exchange, &self.route, config);
            self.call.asking.take();
            switched?;
            if is_named
                || !link.version.is_modern()
                    && config.delivery.as_ref().is_some_and(|delivery| delivery.kubernetes.is_some())
            {
                // A session, or a caller's process, exists only where it began.
                exchange.outcome.headers.sticky.get_or_insert_with(|| octelium_actors::router::share::key(self.user()));
            }
            self.address_to(&mut exchange, server, link, &outgoing, lookup, moved.as_deref())?;

            let (forwarder, reads) = (&self.proxy.forwarder, in_flight::reads(self.session(), &self.route));
            let mut prepared =
                forwarder.prepare(&mut exchange, &self.route, config, &self.routes, reads.upstream).await?;
            if is_named {
                prepared.headers().append_valid(headers::CALLER.as_bytes(), self.name_at(server).as_bytes());
            }
            if outgoing.is_callers {
                self.consume_approval().await?;
            }
            let mut response = match forwarder.deliver(&mut exchange, &self.route, &self.routes, prepared).await {
                Err(error)
                    if link.replica != 0
                        && matches!(
                            error.code,
                            Code::UpstreamUnreachable | Code::UpstreamDisconnected | Code::CircuitOpen
                        ) =>
                {
                    return Err(lost());
                }
                response => response?,
            };
            if outgoing.is_callers {
                self.call.report.borrow_mut().upstream_id = exchange.outcome.upstream_id.take();
            }
            if exchange.outcome.asks_for_caller && !is_named {
                server.needs_caller.store(true, Relaxed);
                continue;
            }
            if matches!(response.status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT)
                && let Some(location) = response.headers.get(header::LOCATION)
            {
                let is_fixed = moved.is_none() && self.target.is_none() && !has_any_path(&self.route, server);
                let fixed = (is_fixed && !lookup.is_trying()).then(|| lookup.path(server, &self.route));
                moved = Some(redirect::target(&exchange, server, location, fixed)?);
                continue;
            }
            if let Some(next) = lookup.after(response.status, server, link) {
                lookup = next;
                moved = None;
                continue;
            }
            if let Some(scopes) = crate::upstream::user_token::demanded_scopes(&response) {
                let cause =
                    format!("the server needs the scopes `{scopes}`; check `scopes`, and what the provider grants");
                return Err(Rejection::new(Code::UpstreamAuth, cause));
            }
            header_rules::response(&exchange, &mut response);
            // The stream of a GET may have no first bytes for hours.
            if response.is_untyped() && exchange.request.method == http::Method::POST {
                Box::pin(response.sniff_type(Sniffed::media_type)).await;
            }
            let code = match response.status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Code::UpstreamAuth,
                StatusCode::TOO_MANY_REQUESTS => Code::UpstreamRateLimited,
                StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT => {
                    Code::UpstreamFailed
                }
                _ => return Reply::new(response, &mut exchange, link).await,
            };
            return Err(Rejection::new(code, format!("the server responded with status {}", response.status.as_u16())));
        }
        Err(Rejection::new(Code::UpstreamFailed, "the server keeps redirecting; check its URL"))
    }

    fn address_to(
        &self,
        exchange: &mut Exchange,
        server: &Server,
        link: &Link,
        outgoing: &Outgoing<'_>,
        lookup: Lookup,
        moved: Option<&str>,
    ) -> Result<(), Rejection> {
        let Exchange { request, outcome: Outcome { effects, .. }, .. } = exchange;
        let refused = |error| Rejection::new(Code::EditRefused, format!("the request to the server: {error}"));
        if request.method != outgoing.method {
            effects.edits.set_method(outgoing.method.clone()).map_err(refused)?;
        }
        let asked = self.target.as_deref().unwrap_or(request.target.as_str());
        let (path, asked_query) = asked.split_at(asked.find('?').unwrap_or(asked.len()));
        let path = if server.path.is_empty() { path } else { lookup.path(server, &self.route) };
        let query = &*query::for_server(asked_query, server, &self.servers);
        let is_as_sent = path == request.escaped_path() && self.target.is_none() && query == asked_query;
        let target = match moved {
            Some(moved) => Some(moved.to_owned()),
            None if server.toggles_slash.load(Relaxed) && self.target.is_none() => {
                Some(redirect::toggled(path) + query)
            }
            None => (!is_as_sent).then(|| [path, query].concat()),
        };
        if let Some(target) = target {
            effects.edits.set_target(target).map_err(refused)?;
        }
        if outgoing.is_callers {
            request.timeline = self.request.timeline.share();
        }
        let all = &mut request.headers;
        caller_headers::for_server(all, server, &self.servers, &self.plugin_headers);
        all.retain(|name, _| !begins_with_any(name, &REPLACED));
        if !outgoing.is_callers {
            // Other callers may get the response, so this one must not be able to spoil it.
            all.retain(|name, _| !begins_with_any(name, IMPERSONAL));
            all.append(&header::USER_AGENT, &HeaderValue::from_static("octelium"));
        }
        all.append_own(&header::ACCEPT, "application/json, text/event-stream");
        all.append_own(&header::ACCEPT_ENCODING, "identity");
        all.append_valid(headers::VERSION.as_bytes(), link.version.name().as_bytes());
        if !outgoing.body.is_empty() {
            all.append_own(&header::CONTENT_TYPE, "application/json");
        }
        if !link.session.is_empty() {
            all.try_append(&HeaderName::from_static(headers::SESSION), &link.session);
        }
        all.extend(outgoing.headers);
        (request.declared_bytes, request.body) = (Some(outgoing.body.len() as u64), Body::full(outgoing.body.clone()));
        Ok(())
    }
}

fn has_any_path(route: &Route, server: &Server) -> bool {
    server.service.is_none()
        && server.path.is_empty()
        && route.mcp.as_ref().is_some_and(|service| service.endpoint.is_none())
}

/// Whether the caller chooses a server's path, or its rules choose who serves it.
fn differs_by_caller(session: Option<&Arc<SessionEntry>>, route: &Route, servers: &Servers) -> bool {
    servers.all.iter().any(|server| has_any_path(route, server)) || in_flight::reads(session, route).upstream
}

fn personal_headers(all: &Headers) -> impl Iterator<Item = (&[u8], &[u8])> {
    all.iter()
        .filter(|(name, _)| *name != b"host" && !begins_with_any(name, &REPLACED) && !begins_with_any(name, IMPERSONAL))
}
