//! One tunnel: checks what arrives, chooses the path of what leaves, and finds out whether the other side is there.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    ops::ControlFlow,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use gotatun::packet::WgKind;
use ipnet::Ipv4Net;
use parking_lot::Mutex;
use smoltcp::wire::Icmpv4Repr;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::{
    Budget, Datagram, Endpoint, PublicKey, Stream,
    endpoint::Remote,
    packet::{self, Content},
    stack::{Key, Stack},
    wireguard::{Peer, Received},
};

/// How often timers run while a connection has one, and otherwise.
const TICK_BUSY: Duration = Duration::from_millis(25);
const TICK_IDLE: Duration = Duration::from_secs(1);
/// A silent peer is asked for a sign of life after this time. That also keeps NAT mappings, which may last only 30 s.
const PROBE_AFTER: Duration = Duration::from_secs(10);
/// The time between two probes, and how long data may be unacknowledged before the first.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// A peer that owes an answer for this long isn't responsive, and UDP is taken for blocked.
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
/// A tunnel ends after this time without a packet.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long opening a connection may take. The SYN is sent four times.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Connections stop sending while this many bytes wait for the stream.
const QUEUE_BYTES: usize = 256 << 10;
/// Packets aren't taken while this many bytes wait: each may call for an answer.
const QUEUE_BYTES_MAX: usize = 4 * QUEUE_BYTES;
/// The packets of one message on the stream.
const MESSAGE_PACKETS_MAX: usize = 24;

/// What a tunnel is made of.
pub struct Settings {
    /// The address from which this side opens connections.
    pub address: Ipv4Addr,
    /// The addresses of this side. Packets to others are dropped.
    pub local: Ipv4Net,
    /// An address at which the other side answers pings.
    pub peer: Ipv4Addr,
    /// The addresses of the other side. Packets from others are dropped.
    pub remote: Ipv4Net,
    /// Set if packets may travel by UDP.
    pub wireguard: Option<WireGuard>,
    /// Whether the owner carries packets, with [`Tunnel::poll_packets`] and [`Tunnel::receive_packets`].
    pub has_stream: bool,
    /// The memory of its connections, which it may share with other tunnels.
    pub budget: Arc<Budget>,
    /// Takes what the other side sends.
    pub host: Arc<dyn Host>,
}

/// The other side of a WireGuard tunnel.
pub struct WireGuard {
    /// This side.
    pub endpoint: Arc<Endpoint>,
    /// The other side's key.
    pub peer_key: PublicKey,
    /// Where it is; `None`: wherever its last authentic datagram came from.
    pub peer_address: Option<SocketAddr>,
}

/// What listens inside a tunnel. Its methods are called on any thread and must not wait.
pub trait Host: Send + Sync {
    /// Whether a connection to this address is accepted. The tunnel is locked meanwhile.
    fn listens(&self, at: SocketAddrV4) -> bool;

    /// Takes a connection.
    fn accept(&self, stream: Stream);

    /// Takes a datagram.
    fn receive(&self, tunnel: &Tunnel, datagram: Datagram);

    /// Notes that a packet was dropped for its source address.
    fn spoofed(&self) {}
}

/// How packets travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// By WireGuard.
    Udp,
    /// On the owner's stream.
    Stream,
}

/// Why a tunnel has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum End {
    /// By [`Tunnel::close`].
    #[error("the tunnel was closed")]
    Closed,
    /// The other side was never heard.
    #[error("no packet has arrived through the tunnel")]
    Unreached,
    /// The other side isn't heard any more.
    #[error("no packet has arrived through the tunnel for {} s", SILENCE_MAX.as_secs())]
    Silent,
    /// A packet made the IP stack panic.
    #[error("the tunnel's IP stack has failed")]
    Failed,
}

/// A tunnel to one peer. Clones are handles to the same one. It works while [`Tunnel::run`] runs.
#[derive(Clone)]
pub struct Tunnel(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    address: Ipv4Addr,
    local: Ipv4Net,
    peer: Ipv4Addr,
    remote: Ipv4Net,
    has_stream: bool,
    host: Arc<dyn Host>,
    state: Mutex<State>,
    is_responsive: AtomicBool,
    /// Wakes [`Tunnel::run`].
    timer: Notify,
    pub(crate) is_draining: watch::Sender<bool>,
}

struct State {
    stack: Stack,
    peer: Option<Peer>,
    /// `None` until the other side is heard by UDP, if there is no stream.
    path: Option<Path>,
    end: Option<End>,
    now: Instant,
    /// When the other side was last heard; at first, when the tunnel began.
    heard_at: Instant,
    heard_by_udp_at: Instant,
    /// Since when it owes an answer.
    awaiting_since: Option<Instant>,
    probed_at: Instant,
    /// Whether timers run at the short interval, and whether anything has happened since they last ran.
    is_busy: bool,
    is_touched: bool,
    /// Waits in [`Tunnel::poll_packets`].
    carrier: Option<Waker>,
    /// For the host, once the lock is released.
    accepted: Vec<Key>,
    datagrams: Vec<Datagram>,
}

impl Tunnel {
    /// A tunnel that hasn't heard its peer yet.
    pub fn new(settings: Settings) -> Self {
        let Settings { address, local, peer, remote, wireguard, has_stream, budget, host } = settings;
        let now = Instant::now();
        let tunnel = Self(Arc::new_cyclic(|shared| {
            let state = State {
                stack: Stack::new(budget, now),
                peer: wireguard.map(|wireguard| Peer::new(wireguard, shared.clone())),
                path: has_stream.then_some(Path::Stream),
                end: None,
                now,
                heard_at: now,
                heard_by_udp_at: now,
                awaiting_since: None,
                probed_at: now,
                is_busy: false,
                is_touched: false,
                carrier: None,
                accepted: Vec::new(),
                datagrams: Vec::new(),
            };
            let (state, is_responsive) = (Mutex::new(state), AtomicBool::new(has_stream));
            let (timer, is_draining) = (Notify::new(), watch::Sender::new(false));
            Shared { address, local, peer, remote, has_stream, host, state, is_responsive, timer, is_draining }
        }));
        tunnel.with(|_| ());
        tunnel
    }

    /// Runs the timers until the tunnel ends.
    pub async fn run(&self) -> End {
        loop {
            match self.with(|state| state.tick(&self.0)) {
                ControlFlow::Break(end) => return end,
                ControlFlow::Continue(pause) => timeout(pause, self.0.timer.notified()).await.ok(),
            };
        }
    }

    /// Ends the tunnel and its connections, and forgets its keys.
    pub fn close(&self) {
        self.with(|state| state.end(End::Closed, &self.0));
    }

    /// Asks those who hold its streams to close them when they can, see [`Stream::draining`]. It still takes new ones.
    pub fn drain(&self) {
        self.0.is_draining.send_replace(true);
    }

    /// Whether [`Self::drain`] was called.
    pub fn is_draining(&self) -> bool {
        *self.0.is_draining.borrow()
    }

    /// Resolves when ending the tunnel would cut nothing off.
    pub async fn idle(&self) {
        while !self.with_stack(Stack::is_idle) {
            sleep(TICK_BUSY).await;
        }
    }

    /// Whether the other side was heard, and owes no answer for long.
    pub fn is_responsive(&self) -> bool {
        self.0.is_responsive.load(Relaxed)
    }

    /// How packets travel now.
    pub fn path(&self) -> Option<Path> {
        self.0.state.lock().path
    }

    /// Opens a connection to the other side.
    ///
    /// # Errors
    /// If it is refused or not answered, the tunnel has ended, or there are too many connections.
    pub async fn connect(&self, to: SocketAddrV4) -> io::Result<Stream> {
        let key = self.with(|state| match state.end {
            Some(end) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, end)),
            None => state.stack.connect(self.0.address, to).ok_or_else(|| {
                io::Error::new(io::ErrorKind::QuotaExceeded, "the tunnel has no room for another connection")
            }),
        })?;
        let stream = Stream { tunnel: self.clone(), key };
        let unanswered = |_| io::Error::new(io::ErrorKind::TimedOut, "the other side of the tunnel doesn't answer");
        timeout(CONNECT_TIMEOUT, stream.opened()).await.map_err(unanswered)??;
        Ok(stream)
    }

    /// Sends a datagram, if there is room for it.
    pub fn send(&self, datagram: &Datagram) {
        self.with_stack(|stack| {
            if stack.out().len() < QUEUE_BYTES_MAX {
                packet::write_udp(stack.out(), datagram);
            }
        });
    }

    /// The next packets for the stream, one after the other; `None` once the tunnel has ended.
    pub fn poll_packets(&self, cx: &Context<'_>) -> Poll<Option<Bytes>> {
        self.with(|state| {
            let out = state.stack.out();
            if state.end.is_some() {
                return Poll::Ready(None);
            }
            if state.path != Some(Path::Stream) || out.is_empty() {
                state.carrier = Some(cx.waker().clone());
                return Poll::Pending;
            }
            let length = packet::split(out).take(MESSAGE_PACKETS_MAX).map(<[u8]>::len).sum();
            let packets = if length == out.len() { std::mem::take(out) } else { out.split_to(length) };
            Poll::Ready(Some(packets.freeze()))
        })
    }

    /// Takes packets that came on the stream.
    pub fn receive_packets(&self, packets: &[u8]) {
        self.receive(|state| {
            // Packets that were under way when both sides changed to UDP don't change the path back.
            if state.now >= state.heard_by_udp_at + PROBE_EVERY {
                state.path = Some(Path::Stream);
            }
            state.heard(&self.0);
            packet::split(packets).for_each(|packet| state.receive(packet, &self.0));
        });
    }

    pub(crate) fn receive_messages(&self, messages: impl Iterator<Item = WgKind>, from: Remote) {
        self.receive(|state| {
            for message in messages {
                let Some(peer) = &mut state.peer else { return };
                if let Received::Authentic(packet) = peer.receive(message, from, state.now) {
                    (state.path, state.heard_by_udp_at) = (Some(Path::Udp), state.now);
                    state.heard(&self.0);
                    packet.inspect(|packet| state.receive(packet, &self.0));
                }
            }
        });
    }

    /// Handles what the other side sent. If that panics, this tunnel ends, and the thread goes on with the others.
    fn receive(&self, work: impl FnOnce(&mut State)) {
        let (accepted, datagrams) = self.with(|state| {
            if state.end.is_none() && catch_unwind(AssertUnwindSafe(|| work(state))).is_err() {
                state.end(End::Failed, &self.0);
            }
            state.touch(&self.0);
            (std::mem::take(&mut state.accepted), std::mem::take(&mut state.datagrams))
        });
        accepted.into_iter().for_each(|key| self.0.host.accept(Stream { tunnel: self.clone(), key }));
        datagrams.into_iter().for_each(|datagram| self.0.host.receive(self, datagram));
    }

    pub(crate) fn with_stack<T>(&self, work: impl FnOnce(&mut Stack) -> T) -> T {
        self.with(|state| {
            let result = work(&mut state.stack);
            if !state.stack.out().is_empty() {
                state.touch(&self.0);
            }
            result
        })
    }

    /// Does `work` under the lock, sends what follows from it, and then wakes the tasks that can go on.
    fn with<T>(&self, work: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.state.lock();
        let now = Instant::now();
        state.now = now;
        state.stack.set_time(now);
        let result = work(&mut state);
        state.flush();
        let woken = std::mem::take(&mut state.stack.woken);
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        result
    }
}

impl State {
    fn receive(&mut self, packet: &[u8], shared: &Shared) {
        let Some(packet) = packet::parse(packet) else { return };
        if !shared.remote.contains(&packet.from) {
            return shared.host.spoofed();
        }
        if !shared.local.contains(&packet.to) || self.stack.out().len() >= QUEUE_BYTES_MAX {
            return;
        }
        let key =
            |from, to| Key { local: SocketAddrV4::new(packet.to, to), remote: SocketAddrV4::new(packet.from, from) };
        match packet.content {
            Content::Tcp { from, to, opens } => {
                let key = key(from, to);
                if opens && !self.stack.contains(key) && shared.host.listens(key.local) && self.stack.listen(key) {
                    self.accepted.push(key);
                }
                self.stack.receive(key, packet.bytes);
            }
            Content::Udp { from, to, payload } => {
                let Key { local, remote } = key(from, to);
                self.datagrams.push(Datagram { from: remote, to: local, payload: payload.to_vec() });
            }
            Content::EchoRequest { ident, seq_no, data } => {
                let reply = Icmpv4Repr::EchoReply { ident, seq_no, data };
                packet::write_icmp(self.stack.out(), packet.to, packet.from, &reply);
            }
            Content::Other => {}
        }
    }

    fn heard(&mut self, shared: &Shared) {
        (self.heard_at, self.awaiting_since) = (self.now, None);
        if !shared.is_responsive.load(Relaxed) {
            shared.is_responsive.store(true, Relaxed);
        }
    }

    /// Makes the timers run at the short interval: a connection may have started one.
    fn touch(&mut self, shared: &Shared) {
        self.is_touched = true;
        if !std::mem::replace(&mut self.is_busy, true) {
            shared.timer.notify_one();
        }
    }

    /// Sends the packets that wait, or wakes the task that carries them.
    fn flush(&mut self) {
        match (self.path, &mut self.peer) {
            (Some(Path::Udp), Some(peer)) => loop {
                self.stack.resume(QUEUE_BYTES);
                if self.stack.out().is_empty() {
                    return;
                }
                peer.send(&std::mem::take(self.stack.out()));
            },
            (Some(Path::Stream), _) => {
                self.stack.resume(QUEUE_BYTES);
                if !self.stack.out().is_empty() {
                    self.stack.woken.extend(self.carrier.take());
                }
            }
            _ => {}
        }
    }

    /// Runs the timers. Returns when they are to run next, or why the tunnel has ended.
    fn tick(&mut self, shared: &Shared) -> ControlFlow<End, Duration> {
        let silence = self.now - self.heard_at;
        if silence >= SILENCE_MAX {
            self.end(if self.path.is_some() { End::Silent } else { End::Unreached }, shared);
        }
        if let Some(end) = self.end {
            return ControlFlow::Break(end);
        }
        let activity = self.stack.tick();
        self.awaiting_since = self.awaiting_since.or(Some(self.now)).filter(|_| activity.is_awaiting);
        let awaited = self.awaiting_since.map_or(Duration::ZERO, |since| self.now - since);
        if awaited >= RESPONSE_WITHIN {
            shared.is_responsive.store(false, Relaxed);
        }
        // The probe below then tells the other side, which answers the same way.
        if shared.has_stream && (awaited >= RESPONSE_WITHIN || silence >= PROBE_AFTER + RESPONSE_WITHIN) {
            self.path = Some(Path::Stream);
        }
        let is_probed = silence >= PROBE_AFTER || awaited >= PROBE_EVERY;
        if is_probed && self.path.is_some() && self.now >= self.probed_at + PROBE_EVERY {
            self.probed_at = self.now;
            let ping = Icmpv4Repr::EchoRequest { ident: 1, seq_no: 0, data: &[] };
            packet::write_icmp(self.stack.out(), shared.address, shared.peer, &ping);
        }
        let is_udp = self.path == Some(Path::Udp);
        let has_handshake = self.peer.as_mut().is_some_and(|peer| peer.tick(self.now, is_udp));
        self.is_busy = std::mem::take(&mut self.is_touched) || activity.has_timers || has_handshake;
        ControlFlow::Continue(if self.is_busy { TICK_BUSY } else { TICK_IDLE })
    }

    fn end(&mut self, end: End, shared: &Shared) {
        self.end.get_or_insert(end);
        (self.peer, self.path) = (None, None);
        self.stack.clear();
        self.stack.woken.extend(self.carrier.take());
        shared.is_responsive.store(false, Relaxed);
        shared.timer.notify_one();
    }
}
