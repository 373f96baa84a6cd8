//! The TCP connections of one tunnel. Packets and the time come from outside, and packets leave through a buffer.

mod driver;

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
use smoltcp::socket::tcp::{RecvError, Socket, State};
use tokio::{io::ReadBuf, time::Instant};

use self::driver::{Driver, Tcp};
use crate::budget::{Budget, Reservation};

/// The connections of one tunnel.
const CONNECTIONS_MAX: usize = 1024;
/// Those of one Service. The rest is left to the others.
const SERVICE_CONNECTIONS_MAX: usize = CONNECTIONS_MAX / 8 * 7;
/// The buffers of one tunnel's connections.
const BUFFER_BYTES_MAX: usize = 128 << 20;
/// How long a connection whose stream was dropped may take to deliver the rest.
const LINGER: Duration = Duration::from_secs(60);
/// How long a connection from the other side may take to be established.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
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
    budget: Arc<Budget>,
    next_port: u16,
    /// Tasks to wake once the tunnel's lock is released.
    pub(crate) woken: Vec<Waker>,
}

struct Connection {
    tcp: Tcp,
    reader: Option<Waker>,
    writer: Option<Waker>,
    created_at: Instant,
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
        Self {
            driver: Driver::new(seed, now),
            connections: HashMap::new(),
            blocked: VecDeque::new(),
            budget: budget.part(BUFFER_BYTES_MAX),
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

    /// Prepares for a connection whose SYN is received next; false if there is no room. Such connections leave a part of
    /// the budgets to those that this side opens: clients that call can't keep others from serving.
    pub(crate) fn listen(&mut self, key: Key) -> bool {
        self.budget.has_spare() && self.add(key, key.local, |tcp, _| tcp.socket().listen(key.local).is_ok())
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
        let is_added = self.add(key, remote, |tcp, driver| driver.connect(tcp, key));
        self.update(key, |_, _| ());
        is_added.then_some(key)
    }

    /// Whether there is a place for one more connection to the Service that listens at this address, on either side.
    fn has_place(&self, service: SocketAddrV4) -> bool {
        let own = self.connections.keys().filter(|key| key.local == service || key.remote == service);
        match self.connections.len() {
            ..SERVICE_CONNECTIONS_MAX => true,
            CONNECTIONS_MAX.. => false,
            _ => own.count() < SERVICE_CONNECTIONS_MAX,
        }
    }

    fn add(&mut self, key: Key, service: SocketAddrV4, open: impl FnOnce(&mut Tcp, &mut Driver) -> bool) -> bool {
        let reservation = Reservation::new(&self.budget).filter(|_| self.has_place(service));
        let Some(reservation) = reservation else { return false };
        let mut tcp = Tcp::new(reservation.buffer_bytes);
        if !open(&mut tcp, &mut self.driver) {
            return false;
        }
        let connection = Connection {
            tcp,
            created_at: self.driver.now,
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
            driver.receive(&mut connection.tcp, packet);
            let is_dropped = connection.dropped_at.is_some();
            let socket = connection.socket();
            // Its SYN was refused or taken back; or data has arrived that nobody will read.
            if socket.state() == State::Listen || is_dropped && socket.can_recv() {
                socket.abort();
            }
        });
        if known.is_none() {
            self.driver.refuse(packet);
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

    /// Whether all streams were dropped, and the other side has all that they wrote.
    pub(crate) fn is_idle(&mut self) -> bool {
        let mut connections = self.connections.values_mut();
        connections.all(|connection| connection.dropped_at.is_some() && connection.socket().state() == State::FinWait2)
    }

    /// Ends all connections, without a packet. What has arrived whole can still be read.
    pub(crate) fn clear(&mut self) {
        self.connections.retain(|_, connection| {
            self.woken.extend([connection.reader.take(), connection.writer.take()].into_iter().flatten());
            let socket = connection.socket();
            let is_readable = match socket.state() {
                State::CloseWait | State::LastAck | State::Closing | State::TimeWait => true,
                State::Closed => !matches!(socket.recv(|_| (0, ())), Err(RecvError::InvalidState)),
                _ => false,
            };
            socket.abort();
            connection.is_finished = true;
            is_readable && connection.dropped_at.is_none()
        });
        self.blocked = VecDeque::new();
        self.driver.out = BytesMut::new();
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self) -> Activity {
        let (mut activity, mut due) = (Activity::default(), Vec::new());
        let now = self.driver.now;
        for (key, connection) in self.connections.iter_mut().filter(|(_, connection)| !connection.is_finished) {
            let is_half_open = connection.is_opening() && now >= connection.created_at + HANDSHAKE_WITHIN;
            if is_half_open || connection.dropped_at.is_some_and(|at| now >= at + LINGER) {
                connection.socket().abort();
            }
            let socket = connection.socket();
            activity.is_awaiting |= socket.send_queue() > 0 || socket.state() == State::SynSent;
            if let Some(is_due) = self.driver.is_due(&connection.tcp) {
                activity.has_timers = true;
                due.extend(is_due.then_some(*key));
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
            connection.is_blocked = !self.driver.send(&mut connection.tcp);
            connection.is_finished = !connection.is_blocked && !connection.socket().is_open();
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
        self.tcp.socket()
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
