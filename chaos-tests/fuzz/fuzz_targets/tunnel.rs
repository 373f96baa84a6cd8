//! No packets make a tunnel's IP stack fail or answer without bound, and no DNS message is misread.
//!
//! The input is a DNS message, and also a series of steps of 16 bytes: each is a TCP segment whose numbers lie near those
//! of the connection, or something that the connection's owner does.

#![no_main]

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    pin::{Pin, pin},
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Duration,
};

use libfuzzer_sys::fuzz_target;
use octelium_tunnel::{
    Budget, Datagram, End, Host, Settings, Stream, Tunnel,
    dns::{Answer, Query},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const OWN: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
const PEER: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 1);

#[derive(Default)]
struct Accepted(Mutex<Option<Stream>>);

impl Host for Accepted {
    fn listens(&self, _: SocketAddrV4) -> bool {
        true
    }

    fn accept(&self, stream: Stream) {
        *self.0.lock().expect("nothing has panicked") = Some(stream);
    }

    fn receive(&self, _: &Tunnel, _: Datagram) {}
}

/// A segment from port 1 to port 80. The two numbers are those of the last one that the tunnel has sent.
fn segment(step: &[u8], (number, acknowledged): (u32, u32)) -> Vec<u8> {
    let near = |base: u32, at: usize| base.wrapping_add_signed(i16::from_le_bytes([step[at], step[at + 1]]).into());
    let length = 44 + 5 * u16::from(step[1]);
    let mut packet =
        [&[0x45, 0][..], &length.to_be_bytes(), &[0, 0, 0, 0, 64, 6, 0, 0], &PEER.octets(), &OWN.octets()].concat();
    packet.extend(
        [0, 1, 0, 80].into_iter().chain(near(acknowledged, 2).to_be_bytes()).chain(near(number, 4).to_be_bytes()),
    );
    packet.extend([0x60, step[6], step[7], step[8], 0, 0, 0, 0].iter().chain(&step[9..13]));
    packet.resize(length.into(), 0);
    packet
}

async fn run(bytes: &[u8]) {
    let host = Arc::new(Accepted::default());
    let tunnel = Tunnel::new(Settings {
        address: OWN,
        local: OWN.into(),
        peer: PEER,
        remote: PEER.into(),
        wireguard: None,
        has_stream: true,
        budget: Budget::new(1 << 20),
        host: host.clone(),
    });
    let (mut running, mut cx, mut seen) = (pin!(tunnel.run()), Context::from_waker(Waker::noop()), (0, 0));
    let mut stream = None;
    tunnel.receive_packets(bytes);
    for step in bytes.as_chunks::<16>().0 {
        stream = host.0.lock().expect("nothing has panicked").take().or(stream);
        match (step[0] % 10, stream.as_mut().map(Pin::new)) {
            (0, Some(_)) => stream = None,
            (1, Some(stream)) => drop(stream.poll_write(&mut cx, &vec![0; usize::from(step[1]) << 8])),
            (2, Some(stream)) => drop(stream.poll_read(&mut cx, &mut ReadBuf::new(&mut [0; 2000]))),
            (3, Some(stream)) => drop(stream.poll_shutdown(&mut cx)),
            (4, _) => tokio::time::advance(Duration::from_millis(10 * u64::from(step[1]))).await,
            _ => tunnel.receive_packets(&segment(step, seen)),
        }
        if let Poll::Ready(end) = running.as_mut().poll(&mut cx) {
            assert_eq!(end, End::Silent);
            break;
        }
        let mut sent = 0;
        while let Poll::Ready(Some(packets)) = tunnel.poll_packets(&cx) {
            sent += packets.len();
            assert!(sent < 4 << 20, "the stack sends without end");
            if packets[9] == 6 {
                let number =
                    |at: usize| u32::from_be_bytes([packets[at], packets[at + 1], packets[at + 2], packets[at + 3]]);
                seen = (number(24), number(28));
            }
        }
    }
    // A stream that nobody has taken would keep its tunnel alive.
    host.0.lock().expect("nothing has panicked").take();
}

fuzz_target!(|bytes: &[u8]| {
    if let Some(query) = Query::parse(bytes) {
        let response = query.respond(Answer::Address(OWN));
        assert!(query.is_answered_by(&response) && query.address_in(&response).is_none_or(|address| address == OWN));
        query.address_in(&[&bytes[..2], &[0x80], &bytes[3..]].concat());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(tokio::task::unconstrained(run(bytes)));
});
