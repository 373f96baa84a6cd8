//! The node's side of tunnels: its UDP port, and the ways between tunnels and workers.
//!
//! There is no thread for tunnels. Each worker receives on a UDP socket of its own, and whatever arrives for a worker, a
//! connection or a question, is handed to one of them in turn.

pub mod dial;
pub mod dns;
pub mod host;
mod socket;

use std::{
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result};
use octelium_actors::Views;
use octelium_control::{
    Control,
    connect::{self, TunnelTable, Udp},
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_proxy::{identity::view_age::ViewAge, shutdown::Shutdown};
use octelium_tunnel::{Budget, Endpoint, PrivateKey};
use tokio::sync::{mpsc, watch};

pub use self::socket::bind;
use self::{dns::Dns, host::TunnelHost};
use crate::{
    cluster::relay::{self, Relay},
    config::Config,
    tasks::Tasks,
};

/// The longest time between two messages on an idle `Connect`. Some networks cut a connection after 30 s without one.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// What may wait for one worker. More is refused.
const WORK_MAX: usize = 4096;

/// What arrives for a worker.
pub enum Work {
    /// A client's connection to a Service.
    Private(host::Private),
    /// A client's question, or its connection to the name server.
    Dns(dns::Asked),
    /// Another node's connection to a client.
    Relayed(Box<relay::Relayed>),
}

/// What all tunnels and workers of the node share.
pub struct Tunnels {
    /// The tunnels that end here.
    pub table: Arc<TunnelTable>,
    /// The way to those that end at other nodes; `None` on a node that stays alone.
    pub relay: Option<Relay>,
    /// `None` without a UDP port.
    pub endpoint: Option<Arc<Endpoint>>,
    /// The memory of their connections.
    pub budget: Arc<Budget>,
    /// The way to the workers.
    pub inlet: Arc<Inlet>,
    /// The name server.
    pub dns: Dns,
    /// This node.
    pub node: u64,
    is_stopping: watch::Sender<bool>,
}

/// Hands work to the workers.
pub struct Inlet {
    workers: Vec<mpsc::Sender<Work>>,
    next: AtomicUsize,
    /// Packets that were dropped for their source address.
    pub spoofed: AtomicU64,
}

/// One worker's part.
pub struct WorkerPart {
    /// Its share of the UDP port.
    pub socket: Option<UdpSocket>,
    /// What it is handed.
    pub work: mpsc::Receiver<Work>,
    /// Turns true when the node stops. The worker drops it once it is bound to stay until the tunnels have drained.
    pub is_stopping: watch::Receiver<bool>,
}

impl Inlet {
    /// Hands work to the next worker. If that is overloaded or gone, the work is dropped, which resets its connection.
    pub fn send(&self, work: Work) {
        self.workers[self.next.fetch_add(1, Relaxed) % self.workers.len()].try_send(work).ok();
    }
}

/// What [`Tunnels::start`] needs of the node.
pub struct Parts<'a> {
    /// The control plane.
    pub control: &'a Control,
    /// The published views.
    pub views: &'a Views,
    /// Their age.
    pub view_age: ViewAge,
    /// See [`Tunnels::relay`].
    pub relay: Option<Relay>,
    /// This node.
    pub node: u64,
    /// One for each worker, or none.
    pub sockets: Vec<UdpSocket>,
    /// Knows whether the node waits for long work.
    pub shutdown: Arc<Shutdown>,
}

impl Tunnels {
    /// Makes the node take tunnels for as long as `tasks` run.
    ///
    /// # Errors
    /// If the UDP socket can't be set up.
    pub fn start(config: &Config, parts: Parts<'_>, tasks: &mut Tasks) -> Result<(Arc<Self>, Vec<WorkerPart>)> {
        let Parts { control, views, view_age, relay, node, sockets, shutdown } = parts;
        if let Some(socket) = sockets.first() {
            crate::system::handover::note("tunnelListen", socket.local_addr()?);
        }
        let wireguard = sockets.first().map(|socket| udp(socket, config.tunnel.address)).transpose();
        let wireguard = wireguard.context("tunnelListen: setting up the UDP socket")?;
        let endpoint = wireguard.as_ref().map(|udp| udp.endpoint.clone());
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..config.workers).map(|_| mpsc::channel(WORK_MAX)).unzip();
        let inlet = Arc::new(Inlet { workers: senders, next: AtomicUsize::new(0), spoofed: AtomicU64::new(0) });
        let budget = Budget::new(config.tunnel.buffer_bytes_max.unwrap_or(octelium_http::memory::TUNNELS.bytes()));
        let (table, running) = control.start_tunnels(connect::Settings {
            wireguard,
            budget: budget.clone(),
            // A call on which nothing is sent for `bodyIdleTimeout` is cut.
            heartbeat: HEARTBEAT.min(config.limits.body_idle_timeout / 2),
            drain_timeout: config.drain_timeout,
            has_long_work: Box::new(move || shutdown.has_long_work()),
            is_view_too_old: Box::new(move || view_age.is_too_old()),
            host: Box::new({
                let (inlet, routes) = (inlet.clone(), views.routes.clone());
                move |id, address| Arc::new(TunnelHost::new(id, address, routes.clone(), inlet.clone()))
            }),
        });
        // It owns the queue of reports that all tunnels write to.
        tasks.essential("tunnels", running);
        let dns = Dns::new(views.routes.clone(), config.tunnel.resolvers.clone());
        let mut sockets = sockets.into_iter();
        let is_stopping = watch::Sender::new(false);
        let part = |work| WorkerPart { socket: sockets.next(), work, is_stopping: is_stopping.subscribe() };
        let of_workers = receivers.into_iter().map(part).collect();
        Ok((Arc::new(Self { table, relay, endpoint, budget, inlet, dns, node, is_stopping }), of_workers))
    }

    /// Begins to drain the tunnels. Afterwards the workers may be told to drain too.
    pub async fn stop(&self) {
        self.table.stop();
        self.is_stopping.send_replace(true);
        self.is_stopping.closed().await;
    }

    pub(crate) fn occupancy(&self) -> [Occupancy; 3] {
        let free = self.inlet.workers.iter().map(mpsc::Sender::capacity).min().unwrap_or(WORK_MAX);
        [
            Occupancy::new("tunnel_buffer_bytes", WhenFull::Refuse, self.budget.used(), self.budget.bytes_max()),
            Occupancy::from_free("tunnel_queue", WhenFull::Refuse, free, WORK_MAX),
            self.dns.occupancy(),
        ]
    }
}

/// The endpoint has a new key at each start: clients get it with each `Connect`.
fn udp(socket: &UdpSocket, given: Option<SocketAddr>) -> std::io::Result<Udp> {
    let bound = socket.local_addr()?;
    let mut address = given.unwrap_or(bound);
    if address.port() == 0 {
        address.set_port(bound.port());
    }
    Ok(Udp { endpoint: Endpoint::new(PrivateKey::generate(), socket)?, address })
}
