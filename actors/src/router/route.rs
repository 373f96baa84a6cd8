//! A Service as the request path needs it: every name resolved, every rule compiled, every header value made.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicI64, AtomicU64},
};

use http::HeaderValue;
use octelium_api::{Reference, core::service::spec::config::upstream::KubernetesService};
use octelium_http::{Code, Rejection, TimeLimit, Timeouts, client::Destinations};
use octelium_plugins::{
    Plugin, compression::Compression, path::PathRewrite, response_edits::ResponseEdits, shadow::Shadow,
};
use octelium_policy::{Condition, Expression, PathIndex, Policy, Reads};

use super::{
    a2a::A2aService,
    aliases::Aliases,
    anonymous::{AnonymousRoutes, OpenPaths},
    authentication::Authentication,
    balancing::Balancing,
    cors::Cors,
    direct::Direct,
    header_rules::HeaderRules,
    health_check::HealthCheck,
    mcp::{McpService, Servers},
    metering::{Filter, Metering},
    models::{LlmService, Models},
    openapi::Api,
    retry::Retry,
    routing::Routing,
    share::Share,
    subrequests::{Mirror, Subrequests},
    upstream_auth::{SecretName, UpstreamAuth},
    user_token::UserClient,
    visibility::Visibility,
};
use crate::{
    sessions::{SessionEntry, gate},
    subject::Resource,
    teams::Confinement,
};

/// A compiled Service.
///
/// What every request reads comes first, close together, and `repr(C)` keeps that order: among thousands of Services,
/// each cache line that a request touches is a wait for memory. What few Services have is boxed.
#[repr(C)]
pub struct Route {
    /// The configuration where no rule chooses another.
    pub config: Option<Arc<EffectiveConfig>>,
    /// Set if it stands for one of Kubernetes' routes.
    pub routing: Option<Box<Routing>>,
    /// Set if some of its paths need no log-in.
    pub anonymous: Option<Box<AnonymousRoutes>>,
    /// The hosts of its `egress`.
    pub egress: Box<[Arc<str>]>,
    /// Set if it belongs to a team.
    pub confinement: Option<Arc<Confinement>>,
    /// Its public host name.
    pub fqdn: Arc<str>,
    /// Why this Service can't be served on this node: every request is refused.
    pub broken: Option<Box<str>>,
    /// What pages of other origins may do; `None`: nothing is said about it.
    pub cors: Option<Box<Cors>>,
    /// How callers prove who they are; `None`: as for every Service.
    pub authentication: Option<Box<Authentication>>,
    /// Plugins that run before the caller is known; always of the default configuration.
    pub pre_auth: Box<[Plugin]>,
    /// The shadows among them.
    pub pre_auth_shadows: Box<[Arc<Shadow>]>,
    /// Rules of dynamicConfig, in order.
    pub rules: Box<[ConfigRule]>,
    /// How its request bodies are treated.
    pub body: Body,
    /// What its policies, the rules of dynamicConfig and the expressions of configurations read.
    pub reads: Reads,
    /// What a caller must bring.
    pub access: Access,
    /// Whether it is reachable without a tunnel. Otherwise only CLIENT Sessions may use it.
    pub is_public: bool,
    /// Whether all requests are refused, for `isDisabled` or its team's lock.
    pub is_disabled: bool,
    pub(crate) names_policies: bool,
    /// Whether it stands for the control API, and the ClusterConfig has `explicitAdministrators`.
    pub needs_explicit_rules: bool,
    /// The cluster's.
    pub edition: octelium_api::edition::Edition,
    /// Whether it stands for one of Kubernetes' routes, whose backends expect no more changes than the route asks for.
    pub is_transparent: bool,
    /// Whether callers without HTTPS are sent there.
    pub redirects_to_https: bool,
    /// Set if it serves models.
    pub llm: Option<Box<LlmService>>,
    /// Set if it serves MCP.
    pub mcp: Option<Box<McpService>>,
    /// Set if it serves an A2A agent.
    pub a2a: Option<Arc<A2aService>>,
    /// See [`Self::balancing`].
    pub(crate) balancing: Option<Box<Balancing>>,
    /// Set if it has an OpenAPI document.
    pub openapi: Option<Arc<Api>>,
    /// Set if it has mirrors or authorization servers.
    pub subrequests: Option<Box<Subrequests>>,
    /// See [`super::Routes::may_meter`].
    pub(crate) metering_filter: Filter,
    /// HTTP, WEB, GRPC, LLM or MCP, as policies name it.
    pub mode: octelium_api::core::service::spec::Mode,
    /// The log index of the state that this route was compiled from.
    pub revision: u64,
    /// An index of `rules`, by what their conditions ask of the path.
    pub rule_index: PathIndex,
    /// Its names outside the cluster's domain.
    pub hostnames: Box<[Arc<str>]>,
    /// Policies of Service, Namespace and ClusterConfig, parents included.
    pub policies: Vec<Arc<Policy>>,
    /// Its uid once more, shared with what outlives the route.
    pub uid: Arc<str>,
    /// Its part of the node's response cache, if it may have a cache plugin.
    pub cache: Option<Arc<octelium_plugins::cache::Scope>>,
    /// `ctx.service`.
    pub service: Resource,
    /// `ctx.namespace`.
    pub namespace_subject: Option<Resource>,
    /// Its uid, parsed once.
    pub uid_number: u128,
    /// The second in which an anonymous use was last noted.
    pub(crate) anonymous_use_unix: AtomicI64,
    /// Set if it is the [variant](super::anonymous) of its Service for these paths.
    pub open_paths: Option<Arc<OpenPaths>>,
    /// For access logs.
    pub reference: Reference,
    /// The reference of its Namespace.
    pub namespace: Arc<Reference>,
    /// The marks to which some of its configurations are closed.
    pub closing_marks: Box<[String]>,
    /// The other names of its tools and paths.
    pub(crate) aliases: OnceLock<Box<Aliases>>,
    /// Its prices and deprecations, and the paths of its routes.
    pub metering: Option<Box<Metering>>,
    /// Its port inside tunnels.
    pub port: u16,
    /// The upstreams with a `user` of all its written configurations.
    pub served_upstreams: Box<[Arc<Upstream>]>,
}

impl Route {
    /// The team that it belongs to.
    #[inline]
    pub fn team(&self) -> Option<&str> {
        self.confinement.as_ref().map(|confinement| confinement.team().name)
    }

    /// The names of the Services whose operations are this one's tools.
    pub fn services_as_tools(&self) -> impl Iterator<Item = &str> {
        let servers = self.configs().filter_map(|config| config.servers.as_ref()).flat_map(|servers| &servers.all);
        servers.filter_map(|server| server.service.as_deref())
    }

    /// Refuses all requests to a Service that is disabled or broken.
    ///
    /// # Errors
    /// If it is.
    #[inline]
    pub fn check_served(&self) -> Result<(), Rejection> {
        match &self.broken {
            _ if self.is_disabled => Err(self.why_disabled()),
            Some(reason) => Err(Rejection::new(Code::ServiceInvalid, &**reason)),
            None => Ok(()),
        }
    }

    /// Checks the host of `egress` that a request is for.
    ///
    /// # Errors
    /// If the Service doesn't list it, or lists hosts and the request is for none.
    #[inline]
    pub fn check_egress(&self, host: Option<&str>) -> Result<(), Rejection> {
        match host.map_or(self.egress.is_empty(), |host| self.lists_egress(host)) {
            true => Ok(()),
            false => Err(Rejection::new(Code::EgressHostUnlisted, "the host isn't in `spec.egress`")),
        }
    }

    /// Whether this is a host of its `egress`.
    pub fn lists_egress(&self, host: &str) -> bool {
        self.egress.iter().any(|listed| **listed == *host)
    }

    #[cold]
    fn why_disabled(&self) -> Rejection {
        match self.confinement.as_ref().map(|confinement| confinement.team()).filter(|team| team.is_locked) {
            Some(team) => Rejection::new(Code::TeamLocked, format!("Namespace `{}` is locked", team.name)),
            None => Rejection::new(Code::ServiceDisabled, "spec.isDisabled"),
        }
    }

    /// Refuses a Session whose log-in is too weak or too old for the Service.
    ///
    /// # Errors
    /// If it is.
    #[inline]
    pub fn check_assurance(&self, session: &SessionEntry, now_unix: i64) -> Result<(), Rejection> {
        let is_met =
            |block: &Authentication| session.status().is_some_and(|status| block.assurance.is_met(status, now_unix));
        match self.authentication.as_deref().is_none_or(is_met) {
            true => Ok(()),
            false => Err(Rejection::new(Code::StepUpRequired, "the Session doesn't meet `minAAL` or `maxAge`")),
        }
    }

    /// The same, but first one that has ended: what a request with a genuine token is asked before the gates.
    ///
    /// # Errors
    /// If either is so.
    pub fn check_session(&self, session: &SessionEntry, now_unix: i64) -> Result<(), Rejection> {
        match gate::ended(session, now_unix) {
            Some(end) => Err(Rejection::new(Code::Unauthenticated, end.reason())),
            None => self.check_assurance(session, now_unix),
        }
    }
}

/// What a caller must bring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// A Session, and a policy that allows.
    Session,
    /// Nothing.
    Anonymous,
    /// No Session, but a policy that allows.
    AnonymousWithPolicy,
}

/// How request bodies are treated; always of the default configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Body {
    /// Read whole before deciding, whether or not a rule asks.
    pub buffer: bool,
    /// Must be a JSON object.
    pub json: bool,
    /// Refused above this size where it is buffered.
    pub bytes_max: usize,
}

/// One rule of dynamicConfig.
pub struct ConfigRule {
    /// When it applies.
    pub condition: Condition,
    /// What it chooses.
    pub choice: Choice,
}

/// What a rule of dynamicConfig chooses.
pub enum Choice {
    /// A named configuration; `None`: there is no default one.
    Named(Option<Arc<EffectiveConfig>>),
    /// One that an expression makes for each request, see [`super::compile::generated`].
    Generated(Box<Expression>),
}

/// A configuration with its parent merged in. Laid out as [`Route`] is.
#[repr(C)]
pub struct EffectiveConfig {
    /// Where requests go; the first upstream if there are several. Configurations with the same upstream share it.
    pub upstream: Option<Arc<Upstream>>,
    /// Plugins that run once the request is allowed, in their order.
    pub plugins: Box<[Plugin]>,
    /// The shadows among them. [`Self::reads`] leaves out these and all others.
    pub shadows: Box<[Arc<Shadow>]>,
    /// The response that is given without an upstream.
    pub direct: Option<Box<Direct>>,
    /// What the upstream is shown instead of the caller's credential; `None`: nothing.
    pub auth: Option<Box<UpstreamAuth>>,
    /// How the path changes; `None`: not at all.
    pub path: Option<Box<PathRewrite>>,
    /// Which responses are compressed; `None`: none.
    pub compression: Option<Box<Compression>>,
    /// Its `replace`, `rewriteRedirects` and `expires`, if it has any.
    pub response_edits: Option<Box<ResponseEdits>>,
    /// Which headers and bodies access records show; `None`: none.
    pub visibility: Option<Arc<Visibility>>,
    /// How headers change; `None`: only as for every Service.
    pub headers: Option<HeaderRules>,
    /// How a request may be sent more than once; `None`: it isn't.
    pub delivery: Option<Arc<Delivery>>,
    /// The limit for a whole request; `None`: the node's.
    pub total_timeout: Option<TimeLimit>,
    /// The most bytes of a request's body, streamed or not; 0: any number.
    pub body_bytes_max: u64,
    /// Its models, if the Service serves any.
    pub models: Option<Arc<Models>>,
    /// Its MCP servers, if the Service serves any.
    pub servers: Option<Arc<Servers>>,
    /// The callers' headers that it gets as a provider of models, if it lists them.
    pub forward_headers: Option<Box<super::forward_headers::HeaderNames>>,
    /// Whether it gets the caller's own credential as a provider of models.
    pub is_from_caller: bool,
    /// Whether its models without a price are charged at an estimate.
    pub estimates_prices: bool,
    /// The unknown routes and betas that it gets as such a provider.
    pub passed: Option<Box<super::models::Passed>>,
    /// Its upstream gets nothing from a caller who has one of these marks.
    pub not_after: Box<[String]>,
    /// Those that get copies of its requests.
    pub mirrors: Box<[Mirror]>,
    /// `default`, or the name of a named one.
    pub name: Arc<str>,
    /// Whether its upstream is a managed container without a ready replica.
    pub awaits_container: bool,
}

impl EffectiveConfig {
    /// What its expressions read.
    pub fn reads(&self) -> Reads {
        let headers = self.headers.as_ref().map_or_else(Reads::default, |headers| headers.reads);
        let models = self.models.as_ref().map_or_else(Reads::default, |models| models.reads);
        let servers = self.servers.as_ref().map_or_else(Reads::default, |servers| servers.reads);
        let secret = self.secret_eval().map_or_else(Reads::default, Expression::reads);
        let sticky = self.sticky_to().map_or_else(Reads::default, Expression::reads);
        self.plugins.iter().fold(headers | models | servers | secret | sticky, |reads, plugin| reads | plugin.reads())
    }

    /// The expression that keeps a caller on one endpoint, if it has one.
    #[inline]
    pub fn sticky_to(&self) -> Option<&Expression> {
        self.delivery.as_ref()?.sticky_to.as_ref()
    }

    /// Its `upstream.affinity`.
    #[inline]
    pub fn affinity(&self) -> Option<&Arc<super::affinity::Affinity>> {
        self.delivery.as_ref()?.affinity.as_ref()
    }

    /// The expression that names the Secret of its credential, if it has one.
    pub fn secret_eval(&self) -> Option<&Expression> {
        match self.auth.as_deref()? {
            UpstreamAuth::Bearer { secret: SecretName::Eval(expression) }
            | UpstreamAuth::Custom { secret: SecretName::Eval(expression), .. } => Some(expression),
            _ => None,
        }
    }

    /// The client by which it gets the caller's own token, if that is its credential.
    #[inline]
    pub fn user_token(&self) -> Option<&Arc<UserClient>> {
        if let UpstreamAuth::UserToken(client) = self.auth.as_deref()? { Some(client) } else { None }
    }

    /// Whether that token comes from an exchange. It then differs even between the Sessions of one User.
    pub fn exchanges_tokens(&self) -> bool {
        self.user_token().is_some_and(|client| client.block.exchange.is_some())
    }

    /// Whether its credential differs between callers.
    pub fn has_personal_credential(&self) -> bool {
        self.secret_eval().is_some() || self.user_token().is_some()
    }

    /// Whether its headers or its credential depend on the request, so that its upstream may tell callers apart.
    pub fn has_evals(&self) -> bool {
        self.headers.as_ref().is_some_and(|rules| rules.has_evals) || self.has_personal_credential()
    }
}

/// Several upstreams for a request, several attempts, a health check, a breaker, or an upstream that several Sessions or pods may serve.
pub struct Delivery {
    /// All upstreams that serve the same, without those of weight 0.
    pub endpoints: Box<[Arc<Upstream>]>,
    /// The share of each.
    pub shares: Box<[Share]>,
    /// Whether their weights differ.
    pub is_weighted: bool,
    /// Requests for which this makes the same text go to the same endpoint.
    pub sticky_to: Option<Expression>,
    /// Set if a cookie or header keeps callers on their endpoints.
    pub affinity: Option<Arc<super::affinity::Affinity>>,
    /// Set if the only endpoint stands for the pods of a Kubernetes Service.
    pub kubernetes: Option<KubernetesService>,
    /// When a request that failed is sent again; `None`: never, if it may have reached anybody.
    pub retry: Option<Retry>,
    /// How the endpoints are asked whether they are serving; `None`: they aren't.
    pub health_check: Option<HealthCheck>,
    /// Set if it has a circuit breaker or standbys.
    pub breaker: Option<super::balancing::Breaker>,
    /// Equal for configurations that reach and check their endpoints alike. Within a Service, these share what is known of one.
    pub(super) group: u64,
    /// When [`Balancing::note`] has last looked at it.
    pub(super) noted_at: AtomicU64,
}

impl Delivery {
    /// Identifies the endpoint or pod with this share within its Service.
    pub fn id_of(&self, share: &Share) -> u64 {
        self.group ^ share.id()
    }

    /// Whether it has a circuit breaker.
    pub fn refuses(&self) -> bool {
        self.breaker.is_some_and(|breaker| breaker.refuses)
    }
}

/// Where requests go.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Upstream {
    /// With TLS or without.
    pub scheme: Scheme,
    /// Whether it speaks HTTP/2 and nothing else: by prior knowledge, or with TLS as negotiated.
    pub is_http2: bool,
    /// Whether its Service has mode GRPC.
    pub is_grpc: bool,
    /// Host name or address, without brackets.
    pub host: Arc<str>,
    /// TCP port.
    pub port: u16,
    /// The `Host` header: host, and the port where it isn't the scheme's.
    pub authority: HeaderValue,
    /// TLS settings, for https.
    pub tls: Arc<Tls>,
    /// Name of the Secret with the certificate that it is shown; only with https.
    pub client_certificate: Option<Arc<str>>,
    /// The User whose connected Sessions reach it. The gateway never dials such an upstream itself.
    pub user: Option<Arc<str>>,
    /// The limits that replace the node's.
    pub timeouts: Timeouts,
    /// Whether requests go to the first address of its name that answers, because the server there remembers callers.
    /// Otherwise all addresses share them.
    pub keeps_address: bool,
    /// Equal for upstreams that may share connections, as long as they are shown the same certificate.
    pub pool_key: Arc<str>,
    /// For a team, the only addresses that may be dialled.
    pub destinations: Option<Arc<Destinations>>,
}

impl Upstream {
    /// Limits where its name may lead. A connection is checked when it is dialled, so others aren't shared with it.
    pub fn confine(&mut self, destinations: Option<&Arc<Destinations>>) {
        if let Some(destinations) = destinations.filter(|_| self.user.is_none()) {
            self.pool_key = format!("{} {}", self.pool_key, destinations.key()).into();
            self.destinations = Some(destinations.clone());
        }
    }

    /// The same server over HTTP/1.1, with connections of its own.
    pub fn over_http1(&self) -> Self {
        Self {
            is_http2: false,
            tls: Arc::new(Tls { is_http2: false, ..Tls::clone(&self.tls) }),
            pool_key: format!("http/1.1 {}", self.pool_key).into(),
            ..self.clone()
        }
    }
}

/// The scheme of an upstream's URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the schemes explain themselves")]
pub enum Scheme {
    Http,
    Https,
}

/// How the certificate of an https upstream is verified.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Tls {
    /// PEM bundles; with `append_to_system` beside the system's roots, otherwise instead of them (if any).
    pub trusted_cas: Vec<String>,
    /// See `trusted_cas`.
    pub append_to_system: bool,
    /// Whether any certificate is accepted.
    pub insecure_skip_verify: bool,
    /// HTTP/2 is negotiated, instead of HTTP/1.1.
    pub is_http2: bool,
    /// The name in the handshake, and in the certificate; `None`: the upstream's host.
    pub server_name: Option<Box<str>>,
    /// If there are any, the certificate needs one of these DNS names or URIs instead.
    pub alt_names: Vec<String>,
}
