//! Reads and writes IPv4 packets, as far as `smoltcp`'s TCP doesn't.

use std::net::{Ipv4Addr, SocketAddrV4};

use bytes::BytesMut;
use smoltcp::{
    phy::ChecksumCapabilities,
    wire::{Icmpv4Packet, Icmpv4Repr, IpProtocol, Ipv4Packet, Ipv4Repr, TcpPacket, UdpPacket, UdpRepr},
};

/// The largest IP packet that is sent. With WireGuard's headers it fits into nearly every link.
pub const MTU: usize = 1280;

/// A UDP datagram inside a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Datagram {
    /// Its sender.
    pub from: SocketAddrV4,
    /// Its receiver.
    pub to: SocketAddrV4,
    /// At most [`Self::PAYLOAD_BYTES_MAX`] bytes can be sent.
    pub payload: Vec<u8>,
}

impl Datagram {
    /// What fits into a packet behind the headers of IP and UDP.
    pub const PAYLOAD_BYTES_MAX: usize = MTU - 28;
}

/// A packet whose headers are whole.
pub(crate) struct Packet<'a> {
    pub(crate) from: Ipv4Addr,
    pub(crate) to: Ipv4Addr,
    /// All of it, without WireGuard's padding.
    pub(crate) bytes: &'a [u8],
    pub(crate) content: Content<'a>,
}

pub(crate) enum Content<'a> {
    Tcp { from: u16, to: u16, opens: bool },
    Udp { from: u16, to: u16, payload: &'a [u8] },
    EchoRequest { ident: u16, seq_no: u16, data: &'a [u8] },
    Other,
}

/// Reads a packet; `None` unless it is whole, unfragmented IPv4. Checksums aren't verified: what carried the packet
/// has authenticated it.
pub(crate) fn parse(bytes: &[u8]) -> Option<Packet<'_>> {
    let ip = Ipv4Packet::new_checked(bytes).ok()?;
    if ip.version() != 4 || ip.header_len() < 20 || ip.more_frags() || ip.frag_offset() != 0 {
        return None;
    }
    let content = match ip.next_header() {
        IpProtocol::Tcp => {
            let tcp = TcpPacket::new_checked(ip.payload()).ok()?;
            Content::Tcp { from: tcp.src_port(), to: tcp.dst_port(), opens: tcp.syn() && !tcp.ack() && !tcp.rst() }
        }
        IpProtocol::Udp => {
            let udp = UdpPacket::new_checked(ip.payload()).ok()?;
            Content::Udp { from: udp.src_port(), to: udp.dst_port(), payload: udp.payload() }
        }
        IpProtocol::Icmp => {
            let icmp = Icmpv4Packet::new_checked(ip.payload()).ok()?;
            match Icmpv4Repr::parse(&icmp, &ChecksumCapabilities::ignored()) {
                Ok(Icmpv4Repr::EchoRequest { ident, seq_no, data }) => Content::EchoRequest { ident, seq_no, data },
                _ => Content::Other,
            }
        }
        _ => Content::Other,
    };
    Some(Packet { from: ip.src_addr(), to: ip.dst_addr(), bytes: &bytes[..ip.total_len().into()], content })
}

/// Splits packets that follow each other, by the length in their headers. What follows a wrong length is left out.
pub(crate) fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_be_bytes([*bytes.get(2)?, *bytes.get(3)?]));
        let (packet, rest) = bytes.split_at_checked(length).filter(|_| length >= 20)?;
        bytes = rest;
        Some(packet)
    })
}

/// Appends a UDP packet.
pub(crate) fn write_udp(out: &mut BytesMut, Datagram { from, to, payload }: &Datagram) {
    let udp = UdpRepr { src_port: from.port(), dst_port: to.port() };
    write(out, *from.ip(), *to.ip(), IpProtocol::Udp, udp.header_len() + payload.len(), |buffer| {
        let (from, to) = ((*from.ip()).into(), (*to.ip()).into());
        let fill = |room: &mut [u8]| room.copy_from_slice(payload);
        udp.emit(&mut UdpPacket::new_unchecked(buffer), &from, &to, payload.len(), fill, &Default::default());
    });
}

/// Appends an ICMP packet.
pub(crate) fn write_icmp(out: &mut BytesMut, from: Ipv4Addr, to: Ipv4Addr, icmp: &Icmpv4Repr<'_>) {
    write(out, from, to, IpProtocol::Icmp, icmp.buffer_len(), |buffer| {
        icmp.emit(&mut Icmpv4Packet::new_unchecked(buffer), &Default::default());
    });
}

/// Appends a packet, unless it is larger than [`MTU`].
fn write(
    out: &mut BytesMut,
    src_addr: Ipv4Addr,
    dst_addr: Ipv4Addr,
    next_header: IpProtocol,
    payload_len: usize,
    fill: impl FnOnce(&mut [u8]),
) {
    let ip = Ipv4Repr { src_addr, dst_addr, next_header, payload_len, hop_limit: 64 };
    let (start, length) = (out.len(), ip.buffer_len() + payload_len);
    if length <= MTU {
        out.resize(start + length, 0);
        ip.emit(&mut Ipv4Packet::new_unchecked(&mut out[start..]), &Default::default());
        fill(&mut out[start + ip.buffer_len()..]);
    }
}
