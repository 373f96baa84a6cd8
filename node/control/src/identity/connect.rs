//! Connected Sessions: the call `Connect`, which opens a tunnel and lasts as long as it does.
//!
//! A tunnel ends at the node that answers the call. Its keys exist only there, in memory, and in the client. The
//! replicated state says at which node a Session is connected and what it serves (`status.connection`), which is all
//! that other nodes need to send requests there.

mod call;
mod drain;
mod options;
mod report;
mod served;
mod sweep;
mod watch;

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use ipnet::Ipv4Net;
use octelium_actors::sessions::{ConnectionId, Principal, SessionEntry, entry::LiveToken};
use octelium_api::{
    core::session::status::{self, last_connection::Reason},
    meta::DualStackNetwork,
    network,
    user::{self, ConnectRequest, ConnectionState, connect_response::Event, connection_state},
};
use octelium_consensus::spawn::boxed;
use octelium_policy::OwnedRequest;
use octelium_tunnel::{Budget, Endpoint, Host, MOVES, MTU, PrivateKey, Tunnel, WireGuard};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot, watch::Sender};
use tonic::{Request, Status, Streaming};

use self::{
    call::Call,
    options::Options,
    report::{Change, Reports},
    served::Served,
    watch::Watch,
};
use crate::{Control, Inner};

/// Events that wait for a client. Enough to replace all that it serves at once.
const EVENTS_MAX: usize = 4 * served::SERVED_MAX;

/// How a node takes tunnels.
pub struct Settings {
    /// `None` if it has no UDP port.
    pub wireguard: Option<Udp>,
    /// The memory of all tunnels' connections.
    pub budget: Arc<Budget>,
    /// The time between two messages on an idle call.
    pub heartbeat: Duration,
    /// How long requests under way have when the node stops.
    pub drain_timeout: Duration,
    /// Whether this node has calls, transfers or relayed connections, for which it waits longer.
    pub has_long_work: Box<dyn Fn() -> bool + Send + Sync>,
    /// Whether this node has heard no leader for too long to know which Sessions are valid.
    pub is_view_too_old: Box<dyn Fn() -> bool + Send + Sync>,
    /// Makes what listens inside a tunnel, for the client with this address.
    pub host: Box<dyn Fn(ConnectionId, Ipv4Addr) -> Arc<dyn Host> + Send + Sync>,
}

/// A node's WireGuard endpoint.
pub struct Udp {
    pub endpoint: Arc<Endpoint>,
    /// Where clients reach it. With an unspecified IP address, where each has reached the API.
    pub address: SocketAddr,
}

/// What the listener knows of a call of `Connect`; an extension of its request.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// The address of this node that the client has connected to.
    pub local: IpAddr,
    /// The access token of the call.
    pub token: LiveToken,
}

/// The tunnels that end at this node.
pub struct TunnelTable {
    settings: Settings,
    node: u64,
    /// Each with the client's address.
    tunnels: RwLock<HashMap<ConnectionId, (Tunnel, Ipv4Addr)>>,
    /// The part of the budget that the tunnels of each team and each User share, by their uids.
    shares: Mutex<HashMap<String, Weak<Budget>>>,
    reports: Reports,
    /// True once the node stops. Each tunnel holds a receiver.
    is_stopping: Sender<bool>,
    /// True once the node waits for no more requests.
    is_closed: Sender<bool>,
}

impl Control {
    /// Makes this node take tunnels, while the returned future runs.
    pub fn start_tunnels(&self, settings: Settings) -> (Arc<TunnelTable>, impl Future<Output = ()> + Send + use<>) {
        let (reports, writer) = Reports::new(self.inner.clone());
        let node = self.inner.store.replica.node_id();
        let table = TunnelTable {
            settings,
            node,
            tunnels: RwLock::default(),
            shares: Mutex::default(),
            reports,
            is_stopping: Sender::new(false),
            is_closed: Sender::new(false),
        };
        let table = self.inner.tunnels.get_or_init(|| Arc::new(table)).clone();
        let sweeper = sweep::run(self.inner.clone(), table.clone());
        (table, async move {
            tokio::join!(writer, sweeper);
        })
    }
}

impl TunnelTable {
    /// A tunnel that ends here, and the client's address in it.
    pub fn tunnel(&self, id: ConnectionId) -> Option<(Tunnel, Ipv4Addr)> {
        self.tunnels.read().get(&id).cloned()
    }

    /// How many tunnels end here.
    pub fn count(&self) -> usize {
        self.tunnels.read().len()
    }

    /// Takes no more tunnels, and sends each client to another node once its tunnel has drained.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Ends the tunnels that haven't drained since [`Self::stop`].
    pub fn close(&self) {
        self.is_closed.send_replace(true);
    }

    async fn closed(&self) {
        self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await.ok(); // this holds the sender
    }

    /// Resolves when all tunnels have ended after [`Self::stop`], or soon after [`Self::close`].
    pub async fn stopped(&self) {
        let overdue = async {
            self.closed().await;
            tokio::time::sleep(drain::REPORT_WITHIN).await;
        };
        tokio::select! {
            () = self.is_stopping.closed() => {}
            () = overdue => {}
        }
    }

    /// A team's Users divide their team's part.
    fn share_of(&self, principal: &Principal) -> Arc<Budget> {
        let (whole, user) = (&self.settings.budget, &principal.user().uid);
        match principal.only_team() {
            Some(team) => self.part_of(&self.part_of(whole, team.uid), user),
            None => self.part_of(whole, user),
        }
    }

    fn part_of(&self, whole: &Arc<Budget>, uid: &str) -> Arc<Budget> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(uid).and_then(Weak::upgrade) {
            return share;
        }
        if shares.len() == shares.capacity() {
            shares.retain(|_, share| share.strong_count() > 0);
        }
        let share = whole.share();
        shares.insert(uid.to_owned(), Arc::downgrade(&share));
        share
    }
}

/// Answers `Connect`. The Session is connected for all nodes before the client learns of it.
pub(crate) async fn open(
    inner: &Arc<Inner>,
    session: &SessionEntry,
    request: Request<Streaming<ConnectRequest>>,
) -> Result<Call, Status> {
    let table = inner.tunnels.get().filter(|table| !*table.is_stopping.borrow());
    let table = table.ok_or_else(|| Status::unavailable("this node starts or stops; connect again"))?;
    let (metadata, mut extensions, mut requests) = request.into_parts();
    let (Some(arrival), Some(call)) = (extensions.remove::<Arrival>(), extensions.remove::<Arc<OwnedRequest>>()) else {
        return Err(Status::unauthenticated("log in first"));
    };
    let options = Options::receive(&mut requests).await?;
    check_kind(session)?;
    if table.settings.wireguard.is_none() && !options.carries_packets {
        let text = "this node has no UDP port for WireGuard: its administrator has to set `tunnelListen`";
        return Err(Status::permission_denied(text));
    }
    // As of the call's arrival: if the client gives up on a slow call and makes another, the slow one can't displace it.
    let number = session.status().map_or(0, |status| status.total_connections).wrapping_add(1);
    let (id, store) = (ConnectionId { session: session.uid, number }, &inner.store);
    let connections = Arc::clone(&store.views.sessions.connections());
    let is_free = |address: &Ipv4Addr| !connections.has_address(*address);
    let own = session.connection.as_ref().map(|connection| connection.address);
    let address = own.or_else(|| network::client_addresses(&session.reference.uid).find(is_free));
    let address = address.ok_or_else(|| Status::resource_exhausted("no address is left for a client"))?;
    let key = PrivateKey::generate();
    let routes = store.views.routes.load_full();
    let mut served = Served::new(&options, address);
    served.follow(&routes, session);

    let now = store.now().timestamp();
    let connection = status::Connection {
        started_at: Some(now),
        last_seen_at: Some(now),
        upstreams: served.upstreams(),
        addresses: vec![v4((address, 32))],
        x25519_public_key: key.public().to_vec(),
        node_id: format!("{:016x}", table.node),
        ..options.connection()
    };
    table.reports.write(id, Change::Open(Box::new(connection))).await?;

    let wireguard = table.settings.wireguard.as_ref();
    let (services, prefix) = network::SERVICES;
    let tunnel = Tunnel::new(octelium_tunnel::Settings {
        address: network::GATEWAY,
        local: Ipv4Net::new_assert(services, prefix),
        peer: address,
        remote: address.into(),
        wireguard: wireguard.map(|udp| WireGuard {
            endpoint: udp.endpoint.clone(),
            peer_key: key.public(),
            peer_address: None,
        }),
        has_stream: options.carries_packets,
        budget: table.share_of(&session.principal),
        host: (table.settings.host)(id, address),
    });
    let state = ConnectionState {
        mtu: MTU as i32,
        x25519_key: key.as_bytes().to_vec(),
        addresses: vec![v4((address, 32))],
        gateways: vec![describe(table, arrival.local)],
        dns: Some(user::Dns { servers: vec![network::GATEWAY.to_string()] }),
        // Clients that ask for IPv6 accept this too.
        l3_mode: connection_state::L3Mode::V4.into(),
        service_options: Some(connection_state::ServiceOptions { services: served.hosted() }),
        cidr: Some(v4(network::SERVICES)),
        carries_packets: options.carries_packets,
        ..ConnectionState::default()
    };
    let (events, received) = mpsc::channel(EVENTS_MAX);
    let warnings = served.warnings(session).map(|message| Event::Message(user::connect_response::Message { message }));
    for event in [Event::State(state)].into_iter().chain(warnings) {
        events.try_send(Ok(Some(Box::new(event)))).ok(); // fewer than fit
    }
    table.tunnels.write().insert(id, (tunnel.clone(), address));
    let (withdraw, withdrawn) = oneshot::channel();
    let watch = Watch {
        inner: inner.clone(),
        table: table.clone(),
        id,
        tunnel: tunnel.clone(),
        events,
        served,
        call,
        token: arrival.token,
        is_stopping: table.is_stopping.subscribe(),
        moves: metadata.contains_key(MOVES),
        withdrawn,
    };
    #[allow(clippy::disallowed_methods, reason = "it ends with the call, and `TunnelTable::stopped` waits for it")]
    tokio::spawn(boxed(watch.run()));
    Ok(Call::new(requests, received, options.carries_packets.then_some(tunnel), withdraw))
}

/// Answers `Disconnect`, at any node. The node at which the tunnel ends sees the change and tells the client.
pub(crate) async fn disconnect(inner: &Inner, session: &SessionEntry) -> Result<(), Status> {
    check_kind(session)?;
    let Some(table) = inner.tunnels.get() else { return Ok(()) };
    table.reports.write(ConnectionId { session: session.uid, number: 0 }, Change::CloseAny(Reason::Disconnected)).await
}

/// Refuses with a code after which clients stop and show the sentence.
fn check_kind(session: &SessionEntry) -> Result<(), Status> {
    match session.kind {
        status::Type::Client => Ok(()),
        _ => Err(Status::permission_denied(
            "only a Session of type CLIENT has a tunnel: log in with a Credential whose `sessionType` is CLIENT",
        )),
    }
}

/// This node, as the client is to reach it.
fn describe(table: &TunnelTable, reached_at: IpAddr) -> user::Gateway {
    let udp = table.settings.wireguard.as_ref();
    let ip = udp.map(|udp| Some(udp.address.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(reached_at));
    user::Gateway {
        id: format!("{:016x}", table.node),
        addresses: ip.iter().map(|ip| ip.to_canonical().to_string()).collect(),
        cid_rs: vec![v4(network::SERVICES).v4],
        wireguard: udp.map(|udp| user::gateway::WireGuard {
            port: udp.address.port().into(),
            public_key: STANDARD.encode(udp.endpoint.public_key()),
            ..Default::default()
        }),
        ..user::Gateway::default()
    }
}

fn v4((address, prefix): network::Range) -> DualStackNetwork {
    DualStackNetwork { v4: format!("{address}/{prefix}"), ..DualStackNetwork::default() }
}
