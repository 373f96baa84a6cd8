//! The MCP endpoint of a Service and the servers of its configurations, compiled from the [long form](octelium_api::long_form).

use std::sync::{Arc, OnceLock, atomic::AtomicBool};

use aws_lc_rs::digest;
use octelium_api::{
    core::{
        Service,
        service::{
            Spec,
            spec::{
                Config, Mode,
                config::{
                    mcp::{self as block, DeniedAs},
                    upstream::{self, Loadbalance},
                },
            },
        },
    },
    forward_headers, guard, mcp, name,
    validate::Violation,
};
use octelium_consensus::State;
use octelium_mcp::{Item, Json, Listing, Version};
use octelium_policy::Reads;
use prost::Message;

use super::{
    EffectiveConfig,
    compile::{Upstreams, effective},
    configs,
    forward_headers::HeaderNames,
    guards::{self, Guard},
    header_rules::Authorization,
    pins::Pins,
    sending,
};

/// Servers of all configurations of a Service together.
const SERVERS_MAX: usize = 4096;

/// What holds for all MCP requests at a Service, before a configuration is chosen.
pub struct McpService {
    /// The only path that is served, if there is such a one.
    pub endpoint: Option<Box<str>>,
    /// Whether all other paths are refused. Otherwise they are plain HTTP.
    pub is_exclusive: bool,
    /// The versions that clients may speak, the newest first.
    pub versions: Box<[Version]>,
    /// Whether requests within a session must name their version.
    pub requires_version: bool,
    /// Whether methods that the gateway doesn't know are refused, even with one server.
    pub rejects_unknown_methods: bool,
    /// The largest request.
    pub request_bytes_max: usize,
    /// The largest event of a server's stream.
    pub event_bytes_max: usize,
    /// Whether foreign web pages are refused.
    pub checks_origin: bool,
    /// Whether a denied tool call gets a result in place of an error.
    pub denies_as_result: bool,
    /// Whether callers search for tools, in place of listing them.
    pub searches_tools: bool,
    /// The only definitions of tools that are served, if there are such.
    pub pins: Option<Arc<Pins>>,
}

/// The servers of a configuration.
pub struct Servers {
    /// In the order in which they are written.
    pub all: Box<[Arc<Server>]>,
    /// Whether they are written as `servers`. Otherwise there is one, which gets all that the gateway doesn't know.
    pub is_federated: bool,
    /// The headers that any of them lists in `forwardHeaders`.
    pub listed_headers: HeaderNames,
    /// The guards of their configuration.
    pub guards: Box<[Arc<Guard>]>,
    /// Its shadow guards.
    pub shadow_guards: Box<[Arc<Guard>]>,
    /// What the expressions of their configurations and of the guards read.
    pub reads: Reads,
}

/// An MCP server.
pub struct Server {
    /// A hash of its Service's uid and of its settings. What a node remembers of it is kept under this.
    pub id: u128,
    /// Equal for entries that lead to one server with one credential.
    pub account: u128,
    /// The tools that this node has seen in its lists, while a selector asks.
    pub listed_tools: super::listed_tools::ListedTools,
    /// The name of its configuration, or of its Service as that is written.
    pub name: Arc<str>,
    /// Set if its tools are the operations of this Service, as `NAME.NAMESPACE`. Then it has no upstream of its own.
    pub service: Option<Box<str>>,
    /// What the names of its tools and prompts begin with.
    pub prefix: Box<str>,
    /// The names of the tools that are served; all if there are none.
    tools: Box<[String]>,
    /// The path of its URL; empty if it gets the caller's.
    pub path: Box<str>,
    /// The query of its URL, with the `?`; empty if that has none.
    pub query: Box<str>,
    /// The names of the callers' query parameters that it lists.
    pub forward_query: Box<[String]>,
    /// Whether it was found at the Service's endpoint instead of `path`. That is open only for a URL such as `http://HOST/`,
    /// until its first success.
    pub is_at_endpoint: OnceLock<bool>,
    /// Whether it has redirected that path to the same with or without a final slash.
    pub toggles_slash: AtomicBool,
    /// Whether it has asked to be told [who calls](octelium_mcp::headers::CALLER).
    pub needs_caller: AtomicBool,
    /// The callers' headers that it gets, if it lists them.
    pub forward_headers: Option<HeaderNames>,
    /// The parts of its configuration that make and send a request.
    pub config: Arc<EffectiveConfig>,
    /// The same for each endpoint alone, if there are several: a session exists only at the one that began it. Each has a
    /// number that isn't 0, and is the same on all nodes. Their order is that of the endpoints of `config`.
    pub replicas: Box<[(u32, Arc<EffectiveConfig>)]>,
}

impl Server {
    /// A tool of its API, as callers see it.
    pub fn tool(&self, definition: &str) -> Option<Item> {
        Item::read(Listing::Tools, Json::new(definition.as_bytes()), Some(&self.prefix))
    }

    /// Whether the tool of this name at the server is served.
    pub fn serves(&self, tool: &str) -> bool {
        let matches = |name: &String| name.strip_suffix('*').map_or(name == tool, |start| tool.starts_with(start));
        self.tools.is_empty() || self.tools.iter().any(matches)
    }
}

impl Servers {
    /// The server of this name.
    pub fn named(&self, name: &[u8]) -> Option<&Arc<Server>> {
        self.all.iter().find(|server| server.name.as_bytes() == name)
    }
}

/// The settings of a Service that serves MCP.
pub(super) fn service(spec: &Spec, state: &State, upstreams: &Upstreams) -> Result<Option<McpService>, Violation> {
    let read = |name| configs::compile((name, "spec.config.mcp.pins.fromConfig"), (state, upstreams), Pins::read);
    let pins = mcp::pins_config(spec).map(read).transpose()?;
    Ok(mcp::is_served(spec).then(|| {
        let block = spec.config.as_ref().and_then(mcp::block).cloned().unwrap_or_default();
        let (is_exclusive, protocol) = (spec.mode() == Mode::Mcp, block.protocol.clone().unwrap_or_default());
        let is_listed = |version: &Version| {
            protocol.versions.is_empty() || protocol.versions.iter().any(|name| name == version.name())
        };
        McpService {
            endpoint: match block.endpoint.as_str() {
                "" => (!is_exclusive).then(|| "/mcp".into()),
                endpoint => Some(endpoint.into()),
            },
            is_exclusive,
            versions: Version::ALL.into_iter().filter(is_listed).collect(),
            requires_version: protocol.require_version,
            rejects_unknown_methods: protocol.reject_unknown_methods,
            request_bytes_max: match block.limits.map_or(0, |limits| limits.max_request_bytes) {
                0 => 1 << 20,
                bytes => bytes as usize,
            },
            event_bytes_max: match block.limits.map_or(0, |limits| limits.max_stream_event_bytes) {
                0 => 32 << 20,
                bytes => bytes as usize,
            },
            checks_origin: !block.disable_origin_check,
            denies_as_result: block.denied_as() == DeniedAs::Result,
            searches_tools: block.enable_tool_search,
            pins,
        }
    }))
}

/// Compiles the servers of a Service's configurations.
pub(super) struct Compiler<'a> {
    service: &'a Service,
    spec: &'a Spec,
    upstreams: &'a Upstreams,
    count: usize,
}

impl<'a> Compiler<'a> {
    pub fn new(service: &'a Service, spec: &'a Spec, upstreams: &'a Upstreams) -> Self {
        Self { service, spec, upstreams, count: 0 }
    }

    /// The servers of a configuration that has its parent merged in; `None` if the Service serves no MCP.
    pub fn servers(&mut self, config: &Config, path: &str, found: &mut Vec<Violation>) -> Option<Arc<Servers>> {
        let written = mcp::is_served(self.spec).then(|| mcp::block(config).map_or(&[][..], |block| &block.servers))?;
        self.count += written.len();
        if self.count > SERVERS_MAX {
            let message =
                format!("the configurations have more than {SERVERS_MAX} servers together, with those of parents");
            found.push(Violation { path: format!("{path}.http.mcp.servers"), message });
            return None;
        }
        // A server that a child configuration repeats replaces its parent's.
        let is_last = |(index, one): &(usize, &block::Server)| {
            written[index + 1..].iter().all(|later| mcp::server_name(later) != mcp::server_name(one))
        };
        let named = written.iter().enumerate().filter(is_last);
        let named = named.map(|(_, one)| match one.service.as_str() {
            "" => self.server(&sending::named(self.service, self.spec, &one.config, config), Some(one)),
            service => self.server(&Config { name: service.to_owned(), ..Config::default() }, Some(one)),
        });
        let all: Box<[_]> = named.chain(written.is_empty().then(|| self.server(&sending::own(config), None))).collect();
        let reads = all.iter().fold(Reads::default(), |reads, server| reads | server.config.reads());
        let [guards, shadow_guards] =
            guards::compile(guard::of_tools(config), (self.service, self.spec, self.upstreams), path, found);
        let reads = guards.iter().fold(reads, |reads, guard| reads | guard.reads());
        let listed_headers =
            written.iter().flat_map(|one| &one.forward_headers).flat_map(forward_headers::names).collect();
        Some(Arc::new(Servers { listed_headers, all, is_federated: !written.is_empty(), guards, shadow_guards, reads }))
    }

    fn server(&self, config: &Config, written: Option<&block::Server>) -> Arc<Server> {
        let forward_headers: Option<HeaderNames> =
            written.and_then(|one| one.forward_headers.as_ref()).map(|list| forward_headers::names(list).collect());
        // What is wrong with a configuration is reported where it is written.
        let compile = |config: &Config| {
            let mut compiled = effective(config, Mode::Mcp, "", self.upstreams, &mut Vec::new());
            if forward_headers.as_ref().is_some_and(|listed| listed.contains(b"authorization")) {
                compiled.headers.get_or_insert_default().authorization = Authorization::Pass;
            }
            Arc::new(compiled)
        };
        let endpoints = match config.upstream.as_ref().and_then(|upstream| upstream.r#type.as_ref()) {
            Some(upstream::Type::Loadbalance(balance)) if balance.endpoints.len() > 1 => &balance.endpoints[..],
            _ => &[],
        };
        // A standby without a share gives each replica the circuit that the whole list has.
        let idle_standby = endpoints.iter().find(|endpoint| endpoint.is_standby);
        let idle_standby = idle_standby.map(|one| upstream::loadbalance::Endpoint { weight: Some(0), ..one.clone() });
        let replicas = endpoints.iter().filter(|endpoint| endpoint.weight != Some(0)).map(|endpoint| {
            // A new weight or role ends no session.
            let mut endpoint = endpoint.clone();
            endpoint.weight = None;
            endpoint.is_standby = false;
            let mut alone = config.clone();
            let listed = std::iter::once(endpoint.clone()).chain(idle_standby.clone());
            let balance = Loadbalance { endpoints: listed.collect(), ..Loadbalance::default() };
            alone.upstream.get_or_insert_default().r#type = Some(upstream::Type::Loadbalance(balance));
            ((hash(&[&endpoint.encode_to_vec()]) as u32).max(1), compile(&alone))
        });
        let uid = self.service.metadata.as_ref().map_or("", |metadata| &metadata.uid);
        let compiled = compile(config);
        let url = octelium_api::config::upstream_urls(config, "").first().map_or("", |first| first.url);
        let (path, query) = (sending::path(config), url.find('?').map_or("", |at| &url[at..]));
        // The own upstream of mode HTTP is a whole application, whose final slash says nothing about its endpoint.
        let names_root =
            !query.is_empty() || url.ends_with('/') && (written.is_some() || self.spec.mode() == Mode::Mcp);
        let is_lone_slash = path.is_empty() && query.is_empty() && names_root;
        let api = written.map(|one| one.service.as_str()).filter(|api| !api.is_empty()).map(name::canonical_service);
        let auth = super::compile::http_of(config).and_then(|http| http.auth.as_ref());
        Arc::new(Server {
            account: hash(&[
                api.as_deref().unwrap_or(url.trim_end_matches('/')).as_bytes(),
                &auth.map(Message::encode_to_vec).unwrap_or_default(),
                // A container or a Kubernetes Service has no URL.
                if url.is_empty() && api.is_none() { config.name.as_bytes() } else { &[] },
            ]),
            listed_tools: Default::default(),
            id: hash(&[
                uid.as_bytes(),
                &config.encode_to_vec(),
                &written.map(Message::encode_to_vec).unwrap_or_default(),
            ]),
            name: compiled.name.clone(),
            service: api.map(Into::into),
            prefix: written
                .map(|one| {
                    one.prefix.clone().unwrap_or_else(|| format!("{}_", name::split_service(mcp::server_name(one)).0))
                })
                .unwrap_or_default()
                .into(),
            tools: written.map(|one| one.tools.clone()).unwrap_or_default().into(),
            path: if path.is_empty() && names_root { "/".into() } else { path.into() },
            query: query.into(),
            forward_query: written.map(|one| one.forward_query.clone()).unwrap_or_default().into(),
            is_at_endpoint: if is_lone_slash { OnceLock::new() } else { false.into() },
            toggles_slash: AtomicBool::new(false),
            needs_caller: AtomicBool::new(false),
            config: compiled,
            replicas: replicas.collect(),
            forward_headers,
        })
    }
}

/// Half of the SHA-256 of these parts, each with its length.
pub fn hash(parts: &[&[u8]]) -> u128 {
    let hash = digest::digest(&digest::SHA256, &octelium_mcp::fields::pack(parts));
    hash.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}
