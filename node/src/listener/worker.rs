//! One worker: a thread, its runtime, its listeners, its connections.

mod drain;
mod ports;
mod tunneled;

use std::{
    cell::{Cell, OnceCell},
    io,
    net::{IpAddr, SocketAddr},
    pin::pin,
    rc::Rc,
    sync::Arc,
    thread::JoinHandle,
    time::Duration,
};

use bytes::BytesMut;
use futures_util::FutureExt;
use octelium_actors::{Views, rate_limiter::local::LocalLimits};
use octelium_api::{Reference, manual, name};
use octelium_consensus::{SealingKey, spawn::boxed_local};
use octelium_control::Control;
use octelium_http1::{Drain, IN_FLIGHT_GRACE, Limits, Pool, PoolLimits};
use octelium_http2::ServeError;
use octelium_proxy::{
    Connection, Now, Proxy, TrustedProxy,
    decision::{configure::GeneratedConfigs, in_flight::InFlight},
    exchange::Peer,
    identity::{authenticate::TokenVerifier, view_age::ViewAge},
    inbound::{
        admission::{AdmissionError, Admitted, ConnectionPermit, Connections},
        client_address::Networks,
        downstream::{self, Downstream, Rewind, Serving},
    },
    observe::access_log::{AccessLog, FLUSH_EVERY},
    random::Random,
    shutdown::{Phase, Shutdown},
    upstream::{
        forward::{Forwarder, connect::Dialer, egress::Egress, endpoints::Endpoints, tcp},
        identity_token::IdentityTokens,
        secrets::Secrets,
        tokens::{UpstreamTokenCache, UpstreamTokens},
    },
};
use octelium_telemetry::{Recorder, Telemetry};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::{Builder, Handle, LocalOptions},
    sync::{Notify, mpsc},
    task::JoinSet,
    time::Instant,
};

use super::{
    ports::OpenPort,
    proxy_protocol,
    throttled_warning::ThrottledWarning,
    tls::{Accepted, Tls},
};
use crate::{
    config::Listen,
    endpoints::{api::Api, control::ControlEndpoints},
    tasks::Monitor,
    telemetry::{access_log::LogQueue, flush::Flush, metrics::workers::WorkerGauges},
    tunnel::{Tunnels, WorkerPart, dial},
};

/// The time between two sweeps of idle connections.
const SWEEP_EVERY: Duration = Duration::from_secs(10);
/// The time between two updates of a worker's gauges. A worker that serves nobody wakes no more often.
const GAUGES_EVERY: Duration = Duration::from_secs(1);

/// The shortest time between two checks of requests in flight against published views.
const RECHECK_EVERY: Duration = Duration::from_millis(10);

/// What all workers are made from.
#[derive(Clone)]
pub struct Parts {
    /// Published state.
    pub views: Views,
    /// The age of the views, and its limit.
    pub view_age: ViewAge,
    /// Rate limits that count in this process alone.
    pub local_limits: Arc<LocalLimits>,
    /// How long a request at the edge of a strict rate limit waits for the cluster's answer.
    pub rate_limit_wait: Duration,
    /// How long a request waits for what others have reserved of a budget.
    pub budget_wait: Duration,
    /// The records of files and batches at providers.
    pub records: octelium_actors::stored::Records,
    /// Tokens of OAuth2 servers for upstreams.
    pub upstream_tokens: Arc<UpstreamTokenCache>,
    /// What the node remembers of MCP servers.
    pub mcp: Arc<octelium_proxy::mcp::Memory>,
    /// The stored responses of translated models.
    pub conversations: Arc<octelium_proxy::llm::conversations::Conversations>,
    /// The prompts and answers that the node has recorded.
    pub content: Arc<octelium_proxy::llm::content::Store>,
    /// The pods of Kubernetes Services.
    pub kubernetes: Arc<octelium_proxy::upstream::forward::kubernetes::KubernetesServices>,
    /// Opens Secrets and token keys.
    pub sealing: Arc<SealingKey>,
    /// The control plane.
    pub control: Control,
    /// The runtime on which the control plane runs.
    pub control_runtime: Handle,
    /// The folder of the manual, unless that is turned off.
    pub manual: Option<Arc<std::path::Path>>,
    /// Where records go.
    pub log: LogQueue,
    /// Tells it to hand its records over at once.
    pub flush: Flush,
    /// The Region that records name.
    pub region: Option<Reference>,
    /// Where logs, spans and measurements go.
    pub telemetry: Arc<Telemetry>,
    /// Where each worker publishes its figures.
    pub gauges: Arc<[WorkerGauges]>,
    /// TLS settings.
    pub tls: Tls,
    /// Limits of callers' connections.
    pub limits: Limits,
    /// The same where they speak HTTP/2.
    pub http2: octelium_http2::Limits,
    /// Limits of upstream connections.
    pub pool: PoolLimits,
    /// How other hosts are reached.
    pub egress: Egress,
    /// Counts all connections.
    pub connections: Arc<Connections>,
    /// The time limit for a whole request, if there is one.
    pub request_timeout: Option<Duration>,
    /// The time limit for the TLS handshake, and before that for a PROXY header.
    pub handshake_timeout: Duration,
    /// Load balancers that may send a PROXY header.
    pub balancers: Arc<Networks>,
    /// Whether connections to the ports of Gateways begin with one.
    pub are_ports_proxied: bool,
    /// How long connections may go on after their port has closed.
    pub drain_timeout: Duration,
    /// Proxies whose `X-Forwarded-For` is believed.
    pub trusted_proxies: Arc<Networks>,
    /// The node's tunnels.
    pub tunnels: Arc<Tunnels>,
    /// Says when to drain and to close.
    pub shutdown: Arc<Shutdown>,
}

/// A listening socket.
pub struct ListenSocket {
    /// Listening, not blocking.
    pub listener: std::net::TcpListener,
    /// Connections from before a restart.
    pub accepted: Vec<std::net::TcpStream>,
    /// What is spoken there.
    pub listen: Listen,
}

/// Starts a worker. It ends once the node drains and its connections ended or ran out of time. If it ends
/// earlier, or one of its loops does, the node fails.
///
/// # Errors
/// If the thread can't be made.
pub fn start(
    index: usize,
    parts: Parts,
    sockets: Vec<ListenSocket>,
    opened: mpsc::Receiver<OpenPort>,
    tunnels: WorkerPart,
    monitor: Monitor,
) -> io::Result<JoinHandle<io::Result<()>>> {
    std::thread::Builder::new().name(format!("worker-{index}")).spawn(move || {
        monitor.essential_thread(|| {
            let mut builder = Builder::new_current_thread();
            // Blocking threads parse large JSON bodies.
            builder.enable_all().max_blocking_threads(octelium_proxy::inbound::body::THREADS_MAX).on_thread_unpark(
                || {
                    octelium_http1::clock::start_round();
                    octelium_http1::write_batch::start_round();
                },
            );
            let runtime = builder.build_local(LocalOptions::default())?;
            runtime.block_on(run(index, parts, sockets, opened, tunnels, &monitor))
        })
    })
}

async fn run(
    index: usize,
    parts: Parts,
    sockets: Vec<ListenSocket>,
    opened: mpsc::Receiver<OpenPort>,
    tunnels: WorkerPart,
    monitor: &Monitor,
) -> io::Result<()> {
    let recorder = Recorder::new(parts.telemetry.clone());
    let access_log = AccessLog::new(
        parts.log.counts(),
        parts.views.traffic.clone(),
        parts.log.sink(),
        recorder,
        parts.region.clone(),
    );
    let in_flight = Rc::new(InFlight::new(parts.views.clone(), parts.view_age.clone(), parts.shutdown.clone()));
    let pool = Pool::new(parts.pool.clone());
    let dialer = Rc::new(Dialer::new(parts.egress.clone()));
    let control = ControlEndpoints::new(parts.control.clone(), parts.control_runtime.clone(), parts.manual.clone());
    let proxy = Rc::new(Proxy {
        views: parts.views.clone(),
        view_age: parts.view_age.clone(),
        local_limits: parts.local_limits.clone(),
        rate_limit_wait: parts.rate_limit_wait,
        budget_wait: parts.budget_wait,
        records: parts.records.clone(),
        in_flight: in_flight.clone(),
        token_verifier: TokenVerifier::new(parts.sealing.clone()).with_imported_keys(parts.views.sessions.clone()),
        generated_configs: GeneratedConfigs::default(),
        forwarder: Forwarder {
            http2: octelium_http2::Pool::new(parts.pool.clone()),
            secrets: Secrets::new(parts.sealing.clone()),
            identity_tokens: IdentityTokens::new(parts.sealing.clone(), parts.control.public_url().into()),
            upstream_tokens: UpstreamTokens::new(parts.upstream_tokens.clone(), pool.clone(), dialer.clone()),
            user_tokens: control.user_tokens(parts.sealing.clone()),
            pool,
            dialer,
            tunnels: Box::new(dial::Dialer(parts.tunnels.clone())),
            sessions: parts.views.sessions.clone(),
            endpoints: Endpoints::default(),
            loads: parts.views.loads.clone(),
            kubernetes: parts.kubernetes.clone(),
            connect_timeout: parts.pool.connect_timeout,
            access_log: access_log.clone(),
        },
        access_log: access_log.clone(),
        request_timeout: parts.request_timeout,
        built_in: Box::new(control.clone()),
        public_url: parts.control.public_url().into(),
        errors_url: manual::link(&parts.control.logins().origin(), manual::ERRORS).into(),
        mcp: parts.mcp.clone(),
        conversations: parts.conversations.clone(),
        content: parts.content.clone(),
        random: Random::default(),
        id_high: uuid::Uuid::new_v4().as_u64_pair().0,
        id_low: Cell::new(0),
    });
    let server = Rc::new(Server {
        proxy,
        control,
        parts,
        drain: Drain::default(),
        open_connections: OpenConnections::default(),
        warnings: Warnings::default(),
    });

    // They share their state with the requests, so a panic may have left it broken: none is restarted.
    let (mut loops, mut acceptors) = (JoinSet::new(), JoinSet::new());
    let mut names = vec![
        ("flush", loops.spawn_local(boxed_local(flush_and_sweep(server.clone(), index)))),
        (
            "flush_now",
            loops.spawn_local(boxed_local(server.parts.flush.clone().serve(server.proxy.access_log.clone()))),
        ),
        ("shutdown", loops.spawn_local(boxed_local(in_flight.clone().follow_shutdown(index)))),
        ("views", loops.spawn_local(boxed_local(follow_views(server.parts.views.clone(), in_flight)))),
        ("fair_share", loops.spawn_local(boxed_local(octelium_http1::fair_share::run_scheduler()))),
        ("write_batch", loops.spawn_local(boxed_local(octelium_http1::write_batch::run_writer()))),
        ("tunnels", loops.spawn_local(boxed_local(tunneled::serve(server.clone(), tunnels)))),
    ];
    if index == 0 {
        names.push(("probes", loops.spawn_local(octelium_proxy::boxed::probe_endpoints(server.proxy.clone()))));
        let probing = crate::probes::serve(server.proxy.clone(), server.parts.control.clone());
        names.push(("dependencies", loops.spawn_local(boxed_local(probing))));
        names.push(("batches", loops.spawn_local(octelium_proxy::boxed::settle_batches(server.proxy.clone()))));
    }
    for socket in sockets {
        let listener = TcpListener::from_std(socket.listener)?;
        tcp::keep_alive(&listener)?;
        acceptors.spawn_local(boxed_local(accept(server.clone(), listener, socket.accepted, socket.listen)));
    }
    acceptors.spawn_local(boxed_local(ports::serve(server.clone(), opened)));
    let failed = tokio::select! {
        () = server.parts.shutdown.reached(Phase::Draining) => None,
        _ = loops.join_next() => names.iter().find(|(_, task)| task.is_finished()).map(|(name, _)| *name),
        Some(Err(_)) = acceptors.join_next() => Some("accept"),
    };
    if let Some(name) = failed {
        let reason = format!("the task `{name}` of worker {index} ended");
        monitor.fail(reason.clone());
        return Err(io::Error::other(reason));
    }
    server.drain.announce();
    while acceptors.join_next().await.is_some() {}
    tokio::select! {
        biased;
        () = drain::finished(&server) => {}
        () = server.parts.shutdown.reached(Phase::Closed) => {
            access_log.cut();
            let connections = server.open_connections.count.get();
            tracing::warn!(connections, "connections were cut: they took longer than drainTimeout");
        }
    }
    loops.abort_all();
    server.proxy.forwarder.pool.clear();
    server.proxy.forwarder.http2.clear();
    access_log.flush();
    Ok(())
}

/// Does what goes by the clock: hands records over, ends requests whose time is up, updates the gauges of the worker with
/// this `index`, and sweeps.
async fn flush_and_sweep(server: Rc<Server>, index: usize) {
    let Proxy { access_log, in_flight, forwarder, .. } = &*server.proxy;
    let (mut gauges_due, mut sweep_due) = (Instant::now(), Instant::now());
    loop {
        let now = Instant::now();
        access_log.flush();
        in_flight.tick(Now::read().unix);
        if now >= gauges_due {
            gauges_due = now + GAUGES_EVERY;
            if access_log.options().metrics {
                server.parts.gauges[index].publish(&server.proxy, &server.control.occupancy());
            }
        }
        if now >= sweep_due {
            sweep_due = now + SWEEP_EVERY;
            forwarder.pool.sweep();
            forwarder.http2.sweep();
            octelium_proxy::llm::prepared::sweep(server.parts.views.clock.unix_nanos(Now::read().unix_nanos));
            server.warnings.flush();
        }
        // The renewal of a cached response is in flight without a connection.
        let is_serving = server.open_connections.count.get() > 0 || !in_flight.is_empty();
        if is_serving || tokio::time::timeout_at(gauges_due, server.open_connections.opened.notified()).await.is_ok() {
            tokio::time::sleep(FLUSH_EVERY).await;
        }
    }
}

/// Checks the requests in flight against published views. The first of many changes is checked at once, the others
/// together.
async fn follow_views(views: Views, in_flight: Rc<InFlight>) {
    let mut published = views.follow();
    loop {
        published.changed().await;
        in_flight.recheck();
        tokio::time::sleep(RECHECK_EVERY).await;
    }
}

struct Server {
    proxy: Rc<Proxy>,
    control: ControlEndpoints,
    parts: Parts,
    drain: Drain,
    open_connections: OpenConnections,
    warnings: Warnings,
}

/// Warnings of what callers can cause as often as they like.
struct Warnings {
    cut_off: ThrottledWarning,
    unaccepted: ThrottledWarning,
    refused: [ThrottledWarning; AdmissionError::ALL.len()],
    ended: ThrottledWarning,
}

impl Default for Warnings {
    fn default() -> Self {
        Self {
            cut_off: ThrottledWarning::new("a connection was cut off"),
            unaccepted: ThrottledWarning::new("a connection can't be accepted"),
            refused: std::array::from_fn(|_| ThrottledWarning::new("a connection was refused")),
            ended: ThrottledWarning::new("an idle connection was closed to make room for a new one"),
        }
    }
}

impl Warnings {
    fn flush(&self) {
        let Self { cut_off, unaccepted, refused, ended } = self;
        [cut_off, unaccepted, ended].into_iter().chain(refused).for_each(ThrottledWarning::flush);
    }
}

impl Server {
    fn refuse(&self, address: IpAddr, why: AdmissionError) {
        self.parts.connections.refuse(why);
        self.warnings.refused[why as usize].note(Some(&address), &why.setting());
    }

    /// The address whose limits apply to a connection. A trusted proxy has none, as it connects for many callers.
    fn counted(&self, address: IpAddr) -> Option<IpAddr> {
        (!self.parts.trusted_proxies.contains(address)).then_some(address)
    }

    /// Admits a connection. At a limit, an idle one is evicted for it.
    fn admit(&self, address: Option<IpAddr>, is_tls: bool) -> Result<(ConnectionPermit, Admitted), AdmissionError> {
        let permit = self.parts.connections.permit();
        let admitted = self.note(permit.enter(address, is_tls)?);
        Ok((permit, admitted))
    }

    fn note(&self, admitted: Admitted) -> Admitted {
        if let Admitted::Replacing(limit) = admitted {
            self.warnings.ended.note(None, &limit.setting());
        }
        admitted
    }

    /// Whether a connection has found a place.
    fn has_place(&self, address: IpAddr, admitted: Result<Admitted, AdmissionError>) -> bool {
        admitted.map(|admitted| self.note(admitted)).inspect_err(|why| self.refuse(address, *why)).is_ok()
    }
}

/// Counts this worker's connections, so that draining can wait for them, and the worker can rest without them.
#[derive(Default)]
struct OpenConnections {
    count: Cell<usize>,
    opened: Notify,
    ended: Notify,
}

impl OpenConnections {
    async fn all_closed(&self) {
        while self.count.get() > 0 {
            self.ended.notified().await;
        }
    }
}

struct ConnectionGuard(Rc<Server>);

impl ConnectionGuard {
    fn new(server: &Rc<Server>) -> Self {
        server.open_connections.count.set(server.open_connections.count.get() + 1);
        server.open_connections.opened.notify_one();
        Self(server.clone())
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.open_connections.count.set(self.0.open_connections.count.get() - 1);
        self.0.open_connections.ended.notify_one();
    }
}

/// What the connections of one listener share.
struct Listening {
    is_tls: bool,
    is_proxied: bool,
    is_redirected: bool,
    /// See [`Peer::service_host`].
    service_host: Option<Rc<str>>,
    drain: Drain,
    /// Set at the port of a Gateway.
    port: Option<ports::AtPort>,
}

impl Listening {
    /// Whether the handshake may show that a connection is for the control API, which has spare places.
    fn may_be_api(&self) -> bool {
        self.is_tls && self.port.is_none()
    }
}

async fn accept(server: Rc<Server>, listener: TcpListener, accepted: Vec<std::net::TcpStream>, listen: Listen) {
    let domain = server.parts.views.routes.load().domain.clone();
    // The name with the Namespace, as the short one may belong to a Namespace instead.
    let hosts = listen.service.as_ref().map(|service| name::hosts(service, &domain).public);
    let service_host = hosts.and_then(|hosts| hosts.into_iter().next()).map(Rc::from);
    let Listen { is_tls, is_proxied, is_redirected, .. } = listen;
    let drain = Drain::new();
    let listen = Rc::new(Listening { is_tls, is_proxied, is_redirected, service_host, drain, port: None });
    serve_accepted(&server, accepted, &listen);
    accept_until_drained(&server, &listener, &listen).await;
    drain::release(&server, listener, &listen);
}

async fn accept_until_drained(server: &Rc<Server>, listener: &TcpListener, listen: &Rc<Listening>) {
    let mut drained = pin!(async {
        server.parts.shutdown.reached(Phase::Announced).await;
        listen.drain.announce();
        tokio::select! {
            () = server.parts.shutdown.reached(Phase::Draining) => {}
            () = server.parts.shutdown.backlog.follow(|| listen.drain.recycle()) => {}
        }
    });
    while !server.drain.is_announced() {
        let accepted = tokio::select! {
            biased;
            accepted = listener.accept() => accepted,
            () = &mut drained => break,
        };
        match accepted {
            Ok((stream, address)) => {
                if let Some(Admitted::Replacing(_)) = serve_or_refuse(server, stream, address, listen) {
                    // Lets the evicted connection close its descriptor before the next one is accepted.
                    tokio::task::yield_now().await;
                }
            }
            Err(error) => {
                // Out of file descriptors, most likely: others must end first.
                server.warnings.unaccepted.note(None, &error);
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

fn serve_accepted(
    server: &Rc<Server>,
    accepted: impl IntoIterator<Item = std::net::TcpStream>,
    listen: &Rc<Listening>,
) {
    for stream in accepted {
        let Ok(address) = stream.peer_addr() else { continue };
        if let Ok(stream) = stream.set_nonblocking(true).and_then(|()| TcpStream::from_std(stream)) {
            serve_or_refuse(server, stream, address, listen);
        }
    }
}

/// Serves a connection in a task of its own. If it finds no place, it is closed at once, before it costs anything.
fn serve_or_refuse(
    server: &Rc<Server>,
    stream: TcpStream,
    address: SocketAddr,
    listen: &Rc<Listening>,
) -> Option<Admitted> {
    let admitted = match listen.is_proxied {
        false => server.admit(server.counted(address.ip()), listen.may_be_api()),
        true if server.parts.balancers.contains(address.ip()) => server.admit(None, listen.may_be_api()),
        true => Err(AdmissionError::UntrustedBalancer),
    };
    let (permit, admitted) = admitted.inspect_err(|why| server.refuse(address.ip(), *why)).ok()?;
    let permit = Rc::new(permit);
    let opening = Box::pin(open(server.clone(), stream, address, listen.clone(), permit.clone()));
    let (guard, shared) = (ConnectionGuard::new(server), listen.clone());
    // All but HTTP/1.1 is boxed: a waiting connection shouldn't hold memory for what it has done or will never do.
    let serving = async move {
        let Some((handler, io, protocol)) = opening.await else { return };
        match protocol {
            Protocol::Http1 => serve_http1(&guard.0, io, &handler, &shared.drain).await,
            Protocol::Http2 => Box::pin(serve_http2(&guard.0, io, &handler, &shared.drain)).await,
            Protocol::Api { local } => Box::pin(serve_api(&guard.0, io, handler, local)).await,
        }
        drop(guard);
    };
    let task = match &listen.port {
        None => tokio::task::spawn_local(serving),
        Some(port) => tokio::task::spawn_local(port.until_cut(serving)),
    };
    permit.set_task(task.abort_handle());
    Some(admitted)
}

/// What is spoken on a connection.
enum Protocol {
    Http1,
    Http2,
    /// The control API, which the caller has reached at this address.
    Api {
        local: IpAddr,
    },
}

/// Reads what comes before the first request: a PROXY header, the TLS handshake, and what tells the protocol.
async fn open(
    server: Rc<Server>,
    stream: TcpStream,
    address: SocketAddr,
    listen: Rc<Listening>,
    permit: Rc<ConnectionPermit>,
) -> Option<(Connection, Downstream, Protocol)> {
    let server = &*server;
    if listen.drain.is_announced() && Box::pin(drain::is_left_to_next_program(server, &stream, &listen)).await {
        return None;
    }
    let handshake_timeout = server.parts.handshake_timeout;
    if (listen.is_tls || listen.is_proxied) && !has_first_byte(server, &stream, &listen.drain).await {
        return None;
    }
    let (mut io, mut ip) = (Rewind::new(stream), address.ip());
    let mut is_https = listen.is_tls;
    if listen.is_proxied {
        let reading = Box::pin(proxy_protocol::read(&mut io));
        let header = tokio::time::timeout(handshake_timeout, reading).await;
        match header.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(header) => {
                ip = header.source.map_or(ip, |source| source.ip());
                // As ingress-nginx does, for a load balancer that ends TLS.
                is_https |= header.dialled_port == Some(443)
                    && listen.port.as_ref().is_some_and(|port| port.is_ingress(server));
            }
            Err(error) => {
                tracing::debug!(%error, client = %address, "a PROXY header was refused");
                return None;
            }
        }
        if !server.has_place(ip, permit.enter(server.counted(ip), listen.may_be_api())) {
            return None;
        }
    }
    let ip = ip.to_canonical();
    let handler = Connection {
        proxy: server.proxy.clone(),
        peer: Rc::new(Peer {
            ip: ip.to_string().into(),
            is_tls: listen.is_tls,
            is_https,
            tls_name: OnceCell::new(),
            certificate: OnceCell::new(),
            tunnel: None,
            service_host: listen.service_host.clone(),
            is_redirected: listen.is_redirected,
            local_port: listen.port.as_ref().map(|port| port.number),
            port_terms: listen.port.as_ref().map_or(0, |port| port.terms.id),
        }),
        permit,
        trusted_proxy: trusted_proxy(server, ip),
    };
    if !listen.is_tls {
        let mut io = downstream::plain(io);
        let is_http2 = begins_http2(server, &mut io, &listen.drain).await?;
        return Some((handler, io, if is_http2 { Protocol::Http2 } else { Protocol::Http1 }));
    }
    let has_place = |is_api| {
        if is_api {
            handler.permit.set_control();
        }
        is_api || server.has_place(ip, handler.permit.make_regular())
    };
    let accepted = match &listen.port {
        None => Box::pin(server.parts.tls.accept(io, listen.service_host.as_deref(), has_place)).await,
        Some(port) => Box::pin(port.terms.tls.as_ref()?.accept(io, handshake_timeout)).await,
    };
    let Accepted { stream, is_api, is_http2, name, certificate } =
        accepted.inspect_err(|error| tracing::debug!(%error, client = %ip, "a TLS handshake failed")).ok()?;
    if let Some(name) = name {
        handler.peer.tls_name.set(name).ok(); // set only here
    }
    if let Some(certificate) = certificate {
        handler.peer.certificate.set(certificate).ok(); // as above
    }
    let protocol = match (is_api, is_http2) {
        (true, _) => Protocol::Api { local: stream.get_ref().0.get_ref().local_addr().ok()?.ip() },
        (false, true) => Protocol::Http2,
        (false, false) => return Some((handler, downstream::tls(stream), Protocol::Http1)),
    };
    let io = Box::pin(read_first_bytes(server, downstream::tls(stream), &listen.drain)).await?;
    Some((handler, io, protocol))
}

fn trusted_proxy(server: &Server, address: IpAddr) -> Option<TrustedProxy> {
    let trusted = &server.parts.trusted_proxies;
    trusted.contains(address).then(|| TrustedProxy { address, trusted: trusted.clone() })
}

/// Waits for the first byte of a connection. A client that has sent nothing can be closed at once when the node drains.
async fn has_first_byte(server: &Server, stream: &TcpStream, drain: &Drain) -> bool {
    let mut first = [0];
    // Peeking is needed: a socket may be reported readable without data.
    let peeking = tokio::time::timeout(server.parts.handshake_timeout, stream.peek(&mut first));
    tokio::select! {
        biased;
        peeked = peeking => matches!(peeked, Ok(Ok(1..))),
        () = drain.fired() => {
            drain.offer(stream);
            false
        }
    }
}

/// Waits for the first bytes within TLS, for HTTP/2 and the control API, where the client speaks first.
async fn read_first_bytes(server: &Server, mut io: Downstream, drain: &Drain) -> Option<Downstream> {
    let mut seen = BytesMut::new();
    // The handshake may have taken all the time since the node began to drain: the first request gets its own.
    let arrived = Instant::now() + IN_FLIGHT_GRACE;
    let drained = async {
        drain.fired().await;
        tokio::time::sleep_until(arrived).await;
    };
    let read = tokio::select! {
        biased;
        read = tokio::time::timeout(server.parts.limits.head_timeout, io.read_ahead(&mut seen)) => read.ok()?.ok()?,
        () = drained => return None,
    };
    io.rewind(seen);
    (read > 0).then_some(io)
}

/// Serves a connection without TLS, in the version of HTTP that it begins with.
async fn serve_plain(server: &Server, mut io: Downstream, handler: &Connection, drain: &Drain) {
    match begins_http2(server, &mut io, drain).await {
        None => {}
        Some(true) => serve_http2(server, io, handler, drain).await,
        Some(false) => serve_http1(server, io, handler, drain).await,
    }
}

/// Whether the caller's first bytes are HTTP/2; `None`: there are none.
async fn begins_http2(server: &Server, io: &mut Downstream, drain: &Drain) -> Option<bool> {
    let Limits { idle_timeout, head_timeout, .. } = server.parts.limits;
    let mut seen = BytesMut::new();
    let read = tokio::select! {
        biased;
        read = tokio::time::timeout(idle_timeout, io.read_ahead(&mut seen)) => read,
        () = drain.fired() => {
            drain.offer(&*io);
            return None;
        }
    };
    if read.ok()?.ok()? == 0 {
        return None;
    }
    // Half a preface that isn't completed in time is a bad request to the HTTP/1.1 engine.
    let begins = tokio::time::timeout(head_timeout, io.begins_http2(&mut seen)).await.unwrap_or(Ok(false)).ok()?;
    io.rewind(seen);
    Some(begins)
}

/// Not an `async fn`, which would keep room for its arguments.
fn serve_http1<'a>(
    server: &'a Server,
    io: Downstream,
    handler: &'a Connection,
    drain: &'a Drain,
) -> impl Future<Output = ()> {
    handler.serve_http1(io, &server.parts.limits, drain).map(|ended| {
        if let Err(error) = ended {
            tracing::debug!(%error, client = %handler.peer.ip, "a connection ended early");
        }
    })
}

async fn serve_http2(server: &Server, io: Downstream, handler: &Connection, drain: &Drain) {
    log_http2_end(server, handler.serve_http2(io, &server.parts.http2, drain), &handler.peer.ip).await;
}

async fn serve_api(server: &Server, mut io: Downstream, handler: Connection, local: IpAddr) {
    let handler = Rc::new(handler);
    let api = Api::new(handler.clone(), server.control.clone(), server.drain.clone(), local);
    let (drain, client) = (&server.drain, &handler.peer.ip);
    // Not by ALPN, which some clients of gRPC leave out.
    let Some(is_http2) = begins_http2(server, &mut io, drain).await else { return };
    // The message of an API call comes at once, so it gets no more time than other bodies.
    if is_http2 {
        let limits = &server.parts.http2;
        let limits = octelium_http2::Limits { live_idle_timeout: limits.body_idle_timeout, ..limits.clone() };
        return log_http2_end(server, Box::pin(octelium_http2::serve(io, &limits, &api, drain)), client).await;
    }
    let limits = Limits { live_idle_timeout: server.parts.limits.body_idle_timeout, ..server.parts.limits.clone() };
    if let Err(error) = Box::pin(octelium_http1::serve(io, &limits, &api, drain)).await {
        tracing::debug!(%error, %client, "a connection ended early");
    }
}

async fn log_http2_end(server: &Server, serving: Serving<'_, ServeError>, client: &str) {
    match serving.await {
        Ok(()) => {}
        Err(error @ ServeError::Flood(_)) => server.warnings.cut_off.note(Some(&client), &error),
        Err(error) => tracing::debug!(%error, %client, "a connection ended early"),
    }
}
