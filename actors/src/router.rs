//! Owns the view of routes: which host belongs to which Service, compiled.
//! Told by: the feed of the replicated state. Publishes: [`Routes`].

pub mod a2a;
pub mod affinity;
pub mod aliases;
pub mod anonymous;
pub mod authentication;
pub mod balancing;
pub mod caller_certificate;
pub mod compile;
pub mod configs;
pub mod cors;
pub mod defaults;
mod delivery;
pub mod deprecation;
pub mod direct;
pub mod directory;
pub mod error_pages;
pub mod forward_headers;
pub mod guards;
pub mod header_rules;
pub mod health_check;
pub mod hosts;
pub mod inventory;
pub mod listed_tools;
pub mod listeners;
pub mod matching;
pub mod mcp;
pub mod metering;
pub mod models;
pub mod openapi;
pub mod pins;
mod policies;
pub mod retry;
pub mod route;
pub mod routing;
mod sending;
pub mod share;
pub mod subrequests;
pub mod table;
pub mod token_exchange;
pub mod upstream_auth;
mod upstreams;
pub mod user_token;
pub mod visibility;

use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
};

use octelium_consensus::{SealingKey, State, Stored, seal::head, state::keyspace};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

pub use cors::Cors;
pub use directory::Directory;
pub use header_rules::HeaderRules;
pub use health_check::HealthCheck;
pub use hosts::Hosts;
pub use listeners::{Listener, Port, Ports};
pub use matching::Located;
use models::tables::Prices;
pub use octelium_plugins::warnings as plugin_warnings;
pub use retry::Retry;
pub use route::{Access, Body, Choice, ConfigRule, Delivery, EffectiveConfig, Route, Scheme, Tls, Upstream};
pub use share::Share;
use table::Table;
pub use upstream_auth::{KeySource, OAuth2Client, SecretName, SigningKey, TokenClient, UpstreamAuth};

use crate::{StateFeed, policies::PolicyCache, view::View};

/// Name → Service. A clone stays `ptr_eq` until one of them changes.
pub type CheckedRoutes = imbl::OrdMap<String, Arc<Route>>;

/// The published view.
#[derive(Clone)]
pub struct Routes {
    /// The log index that it reflects.
    pub index: u64,
    /// The cluster's domain.
    pub domain: Arc<str>,
    /// Host name (lower case, no port) → Service.
    pub hosts: Hosts,
    /// Name → Service, for those with `route` or `listeners`. They are reached only at `ports`.
    pub routed: Hosts,
    /// The ports of Gateways.
    pub ports: Ports,
    /// The matches of routes.
    pub matches: matching::Index,
    /// The Services that are served and may have health checks.
    pub checked: CheckedRoutes,
    /// The names of the Services that have [other Services as tools](Route::services_as_tools).
    pub with_services_as_tools: imbl::OrdSet<String>,
    /// The resources of kind Budget.
    pub budgets: models::budget::Index,
    /// Secrets by name, sealed.
    pub secrets: imbl::HashMap<Arc<str>, Arc<Stored>>,
    /// The names of the teams.
    teams: imbl::HashSet<String>,
    /// The keys of their `hostnames`.
    team_hostnames: Arc<HashSet<Box<str>>>,
    /// The keys of tokens and of owned IDs, by name, sealed.
    pub keys: Arc<[(String, Arc<[u8]>)]>,
    /// People's tokens for upstreams by the names of their keys, sealed.
    pub connections: imbl::OrdMap<Arc<str>, Arc<[u8]>>,
    /// The Service that stands for the control API, whose policies decide who may call it.
    pub api: Option<Arc<Route>>,
    /// Whether people can log in with a browser.
    pub offers_login: bool,
    /// Whether a Service has an `identityToken`.
    pub signs_identities: bool,
    /// Whether a Service has `userToken.exchange`.
    pub exchanges_tokens: bool,
    /// Made of `hosts` when it is first asked for: a cluster without tunnels never needs it.
    directory: Arc<OnceLock<Directory>>,
}

impl Routes {
    /// No routes.
    pub fn empty(domain: &str) -> Self {
        Self {
            index: 0,
            domain: domain.into(),
            hosts: Hosts::default(),
            routed: Hosts::default(),
            ports: Ports::default(),
            matches: matching::Index::default(),
            checked: CheckedRoutes::new(),
            with_services_as_tools: imbl::OrdSet::new(),
            budgets: models::budget::Index::default(),
            secrets: imbl::HashMap::new(),
            teams: imbl::HashSet::new(),
            team_hostnames: Arc::default(),
            keys: Arc::new([]),
            connections: imbl::OrdMap::new(),
            api: None,
            offers_login: false,
            signs_identities: false,
            exchanges_tokens: false,
            directory: Arc::default(),
        }
    }

    /// The Service at `host`, which is lower case and has no port.
    pub fn route(&self, host: &str) -> Option<&Arc<Route>> {
        self.hosts.get(host)
    }

    /// Whether the gateway's own pages are at the cluster's domain. Without a log-in, a Service may have it instead.
    pub fn has_own_pages(&self) -> bool {
        self.offers_login || self.route(&self.domain).is_none()
    }

    /// All Services but that of the control API, some of them several times.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Route>> {
        self.hosts.values().chain(self.routed.values())
    }

    /// The Services of [`Self::hosts`], each once.
    pub fn hosted(&self) -> impl Iterator<Item = &Arc<Route>> {
        self.hosts.entries().filter_map(|(host, route)| {
            let domain = host.strip_prefix(route.reference.name.as_str())?.strip_prefix(".local.")?;
            (*domain == *self.domain).then_some(route)
        })
    }

    /// The Service of this name, as `NAME.NAMESPACE`, unless it is one of [`Self::routed`].
    pub fn service(&self, name: &str) -> Option<&Arc<Route>> {
        self.route(&[name, ".local.", &self.domain].concat())
    }

    /// The team that can serve pages at a host. A page can outlive its Service.
    pub fn team_at<'a>(&'a self, host: &'a str) -> Option<&'a str> {
        let Some(labels) = host.strip_suffix(&*self.domain).and_then(|labels| labels.strip_suffix('.')) else {
            return self.route(host)?.team();
        };
        labels.trim_end_matches(".local").rsplit('.').next().filter(|namespace| self.teams.contains(*namespace))
    }

    /// The connections whose names begin with `prefix`, the oldest version first.
    pub fn connections_with<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<[u8]>)> {
        self.connections.range::<_, Arc<str>>(Arc::from(prefix)..).take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// The Services as tunnels need them.
    pub fn directory(&self) -> &Directory {
        self.directory.get_or_init(|| Directory::of(&self.hosts))
    }
}

/// What the actor is told.
pub enum Msg {
    /// The replicated state moved on; answers with the index now published.
    Follow(RpcReplyPort<u64>),
    /// Names of the Services that can't be served as they are, with the reason.
    Broken(RpcReplyPort<Vec<(String, String)>>),
    /// Fails the actor, to test its supervision.
    #[cfg(test)]
    Fail,
}

/// What the actor needs.
#[derive(Clone)]
pub struct Args {
    /// Where the replicated state comes from.
    pub feed: StateFeed,
    /// Where to publish.
    pub view: Arc<View<Routes>>,
    /// Compiled policies.
    pub policy_cache: Arc<PolicyCache>,
    /// Opens the tables of prices.
    pub sealing: Option<Arc<SealingKey>>,
}

/// The actor.
pub struct RouterActor;

/// What the actor keeps.
pub struct OwnState {
    args: Args,
    seen: Arc<State>,
    table: Table,
    /// The loaded table of prices, and the head of its record. It stays open even while no Service needs it.
    prices: Option<(Vec<u8>, Prices)>,
}

impl OwnState {
    /// Opens a new table of prices away from the threads that run Raft.
    async fn open_prices(&mut self, state: &Arc<State>) {
        match state.key(keyspace::PRICES).map(|sealed| head(sealed)) {
            None => self.prices = None,
            Some(new) if self.prices.as_ref().is_some_and(|(known, _)| known == new) => {}
            Some(new) => {
                let opened = Prices::open_ahead(state.clone(), self.table.upstreams()).await;
                self.prices = Some((new.to_vec(), opened));
            }
        }
    }
}

impl Actor for RouterActor {
    type Msg = Msg;
    type State = OwnState;
    type Arguments = Args;

    async fn pre_start(&self, _: ActorRef<Msg>, mut args: Args) -> Result<OwnState, ActorProcessingErr> {
        let seen = args.feed.borrow_and_update().clone();
        let domain = args.view.load().domain.clone();
        let table = Table::build(&domain, args.policy_cache.clone(), &seen, args.sealing.clone());
        args.view.publish(table.view(), seen.index());
        Ok(OwnState { args, seen, table, prices: None })
    }

    async fn post_start(&self, myself: ActorRef<Msg>, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        crate::follow::start(myself, state.args.feed.clone(), Msg::Follow);
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Msg>, msg: Msg, state: &mut OwnState) -> Result<(), ActorProcessingErr> {
        match msg {
            Msg::Follow(reply) => {
                let newer = state.args.feed.borrow_and_update().clone();
                state.open_prices(&newer).await;
                state.table.follow(&state.seen, &newer);
                state.args.view.publish(state.table.view(), newer.index());
                state.seen = newer;
                reply.send(state.seen.index()).ok(); // the follower may have stopped waiting; that is no failure
            }
            Msg::Broken(reply) => {
                reply.send(state.table.broken()).ok(); // as above
            }
            #[cfg(test)]
            Msg::Fail => return Err("asked to fail".into()),
        }
        Ok(())
    }
}
