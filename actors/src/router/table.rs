//! Decides which routes a change of the replicated state touches, and makes them anew.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use arc_swap::ArcSwap;
use octelium_api::{Kind, Object, core::Service, login::has_identity_token, long_form, name::API_SERVICE, team::Team};
use octelium_consensus::{
    Change, SealingKey, State, Stored,
    state::{TOKEN_KEY_PREFIX, keyspace},
};

use super::{
    Routes, compile, listeners,
    models::{ClusterTargets, budget},
    route::Route,
    token_exchange, user_token,
};
use crate::{login, policies::PolicyCache};

/// Those of [`Routes::keys`].
const KEY_PREFIXES: [&str; 3] = [TOKEN_KEY_PREFIX, keyspace::OWNER_KEYS, keyspace::PEPPERS];

/// The Service that stands for the control API, as it would be at `state`.
pub fn api(state: &State, policy_cache: &PolicyCache, domain: &str) -> Option<Route> {
    let stored = state.by_name(Kind::Service, API_SERVICE)?;
    compile::route(state, policy_cache, &compile::Upstreams::default(), &compile::Namespaces::default(), domain, stored)
}

/// All routes, and the view of them.
pub struct Table {
    policy_cache: Arc<PolicyCache>,
    upstreams: compile::Upstreams,
    routes: HashMap<String, (Arc<Route>, Vec<Arc<str>>)>,
    /// The uids of the Services that have an `identityToken`.
    signing: HashSet<String>,
    /// Those that have `userToken.exchange`.
    exchanging: HashSet<String>,
    /// The cluster's own Services for models, whose prices also count for teams with lent Secrets.
    pricing: HashSet<String>,
    /// Their targets, and whether one of them has changed since.
    cluster_targets: Arc<ArcSwap<ClusterTargets>>,
    has_stale_targets: bool,
    /// The Services for models in such teams.
    borrowing: HashSet<String>,
    view: Routes,
}

impl Table {
    /// An empty table. `sealing` opens the tables of prices.
    pub fn new(domain: &str, policy_cache: Arc<PolicyCache>, sealing: Option<Arc<SealingKey>>) -> Self {
        let upstreams = compile::Upstreams::new(sealing);
        let (routes, signing) = (HashMap::new(), HashSet::new());
        Self {
            policy_cache,
            upstreams,
            routes,
            signing,
            exchanging: HashSet::new(),
            pricing: HashSet::new(),
            cluster_targets: Arc::default(),
            has_stale_targets: false,
            borrowing: HashSet::new(),
            view: Routes::empty(domain),
        }
    }

    /// Makes everything from `state`.
    pub fn build(
        domain: &str,
        policy_cache: Arc<PolicyCache>,
        state: &State,
        sealing: Option<Arc<SealingKey>>,
    ) -> Self {
        let mut table = Self::new(domain, policy_cache, sealing);
        table.add_all(state, &state.list(Kind::Service).collect::<Vec<_>>());
        for secret in state.list(Kind::Secret) {
            table.view.secrets.insert(secret.object.name().into(), secret.clone());
        }
        table
            .view
            .connections
            .extend(state.keys_with(user_token::PREFIX).map(|(name, sealed)| (Arc::<str>::from(name), sealed.clone())));
        let teams = state.list(Kind::Namespace).filter_map(|stored| Team::of(&stored.object));
        table.view.teams = teams.map(|team| team.name.to_owned()).collect();
        table.view.budgets = budget::Index::of(state);
        table.set_team_hostnames(state);
        table.set_keys(state);
        table.view.offers_login = login::is_offered(state);
        table.view.index = state.index();
        table
    }

    /// A table that goes on from a published view, for a state that is only planned. It can remove or replace only the routes that
    /// are `replaceable`. Its view serves to decide, and lacks what sending needs, such as the prices of lent Secrets.
    pub fn continuing<'r>(
        view: &Routes,
        replaceable: impl Iterator<Item = &'r Arc<Route>>,
        policy_cache: Arc<PolicyCache>,
        sealing: Arc<SealingKey>,
    ) -> Self {
        let entry = |route: &Arc<Route>| {
            let has_hosts = view.service(&route.reference.name).is_some();
            let hosts = if has_hosts { hosts(route, &view.domain) } else { Vec::new() };
            (route.uid.to_string(), (route.clone(), hosts))
        };
        let routes = replaceable.map(entry).collect();
        Self { routes, view: view.clone(), ..Self::new(&view.domain, policy_cache, Some(sealing)) }
    }

    /// What its Services share, such as the opened tables of prices.
    pub(super) fn upstreams(&self) -> compile::Upstreams {
        self.upstreams.within(None)
    }

    /// What is to be published.
    pub fn view(&self) -> Arc<Routes> {
        let mut view = self.view.clone();
        view.signs_identities = !self.signing.is_empty();
        view.exchanges_tokens = !self.exchanging.is_empty();
        Arc::new(view)
    }

    /// Makes anew what differs between the two states.
    pub fn follow(&mut self, old: &State, new: &State) {
        let mut services = HashSet::new();
        let mut namespaces = HashSet::new();
        let (mut all, mut hostnames_changed) = (false, false);
        let (mut policies_changed, mut prices_changed) = (false, false);
        let mut configs = HashSet::new();
        for change in old.changes_of(new, is_compiled) {
            let (before, after) = match change {
                Change::Created(new) => (None, Some(new)),
                Change::Updated { old, new } => (Some(old), Some(new)),
                Change::Deleted(old) => (Some(old), None),
                Change::KeyPut { .. } | Change::KeyDeleted { .. } => (None, None),
            };
            let Some(any) = after.or(before) else {
                match change {
                    Change::KeyPut { name, sealed } if name.starts_with(user_token::PREFIX) => {
                        self.view.connections.insert(name.into(), sealed.clone());
                    }
                    Change::KeyDeleted { name } if name.starts_with(user_token::PREFIX) => {
                        self.view.connections.remove(name);
                    }
                    Change::KeyPut { name: keyspace::PRICES, .. } | Change::KeyDeleted { name: keyspace::PRICES } => {
                        prices_changed = true
                    }
                    Change::KeyPut { name, .. } | Change::KeyDeleted { name }
                        if KEY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) =>
                    {
                        self.set_keys(new)
                    }
                    _ => {}
                }
                continue;
            };
            match &any.object {
                Object::Service(_) => drop(services.insert(any.object.uid().to_owned())),
                Object::Namespace(_) => {
                    let name = any.object.name().to_owned();
                    match new.team(&name) {
                        Some(_) => self.view.teams.insert(name.clone()),
                        None => self.view.teams.remove(&name),
                    };
                    namespaces.insert(name);
                    let mut teams = before.into_iter().chain(after).filter_map(|stored| Team::of(&stored.object));
                    hostnames_changed |= teams.any(|team| !team.spec.hostnames.is_empty());
                }
                Object::ClusterConfig(_) => all = true,
                // Only the team's own Services can name these.
                Object::Policy(_) | Object::Config(_) if let Some(team) = new.team_of(&any.object) => {
                    namespaces.insert(team.name.to_owned());
                    if after.is_none() {
                        self.policy_cache.forget(any.object.uid());
                    }
                }
                Object::Policy(_) => policies_changed = true,
                Object::Config(_) => drop(configs.insert(any.object.name().to_owned())),
                Object::Secret(_) => match after {
                    Some(secret) => drop(self.view.secrets.insert(secret.object.name().into(), secret.clone())),
                    None => drop(self.view.secrets.remove(any.object.name())),
                },
                _ => {}
            }
        }
        self.view.budgets.follow(old, new);
        if hostnames_changed {
            self.set_team_hostnames(new);
        }
        if policies_changed {
            self.policy_cache.retain(new);
        }
        // Most changes concern no Service. Only for these all routes are searched.
        let configs_changed = !configs.is_empty();
        if all || policies_changed || configs_changed || prices_changed {
            let touched = self.routes.iter().filter(|(_, (route, _))| {
                let has_prices = route.llm.as_ref().is_some_and(|llm| llm.prices.config.is_some());
                all || policies_changed && route.names_policies
                    || configs_changed && (has_prices || reads_any(route, &configs))
                    || prices_changed && route.llm.is_some()
            });
            services.extend(touched.map(|(uid, _)| uid.clone()).collect::<Vec<_>>());
        }
        let of_namespaces = namespaces.iter().flat_map(|namespace| new.in_namespace(Kind::Service, namespace));
        services.extend(of_namespaces.map(|service| service.object.uid().to_owned()));
        let is_touched = !services.is_empty();
        // All old routes are removed before a new one is added: it may have the hosts of one that was deleted.
        for uid in &services {
            self.remove(uid);
        }
        let services: Vec<_> = services.iter().filter_map(|uid| new.get(Kind::Service, uid)).collect();
        self.add_all(new, &services);
        if is_touched {
            self.view.directory = Arc::default();
        }
        self.view.offers_login = login::is_offered(new);
        self.view.index = new.index();
    }

    /// Services that can't be served, with the reason.
    pub fn broken(&self) -> Vec<(String, String)> {
        let routes = self.routes.values().filter_map(|(route, _)| {
            route.broken.as_ref().map(|reason| (route.reference.name.clone(), reason.to_string()))
        });
        routes.collect()
    }

    fn set_team_hostnames(&mut self, state: &State) {
        let teams = state.list(Kind::Namespace).filter_map(|stored| Team::of(&stored.object));
        let hostnames = teams.flat_map(|team| &team.spec.hostnames);
        self.view.team_hostnames = Arc::new(hostnames.map(|hostname| listeners::key(hostname).into()).collect());
    }

    /// Replaces the token keys, but only if they changed: workers drop their verified tokens then.
    fn set_keys(&mut self, state: &State) {
        let keys = KEY_PREFIXES.iter().flat_map(|prefix| state.keys_with(prefix));
        let keys: Arc<[_]> = keys.map(|(name, sealed)| (name.to_owned(), sealed.clone())).collect();
        if keys != self.view.keys {
            self.view.keys = keys;
        }
    }

    /// Takes the Service with this uid away, if it has that.
    pub fn remove(&mut self, uid: &str) {
        let Some((route, hosts)) = self.routes.remove(uid) else { return };
        self.signing.remove(uid);
        self.exchanging.remove(uid);
        self.borrowing.remove(uid);
        self.has_stale_targets |= self.pricing.remove(uid);
        for host in hosts {
            self.view.hosts.remove(&host);
        }
        self.view.routed.remove(&route.reference.name);
        // Removing what is absent would copy a path, and so count as a change.
        if self.view.checked.contains_key(&route.reference.name) {
            self.view.checked.remove(&route.reference.name);
        }
        self.view.with_services_as_tools.remove(&route.reference.name);
        self.view.ports.remove(&route);
        self.view.matches.remove(&route);
        if route.reference.name == API_SERVICE {
            self.view.api = None;
        }
    }

    /// Compiles Services that it doesn't have yet.
    pub fn add_all(&mut self, state: &State, services: &[&Arc<Stored>]) {
        let namespaces = compile::Namespaces::default();
        let routes = octelium_policy::compile_each(services, |stored| {
            compile::route(state, &self.policy_cache, &self.upstreams, &namespaces, &self.view.domain, stored)
        });
        for (stored, route) in services.iter().zip(routes) {
            if let Some(route) = route {
                self.add(stored, Arc::new(route));
            }
        }

        if self.has_stale_targets && !self.borrowing.is_empty() {
            let routes = self.pricing.iter().filter_map(|uid| Some(&self.routes.get(uid)?.0));
            self.cluster_targets.store(Arc::new(ClusterTargets::among(routes)));
            self.has_stale_targets = false;
        } else if self.has_stale_targets && !services.is_empty() {
            // Calls in flight keep the old ones.
            self.cluster_targets = Arc::default();
        }
    }

    fn add(&mut self, stored: &Stored, route: Arc<Route>) {
        let hosts: Vec<Arc<str>> = if route.reference.name == API_SERVICE {
            self.view.api = Some(route.clone());
            Vec::new()
        } else if octelium_api::route::is_service(&stored.object) {
            self.view.routed.insert(route.reference.name.as_str().into(), route.clone());
            self.view.ports.add(&route);
            self.view.matches.add(&route);
            Vec::new()
        } else if is_managed(stored) {
            // The gateway answers for a managed Service itself.
            Vec::new()
        } else {
            hosts(&route, &self.view.domain)
        };
        if let Some(reason) = &route.broken {
            tracing::error!(
                service = route.reference.name,
                %reason,
                "a Service can't be served: its requests are refused"
            );
        }
        for host in &hosts {
            self.view.hosts.insert(host.clone(), route.clone());
        }
        // A broken Service may name what its team must not reach.
        let is_reached = !hosts.is_empty() || self.view.routed.get(&route.reference.name).is_some();
        if is_reached && route.balancing().may_be_checked() && route.check_served().is_ok() {
            self.view.checked.insert(route.reference.name.clone(), route.clone());
        }
        if route.services_as_tools().next().is_some() {
            self.view.with_services_as_tools.insert(route.reference.name.clone());
        }
        if let Object::Service(Service { spec: Some(spec), .. }) = &stored.object {
            let spec = long_form::expanded(spec);
            if has_identity_token(&spec) {
                self.signing.insert(stored.object.uid().to_owned());
            }
            if token_exchange::written(&spec).next().is_some() {
                self.exchanging.insert(stored.object.uid().to_owned());
            }
        }
        match (&route.llm, &route.confinement) {
            (Some(_), None) => self.has_stale_targets |= self.pricing.insert(stored.object.uid().to_owned()),
            (Some(llm), Some(confinement)) if !confinement.team().spec.lent_secrets.is_empty() => {
                llm.prices.cluster_targets.get_or_init(|| Arc::clone(&self.cluster_targets));
                self.borrowing.insert(stored.object.uid().to_owned());
            }
            _ => {}
        }
        self.routes.insert(stored.object.uid().to_owned(), (route, hosts));
    }
}

/// Whether a Service has its OpenAPI document or its pins in one of these Configs.
fn reads_any(route: &Route, configs: &HashSet<String>) -> bool {
    let Object::Service(Service { spec: Some(spec), .. }) = &route.service.stored().object else { return false };
    let document = octelium_api::openapi::block(spec).map(|block| &*block.from_config);
    document.into_iter().chain(octelium_api::mcp::pins_config(spec)).any(|name| configs.contains(name))
}

/// Whether routes are made of this kind. Changes of the others aren't even decoded.
fn is_compiled(kind: Kind) -> bool {
    matches!(kind, Kind::Service | Kind::Namespace | Kind::ClusterConfig | Kind::Policy | Kind::Config | Kind::Secret)
}

fn is_managed(stored: &Stored) -> bool {
    match &stored.object {
        Object::Service(service) => service.status.as_ref().is_some_and(|status| status.managed_service.is_some()),
        _ => false,
    }
}

/// All host names of a Service. A private one answers under `local.<domain>` alone.
fn hosts(route: &Route, domain: &str) -> Vec<Arc<str>> {
    let public = octelium_api::name::hosts(&route.reference.name, domain).public;
    let private = public.iter().map(|host| {
        let labels = host.strip_suffix(domain).unwrap_or_default();
        Arc::from(format!("{labels}local.{domain}"))
    });
    let mut hosts: Vec<Arc<str>> = private.collect();
    if route.is_public {
        // The usual name is shared with `fqdn`, which requests read anyway.
        let shared = |host: &String| if **host == *route.fqdn { route.fqdn.clone() } else { host.as_str().into() };
        hosts.extend(public.iter().map(shared));
        hosts.extend(route.hostnames.iter().cloned());
    }
    hosts
}
