//! A WireGuard endpoint: one key and one UDP port for any number of tunnels.

use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr, UdpSocket},
    sync::{Arc, Weak},
    time::Duration,
};

use gotatun::{
    noise::{TunnResult, handshake::parse_handshake_anon, index_table::IndexTable, rate_limiter::RateLimiter},
    packet::{Packet, WgKind},
    x25519,
};
use hashbrown::HashMap;
use parking_lot::RwLock;
use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::SockRef;
use tokio::{io::Interest, time::Instant};

use crate::{PrivateKey, PublicKey, Tunnel, tunnel::Shared};

/// Handshakes that one socket handles in a second, in all and from one address. Each costs several scalar multiplications.
const HANDSHAKES_MAX: u32 = 2_000;
const HANDSHAKES_PER_ADDRESS_MAX: u32 = 500;
/// Beyond this many, senders must first prove that they receive at their address (WireGuard's cookies).
const HANDSHAKES_UNPROVEN_MAX: u32 = 500;
/// The size that is asked for the socket's buffers. The system may grant less.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// Messages that one system call receives. The kernel may join many datagrams of a sender in each.
const MESSAGES: usize = 8;
const MESSAGE_BYTES: usize = 64 << 10;

/// Message types and their lengths (WireGuard paper, section 5.4).
const INITIATION: (u8, usize) = (1, 148);
const RESPONSE: (u8, usize) = (2, 92);
const COOKIE: (u8, usize) = (3, 64);
const DATA: (u8, usize) = (4, 32);

/// One key and one UDP port.
pub struct Endpoint {
    pub(crate) key: PrivateKey,
    public_key: x25519::PublicKey,
    /// Verify that a sender knows the key; the second also asks for a cookie.
    pub(crate) limiter: Arc<RateLimiter>,
    limiter_under_load: RateLimiter,
    pub(crate) index_table: IndexTable,
    /// For sending.
    socket: UdpSocket,
    state: UdpSocketState,
    pub(crate) peers: RwLock<Peers>,
}

#[derive(Default)]
pub(crate) struct Peers {
    pub(crate) by_key: HashMap<PublicKey, Weak<Shared>>,
    /// By the index of a session or a handshake, which the other side repeats in its messages.
    pub(crate) by_index: HashMap<u32, Weak<Shared>>,
}

/// Where the other side is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) address: SocketAddr,
    /// The address of this machine that it sends to. A NAT lets only answers from there through.
    pub(crate) local: Option<IpAddr>,
}

impl Endpoint {
    /// An endpoint that sends from `socket`. It receives while [`Self::receive`] runs.
    ///
    /// # Errors
    /// If the socket can't be set up.
    pub fn new(key: PrivateKey, socket: &UdpSocket) -> io::Result<Arc<Self>> {
        let public_key = key.public().into();
        Ok(Arc::new(Self {
            key,
            public_key,
            limiter: Arc::new(RateLimiter::new(&public_key, u64::MAX)),
            limiter_under_load: RateLimiter::new(&public_key, 0),
            index_table: IndexTable::from_os_rng(),
            state: prepare(socket)?,
            socket: socket.try_clone()?,
            peers: RwLock::default(),
        }))
    }

    /// The key by which others know it.
    pub fn public_key(&self) -> PublicKey {
        self.public_key.to_bytes()
    }

    /// Receives datagrams for all tunnels. Several threads may do so, each on a socket of its own that shares the port.
    ///
    /// # Errors
    /// If the socket can't be used. Otherwise this never returns.
    pub async fn receive(&self, socket: UdpSocket) -> io::Result<()> {
        let state = prepare(&socket)?;
        let socket = tokio::net::UdpSocket::from_std(socket)?;
        // A node without clients holds no buffers.
        socket.readable().await?;
        let mut memory = vec![0; MESSAGES * MESSAGE_BYTES];
        let mut metas = [RecvMeta::default(); MESSAGES];
        let mut handshakes = HandshakeCount::new();
        loop {
            socket.readable().await?;
            let mut buffers: Vec<_> = memory.chunks_mut(MESSAGE_BYTES).map(IoSliceMut::new).collect();
            let mut count = 0;
            let received = socket.try_io(Interest::READABLE, || {
                count = state.recv((&socket).into(), &mut buffers, &mut metas)?;
                // The socket is empty. Saying so saves the call that would find that out.
                let is_empty = count < MESSAGES.min(quinn_udp::BATCH_SIZE);
                if is_empty { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            for (buffer, meta) in buffers.iter().zip(&metas).take(count) {
                let from = Remote { address: meta.addr, local: meta.dst_ip };
                self.dispatch(buffer[..meta.len].chunks(meta.stride.max(1)), from, &mut handshakes);
            }
            // Other errors concern one datagram. Other tasks get their turn, however many datagrams there are.
            if !received.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Hands the datagrams of one sender to their tunnels. Those that follow each other in a session go together.
    fn dispatch<'a>(&self, datagrams: impl Iterator<Item = &'a [u8]>, from: Remote, handshakes: &mut HandshakeCount) {
        let mut datagrams = datagrams.peekable();
        while let Some(first) = datagrams.next() {
            let (&[kind, 0, 0, 0, a, b, c, d, ..], length) = (first, first.len()) else { continue };
            if kind == DATA.0 && length >= DATA.1 || (kind, length) == COOKIE {
                let Some(tunnel) = self.by_index(u32::from_le_bytes([a, b, c, d])) else { continue };
                let is_alike = |next: &&[u8]| kind == DATA.0 && next.len() >= DATA.1 && next[..8] == first[..8];
                let all = std::iter::once(first).chain(std::iter::from_fn(|| datagrams.next_if(is_alike)));
                tunnel
                    .receive_messages(all.filter_map(|datagram| Packet::copy_from(datagram).try_into_wg().ok()), from);
            } else if [INITIATION, RESPONSE].contains(&(kind, length)) {
                self.handshake(first, from, handshakes);
            }
        }
    }

    fn handshake(&self, datagram: &[u8], from: Remote, handled: &mut HandshakeCount) {
        if handled.since.elapsed() >= Duration::from_secs(1) {
            *handled = HandshakeCount::new();
            self.limiter.try_reset_count();
            self.limiter_under_load.try_reset_count();
        }
        let of_address = handled.by_address.get(&from.address.ip()).copied().unwrap_or_default();
        if handled.total >= HANDSHAKES_MAX || of_address >= HANDSHAKES_PER_ADDRESS_MAX {
            return;
        }
        let limiter = if handled.total < HANDSHAKES_UNPROVEN_MAX { &*self.limiter } else { &self.limiter_under_load };
        let message = match limiter.verify_packet(from.address, Packet::copy_from(datagram)) {
            Ok(message) => message,
            Err(TunnResult::WriteToNetwork(cookie)) => return self.send(&Packet::from(cookie), None, from),
            Err(_) => return,
        };
        handled.total += 1;
        handled.by_address.insert(from.address.ip(), of_address + 1);
        let tunnel = match &message {
            WgKind::HandshakeInit(initiation) => parse_handshake_anon(&self.key.0, &self.public_key, initiation)
                .ok()
                .and_then(|half| self.peers.read().by_key.get(&half.peer_static_public)?.upgrade().map(Tunnel)),
            WgKind::HandshakeResp(response) => self.by_index(response.receiver_idx.get()),
            WgKind::CookieReply(_) | WgKind::Data(_) => None,
        };
        if let Some(tunnel) = tunnel {
            tunnel.receive_messages(std::iter::once(message), from);
        }
    }

    fn by_index(&self, index: u32) -> Option<Tunnel> {
        self.peers.read().by_index.get(&index)?.upgrade().map(Tunnel)
    }

    /// How many datagrams one call of [`Self::send`] can take.
    pub(crate) fn segments_max(&self) -> usize {
        self.state.max_gso_segments()
    }

    /// Sends a datagram, or several of `segment_size` of which the last may be shorter. What can't be sent is lost, as
    /// anywhere on its way.
    pub(crate) fn send(&self, contents: &[u8], segment_size: Option<usize>, to: Remote) {
        let send = |contents, segment_size| {
            let transmit = Transmit { destination: to.address, ecn: None, contents, segment_size, src_ip: to.local };
            self.state.try_send((&self.socket).into(), &transmit)
        };
        let is_refused = send(contents, segment_size).is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock);
        // Linux fragments single datagrams, but refuses a batch whose datagrams exceed the route's MTU.
        if is_refused && let Some(size) = segment_size.filter(|size| contents.len() > *size) {
            contents.chunks(size).try_for_each(|datagram| send(datagram, None)).ok();
        }
    }
}

/// Makes a socket non-blocking, and turns on what the system offers for batches.
fn prepare(socket: &UdpSocket) -> io::Result<UdpSocketState> {
    // Smaller buffers cost speed, nothing else.
    SockRef::from(socket).set_recv_buffer_size(SOCKET_BUFFER_BYTES).ok();
    SockRef::from(socket).set_send_buffer_size(SOCKET_BUFFER_BYTES).ok();
    let state = UdpSocketState::new(socket.into())?;
    // That has forbidden fragmentation, for QUIC's sake. The tunnel's MTU is fixed, and must pass a narrower path too,
    // such as another VPN.
    octelium_platform::allow_fragments(socket);
    Ok(state)
}

/// The handshakes of the current second.
struct HandshakeCount {
    since: Instant,
    total: u32,
    by_address: HashMap<IpAddr, u32>,
}

impl HandshakeCount {
    fn new() -> Self {
        Self { since: Instant::now(), total: 0, by_address: HashMap::new() }
    }
}
