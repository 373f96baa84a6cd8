//! What a client finds inside its tunnel: each Service at its address and port, and the name server.

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use octelium_actors::{router::Routes, sessions::ConnectionId, view::View};
use octelium_api::{name, network};
use octelium_proxy::exchange::TunnelPeer;
use octelium_tunnel::{Datagram, Host, Stream, Tunnel, dns};
use tokio::sync::Semaphore;

use super::{
    Inlet, Work,
    dns::{Asked, Question},
};

const NAME_SERVER: SocketAddrV4 = SocketAddrV4::new(network::GATEWAY, dns::PORT);
/// The questions of one client that are answered at once. More are dropped, and asked again.
const QUESTIONS_MAX: usize = 64;

/// A client's connection to a Service.
pub struct Private {
    /// The connection.
    pub stream: Stream,
    /// The client's address in its tunnel.
    pub address: Ipv4Addr,
    /// Whose it is, and for which Service.
    pub peer: TunnelPeer,
}

/// Listens inside one tunnel.
pub(super) struct TunnelHost {
    id: ConnectionId,
    address: Ipv4Addr,
    routes: Arc<View<Routes>>,
    inlet: Arc<Inlet>,
    questions: Arc<Semaphore>,
}

impl TunnelHost {
    pub(super) fn new(id: ConnectionId, address: Ipv4Addr, routes: Arc<View<Routes>>, inlet: Arc<Inlet>) -> Self {
        Self { id, address, routes, inlet, questions: Arc::new(Semaphore::new(QUESTIONS_MAX)) }
    }

    fn ask(&self, question: Question) {
        if let Ok(permit) = self.questions.clone().try_acquire_owned() {
            self.inlet.send(Work::Dns(Asked { question, permit }));
        }
    }
}

impl Host for TunnelHost {
    fn listens(&self, at: SocketAddrV4) -> bool {
        at == NAME_SERVER || self.routes.load().directory().route(*at.ip()).is_some_and(|route| route.port == at.port())
    }

    fn accept(&self, stream: Stream) {
        if stream.local() == NAME_SERVER {
            return self.ask(Question::Tcp(stream));
        }
        let routes = self.routes.load();
        let Some(route) = routes.directory().route(*stream.local().ip()) else { return };
        let host = name::hosts(&route.reference.name, &routes.domain).private_fqdn.into();
        let peer = TunnelPeer { connection: self.id, host };
        self.inlet.send(Work::Private(Private { stream, address: self.address, peer }));
    }

    fn receive(&self, tunnel: &Tunnel, datagram: Datagram) {
        if datagram.to == NAME_SERVER {
            self.ask(Question::Udp(tunnel.clone(), datagram));
        }
    }

    fn spoofed(&self) {
        self.inlet.spoofed.fetch_add(1, Relaxed);
    }
}
