//! One request on its way through the pipeline, and what became known about it.

use std::{borrow::Cow, cell::OnceCell, net::IpAddr, rc::Rc, sync::Arc, time::SystemTime};

use http::{Method, Version};
use octelium_actors::{
    access::AccessDecision,
    router::{Access, EffectiveConfig, Route, Routes},
    sessions::{ConnectionId, SessionEntry, entry::LiveToken},
};
use octelium_api::{origin, user::Approval};
use octelium_http::{Body, FixedResponse, Headers, Interims, TimeLimit};
use octelium_plugins::{
    Effects, RequestHead,
    compression::{Coding, Compression, KnownTags},
    path::{self, PathRewrite},
};
use octelium_policy::Value;

use super::{
    decision::{approval::Requirement, in_flight::RevocationGuard, openapi::Tool, shadow::Shadows},
    hex,
    identity::browser::LoginStep,
    inbound::{
        admission::RequestPermit,
        body::{self, MapReservation},
        canonicalize,
        cors::CorsRequest,
        routed::Routed,
    },
    observe::{access_log::capture::Capture, telemetry::timeline::Timeline, trace::Trace},
    protocol::Protocol,
    respond::{Code, ErrorFormat, Rejection},
    share::{self, Owner},
    upstream::{forwarded::ForwardedHost, header_rules::EvaluatedHeaders},
};

/// The connection that a request came over.
pub struct Peer {
    /// Address of the caller.
    pub ip: Box<str>,
    /// Whether it speaks TLS.
    pub is_tls: bool,
    /// Whether the caller uses https, with this node or with a trusted proxy in front of it.
    pub is_https: bool,
    /// The host name that the caller sent in the TLS handshake (SNI). Not set for a trusted proxy, which speaks for
    /// others.
    pub tls_name: OnceCell<Box<str>>,
    /// Set if the handshake has asked for a certificate. Not for a trusted proxy, whose own isn't its callers'.
    pub certificate: OnceCell<Box<super::identity::certificate::Presented>>,
    /// Set if the connection came through a tunnel.
    pub tunnel: Option<Box<TunnelPeer>>,
    /// Set if the listener serves only one Service: a host of that Service.
    pub service_host: Option<Rc<str>>,
    /// Whether the listener only redirects to HTTPS.
    pub is_redirected: bool,
    /// Set at a Gateway's port: its number on the node.
    pub local_port: Option<u16>,
    /// The [terms](octelium_actors::router::Port::terms) of that port when the connection was accepted.
    pub port_terms: u64,
}

/// What a connection inside a tunnel says by itself. Nothing in its requests can change either.
pub struct TunnelPeer {
    /// The tunnel, and with it the caller's Session.
    pub connection: ConnectionId,
    /// The private name of the Service whose address was dialled.
    pub host: Box<str>,
}

impl Peer {
    /// The host of the Service, if the connection chooses it and its requests don't.
    pub fn fixed_host(&self) -> Option<&str> {
        self.tunnel.as_ref().map(|tunnel| &*tunnel.host).or(self.service_host.as_deref())
    }

    /// The scheme of the connection itself.
    pub fn scheme(&self) -> &'static str {
        if self.is_tls { "https" } else { "http" }
    }
}

/// A request and what became of it. What is `None` wasn't reached yet.
///
/// It is in parts, so that a plugin that waits can borrow the request while the guard checks whether it is still
/// allowed.
pub struct Exchange {
    pub request: Request,
    /// The caller, if the Service asks for a Session, or an anonymous route was shown a token.
    pub caller: Option<Caller>,
    /// What was decided and done, for the answer and its record.
    pub outcome: Outcome,
    /// The worker's [epoch](super::decision::in_flight::InFlight::epoch) when it began.
    pub epoch: u64,
    /// Ends the exchange when its caller loses access.
    pub guard: Option<RevocationGuard>,
}

/// A request, as rules, expressions and plugins read it.
pub struct Request {
    /// Identifies the exchange in the access log and towards the caller.
    pub id: Id,
    /// Its request id, and its place in a trace.
    pub trace: Trace,
    /// What took time, for metrics and spans.
    pub timeline: Timeline,
    /// When its head was read.
    pub started: SystemTime,
    /// Who sent it.
    pub peer: Rc<Peer>,
    pub method: Method,
    /// Host, lower case, without port.
    pub host: String,
    /// The port that the caller wrote behind it.
    pub port: Option<u16>,
    /// What a trusted proxy says that the caller wrote instead.
    pub(crate) forwarded_host: Option<Rc<ForwardedHost>>,
    /// The host of the Service's `egress` that it is for.
    pub egress: Option<Arc<str>>,
    /// The decoded, canonical path, if it differs from the target's path.
    pub decoded_path: Option<String>,
    /// Escaped path and query as they go to the upstream (before rewriting).
    pub target: Target,
    /// Whether some upstreams may read path or query in another way, see [`super::inbound::readings`].
    pub has_readings: bool,
    /// The version of HTTP that the caller speaks.
    pub version: Version,
    /// As received, until `forward` edits them.
    pub headers: Headers,
    /// Whether `headers` is complete. `forward` keeps all of them only if a rule reads headers.
    pub has_headers: bool,
    /// The format of an error response.
    pub error_format: ErrorFormat,
    /// The declared length of the body; `None` if unknown.
    pub declared_bytes: Option<u64>,
    /// Streamed, or whole once buffered.
    pub body: Body,
    /// Whether the caller asks to go on with WebSocket, or at a route with the protocol in `Upgrade`.
    pub wants_upgrade: bool,
    /// Sends interim responses to the caller.
    pub interims: Interims,
    /// The whole body, if a rule reads it.
    pub buffered: Option<bytes::Bytes>,
    /// The memory that is reserved for `body_map`.
    pub reservation: Option<Rc<MapReservation>>,
    /// The body as a JSON object, if a rule reads it.
    pub body_map: Option<Value>,
    /// Set if a page of another origin asks.
    pub cors: Option<Box<CorsRequest>>,
    pub protocol: Protocol,
    /// The number of its operation in the OpenAPI document of its Service.
    pub operation: Option<usize>,
    /// Set if a tool makes it.
    pub(crate) tool: Option<Rc<Tool>>,
    /// The person for whom the portal sends it.
    pub(crate) portal_caller: Option<Box<Caller>>,
    /// The approval that it needs. Nothing is sent before that is consumed.
    pub(crate) approvals: Option<Rc<Requirement>>,
    /// Whether its caller's marks are the newest, at a Service that needs to know.
    pub(crate) marks_known: crate::decision::closed::MarksKnown,
    /// The Service that is asked.
    pub route: Option<Arc<Route>>,
    /// The log index of the routes that it reads. No Session is newer than those of a request that has yet to be admitted.
    pub routes_index: u64,
    /// Set at a Gateway's port.
    pub routed: Option<Routed>,
    /// The connected Session that it was sent to last.
    pub upstream_session: Option<Arc<SessionEntry>>,
    /// Counts it among the requests in flight, until its record is written.
    pub permit: Option<RequestPermit>,
    /// The [key](share::key) of the caller's User, once that is known.
    pub user: Option<u64>,
    /// That of the team for which the caller works.
    pub team: Option<u64>,
    /// Whether that team has made the caller's User.
    pub is_of_teams_user: bool,
}

/// An authenticated caller.
#[derive(Clone)]
pub struct Caller {
    pub session: Arc<SessionEntry>,
    /// The access token that identified the caller.
    pub token: LiveToken,
}

/// The request of a tool from an API, which its Service has refused.
pub(crate) struct RefusedRequest {
    pub service: String,
    pub id: Id,
}

/// What a call of the control API asks of recorded content.
pub enum ContentAccess {
    Read(Id),
    Search,
    /// With the name of the User.
    Erase(String),
}

/// What was decided and done.
#[derive(Default)]
pub struct Outcome {
    /// The request as it was before its admission, for as long as that may have to be repeated. It has the credential.
    pub(crate) head: Option<Box<Request>>,
    /// The routes that have replaced those of its start.
    pub(crate) newer_routes: Option<Arc<Routes>>,
    /// The decision, allowed or not.
    pub decision: Option<AccessDecision>,
    /// The approval that it has asked for or used.
    pub approval: Option<Box<Approval>>,
    /// Set if it sets marks, or depends on them.
    pub(crate) marks: Option<Box<super::decision::marks::Marking>>,
    /// Set from the admission of a metered request until it is settled.
    pub(crate) metered: Option<Box<crate::metering::Metered>>,
    /// The chosen configuration.
    pub config: Option<Arc<EffectiveConfig>>,
    /// The headers that the configuration's expressions made.
    pub headers: EvaluatedHeaders,
    /// What plugins change in the forwarded request, and the plugins that want the response.
    pub effects: Effects,
    /// The target on the upstream that its `Destination` is translated to.
    pub(crate) destination: Option<Box<str>>,
    /// The coding that the caller accepts, if the configuration compresses responses.
    pub coding: Option<Coding>,
    /// The tags of compressed responses that the caller has.
    pub known_tags: KnownTags,
    /// The configured response with which a plugin answered or refused.
    pub fixed_response: Option<Arc<FixedResponse>>,
    /// Why it was refused, if it was.
    pub rejection: Option<Rejection>,
    /// What may have made it fail, for its record.
    pub(crate) symptom: Option<Box<octelium_actors::symptom::Symptom>>,
    /// The field or setting that limits the whole request, once the response has begun.
    pub time_limit: Option<TimeLimit>,
    /// Whether the last attempt timed out before there was a connection.
    pub is_connect_timeout: bool,
    /// Whether the gateway has ended it after its delivery had begun.
    pub is_cut: bool,
    /// Whether `retry` must not repeat it once it may have had an effect.
    pub is_at_most_once: bool,
    /// Whether mirrors were offered a copy. A fallback offers none again.
    pub is_mirrored: bool,
    /// The ID that the last upstream has given the request, if records are written.
    pub upstream_id: Option<Box<str>>,
    /// Whether an MCP server wants to be told who calls.
    pub asks_for_caller: bool,
    /// The chosen endpoint, if there are several upstreams.
    pub endpoint: Option<super::upstream::forward::endpoints::EndpointGuard>,
    /// Set if its configuration has `upstream.affinity`.
    pub(crate) persistence: Option<Box<super::upstream::persistence::Persistence>>,
    /// Whether the last attempt's endpoint is to blame for its failure, and another one is well.
    pub has_spare_endpoint: bool,
    /// For a call to a model: the hash of its conversation's start, which chooses among endpoints.
    pub prefix: Option<u64>,
    /// Counts such a call at its endpoint, for all nodes.
    pub load: Option<octelium_actors::loads::Load>,
    /// Bytes of the request's body as declared, 0 if unknown. After an upgrade, the bytes that were received.
    pub received_bytes: u64,
    /// Headers and bodies for the record, if the configuration asks for any.
    pub capture: Option<Box<Capture>>,
    /// What shadows would have done, if there are any.
    pub(crate) shadows: Option<Rc<Shadows>>,
    /// For a call of the control API: what it does with recorded content.
    pub content_access: Option<Box<ContentAccess>>,
    /// The Session of a genuine token that was refused, only so that the record names its key.
    pub(crate) refused_session: Option<Arc<SessionEntry>>,
    /// The task that it has started.
    pub started_task: Option<Arc<SessionEntry>>,
    pub(crate) refused_request: Option<Box<RefusedRequest>>,
    /// Set if it is a step of a person's log-in.
    pub login: Option<Box<LoginStep>>,
    /// Whether it is a WebSocket, an event stream or a forwarded gRPC call. These have an opening record.
    pub is_stream: bool,
    /// Whether a plugin gave the response.
    pub is_from_plugin: bool,
    /// Whether it is a copy that a plugin sends, or a request of the gateway's own to an MCP server. These have no records.
    pub is_background: bool,
    /// Whether a page of the console has updated itself. Only the calls that it makes have records.
    pub is_unrecorded: bool,
}

/// A request's target, and where its path ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    text: String,
    path_length: usize,
}

impl Target {
    /// All of it.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Escaped, without query.
    pub fn path(&self) -> &str {
        &self.text[..self.path_length]
    }

    /// The query, without `?`.
    pub fn query(&self) -> Option<&str> {
        self.text.get(self.path_length + 1..)
    }
}

impl From<String> for Target {
    fn from(text: String) -> Self {
        let path_length = memchr::memchr(b'?', text.as_bytes()).unwrap_or(text.len());
        Self { text, path_length }
    }
}

/// The port behind `host` in the header `Host`.
pub fn port(headers: &Headers, host: &str) -> Option<u16> {
    let sent = headers.get("host").filter(|sent| sent.len() > host.len())?;
    origin::split_port(std::str::from_utf8(sent).ok()?)?.1
}

/// 128 bits, unique in the cluster: 64 random ones of the worker's life, and a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Id(pub u64, pub u64);

impl Id {
    /// Its hexadecimal digits.
    pub(crate) fn digits(self) -> [[u8; 16]; 2] {
        [hex::digits(self.0), hex::digits(self.1)]
    }
}

impl std::fmt::Display for Id {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}{:016x}", self.0, self.1)
    }
}

impl serde::Serialize for Id {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Exchange {
    /// The exchange of a request that the gateway derives from a caller's. Whoever drives it watches for revocation.
    pub fn child(request: Request, caller: Option<Caller>) -> Self {
        Self { request, caller, outcome: Outcome::default(), epoch: 0, guard: None }
    }

    /// The caller's Session.
    pub fn session(&self) -> Option<&Arc<SessionEntry>> {
        self.caller.as_ref().map(|caller| &caller.session)
    }

    /// The caller's Session as configurations, plugins and upstreams may know it. At an anonymous route, they know none.
    #[inline]
    pub(crate) fn disclosed_session(&self) -> Option<&Arc<SessionEntry>> {
        self.session().filter(|_| !self.request.is_at_anonymous_route())
    }

    /// Charges the request to its Service and its caller, as far as they are known by now.
    ///
    /// # Errors
    /// If requests are scarce, and one of the two has its share of them already.
    #[inline]
    pub fn charge(&mut self) -> Result<(), Rejection> {
        self.request.user = self.session().map(|session| share::key(&session.user.reference.uid));
        self.request.team =
            share::caller_team(self.request.route.as_deref(), self.session().map(AsRef::as_ref)).map(share::key);
        if self.request.team.is_some() {
            self.request.is_of_teams_user = self.session().is_some_and(|session| session.user.team().is_some());
        }
        if self.request.permit.as_ref().is_some_and(RequestPermit::is_reserved) {
            return self.request.charge_reserved();
        }
        Ok(())
    }

    /// Takes what its record needs, but nothing that others may be waiting for. What the traffic figures count stays.
    pub(crate) fn take_for_record(&mut self) -> Self {
        let upstream_session = self.request.upstream_session.take();
        let Outcome { decision, rejection, effects, .. } = &mut self.outcome;
        let for_figures = Outcome {
            rejection: rejection.clone(),
            decision: decision.clone(),
            effects: Effects { ended_by: effects.ended_by.clone(), ..Effects::default() },
            ..Outcome::default()
        };
        let effects = Effects { ended_by: effects.ended_by.take(), ..Effects::default() };
        Self {
            request: Request {
                upstream_session,
                buffered: None,
                body_map: None,
                reservation: None,
                ..self.request.copy()
            },
            caller: self.caller.take(),
            outcome: Outcome {
                effects,
                endpoint: None,
                metered: None,
                ..std::mem::replace(&mut self.outcome, for_figures)
            },
            epoch: self.epoch,
            guard: None,
        }
    }

    /// The rules that the path goes through, each with the prefix that it removes.
    pub fn path_rules(&self) -> impl Iterator<Item = (&PathRewrite, &str)> {
        let last = self.outcome.config.as_ref().and_then(|config| config.path.as_deref());
        path::applied(self.request.escaped_path(), &self.outcome.effects.edits, last)
    }
}

impl Outcome {
    /// `ALLOWED` or `DENIED`, as records, spans and metrics spell the decision.
    pub fn status(&self) -> &'static str {
        if self.decision.as_ref().is_some_and(|decision| decision.is_allowed) { "ALLOWED" } else { "DENIED" }
    }

    /// How the chosen configuration compresses responses.
    pub fn compression(&self) -> Option<&Compression> {
        self.config.as_ref()?.compression.as_deref()
    }
}

impl Request {
    /// Brings the path into its one form.
    ///
    /// # Errors
    /// If it has two readings.
    pub fn canonicalize(&mut self) -> Result<(), Rejection> {
        let is_options = self.method == http::Method::OPTIONS;
        let canonical = canonicalize::path(self.escaped_path(), is_options)
            .map_err(|error| Rejection::new(Code::PathInvalid, error.to_string()))?;
        let query = self.query();
        let target = match canonical.escaped {
            Cow::Borrowed(_) => None,
            Cow::Owned(ref path) => Some(query.map_or_else(|| path.clone(), |query| format!("{path}?{query}"))),
        };
        let has_readings = !canonical.is_plain || query.is_some_and(|query| query.as_bytes().contains(&b';'));
        self.decoded_path =
            (!canonical.is_plain && canonical.path != canonical.escaped).then(|| canonical.path.into_owned());
        self.has_readings = has_readings;
        if let Some(target) = target {
            self.target = target.into();
        }
        Ok(())
    }

    /// Whether it has its Service's variant for anonymous routes.
    #[inline]
    pub(crate) fn is_at_anonymous_route(&self) -> bool {
        self.route.as_ref().is_some_and(|route| route.is_anonymous_variant())
    }

    /// Whom it is charged to in shared pools.
    pub fn owner(&self) -> Owner {
        let route = self.route.as_deref();
        let caller = self.user.unwrap_or_else(|| share::address_key(&self.peer.ip));
        let owner = Owner::new(caller, share::key(route.map_or("", |route| &route.uid)));
        owner.in_teams(self.team, route.and_then(share::service_team).map(share::key))
    }

    #[cold]
    fn charge_reserved(&mut self) -> Result<(), Rejection> {
        let owner = self.owner();
        let charged = self.permit.as_mut().map_or(Ok(()), |permit| permit.charge(owner));
        charged.map_err(|setting| {
            self.permit = None;
            Rejection::new(
                Code::Overloaded,
                format!("{setting}: this caller or Service has used up its share, or its team has"),
            )
        })
    }

    /// Its head, for plugins.
    pub fn head(&self) -> RequestHead<'_> {
        RequestHead {
            method: &self.method,
            is_https: self.peer.is_https,
            host: self.egress.as_deref().unwrap_or(&self.host),
            service_host: self.seen_host(),
            port: self.port.filter(|_| self.egress.is_none()),
            target: self.target.as_str(),
            headers: &self.headers,
            wants_upgrade: self.wants_upgrade,
        }
    }

    /// A copy of all that rules read. It has no body to send, and no tie to the caller's connection.
    pub fn copy(&self) -> Self {
        Self {
            trace: self.trace.clone(),
            timeline: Timeline::default(),
            peer: self.peer.clone(),
            method: self.method.clone(),
            host: self.host.clone(),
            forwarded_host: self.forwarded_host.clone(),
            egress: self.egress.clone(),
            decoded_path: self.decoded_path.clone(),
            target: self.target.clone(),
            headers: self.headers.clone(),
            buffered: self.buffered.clone(),
            route: self.route.clone(),
            routed: self.routed.clone(),
            tool: self.tool.clone(),
            portal_caller: self.portal_caller.clone(),
            approvals: self.approvals.clone(),
            protocol: self.protocol.clone(),
            upstream_session: None,
            body: Body::empty(),
            interims: Interims::default(),
            reservation: self.reservation.clone().filter(|_| body::keeps_map(self)),
            body_map: self.body_map.clone().filter(|_| body::keeps_map(self)),
            cors: None,
            permit: None,
            ..*self
        }
    }

    /// The host that rules see.
    pub fn seen_host(&self) -> &str {
        self.egress.as_deref().unwrap_or_else(|| self.service_host())
    }

    /// Whether the caller's URL has the scheme `https`.
    pub(crate) fn is_public_https(&self) -> bool {
        self.peer.is_https || self.egress.is_some()
    }

    /// The host that chooses the Service. With a [fixed one](Peer::fixed_host), `host` is whatever the
    /// caller's program was given, such as `localhost`, and is used only to write links back to it. So it is after a
    /// route has handed the request over.
    pub fn service_host(&self) -> &str {
        match &self.route {
            Some(service) if self.is_handed_over() => &service.fqdn,
            _ => self.peer.fixed_host().unwrap_or(&self.host),
        }
    }

    /// Refuses a request inside a tunnel for a name that may be somebody else's. A web page could point its own name at a
    /// published port (DNS rebinding), and would then read and write as the User. The same holds for an anonymous Service
    /// at a listener of its own.
    ///
    /// # Errors
    /// Unless the host is a name of the Service, an IP address, or a name that no public DNS has.
    pub fn check_tunnel_host(&self, route: &Arc<Route>, routes: &Routes) -> Result<(), Rejection> {
        let needs_no_token =
            self.peer.tunnel.is_some() || self.peer.service_host.is_some() && route.access != Access::Session;
        match !needs_no_token || self.has_safe_host(route, routes) {
            true => Ok(()),
            false => Err(Rejection::new(
                Code::Misdirected,
                "without a token, call this Service by its own name, an IP address or localhost",
            )),
        }
    }

    /// Whether its host is a name of the Service, an IP address, or a name that no public DNS has.
    pub fn has_safe_host(&self, route: &Arc<Route>, routes: &Routes) -> bool {
        const PRIVATE_SUFFIXES: [&str; 4] = [".localhost", ".local", ".internal", ".svc"];
        let host = self.host.as_str();
        !host.contains('.')
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || PRIVATE_SUFFIXES.iter().any(|suffix| host.ends_with(suffix))
            || host == route.reference.name
            || routes.route(host).is_some_and(|named| named.uid == route.uid)
    }

    /// The rejection of a request whose host belongs to no Service.
    pub fn unknown_host(&self) -> Rejection {
        match self.peer.tls_name.get() {
            // Browsers reuse a connection for all hosts of its certificate. With a connection of its own, the host may
            // be served elsewhere.
            Some(name) if **name != *self.host => {
                Rejection::new(Code::Misdirected, "no Service has this host, and the connection was made for another")
            }
            _ => Rejection::new(Code::HostUnknown, "no Service has this host"),
        }
    }

    /// `host` with the port that the caller used, if it sent one.
    pub fn authority_of(&self, host: &str) -> String {
        self.port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
    }

    /// The decoded, canonical path.
    pub fn path(&self) -> &str {
        self.decoded_path.as_deref().unwrap_or_else(|| self.escaped_path())
    }

    /// Escaped path without query.
    pub fn escaped_path(&self) -> &str {
        self.target.path()
    }

    /// The query, without `?`.
    pub fn query(&self) -> Option<&str> {
        self.target.query()
    }
}
