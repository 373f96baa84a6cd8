//! Start and stop order of a node, in one place.

mod quorum;

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail};
use octelium_actors::{Views, cache, membership::Facts, supervisor::Supervisor};
use octelium_api::{Kind, Object, name::DEFAULT_REGION};
use octelium_consensus::{Freshness, LeaseRequest, Options, Replica, SealingKey, State};
use octelium_control::{Control, access_log::Ring};
use octelium_proxy::{admission::Connections, body, view_age::ViewAge};
use socket2::Socket;
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
    task::JoinSet,
};

use crate::{
    admin::socket::AdminSocket,
    certificates::{self, Certificates, configured::ConfiguredCertificates},
    cluster::{self, ClusterStart, Membership, PodLinks, bootstrap},
    config::{Config, Listen},
    data_dir::{self, CA, ROOT_TOKEN, SEALING_KEY, make_directory, write},
    listener::{
        accept::{bind, listen, probe},
        tls::Tls,
        worker::{self, ListenSocket, Parts},
    },
    operator::{self, Operator},
    pod::Pod,
    served::Served,
    startup::StartupStage,
    system::{descriptors, memory, time_zones},
    telemetry::{
        access_log::{DiskReserve, Writer},
        export::Exporter,
        metrics::{self, RaftTimes, workers::WorkerGauges},
        recent::Recent,
    },
    tunnel::{self, Tunnels, Work},
};

/// A running node.
pub struct Node {
    /// Where it listens, ports filled in.
    pub addresses: Vec<Listen>,
    /// The control plane.
    pub control: Control,
    /// The root User's first token: given once, when the cluster is made.
    pub root_token: Option<String>,
    /// Whether this start made the cluster.
    pub is_new_cluster: bool,
    /// When this node last heard a leader.
    pub freshness: Freshness,
    /// The certificate that clients trust.
    pub ca_file: PathBuf,
    /// Where other nodes reach this one, if it is to have others.
    pub cluster_address: Option<String>,
    replica: Replica,
    supervisor: Supervisor,
    workers: Vec<JoinHandle<std::io::Result<()>>>,
    worker_ended: Arc<Notify>,
    tunnels: Arc<Tunnels>,
    leaving: watch::Sender<bool>,
    drain_delay: Duration,
    draining: watch::Sender<bool>,
    writer: Writer,
    exporter: Exporter,
    sweeper: tokio::task::JoinHandle<()>,
    cache_sweeper: tokio::task::JoinHandle<()>,
    freshness_keeper: tokio::task::JoinHandle<()>,
    certificates: Arc<ConfiguredCertificates>,
    renewer: tokio::task::JoinHandle<()>,
    cluster_tasks: JoinSet<()>,
    admin_socket: AdminSocket,
    served: Arc<Served>,
    pod: Option<Arc<Pod>>,
    membership: Option<Arc<Membership>>,
    /// The server of metrics and health, if there is one.
    pub metrics: Option<metrics::server::Server>,
}

/// Expiry is enforced at use; this only clears away what has expired.
const SWEEP_EVERY: Duration = Duration::from_secs(300);

/// How often there is a warning of a Credential that ends soon.
const WARN_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

async fn sweep(control: Control, membership: Option<Arc<Membership>>, replica: Replica) {
    let mut tick = tokio::time::interval(SWEEP_EVERY);
    let mut told: Option<Instant> = None;
    tick.tick().await; // the first one is immediate
    loop {
        if told.is_none_or(|told| told.elapsed() >= WARN_EVERY)
            && let Some((ending, left)) = control.root_ends_soon()
        {
            told = Some(Instant::now());
            tracing::warn!(
                credential = ending.credential,
                days = left.as_secs() / WARN_EVERY.as_secs(),
                "a Credential of the User root ends soon, and all Sessions that it made: give it a later spec.expiresAt, then a new token by \
                 `octeliumctl create credential NAME --rotate`"
            );
        }
        tick.tick().await;
        // One node does this for the cluster.
        if replica.is_leader() {
            match control.sweep().await {
                Ok(0) => {}
                Ok(removed) => tracing::info!(removed, "expired Sessions and Credentials were removed"),
                Err(error) => tracing::warn!(%error, "what has expired can't be removed now"),
            }
            // The log's clock advances with requests for leases. Without one, the time until a restart would be
            // missing, and with it the tokens that rate limits get back over time.
            if !replica.state().grants().is_empty() {
                replica.request_leases(LeaseRequest::default()).await.ok(); // repeated at the next tick
            }
            if membership.is_some()
                && let Err(error) = control.renew_gossip_keys().await
            {
                tracing::warn!(%error, "the keys of gossip can't be made anew now");
            }
        }
        if let Some(Err(error)) = membership.as_ref().map(|membership| membership.renew(&control, replica.node_id())) {
            tracing::error!(error = %format!("{error:#}"), "this node's certificate can't be made anew");
        }
    }
}

/// How often a node looks up its own name until it is found: a headless Service of Kubernetes lists only nodes that are
/// ready. Until then, only the hints of gossip are missing.
const GOSSIP_RETRY_DELAY: Duration = Duration::from_secs(3);

async fn start_gossip(
    membership: Arc<Membership>,
    control: Control,
    sources: metrics::Sources,
    supervisor: Supervisor,
) {
    let mut is_told = false;
    let arguments = loop {
        let (node, peers, sources) = (sources.replica.node_id(), sources.views.peers.clone(), sources.clone());
        match membership.gossip(&control, node, peers, move || facts(&sources)).await {
            Ok(arguments) => break arguments,
            Err(error) if !is_told => {
                let reason = format!("{error:#}");
                tracing::warn!(reason, "this node goes on without gossip until its own name is found");
                is_told = true;
            }
            Err(_) => {}
        }
        tokio::time::sleep(GOSSIP_RETRY_DELAY).await;
    };
    match supervisor.gossip(arguments).await {
        Ok(()) if is_told => tracing::info!("gossip has started"),
        Ok(()) => {}
        Err(reason) => tracing::warn!(reason, "gossip doesn't start now, and is tried again"),
    }
}

fn facts(sources: &metrics::Sources) -> Facts {
    Facts {
        is_ready: sources.unready().is_none(),
        applied: sources.replica.state().index(),
        load: sources.connections.requests_in_flight() as u64,
        members: sources.replica.known_members().into_iter().map(|member| member.address).collect(),
    }
}

/// Resolves when a pod has to start again.
async fn watch_pod(pod: Option<&Arc<Pod>>, replica: &Replica, served: &Served) -> anyhow::Error {
    match pod {
        Some(pod) => Box::pin(pod.watch(replica, served)).await,
        None => std::future::pending().await,
    }
}

fn pod_links(pod: &Arc<Pod>, served: &Arc<Served>) -> PodLinks {
    let (locating, pod, served) = (pod.clone(), pod.clone(), served.clone());
    PodLinks {
        locate: Arc::new(move |address| locating.locate(address)),
        answer: Arc::new(move |request| {
            let (pod, served) = (pod.clone(), served.clone());
            Box::pin(async move { pod.answer(&served, &request).await })
        }),
    }
}

impl Node {
    /// Starts everything, in this order; returns once requests are served.
    ///
    /// # Errors
    /// What can't be opened, bound or recovered, and what to do.
    pub async fn start(config: &Config) -> Result<Self> {
        // 1. What must be there before anything else: the operator's certificate, the directory, the key, the ports.
        let given = Arc::new(ConfiguredCertificates::read(&config.certificates, &config.domain)?);
        let operator = Operator::new(config).await?;
        let open_max = descriptors::raise();
        time_zones::prefer_newer();
        body::limit_buffers(config.buffered_bytes_max.unwrap_or_else(memory::for_bodies));
        let served = Arc::new(Served { domain: config.domain.clone(), ..Served::default() });
        let startup = served.startup.clone();
        let pod = Pod::new(config, &operator, &startup)?;
        let pod = pod.as_ref();
        let mut belongs_to_cluster = data_dir::belongs_to_cluster(&config.data_dir)?;
        make_directory(&config.data_dir)?;
        // From now on somebody on this machine can ask what the node waits for.
        let mut admin_socket = AdminSocket::open(&config.data_dir, served.clone(), pod.cloned())?;
        let metrics = match config.metrics_listen {
            None => None,
            Some(address) => {
                let server = metrics::server::Server::start(address, startup.clone()).await;
                let server = server.with_context(|| format!("metricsListen: listening on {address}"))?;
                tracing::info!(address = %server.address, "metrics and health are told");
                Some(server)
            }
        };
        if let Some(pod) = pod {
            Box::pin(pod.enter()).await?;
            startup.set(StartupStage::LOADING);
        } else if !belongs_to_cluster && bootstrap::permit(config, &startup).await? {
            // The mounted data hides the directory that the socket was in.
            drop(admin_socket);
            admin_socket = AdminSocket::open(&config.data_dir, served.clone(), pod.cloned())?;
            belongs_to_cluster = true;
        }
        let key_file = config.data_dir.join(SEALING_KEY);
        let mut entering =
            ClusterStart::begin(config, served.handlers.clone(), pod.map(|pod| pod_links(pod, &served))).await?;
        let sealing = Arc::new(match belongs_to_cluster {
            true => SealingKey::load(&key_file)?,
            false => SealingKey::load_or_create(&key_file)?,
        });
        let (addresses, mut sockets) = bind_addresses(config)?;
        let udp_sockets = tunnel::bind(config, &addresses)?;
        let reserve =
            DiskReserve { directory: config.data_dir.clone(), free_bytes_min: config.access_log_free_bytes_min };
        let writer = Writer::start(&config.access_log, reserve)
            .with_context(|| format!("accessLog: opening {}", config.access_log))?;

        // 2. The replicated state, and those who follow it.
        let prepared = tokio::task::spawn_blocking(octelium_control::prepare);
        let mut options = Options::new(config.data_dir.join("raft"));
        if let Some(entering) = &entering {
            entering.prepare(&mut options);
        }
        let replica = Replica::create(options).await?;
        let raft_times = RaftTimes::of(&replica);
        served.replica.set(replica.clone()).ok();
        startup.set(StartupStage::WAITS_FOR_MAJORITY);
        let server = entering.as_mut().map(|entering| entering.open(&replica, &sealing)).transpose()?.flatten();
        // These tasks end when the set is dropped.
        let mut cluster_tasks = JoinSet::new();
        if entering.is_some() {
            cluster_tasks.spawn(cluster::contacts::keep(replica.clone(), served.contacts.clone()));
        }
        let duplicate_node = async {
            match &entering {
                Some(entering) => entering.duplicate_node().await,
                None => std::future::pending().await,
            }
        };
        let ready = tokio::select! {
            ready = replica.ready() => ready.map_err(anyhow::Error::from),
            () = duplicate_node => Err(anyhow!(cluster::DUPLICATE_NODE)),
            restart = watch_pod(pod, &replica, &served) => Err(restart),
        };
        if let Err(error) = ready {
            if let (Some(entering), Some(octelium_consensus::Error::Reverted)) = (&entering, error.downcast_ref()) {
                entering.refuse();
            }
            replica.close().await?;
            return Err(error);
        }
        if let Err(error) = check_domain(&replica.state(), &config.domain) {
            replica.close().await?;
            return Err(error);
        }
        startup.set("it is opening its ports");
        let cache = Arc::new(cache::Store::new(config.cache_bytes_max.unwrap_or_else(memory::for_cache)));
        let views = Views { cache, ..Views::new(&config.domain) };
        let supervisor = Supervisor::start(views.clone(), &replica).await?;

        // 3. The control plane; the first start makes the cluster's identity.
        let control = Control::new(replica.clone(), views.clone(), sealing.clone(), &config.domain, &config.public_url);
        if let Some(runtime) = operator::container_runtime(config) {
            control.set_container_runtime(runtime);
        }
        let root_token = control.bootstrap(certificates::generate(&config.domain)?).await?;
        let is_new_cluster = root_token.is_some();
        let has_joined = entering.as_ref().is_some_and(ClusterStart::has_joined);
        let membership = match entering {
            Some(entering) => Some(Arc::new(entering.complete(server, &replica, &control).await?)),
            None => None,
        };
        if let Some(pod) = pod {
            Box::pin(pod.settle(&replica, &control, &mut cluster_tasks)).await?;
        }
        let ips: BTreeSet<_> =
            addresses.iter().map(|listen| listen.address.ip()).filter(|ip| !ip.is_unspecified()).collect();
        if let Err(error) = control.announce(replica.node_id(), &ips.into_iter().collect::<Vec<_>>()).await {
            tracing::warn!(%error, "this node's Gateway can't be written now");
        }
        let token_file = config.data_dir.join(ROOT_TOKEN);
        // Only the node that founded the cluster writes the token, not those that joined it. Nobody could read it
        // in a pod, where `octelium-node rescue` makes one.
        let unused = || control.unused_root_token().filter(|_| !has_joined && !token_file.exists());
        let root_token = root_token.or_else(unused).filter(|_| pod.is_none());
        if let Some(token) = &root_token {
            // Written before anybody can connect: whoever waits for the ports finds the token.
            write(&token_file, token.as_bytes(), 0o600)?;
            let file = token_file.display();
            tracing::info!(%file, "the root User's authentication token was written; move it to a safe place");
        }
        let key = control.open_key(certificates::CA_KEY).ok_or_else(|| keys_lost(&key_file))?;
        let certificate = control.open_key(certificates::CA_CERTIFICATE).ok_or_else(|| keys_lost(&key_file))?;
        let ca_file = config.data_dir.join(CA);
        write(&ca_file, &certificate, 0o644)?;
        let resolver = Certificates::open(&key, &certificate, given.clone(), views.routes.clone(), control.clone())?;
        cluster_tasks.spawn(control.clone().watch_clocks());
        cluster_tasks.spawn(certificates::secrets::follow(given.clone(), control.clone()));
        control.set_linter(given.clone());

        // 4. The workers open the sockets. Requests that need a Session are refused until a quorum has been heard.
        prepared.await?;
        let freshness = Freshness::default();
        if let Err(error) = freshness.ask(&replica).await {
            tracing::warn!(%error, "no leader is heard now; whatever needs a Session is refused until one is");
        }
        let (draining, drained) = watch::channel(false);
        let (leaving, left) = watch::channel(false);
        let (admission, pool) = descriptors::fit(config, open_max);
        let connections = Connections::new(admission);
        let view_age = ViewAge { freshness: freshness.clone(), max: config.view_age_max };
        let parts = tunnel::Parts {
            control: &control,
            views: &views,
            view_age: view_age.clone(),
            relay: membership.as_ref().map(|membership| membership.relay(replica.clone())),
            node: replica.node_id(),
            sockets: udp_sockets,
        };
        let (tunnels, of_workers) = Tunnels::start(config, parts, &mut cluster_tasks)?;
        let inlet = tunnels.inlet.clone();
        served.handlers.relayed.set(Box::new(move |relayed| inlet.send(Work::Relayed(Box::new(relayed))))).ok();
        let sources = metrics::Sources {
            tunnels: tunnels.clone(),
            replica: replica.clone(),
            views: views.clone(),
            view_age: view_age.clone(),
            connections: connections.clone(),
            totals: writer.totals(),
            telemetry: Arc::default(),
            workers: (0..config.workers).map(|_| WorkerGauges::default()).collect(),
            raft_times,
            lost_records: writer.lost(),
            certificates: given.clone(),
            leaving: left,
            is_majority_lost: Arc::default(),
        };
        let exporter = Exporter::start(config, sources.clone(), sealing.clone());
        let exporter = Box::pin(exporter).await.context("starting the exporter of telemetry")?;
        let ring = (config.recent_records_bytes_max > 0).then(|| Arc::new(Ring::new(config.recent_records_bytes_max)));
        control.set_recent_records(Recent {
            node: replica.node_id(),
            ring: ring.clone(),
            telemetry: sources.telemetry.clone(),
        });
        let parts = Parts {
            views: views.clone(),
            local_limits: Arc::default(),
            rate_limit_wait: config.rate_limit_wait,
            upstream_tokens: Arc::default(),
            view_age,
            sealing,
            control: control.clone(),
            control_runtime: Handle::current(),
            log: writer.handle(ring),
            region: replica
                .state()
                .by_name(Kind::Region, DEFAULT_REGION)
                .map(|region| region.object.reference().into()),
            telemetry: sources.telemetry.clone(),
            gauges: sources.workers.clone(),
            tls: Tls::new(Arc::new(resolver), &config.domain, config.handshake_timeout),
            limits: config.limits.clone(),
            http2: config.http2.clone(),
            pool,
            resolve: config.resolve.clone(),
            connections,
            handshake_timeout: config.handshake_timeout,
            balancers: Arc::new(config.proxy_protocol_from.clone()),
            trusted_proxies: Arc::new(config.trusted_hops.clone()),
            tunnels: tunnels.clone(),
            drain_timeout: config.drain_timeout,
            request_timeout: config.request_timeout,
        };
        // Another node may have taken the same addresses before this one listens, and have opened them since.
        for Listen { address, .. } in &addresses {
            probe(*address).with_context(|| format!("listening on {address}"))?;
        }
        let worker_ended = Arc::new(Notify::new());
        let mut workers = Vec::new();
        for (index, tunnels) in of_workers.into_iter().enumerate() {
            let sockets = sockets.remove(0).into_iter().map(BoundSocket::open);
            let sockets = sockets.collect::<std::io::Result<Vec<_>>>().context("listening")?;
            workers.push(worker::start(index, parts.clone(), sockets, tunnels, drained.clone(), worker_ended.clone())?);
        }
        if let Some(membership) = membership.clone() {
            cluster_tasks.spawn(start_gossip(membership, control.clone(), sources.clone(), supervisor.clone()));
            cluster_tasks.spawn(quorum::watch(served.clone(), sources.view_age.clone()));
        }
        if config.kubernetes.is_some() || config.container_socket.is_some() || control.has_containers() {
            cluster_tasks.spawn(operator.run(replica.clone(), control.clone()));
        }
        served.control.set(control.clone()).ok();
        served.sources.set(sources.clone()).ok();
        // Last: whoever is told that this node is ready finds its sockets open.
        if let Some(metrics) = &metrics {
            metrics.set_sources(sources);
        }
        #[allow(clippy::disallowed_methods, reason = "ended in `stop`")]
        let sweeper = tokio::spawn(sweep(control.clone(), membership.clone(), replica.clone()));
        #[allow(clippy::disallowed_methods, reason = "ended in `stop`")]
        let cache_sweeper = tokio::spawn(cache::sweep(views, freshness.clone(), config.view_age_max));
        #[allow(clippy::disallowed_methods, reason = "ended in `stop`")]
        let freshness_keeper = tokio::spawn(freshness.clone().keep(replica.clone()));
        #[allow(clippy::disallowed_methods, reason = "ended in `stop`")]
        let renewer = tokio::spawn(given.clone().watch());
        let listen = addresses.iter().map(Listen::to_string).collect::<Vec<_>>().join(",");
        tracing::info!(domain = config.domain, workers = config.workers, listen, "ready");
        Ok(Self {
            addresses,
            control,
            root_token,
            is_new_cluster,
            ca_file,
            cluster_address: membership.as_ref().map(|membership| membership.address.clone()),
            replica,
            supervisor,
            workers,
            worker_ended,
            tunnels,
            leaving,
            drain_delay: config.drain_delay,
            draining,
            writer,
            exporter,
            sweeper,
            cache_sweeper,
            freshness,
            freshness_keeper,
            certificates: given,
            renewer,
            cluster_tasks,
            admin_socket,
            served,
            pod: pod.cloned(),
            membership,
            metrics,
        })
    }

    /// Opens the access log's file anew, after somebody has moved it away, and loads certificates that were renewed.
    pub fn reopen_files(&self) {
        self.writer.reopen();
        self.certificates.reload();
    }

    /// Resolves with the reason when the node can't go on.
    pub async fn failed(&self) -> anyhow::Error {
        let reason = tokio::select! {
            reason = self.replica.failed() => reason,
            reason = self.supervisor.gave_up() => reason,
            () = self.worker_ended.notified() => "a worker thread ended".to_owned(),
            () = self.duplicate_node() => cluster::DUPLICATE_NODE.to_owned(),
            restart = watch_pod(self.pod.as_ref(), &self.replica, &self.served) => return restart,
        };
        anyhow!("the node can't go on: {reason}")
    }

    async fn duplicate_node(&self) {
        match &self.membership {
            Some(membership) => membership.duplicate_node().await,
            None => std::future::pending().await,
        }
    }

    /// Finishes what is under way, takes nothing new, and closes the log.
    ///
    /// # Errors
    /// If a worker failed or the log can't be closed.
    pub async fn stop(self) -> Result<()> {
        let has_successor = match &self.pod {
            Some(pod) => Box::pin(pod.wait_for_turn(&self.replica, &self.control)).await,
            None => self.membership.is_some(),
        };
        tracing::info!("draining");
        self.leaving.send_replace(true);
        let step_down = async {
            if has_successor {
                cluster::step_down(&self.replica).await;
            }
        };
        // Load balancers need time to learn that callers should go elsewhere.
        tokio::join!(Box::pin(step_down), tokio::time::sleep(self.drain_delay));
        self.close().await
    }

    /// The same for all nodes of this process, none of which takes over from another.
    ///
    /// # Errors
    /// Those of the first that fails.
    pub async fn stop_all(mut nodes: Vec<Self>) -> Result<()> {
        match (nodes.pop(), nodes.is_empty()) {
            (None, _) => Ok(()),
            (Some(node), true) => node.stop().await,
            (Some(node), false) => {
                nodes.push(node);
                let closing = futures_util::future::join_all(nodes.into_iter().map(|node| Box::pin(node.close())));
                closing.await.into_iter().collect()
            }
        }
    }

    async fn close(self) -> Result<()> {
        self.tunnels.stop().await;
        self.draining.send_replace(true);
        let workers = self.workers;
        let ended = tokio::task::spawn_blocking(move || workers.into_iter().map(JoinHandle::join).collect::<Vec<_>>());
        for worker in ended.await.context("waiting for the workers")? {
            worker.map_err(|_| anyhow!("a worker panicked"))??;
        }
        tokio::join!(
            self.tunnels.gateway.stopped(),
            self.writer.finish(),
            self.exporter.finish(),
            self.supervisor.release_leases()
        );
        drop(self.metrics);
        self.sweeper.abort();
        self.cache_sweeper.abort();
        self.freshness_keeper.abort();
        self.renewer.abort();
        drop(self.cluster_tasks);
        drop(self.admin_socket);
        self.supervisor.stop().await;
        drop(self.control);
        drop(self.tunnels);
        drop(self.membership);
        self.replica.close().await?;
        tracing::info!("stopped");
        Ok(())
    }
}

/// Refuses data that was made for another domain: certificates, host names and the audience of tokens depend on it.
fn check_domain(state: &State, domain: &str) -> Result<()> {
    let of_data = state.list(Kind::ClusterConfig).next().and_then(|stored| match &stored.object {
        Object::ClusterConfig(config) => config.status.as_ref().map(|status| status.domain.clone()),
        _ => None,
    });
    match of_data {
        Some(of_data) if of_data != domain => {
            bail!(
                "domain: this data directory belongs to the cluster of `{of_data}`, not `{domain}`: set that domain or another dataDir"
            )
        }
        _ => Ok(()),
    }
}

fn keys_lost(key_file: &Path) -> anyhow::Error {
    anyhow!(
        "the cluster's keys can't be opened with {}: put back the key that this data directory was made with",
        key_file.display()
    )
}

/// A worker's socket that is bound, but to which callers can't connect yet.
struct BoundSocket {
    socket: Socket,
    listen: Listen,
}

impl BoundSocket {
    fn open(self) -> std::io::Result<ListenSocket> {
        Ok(ListenSocket { listener: listen(self.socket)?, listen: self.listen })
    }
}

/// One set of sockets for each worker, all on the same addresses.
fn bind_addresses(config: &Config) -> Result<(Vec<Listen>, Vec<Vec<BoundSocket>>)> {
    let mut addresses = Vec::new();
    let mut sockets: Vec<Vec<BoundSocket>> = (0..config.workers).map(|_| Vec::new()).collect();
    for listen in &config.listen {
        let mut address: SocketAddr = listen.address;
        // Workers share a port. Another process could share it too, and would take a part of the connections.
        if address.port() != 0 {
            probe(address).map_err(|error| unavailable(address, error))?;
        }
        for of_worker in &mut sockets {
            let socket = bind(address).map_err(|error| unavailable(address, error))?;
            let taken = socket.local_addr()?.as_socket(); // port 0: the others take the one that was found
            address = taken.context("a TCP socket has an address")?;
            of_worker.push(BoundSocket { socket, listen: *listen });
        }
        addresses.push(Listen { address, ..*listen });
    }
    Ok((addresses, sockets))
}

/// Why nobody can listen there, and what helps.
fn unavailable(address: SocketAddr, error: std::io::Error) -> anyhow::Error {
    let is_privileged = error.kind() == std::io::ErrorKind::PermissionDenied && address.port() < 1024;
    let help = if is_privileged {
        ": ports below 1024 need CAP_NET_BIND_SERVICE, which `setcap cap_net_bind_service=+ep` gives the program, or \
         `AmbientCapabilities=CAP_NET_BIND_SERVICE` its unit"
    } else {
        ""
    };
    anyhow::Error::new(error).context(format!("listening on {address}{help}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_may_not_have_a_port_is_told_what_helps() {
        let denied = |port| {
            let error = std::io::Error::from(std::io::ErrorKind::PermissionDenied);
            format!("{:#}", unavailable(([0, 0, 0, 0], port).into(), error))
        };
        assert!(denied(443).starts_with("listening on 0.0.0.0:443: ports below 1024 need CAP_NET_BIND_SERVICE"));
        assert_eq!(denied(8443), "listening on 0.0.0.0:8443: permission denied");
    }
}
