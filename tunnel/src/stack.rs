//! The TCP connections of one tunnel. Packets and the time come from outside, and packets leave through a buffer.

use std::{
    collections::VecDeque,
    io,
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::BytesMut;
use hashbrown::HashMap;
use smoltcp::{
    iface::{Config, Interface, PollResult, SocketHandle, SocketSet},
    phy::{self, Checksum, DeviceCapabilities, Medium},
    socket::tcp::{CongestionControl, RecvError, Socket, SocketBuffer, State},
    wire::HardwareAddress,
};
use tokio::{io::ReadBuf, time::Instant};

use crate::{
    budget::{Budget, Reservation},
    packet::MTU,
};

/// The connections of one tunnel.
const CONNECTIONS_MAX: usize = 1024;
/// The buffers of one tunnel's connections.
const BUFFER_BYTES_MAX: usize = 128 << 20;
/// How long a connection whose stream was dropped may take to deliver the rest.
const LINGER: Duration = Duration::from_secs(60);
/// `smoltcp` waits at least a second before it repeats a segment. Its clock runs this much faster than ours, which
/// makes that 250 ms, close to Linux's 200. Reno, unlike CUBIC, doesn't read the clock.
const CLOCK_SPEED: u32 = 4;
/// With more than this to send, only full segments leave: short ones would break up the batches of datagrams.
const BULK_BYTES: usize = 64 << 10;
/// The first port of connections that this side opens.
const EPHEMERAL_PORTS_FROM: u16 = 32_768;

/// Identifies a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) local: SocketAddrV4,
    pub(crate) remote: SocketAddrV4,
}

pub(crate) struct Stack {
    driver: Driver,
    connections: HashMap<Key, Connection>,
    /// Connections that may have more to send than there was room for.
    blocked: VecDeque<Key>,
    budgets: [Arc<Budget>; 2],
    next_port: u16,
    /// Tasks to wake once the tunnel's lock is released.
    pub(crate) woken: Vec<Waker>,
}

/// Runs sockets and collects their packets.
struct Driver {
    interface: Interface,
    started: Instant,
    now: Instant,
    out: BytesMut,
    /// No segment is sent while `out` has this many bytes.
    out_bytes_max: usize,
}

struct Connection {
    /// Holds one socket: `smoltcp` searches all sockets of a set for each packet.
    sockets: SocketSet<'static>,
    handle: SocketHandle,
    reader: Option<Waker>,
    writer: Option<Waker>,
    /// When its stream was dropped.
    dropped_at: Option<Instant>,
    is_blocked: bool,
    /// Whether it has sent its last packet.
    is_finished: bool,
    _reservation: Reservation,
}

/// What [`Stack::tick`] found.
#[derive(Default)]
pub(crate) struct Activity {
    /// A timer of some connection is running.
    pub(crate) has_timers: bool,
    /// The other side has something to acknowledge.
    pub(crate) is_awaiting: bool,
}

impl Stack {
    pub(crate) fn new(budget: Arc<Budget>, now: Instant) -> Self {
        let seed = getrandom::u64().expect("the system has random numbers");
        let mut config = Config::new(HardwareAddress::Ip);
        config.random_seed = seed;
        let mut out = BytesMut::new();
        let mut device = Device { packet: None, out: &mut out, out_bytes_max: 0 };
        let mut interface = Interface::new(config, &mut device, smoltcp::time::Instant::ZERO);
        // The tunnel has checked the addresses.
        interface.set_any_ip(true);
        Self {
            driver: Driver { interface, started: now, now, out, out_bytes_max: 0 },
            connections: HashMap::new(),
            blocked: VecDeque::new(),
            budgets: [budget, Budget::new(BUFFER_BYTES_MAX)],
            next_port: seed as u16,
            woken: Vec::new(),
        }
    }

    pub(crate) fn set_time(&mut self, now: Instant) {
        self.driver.now = now;
    }

    /// The packets to send, one after the other.
    pub(crate) fn out(&mut self) -> &mut BytesMut {
        &mut self.driver.out
    }

    /// Lets connections send until [`Self::out`] has `out_bytes_max` bytes, first those that have waited longest.
    pub(crate) fn resume(&mut self, out_bytes_max: usize) {
        self.driver.out_bytes_max = out_bytes_max;
        while self.driver.out.len() < out_bytes_max
            && let Some(key) = self.blocked.pop_front()
        {
            self.update(key, |connection, _| connection.is_blocked = false);
        }
    }

    pub(crate) fn contains(&self, key: Key) -> bool {
        self.connections.contains_key(&key)
    }

    /// Prepares for a connection whose SYN is received next; false if there is no room.
    pub(crate) fn listen(&mut self, key: Key) -> bool {
        self.add(key, |socket, _| socket.listen(key.local).is_ok())
    }

    /// Opens a connection; `None` if there is no room.
    pub(crate) fn connect(&mut self, from: Ipv4Addr, remote: SocketAddrV4) -> Option<Key> {
        // There are more ports than connections.
        let key = loop {
            self.next_port = self.next_port.wrapping_add(1) | EPHEMERAL_PORTS_FROM;
            let key = Key { local: SocketAddrV4::new(from, self.next_port), remote };
            if !self.contains(key) {
                break key;
            }
        };
        let is_added =
            self.add(key, |socket, interface| socket.connect(interface.context(), remote, key.local).is_ok());
        self.update(key, |_, _| ());
        is_added.then_some(key)
    }

    fn add(&mut self, key: Key, open: impl FnOnce(&mut Socket<'static>, &mut Interface) -> bool) -> bool {
        let reservation = Reservation::new(&self.budgets).filter(|_| self.connections.len() < CONNECTIONS_MAX);
        let Some(reservation) = reservation else { return false };
        let buffer = || SocketBuffer::new(vec![0; reservation.buffer_bytes]);
        let mut socket = Socket::new(buffer(), buffer());
        socket.set_congestion_control(CongestionControl::Reno);
        socket.set_ack_delay(Some((Duration::from_millis(10) * CLOCK_SPEED).into()));
        if !open(&mut socket, &mut self.driver.interface) {
            return false;
        }
        let mut sockets = SocketSet::new(Vec::with_capacity(1));
        let handle = sockets.add(socket);
        let connection = Connection {
            sockets,
            handle,
            reader: None,
            writer: None,
            dropped_at: None,
            is_blocked: false,
            is_finished: false,
            _reservation: reservation,
        };
        self.connections.insert(key, connection);
        true
    }

    /// Takes a TCP packet. One that belongs to no connection is answered with a reset.
    pub(crate) fn receive(&mut self, key: Key, packet: &[u8]) {
        let known = self.update(key, |connection, driver| {
            driver.receive(packet, &mut connection.sockets);
            let is_dropped = connection.dropped_at.is_some();
            let socket = connection.socket();
            // Its SYN was refused or taken back; or data has arrived that nobody will read.
            if socket.state() == State::Listen || is_dropped && socket.can_recv() {
                socket.abort();
            }
        });
        if known.is_none() {
            self.driver.receive(packet, &mut SocketSet::new(Vec::new()));
        }
    }

    /// Ready once the connection is established or refused.
    pub(crate) fn poll_open(&mut self, key: Key, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.poll(key, |connection| match connection.socket().state() {
            State::SynSent | State::SynReceived => wait(&mut connection.writer, cx),
            State::Closed => Poll::Ready(Err(io::ErrorKind::ConnectionRefused.into())),
            _ => Poll::Ready(Ok(())),
        })
    }

    pub(crate) fn poll_read(&mut self, key: Key, cx: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(key, |connection| {
            if !connection.is_readable() {
                return wait(&mut connection.reader, cx);
            }
            let socket = connection.socket();
            loop {
                let read = socket.recv(|bytes| {
                    let length = bytes.len().min(buffer.remaining());
                    buffer.put_slice(&bytes[..length]);
                    (length, ())
                });
                match read {
                    // The data wraps around the end of the socket's ring.
                    Ok(()) if buffer.remaining() > 0 && socket.can_recv() => {}
                    Ok(()) | Err(RecvError::Finished) => return Poll::Ready(Ok(())),
                    Err(RecvError::InvalidState) => return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
                }
            }
        })
    }

    pub(crate) fn poll_write(
        &mut self,
        key: Key,
        cx: &Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(key, |connection| {
            if !connection.is_writable() {
                return wait(&mut connection.writer, cx);
            }
            let mut written = 0;
            for part in parts {
                let length = connection.socket().send_slice(part).map_err(|_| io::ErrorKind::BrokenPipe)?;
                written += length;
                if length < part.len() {
                    break;
                }
            }
            Poll::Ready(Ok(written))
        })
    }

    /// Ends the sending direction.
    pub(crate) fn poll_shutdown(&mut self, key: Key, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.poll(key, |connection| {
            if connection.is_opening() {
                return wait(&mut connection.writer, cx);
            }
            connection.socket().close();
            Poll::Ready(Ok(()))
        })
    }

    pub(crate) fn abort(&mut self, key: Key) {
        self.update(key, |connection, _| connection.socket().abort());
    }

    /// Gives up a connection, as closing a socket does: what was written is still sent, and unread data causes a reset.
    pub(crate) fn release(&mut self, key: Key) {
        self.update(key, |connection, driver| {
            connection.dropped_at = Some(driver.now);
            match connection.is_opening() || connection.socket().can_recv() {
                true => connection.socket().abort(),
                false => connection.socket().close(),
            }
        });
    }

    /// Ends all connections, without a packet.
    pub(crate) fn clear(&mut self) {
        let connections = std::mem::take(&mut self.connections).into_values();
        self.woken.extend(connections.flat_map(|connection| [connection.reader, connection.writer]).flatten());
        self.blocked = VecDeque::new();
        self.driver.out = BytesMut::new();
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self) -> Activity {
        let (mut activity, mut due) = (Activity::default(), Vec::new());
        let clock = self.driver.clock();
        for (key, connection) in self.connections.iter_mut().filter(|(_, connection)| !connection.is_finished) {
            if connection.dropped_at.is_some_and(|at| self.driver.now >= at + LINGER) {
                connection.socket().abort();
            }
            let socket = connection.socket();
            activity.is_awaiting |= socket.send_queue() > 0 || socket.state() == State::SynSent;
            if let Some(at) = self.driver.interface.poll_at(clock, &connection.sockets) {
                activity.has_timers = true;
                due.extend((at <= clock).then_some(*key));
            }
        }
        for key in due {
            self.update(key, |_, _| ());
        }
        activity
    }

    fn poll<T>(&mut self, key: Key, work: impl FnOnce(&mut Connection) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let ended = || Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the tunnel has ended")));
        let polled = self.connections.get_mut(&key).map_or_else(ended, work);
        if polled.is_ready() {
            self.update(key, |_, _| ());
        }
        polled
    }

    /// Changes a connection, sends what follows from that, and notes which tasks can go on.
    fn update(&mut self, key: Key, change: impl FnOnce(&mut Connection, &mut Driver)) -> Option<()> {
        let connection = self.connections.get_mut(&key)?;
        change(connection, &mut self.driver);
        if !connection.is_finished && !connection.is_blocked {
            connection.is_blocked = !self.driver.send(connection);
            if connection.is_blocked {
                self.blocked.push_back(key);
            }
        }
        if connection.reader.is_some() && connection.is_readable() {
            self.woken.extend(connection.reader.take());
        }
        if connection.writer.is_some() && connection.is_writable() {
            self.woken.extend(connection.writer.take());
        }
        if connection.is_finished && connection.dropped_at.is_some() {
            self.connections.remove(&key);
        }
        Some(())
    }
}

fn wait<T>(waker: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    if !waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
        *waker = Some(cx.waker().clone());
    }
    Poll::Pending
}

impl Connection {
    fn socket(&mut self) -> &mut Socket<'static> {
        self.sockets.get_mut(self.handle)
    }

    fn is_opening(&mut self) -> bool {
        matches!(self.socket().state(), State::SynSent | State::SynReceived)
    }

    /// Whether a read returns data, the end or an error.
    fn is_readable(&mut self) -> bool {
        !self.is_opening() && (self.socket().can_recv() || !self.socket().may_recv())
    }

    /// Whether a write fails or finds a quarter of the buffer free. A writer isn't woken for less.
    fn is_writable(&mut self) -> bool {
        let is_opening = self.is_opening();
        let socket = self.socket();
        !is_opening && (!socket.may_send() || socket.send_queue() <= socket.send_capacity() / 4 * 3)
    }
}

impl Driver {
    fn clock(&self) -> smoltcp::time::Instant {
        smoltcp::time::Instant::ZERO + (self.now.duration_since(self.started) * CLOCK_SPEED).into()
    }

    fn receive(&mut self, packet: &[u8], sockets: &mut SocketSet<'static>) {
        let clock = self.clock();
        let mut device = Device { packet: Some(packet), out: &mut self.out, out_bytes_max: self.out_bytes_max };
        self.interface.poll_ingress_single(clock, &mut device, sockets);
    }

    /// Sends what a connection has to send; false if there may not have been room for all of it.
    fn send(&mut self, connection: &mut Connection) -> bool {
        let mut clock = self.clock();
        let socket = connection.socket();
        socket.set_nagle_enabled(socket.send_queue() > BULK_BYTES);
        // TIME-WAIT is skipped, as its end would discard data that wasn't read yet. The last ACK isn't delayed.
        if socket.state() == State::TimeWait {
            clock += smoltcp::time::Duration::from_secs(1);
        }
        let mut device = Device { packet: None, out: &mut self.out, out_bytes_max: self.out_bytes_max };
        while self.interface.poll_egress(clock, &mut device, &mut connection.sockets) != PollResult::None {}
        let has_room = self.out.len() < self.out_bytes_max;
        connection.is_finished = has_room && !connection.socket().is_open();
        has_room
    }
}

/// What `smoltcp` takes for a network card: at most one packet to receive, and the buffer of those to send.
struct Device<'a> {
    packet: Option<&'a [u8]>,
    out: &'a mut BytesMut,
    out_bytes_max: usize,
}

struct Received<'a>(&'a [u8]);
struct Sending<'a>(&'a mut BytesMut);

impl phy::Device for Device<'_> {
    type RxToken<'a>
        = Received<'a>
    where
        Self: 'a;
    type TxToken<'a>
        = Sending<'a>
    where
        Self: 'a;

    fn receive(&mut self, _: smoltcp::time::Instant) -> Option<(Received<'_>, Sending<'_>)> {
        Some((Received(self.packet.take()?), Sending(self.out)))
    }

    fn transmit(&mut self, _: smoltcp::time::Instant) -> Option<Sending<'_>> {
        (self.out.len() < self.out_bytes_max).then_some(Sending(self.out))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ip;
        capabilities.max_transmission_unit = MTU;
        capabilities.checksum.ipv4 = Checksum::Tx;
        capabilities.checksum.tcp = Checksum::Tx;
        capabilities
    }
}

impl phy::RxToken for Received<'_> {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, read: F) -> R {
        read(self.0)
    }
}

impl phy::TxToken for Sending<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, write: F) -> R {
        let start = self.0.len();
        self.0.resize(start + length, 0);
        write(&mut self.0[start..])
    }
}
