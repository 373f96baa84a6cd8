//! Runs `smoltcp`'s TCP, and makes up for where it differs from the TCP of an operating system. Each of these cases has a
//! test, which tells when a later version no longer needs the help.

use std::{borrow::Cow, time::Duration};

use bytes::BytesMut;
use smoltcp::{
    iface::{Config, Interface, SocketHandle, SocketSet},
    phy::{self, Checksum, DeviceCapabilities, Medium},
    socket::tcp::{CongestionControl, Socket, SocketBuffer, State},
    wire::{HardwareAddress, Ipv4Packet, TcpPacket, TcpSeqNumber},
};
use tokio::time::Instant;

use super::Key;
use crate::packet::MTU;

/// `smoltcp` waits at least a second before it repeats a segment. Its clock runs this much faster than ours, which
/// makes that 250 ms, close to Linux's 200. Reno, unlike CUBIC, doesn't read the clock.
const CLOCK_SPEED: u32 = 4;
const ACK_DELAY: Duration = Duration::from_millis(10);
/// With more than this to send, only full segments leave: short ones would break up the batches of datagrams.
const BULK_BYTES: usize = 64 << 10;

/// The TCP state of one connection.
pub(super) struct Tcp {
    /// Holds one socket: `smoltcp` searches all sockets of a set for each packet.
    sockets: SocketSet<'static>,
    handle: SocketHandle,
    /// What this side has acknowledged last.
    acknowledged: Option<TcpSeqNumber>,
}

impl Tcp {
    pub(super) fn new(buffer_bytes: usize) -> Self {
        let buffer = || SocketBuffer::new(vec![0; buffer_bytes]);
        let mut socket = Socket::new(buffer(), buffer());
        socket.set_congestion_control(CongestionControl::Reno);
        socket.set_ack_delay(Some((ACK_DELAY * CLOCK_SPEED).into()));
        let mut sockets = SocketSet::new(Vec::with_capacity(1));
        Self { handle: sockets.add(socket), sockets, acknowledged: None }
    }

    pub(super) fn socket(&mut self) -> &mut Socket<'static> {
        self.sockets.get_mut(self.handle)
    }

    /// Notes a packet that it has sent; true if that has data.
    fn sent(&mut self, packet: &[u8]) -> bool {
        let Some(segment) = segment(packet) else { return false };
        self.acknowledged = segment.ack().then(|| segment.ack_number());
        !segment.payload().is_empty()
    }
}

/// Feeds sockets and collects their packets.
pub(super) struct Driver {
    interface: Interface,
    started: Instant,
    pub(super) now: Instant,
    pub(super) out: BytesMut,
    /// No segment is sent while `out` has this many bytes.
    pub(super) out_bytes_max: usize,
}

impl Driver {
    pub(super) fn new(seed: u64, now: Instant) -> Self {
        let (mut config, mut out) = (Config::new(HardwareAddress::Ip), BytesMut::new());
        config.random_seed = seed;
        let mut device = Device { packet: None, out: &mut out };
        let mut interface = Interface::new(config, &mut device, smoltcp::time::Instant::ZERO);
        // The tunnel has checked the addresses.
        interface.set_any_ip(true);
        Self { interface, started: now, now, out, out_bytes_max: 0 }
    }

    pub(super) fn connect(&mut self, tcp: &mut Tcp, Key { local, remote }: Key) -> bool {
        tcp.socket().connect(self.interface.context(), remote, local).is_ok()
    }

    /// Whether the connection's timer has run out; `None` if it has none.
    pub(super) fn is_due(&mut self, tcp: &Tcp) -> Option<bool> {
        let clock = self.clock();
        Some(self.interface.poll_at(clock, &tcp.sockets)? <= clock)
    }

    /// Answers a packet with a reset.
    pub(super) fn refuse(&mut self, packet: &[u8]) {
        self.feed(&mut SocketSet::new(Vec::new()), packet);
    }

    pub(super) fn receive(&mut self, tcp: &mut Tcp, packet: &[u8]) {
        for packet in amend(packet, tcp.acknowledged).into_iter().flatten() {
            let start = self.out.len();
            self.feed(&mut tcp.sockets, &packet);
            tcp.sent(&self.out[start..]);
        }
    }

    fn feed(&mut self, sockets: &mut SocketSet<'static>, packet: &[u8]) {
        let clock = self.clock();
        self.interface.poll_ingress_single(clock, &mut Device { packet: Some(packet), out: &mut self.out }, sockets);
    }

    /// Sends what a connection has to send; false if there may not have been room for all of it.
    pub(super) fn send(&mut self, tcp: &mut Tcp) -> bool {
        let (mut clock, socket) = (self.clock(), tcp.socket());
        socket.set_nagle_enabled(socket.send_queue() > BULK_BYTES);
        // TIME-WAIT is skipped, as its end would discard data that wasn't read yet. The last ACK isn't delayed.
        if socket.state() == State::TimeWait {
            clock += smoltcp::time::Duration::from_secs(1);
        }
        // Room is checked here, not by the device: a socket forgets a fast retransmission that the device refuses.
        while self.out.len() < self.out_bytes_max {
            let start = self.out.len();
            self.interface.poll_egress(clock, &mut Device { packet: None, out: &mut self.out }, &mut tcp.sockets);
            // Nothing follows a segment without data. A socket whose FIN was acknowledged with a zero window would send
            // ACKs for as long as it is asked.
            if !tcp.sent(&self.out[start..]) {
                return true;
            }
        }
        false
    }

    fn clock(&self) -> smoltcp::time::Instant {
        smoltcp::time::Instant::ZERO + (self.now.duration_since(self.started) * CLOCK_SPEED).into()
    }
}

fn segment(packet: &[u8]) -> Option<TcpPacket<&[u8]>> {
    TcpPacket::new_checked(Ipv4Packet::new_checked(packet).ok()?.payload()).ok()
}

/// The packets that a socket is given for one that has arrived. Their checksums aren't read.
fn amend(packet: &[u8], acknowledged: Option<TcpSeqNumber>) -> [Option<Cow<'_, [u8]>>; 2] {
    let Some(received) = segment(packet).filter(|segment| !segment.syn() && !segment.rst()) else {
        return [Some(packet.into()), None];
    };
    let (length, number) = (received.payload().len(), received.seq_number());
    let copy = |length: usize, number, is_fin| {
        let mut ip = Ipv4Packet::new_unchecked(packet[..length].to_vec());
        ip.set_total_len(length as u16);
        let mut segment = TcpPacket::new_unchecked(ip.payload_mut());
        segment.set_seq_number(number);
        segment.set_fin(is_fin);
        Some(ip.into_inner().into())
    };
    match (received.fin(), length, acknowledged) {
        // A socket accepts a FIN even if it has cut off the data before it at the end of its window. A FIN that comes
        // alone is accepted only behind all data.
        (true, 1.., _) => [copy(packet.len(), number, false), copy(packet.len() - length, number + length, true)],
        // After a timeout a socket sends even its ACKs with the number of the oldest data, and it ignores such ACKs. Two
        // that have timed out together would never hear each other again. A keepalive lags by exactly one.
        (false, 0, Some(next)) if number + 1 < next => [copy(packet.len(), next, false), None],
        _ => [Some(packet.into()), None],
    }
}

/// What `smoltcp` takes for a network card: at most one packet to receive, and the buffer of those to send.
struct Device<'a> {
    packet: Option<&'a [u8]>,
    out: &'a mut BytesMut,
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
        Some(Sending(self.out))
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
