//! Lists the dependencies, and hands each to the code that uses it for real.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use octelium_actors::router::{
    Route, Routes, TokenClient, UpstreamAuth,
    guards::Guard,
    mcp::{Server, Servers},
    user_token::UserClient,
};
use octelium_actors::symptom::{Probe, Probed};
use octelium_api::{
    Kind as Resource, archive,
    config::DEFAULT,
    control::{DependencyCheck, DependencyFault},
    name,
};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{CONCURRENT_MAX, DEFAULT_INTERVAL, Id, Kind, Mode, Verdict, failure, sealing_key, warning};
use crate::{Control, Inner, cluster::archive::Destination, events::plain};

/// The limit for one probe. The KMS's commands have their own.
const TIMEOUT: Duration = Duration::from_secs(25);
/// A page begins no probe after this time, so none uses much older settings.
const PAGE_TIME: Duration = Duration::from_secs(10);
const PAGE_PROBES_MAX: usize = 500;
const PROBLEM_BYTES_MAX: usize = 700;

/// What only a worker can reach.
pub enum Upstream {
    Guard(Arc<Guard>),
    McpServer(Arc<Servers>, Arc<Server>),
    /// With what takes the result, which is more than a verdict.
    Endpoint(Probe, oneshot::Sender<Probed>),
}

/// What a worker is asked to probe.
pub struct WorkerProbe {
    pub routes: Arc<Routes>,
    pub route: Arc<Route>,
    pub upstream: Upstream,
    pub reply: oneshot::Sender<Verdict>,
}

/// Has a worker send one request to a Service's upstream. Dropping the future ends that request.
pub(crate) async fn probe_endpoint(
    inner: &Inner,
    routes: Arc<Routes>,
    route: Arc<Route>,
    probe: Probe,
) -> Option<Probed> {
    let (result, probed) = oneshot::channel();
    let (reply, _awaited) = oneshot::channel();
    let upstream = Upstream::Endpoint(probe, result);
    inner.probes.to_worker.send(WorkerProbe { routes, route, upstream, reply }).await.ok()?;
    probed.await.ok()
}

pub(super) enum Target {
    SealingKey,
    Archive(Arc<dyn Destination>),
    IdentityProvider,
    UserToken(Arc<UserClient>),
    AtWorker(Arc<Routes>, Arc<Route>, Upstream),
    /// It isn't probed, for this reason.
    Skipped(&'static str),
}

pub(super) struct Dependency {
    pub id: Id,
    /// Whether its probe is neither billed nor able to lock an account.
    pub is_free: bool,
    pub target: Target,
}

/// By [`Id::key`].
pub(super) type Dependencies = BTreeMap<String, Dependency>;

impl Dependency {
    pub fn sealing_key(inner: &Inner) -> Self {
        Self { id: Id::of_node(inner, Kind::SealingKey), is_free: true, target: Target::SealingKey }
    }

    pub fn archive(inner: &Inner, to: &Arc<dyn Destination>) -> Option<Self> {
        let state = inner.store.state();
        let settings = archive::of(&state.by_name(Resource::ClusterConfig, name::CLUSTER_CONFIG)?.object)?;
        let is_free = archive::directory(settings).is_some();
        Some(Self { id: Id::of_node(inner, Kind::Archive), is_free, target: Target::Archive(to.clone()) })
    }

    /// The full name of its Service, if it has one.
    pub fn service(&self) -> Option<&str> {
        self.id.name.split_once('/').map(|(service, _)| service)
    }

    /// Probes it, and notes the result for events.
    pub fn probe(self, control: &Control, mode: Mode) -> BoxFuture<'_, DependencyCheck> {
        Box::pin(async move {
            let Self { id, is_free, target } = self;
            let is_key = id.kind == Kind::SealingKey;
            let probing = timeout(if is_key { Duration::MAX } else { TIMEOUT }, target.probe(control, &id.name, mode));
            let verdict = probing.await.unwrap_or_else(|_| {
                Err(failure(format!("no response within {TIMEOUT:?}"), "Check that it runs, and that nodes reach it."))
            });
            let verdict =
                verdict.map_err(|fault| DependencyFault { problem: plain(&fault.problem, PROBLEM_BYTES_MAX), ..fault });

            // Only a regular probe could end the event.
            let memory = &control.inner.probes;
            if let Some(interval) = memory.interval().or(is_key.then_some(DEFAULT_INTERVAL)).filter(|_| is_free) {
                memory.failures.lock().note(&id, &verdict, mode, interval, Instant::now());
            }
            DependencyCheck { kind: id.kind.name().to_owned(), name: id.name, fault: verdict.err() }
        })
    }
}

impl Target {
    async fn probe(self, control: &Control, name: &str, mode: Mode) -> Verdict {
        let is_asked = mode == Mode::Asked;
        match self {
            Self::SealingKey => sealing_key::probe(&control.inner, mode).await,
            Self::Archive(to) => Box::pin(control.probe_archive(&*to)).await,
            Self::IdentityProvider => Box::pin(control.logins().probe_provider(name, is_asked)).await,
            Self::UserToken(client) => Box::pin(control.logins().probe_user_token(&client, is_asked)).await,
            Self::AtWorker(routes, route, upstream) => {
                let (reply, replied) = oneshot::channel();
                control.inner.probes.to_worker.send(WorkerProbe { routes, route, upstream, reply }).await.ok();
                replied.await.unwrap_or_else(|_| Err(failure("the probe was interrupted", "Try again.")))
            }
            Self::Skipped(reason) => Err(warning(format!("not probed, since {reason}"), "Try a real call.")),
        }
    }
}

/// Probes the next ones after `cursor`. Returns their results, and the next cursor, which is empty at the end.
pub(super) async fn probe_page(
    control: &Control,
    mut all: Dependencies,
    cursor: &str,
    mode: Mode,
) -> (Vec<DependencyCheck>, String) {
    let mut waiting = all.split_off(cursor);
    let deadline = Instant::now() + PAGE_TIME;
    let mut running = FuturesUnordered::new();
    let mut checks = Vec::new();

    loop {
        while running.len() < CONCURRENT_MAX
            && checks.len() + running.len() < PAGE_PROBES_MAX
            && Instant::now() < deadline
            && let Some((_, dependency)) = waiting.pop_first()
        {
            running.push(dependency.probe(control, mode));
        }
        let Some(check) = running.next().await else { break };
        checks.push(check);
    }

    checks.sort_by(|one, other| (&one.kind, &one.name).cmp(&(&other.kind, &other.name)));
    (checks, waiting.into_keys().next().unwrap_or_default())
}

/// Those that all nodes share. What is disabled or locked has none.
pub(super) fn shared(control: &Control) -> Dependencies {
    let mut all = Vec::new();
    for name in control.logins().providers_in_use() {
        let id = Id { kind: Kind::IdentityProvider, name };
        all.push(Dependency { id, is_free: true, target: Target::IdentityProvider });
    }

    let routes = control.inner.store.views.routes.load_full();
    // A broken Service may name what its team must not reach.
    for route in routes.all().filter(|route| route.check_served().is_ok()) {
        add_service(&control.inner, &routes, route, &mut all);
    }
    all.into_iter().map(|dependency| (dependency.id.key(), dependency)).collect()
}

fn add_service(inner: &Inner, routes: &Arc<Routes>, route: &Arc<Route>, all: &mut Vec<Dependency>) {
    // Configurations inherit parts, which are probed once, and may use one name for different parts.
    let mut seen = BTreeMap::<(Kind, String), Vec<String>>::new();
    let at_worker = |upstream| Target::AtWorker(routes.clone(), route.clone(), upstream);

    for config in route.configs() {
        let mut add = |kind, part: &str, settings_hash: String, is_free, target| {
            let namesakes = seen.entry((kind, part.to_owned())).or_default();
            if namesakes.contains(&settings_hash) {
                return;
            }
            let suffix = if namesakes.is_empty() { String::new() } else { format!("@{}", config.name) };
            namesakes.push(settings_hash);
            let name = format!("{}/{part}{suffix}", route.reference.name);
            all.push(Dependency { id: Id { kind, name }, is_free, target });
        };

        let of_models = config.models.iter().flat_map(|models| models.guards.iter().chain(&models.shadow_guards));
        let of_tools = config.servers.iter().flat_map(|servers| servers.guards.iter().chain(&servers.shadow_guards));
        for guard in of_models.chain(of_tools) {
            let Some(external) = &guard.external else { continue };
            let is_free = inner.probes.settings.get().is_some_and(|settings| (settings.is_guard_free)(external));
            let target = at_worker(Upstream::Guard(guard.clone()));
            add(Kind::Guard, &guard.name, external.revision.to_string(), is_free, target);
        }

        let Some(servers) = &config.servers else {
            if let Some(client) = config.user_token() {
                let part = if client.is_default { DEFAULT } else { &*config.name };
                add(Kind::UserToken, part, client.binding.clone(), true, Target::UserToken(client.clone()));
            }
            continue;
        };
        for server in servers.all.iter().filter(|server| server.service.is_none()) {
            let hash = server.id.to_string();
            if let Some(client) = server.config.user_token() {
                add(Kind::UserToken, &server.name, hash, true, Target::UserToken(client.clone()));
            } else if let Some(reason) = obstacle(server) {
                add(Kind::McpServer, &server.name, hash, false, Target::Skipped(reason));
            } else {
                let target = at_worker(Upstream::McpServer(servers.clone(), server.clone()));
                // Without a credential there is no log-in to probe, but a selector needs the server's list.
                let is_free = has_free_login(server) || route.reads.tools && server.config.auth.is_none();
                add(Kind::McpServer, &server.name, hash, is_free, target);
            }
        }
    }
}

fn obstacle(server: &Server) -> Option<&'static str> {
    if server.config.upstream.as_ref().is_some_and(|upstream| upstream.user.is_some()) {
        return Some("it runs at a connected client");
    }
    server.config.has_evals().then_some("its headers or credential depend on the caller")
}

/// A wrong password can lock its account, and the clouds bill each request.
fn has_free_login(server: &Server) -> bool {
    match server.config.auth.as_deref() {
        Some(UpstreamAuth::Bearer { .. } | UpstreamAuth::Custom { .. }) => true,
        Some(UpstreamAuth::Token(client)) => matches!(**client, TokenClient::OAuth2(_)),
        _ => false,
    }
}
