//! Relays between the nodes, which cut one of them off without root's rights. Each node advertises its relay.

use std::{fs, net::SocketAddr, path::PathBuf, pin::pin, sync::Arc};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    task::JoinSet,
};

use crate::ports::free;

/// The addresses of one node.
#[derive(Clone, Copy)]
pub struct Place {
    pub listener: SocketAddr,
    pub relay: SocketAddr,
}

/// The node that is cut off.
#[derive(Clone, Copy)]
struct Cut {
    listener: SocketAddr,
    process_id: u32,
}

type CutReceiver = watch::Receiver<Option<Cut>>;

pub struct Network {
    pub places: [Place; 3],
    cut: watch::Sender<Option<Cut>>,
    _relays: JoinSet<()>,
}

impl Network {
    pub async fn start() -> Self {
        let places = [(); 3].map(|()| Place { listener: free(), relay: free() });
        let mut sockets = Vec::new();
        for place in places {
            sockets.push((place.listener, UdpSocket::bind(place.relay).await.unwrap()));
        }

        let sockets = Arc::new(sockets);
        let (cut, receiver) = watch::channel(None);
        let mut relays = JoinSet::new();
        for (node, place) in places.into_iter().enumerate() {
            relays.spawn(relay_connections(TcpListener::bind(place.relay).await.unwrap(), place, receiver.clone()));
            relays.spawn(relay_datagrams(sockets.clone(), node, receiver.clone()));
        }
        Self { places, cut, _relays: relays }
    }

    /// From now on, connections to and from this node stall, and its datagrams are lost.
    pub fn cut_off(&self, node: usize, process_id: u32) {
        self.cut.send_replace(Some(Cut { listener: self.places[node].listener, process_id }));
    }

    pub fn heal(&self) {
        self.cut.send_replace(None);
    }
}

async fn relay_connections(listener: TcpListener, place: Place, cut: CutReceiver) {
    let mut connections = JoinSet::new();
    while let Ok((stream, source)) = listener.accept().await {
        connections.spawn(relay_connection(stream, source, place, cut.clone()));
    }
}

async fn relay_connection(mut outer: TcpStream, source: SocketAddr, place: Place, mut cut: CutReceiver) {
    let Ok(mut inner) = TcpStream::connect(place.listener).await else { return };
    outer.set_nodelay(true).and(inner.set_nodelay(true)).ok();
    let mut copying = pin!(copy_bidirectional(&mut outer, &mut inner));

    loop {
        let current = *cut.borrow_and_update();
        let is_stalled =
            current.is_some_and(|it| it.listener == place.listener || has_opened(it.process_id, source, place.relay));
        tokio::select! {
            _ = &mut copying, if !is_stalled => return,
            changed = cut.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

/// All nodes connect from the same address, so only the kernel knows whose a connection is.
fn has_opened(process_id: u32, source: SocketAddr, target: SocketAddr) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{process_id}/fd")).unwrap().flatten();
    let files: Vec<_> = descriptors.filter_map(|descriptor| fs::read_link(descriptor.path()).ok()).collect();

    let ends = format!(":{:04X} 0100007F:{:04X} ", source.port(), target.port());
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let inodes = table.lines().filter(|line| line.contains(&ends)).filter_map(|line| line.split_whitespace().nth(9));
    inodes.map(|inode| PathBuf::from(format!("socket:[{inode}]"))).any(|socket| files.contains(&socket))
}

/// `sockets` has each node's listener and the socket of its relay. A datagram goes on from its sender's relay, which gets the reply.
async fn relay_datagrams(sockets: Arc<Vec<(SocketAddr, UdpSocket)>>, node: usize, cut: CutReceiver) {
    let (target, socket) = &sockets[node];
    let mut datagram = vec![0; 64 << 10];
    while let Ok((length, source)) = socket.recv_from(&mut datagram).await {
        let current = *cut.borrow();
        let is_lost = current.is_some_and(|it| it.listener == source || it.listener == *target);
        let sender = sockets.iter().find(|(listener, _)| *listener == source);
        if !is_lost && let Some((_, relay)) = sender {
            relay.send_to(&datagram[..length], *target).await.ok();
        }
    }
}
