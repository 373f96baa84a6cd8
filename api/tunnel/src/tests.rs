//! Two tunnels joined by a network that delays, loses and repeats packets, under a paused clock; and by real UDP.

#![allow(clippy::disallowed_methods, reason = "a test's tasks end with its runtime")]

use std::{
    future::poll_fn,
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::BytesMut;
use proptest::prelude::*;
use smoltcp::wire::TcpPacket;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UdpSocket,
    sync::mpsc,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    dns::{Answer, Query, ask_address},
    *,
};

const NEAR: Ipv4Addr = Ipv4Addr::new(100, 96, 0, 2);
const FAR: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);
const SERVICE: SocketAddrV4 = SocketAddrV4::new(FAR, 80);
const PATIENCE: Duration = Duration::from_secs(600);

/// Listens at [`SERVICE`], and counts what else arrives.
struct Recorder {
    accepted: mpsc::Sender<Stream>,
    datagrams: AtomicUsize,
    spoofed: AtomicUsize,
}

impl Host for Recorder {
    fn listens(&self, at: SocketAddrV4) -> bool {
        at == SERVICE
    }

    fn accept(&self, stream: Stream) {
        self.accepted.try_send(stream).ok();
    }

    fn receive(&self, _: &Tunnel, _: Datagram) {
        self.datagrams.fetch_add(1, Relaxed);
    }

    fn spoofed(&self) {
        self.spoofed.fetch_add(1, Relaxed);
    }
}

struct Side {
    tunnel: Tunnel,
    host: Arc<Recorder>,
    accepted: mpsc::Receiver<Stream>,
    budget: Arc<Budget>,
    ended: tokio::task::JoinHandle<End>,
}

fn side(address: Ipv4Addr, peer: Ipv4Addr, wireguard: Option<WireGuard>, has_stream: bool) -> Side {
    let (sender, accepted) = mpsc::channel(4096);
    let host = Arc::new(Recorder { accepted: sender, datagrams: 0.into(), spoofed: 0.into() });
    let (local, remote, budget) = (address.into(), peer.into(), Budget::new(1 << 30));
    let settings =
        Settings { address, local, peer, remote, wireguard, has_stream, budget: budget.clone(), host: host.clone() };
    let tunnel = Tunnel::new(settings);
    let running = tunnel.clone();
    Side { tunnel, host, accepted, budget, ended: tokio::spawn(async move { running.run().await }) }
}

/// What a network does to packets. The shares are in thousandths.
#[derive(Debug, Clone, Copy, Default)]
struct Network {
    delay: Duration,
    lost: u64,
    repeated: u64,
    seed: u64,
}

fn carry(from: Tunnel, to: Tunnel, mut network: Network) {
    let (sender, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(1 << 16);
    tokio::spawn(async move {
        while let Some(packets) = poll_fn(|cx| from.poll_packets(cx)).await {
            for packet in packet::split(&packets) {
                network.seed = network.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let chance = (network.seed >> 33) % 1000;
                let copies = usize::from(chance >= network.lost) + usize::from(chance >= 1000 - network.repeated);
                for _ in 0..copies {
                    sender.send((Instant::now() + network.delay, packet.to_vec())).await.ok();
                }
            }
        }
    });
    tokio::spawn(async move {
        while let Some((at, packet)) = under_way.recv().await {
            if !network.delay.is_zero() {
                sleep_until(at).await;
            }
            to.receive_packets(&packet);
        }
    });
}

fn join(near: &Side, far: &Side, network: Network) {
    carry(near.tunnel.clone(), far.tunnel.clone(), network);
    carry(far.tunnel.clone(), near.tunnel.clone(), Network { seed: !network.seed, ..network });
}

fn pair(network: Network) -> (Side, Side) {
    let (near, far) = (side(NEAR, FAR, None, true), side(FAR, NEAR, None, true));
    join(&near, &far, network);
    (near, far)
}

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

/// Sends so many bytes each way at once, and checks what arrives.
async fn exchange(near: &Side, far: &mut Side, up: usize, down: usize) {
    let talk = async |stream: Stream, sent: usize, expected: usize| {
        let ((mut reader, mut writer), mut received) = (tokio::io::split(stream), Vec::new());
        let writing = async { writer.write_all(&pattern(sent)).await.and(writer.shutdown().await) };
        tokio::try_join!(writing, reader.read_to_end(&mut received)).unwrap();
        assert!(received == pattern(expected), "{} of {expected} bytes", received.len());
    };
    let calling = async { talk(near.tunnel.connect(SERVICE).await.unwrap(), up, down).await };
    let answering = async { talk(far.accepted.recv().await.unwrap(), down, up).await };
    timeout(PATIENCE, async { tokio::join!(calling, answering) }).await.expect("the exchange stalls");
}

async fn until(what: &str, is_so: impl Fn() -> bool) {
    let waiting = async {
        while !is_so() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect(what);
}

fn paused(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap().block_on(test);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: proptest::test_runner::RngSeed::Fixed(27), ..Default::default() })]

    #[test]
    fn bytes_arrive_whole_over_a_bad_network(
        (lost, repeated, seed) in (0..50_u64, 0..50_u64, any::<u64>()),
        (up, down, millis) in (0..300_000_usize, 0..300_000_usize, 0..80_u64),
    ) {
        paused(async {
            let (near, mut far) = pair(Network { delay: Duration::from_millis(millis), lost, repeated, seed });
            exchange(&near, &mut far, up, down).await;
            until("buffers are freed", || near.budget.used() + far.budget.used() == 0).await;
        });
    }

    #[test]
    fn damaged_packets_leave_the_tunnel_working(damages in prop::collection::vec((0..60_usize, any::<u8>()), 1..200)) {
        paused(async {
            let (near, mut far) = (side(NEAR, FAR, None, true), side(FAR, NEAR, None, true));
            let opening = near.tunnel.clone();
            tokio::spawn(async move { opening.connect(SERVICE).await.is_ok() });
            let syn = poll_fn(|cx| near.tunnel.poll_packets(cx)).await.unwrap();
            for (at, byte) in damages {
                let mut damaged = syn.to_vec();
                damaged[at % syn.len()] = byte;
                far.tunnel.receive_packets(&damaged);
            }
            while far.accepted.try_recv().is_ok() {}
            join(&near, &far, Network::default());
            sleep(Duration::from_secs(5)).await;
            while far.accepted.try_recv().is_ok() {}
            exchange(&near, &mut far, 5_000, 5_000).await;
        });
    }

    #[test]
    fn any_bytes_are_a_query_or_none(mut message in prop::collection::vec(0..70_u8, 0..80), response in any::<Vec<u8>>()) {
        message.splice(0..0, [1, 2, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
        if let Some(query) = Query::parse(&message) {
            prop_assert!(query.is_answered_by(&query.respond(Answer::Unknown)));
            query.address_in(&[query.respond(Answer::Unknown), response].concat());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_gets_everything_long_after_both_sides_have_closed() {
    let (near, mut far) = pair(Network::default());
    let mut stream = near.tunnel.connect(SERVICE).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut accepted = far.accepted.recv().await.unwrap();
    accepted.write_all(&pattern(100_000)).await.unwrap();
    drop(accepted);
    sleep(Duration::from_secs(120)).await;
    let mut received = Vec::new();
    stream.read_to_end(&mut received).await.unwrap();
    assert!(received == pattern(100_000));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_pauses_stops_its_writer_and_no_other() {
    let (near, mut far) = pair(Network::default());
    let mut stream = near.tunnel.connect(SERVICE).await.unwrap();
    let mut accepted = far.accepted.recv().await.unwrap();
    let writing = tokio::spawn(async move { stream.write_all(&pattern(3 << 20)).await });
    sleep(Duration::from_secs(120)).await;
    assert!(!writing.is_finished() && near.tunnel.is_responsive());
    exchange(&near, &mut far, 10_000, 10_000).await;
    let mut received = Vec::new();
    accepted.read_to_end(&mut received).await.unwrap();
    assert!(received == pattern(3 << 20));
}

#[tokio::test(start_paused = true)]
async fn a_reset_or_a_closed_tunnel_is_never_the_end_of_the_data() {
    let (near, mut far) = pair(Network::default());
    let refused = near.tunnel.connect(SocketAddrV4::new(FAR, 81)).await;
    assert_eq!(refused.err().unwrap().kind(), ErrorKind::ConnectionRefused);

    let mut stream = near.tunnel.connect(SERVICE).await.unwrap();
    far.accepted.recv().await.unwrap().abort();
    assert_eq!(stream.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);

    let mut stream = near.tunnel.connect(SERVICE).await.unwrap();
    let reading = tokio::spawn(async move { stream.read_u8().await });
    tokio::task::yield_now().await;
    near.tunnel.close();
    assert_eq!(reading.await.unwrap().unwrap_err().kind(), ErrorKind::ConnectionAborted);
    assert_eq!((near.ended.await.unwrap(), near.budget.used()), (End::Closed, 0));
}

#[tokio::test(start_paused = true)]
async fn what_an_idle_tunnel_has_delivered_is_read_after_its_end() {
    let (near, mut far) = pair(Network { delay: Duration::from_millis(50), ..Network::default() });
    let mut reader = near.tunnel.connect(SERVICE).await.unwrap();
    far.accepted.recv().await.unwrap().write_all(&[7; 200_000]).await.unwrap();
    far.tunnel.idle().await;
    far.tunnel.close();
    near.tunnel.close();
    assert_eq!(reader.read_to_end(&mut Vec::new()).await.unwrap(), 200_000);
    assert!(reader.write_u8(1).await.is_err());
    drop(reader);
    assert_eq!(near.budget.used(), 0);
}

#[test]
fn one_share_of_a_budget_leaves_room_for_another() {
    let whole = Budget::new(30 << 20);
    let (greedy, other) = (whole.share(), whole.share());
    let held: Vec<_> = std::iter::from_fn(|| budget::Reservation::new(&greedy)).collect();
    assert!(other.has_spare() && budget::Reservation::new(&other).is_some());
    drop(held);
    assert_eq!(whole.used(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_idle_tunnel_stays_and_a_silent_one_ends() {
    let (near, mut far) = pair(Network::default());
    sleep(Duration::from_secs(600)).await;
    exchange(&near, &mut far, 10, 10).await;

    far.tunnel.close();
    let began = Instant::now();
    assert_eq!(near.tunnel.connect(SERVICE).await.err().unwrap().kind(), ErrorKind::TimedOut);
    assert!(!near.tunnel.is_responsive());
    assert_eq!(near.ended.await.unwrap(), End::Silent);
    assert_eq!(began.elapsed().as_secs(), 30);
}

#[tokio::test(start_paused = true)]
async fn only_packets_between_the_two_sides_addresses_are_taken() {
    let far = side(FAR, NEAR, None, true);
    let other = Ipv4Addr::new(100, 96, 0, 3);
    for (from, to) in [(NEAR, FAR), (other, FAR), (FAR, FAR), (NEAR, other)] {
        let (from, to, mut packet) = (SocketAddrV4::new(from, 1), SocketAddrV4::new(to, 53), BytesMut::new());
        packet::write_udp(&mut packet, &Datagram { from, to, payload: vec![1] });
        far.tunnel.receive_packets(&packet);
    }
    assert_eq!((far.host.datagrams.load(Relaxed), far.host.spoofed.load(Relaxed)), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_floods_and_never_reads_meets_bounds() {
    let (near, mut far) = (side(NEAR, FAR, None, true), side(FAR, NEAR, None, true));
    let opening = near.tunnel.clone();
    tokio::spawn(async move { opening.connect(SERVICE).await.is_ok() });
    let mut syn = poll_fn(|cx| near.tunnel.poll_packets(cx)).await.unwrap().to_vec();
    for port in 1..=u16::MAX {
        syn[20..22].copy_from_slice(&port.to_be_bytes());
        far.tunnel.receive_packets(&syn);
    }
    assert_eq!(far.accepted.len(), 896);
    let other_service = SocketAddrV4::new(NEAR, 81);
    assert!(far.tunnel.with_stack(|stack| stack.connect(FAR, other_service)).is_some());
    assert!(far.budget.used() < 100 << 20, "{}", far.budget.used());
    assert!(far.tunnel.with_stack(|stack| stack.out().len()) < (1 << 20) + MTU);
    sleep(Duration::from_secs(11)).await;
    let mut half_open = far.accepted.recv().await.unwrap();
    assert_eq!(half_open.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

/// The next packets that a side sends.
async fn sent(side: &Side) -> Vec<Vec<u8>> {
    let packets = timeout(PATIENCE, poll_fn(|cx| side.tunnel.poll_packets(cx))).await.unwrap().unwrap();
    packet::split(&packets).map(<[u8]>::to_vec).collect()
}

/// A connection whose packets the test carries by hand.
async fn by_hand() -> (Side, Stream, Side, Stream) {
    let (near, mut far) = (side(NEAR, FAR, None, true), side(FAR, NEAR, None, true));
    let opening = async {
        for (from, to) in [(&near, &far), (&far, &near), (&near, &far)] {
            to.tunnel.receive_packets(&sent(from).await.concat());
        }
    };
    let (stream, ()) = tokio::join!(near.tunnel.connect(SERVICE), opening);
    let accepted = far.accepted.recv().await.unwrap();
    (near, stream.unwrap(), far, accepted)
}

fn edit(packet: &mut [u8], change: impl FnOnce(&mut TcpPacket<&mut [u8]>)) {
    change(&mut TcpPacket::new_unchecked(&mut packet[20..]));
}

#[tokio::test(start_paused = true)]
async fn a_connection_goes_on_after_both_sides_have_lost_their_acks() {
    let (near, mut stream, far, mut accepted) = by_hand().await;
    stream.write_all(&pattern(20_000)).await.unwrap();
    accepted.write_all(&pattern(20_000)).await.unwrap();
    // Each side gets the other's first two segments, and neither learns of that.
    let (up, down) = (sent(&near).await, sent(&far).await);
    far.tunnel.receive_packets(&up.concat());
    near.tunnel.receive_packets(&down.concat());
    for _ in 0..3 {
        tokio::join!(sent(&near), sent(&far));
    }
    join(&near, &far, Network::default());
    let (mut one, mut other) = (vec![0; 20_000], vec![0; 20_000]);
    let reading = async { tokio::try_join!(stream.read_exact(&mut one), accepted.read_exact(&mut other)) };
    timeout(PATIENCE, reading).await.expect("the connection stalls").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_fin_that_is_acknowledged_with_a_zero_window_causes_no_flood() {
    let (near, mut stream, far, _accepted) = by_hand().await;
    stream.write_all(b"last").await.unwrap();
    stream.shutdown().await.unwrap();
    far.tunnel.receive_packets(&sent(&near).await.concat());
    let mut all = sent(&far).await.pop().unwrap();
    edit(&mut all, |segment| segment.set_window_len(0));
    let mut part = all.clone();
    edit(&mut part, |segment| segment.set_ack_number(segment.ack_number() - 3));
    near.tunnel.receive_packets(&[part, all].concat());
    sleep(Duration::from_secs(2)).await;
    assert!(near.tunnel.with_stack(|stack| stack.out().len()) < 10_000);
}

#[tokio::test(start_paused = true)]
async fn a_fin_behind_data_that_does_not_fit_is_not_the_end() {
    let (near, mut stream, far, mut accepted) = by_hand().await;
    stream.write_all(&[0; 1000]).await.unwrap();
    let mut packet = sent(&near).await.remove(0);
    // The window is 512 KiB, so the last of these segments fits only in part.
    for number in 1..=525 {
        edit(&mut packet, |segment| segment.set_fin(number == 525));
        far.tunnel.receive_packets(&packet);
        edit(&mut packet, |segment| segment.set_seq_number(segment.seq_number() + 1000));
    }
    let mut received = Vec::new();
    assert!(timeout(Duration::from_secs(1), accepted.read_to_end(&mut received)).await.is_err(), "{}", received.len());
    assert!(received.len() > 524_000, "{}", received.len());
}

/// Both sides with WireGuard, and between them a relay that drops everything while the flag is set.
async fn by_udp(has_stream: bool) -> (Side, Side, Arc<AtomicBool>) {
    let endpoint = |key: &PrivateKey| {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let (address, endpoint) = (socket.local_addr().unwrap(), Endpoint::new(key.clone(), &socket).unwrap());
        let receiving = endpoint.clone();
        tokio::spawn(async move { receiving.receive(socket).await });
        (address, endpoint)
    };
    let keys = [PrivateKey::generate(), PrivateKey::generate()];
    let [(client, of_client), (server, of_server)] = [endpoint(&keys[0]), endpoint(&keys[1])];
    let (relay, is_blocked) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), Arc::new(AtomicBool::new(false)));
    let (peer_address, blocked): (Option<SocketAddr>, _) = (relay.local_addr().ok(), is_blocked.clone());
    tokio::spawn(async move {
        let mut datagram = [0; 2048];
        while let Ok((length, from)) = relay.recv_from(&mut datagram).await {
            if !blocked.load(Relaxed) {
                relay.send_to(&datagram[..length], if from == client { server } else { client }).await.unwrap();
            }
        }
    });
    let far = WireGuard { endpoint: of_server, peer_key: keys[0].public(), peer_address: None };
    let near = WireGuard { endpoint: of_client, peer_key: keys[1].public(), peer_address };
    let far = side(FAR, NEAR, Some(far), has_stream);
    (side(NEAR, FAR, Some(near), has_stream), far, is_blocked)
}

#[tokio::test]
async fn bytes_arrive_whole_by_wireguard() {
    let (near, mut far, _) = by_udp(false).await;
    exchange(&near, &mut far, 1 << 20, 1 << 20).await;
    assert_eq!([near.tunnel.path(), far.tunnel.path()], [Some(Path::Udp); 2]);
}

#[tokio::test]
async fn a_connection_moves_to_the_stream_while_udp_is_blocked() {
    let (near, mut far, is_blocked) = by_udp(true).await;
    join(&near, &far, Network::default());
    let mut stream = near.tunnel.connect(SERVICE).await.unwrap();
    let mut accepted = far.accepted.recv().await.unwrap();
    for (blocks, path) in [(false, Path::Udp), (true, Path::Stream), (false, Path::Udp)] {
        is_blocked.store(blocks, Relaxed);
        accepted.write_u8(7).await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), 7);
        until("both take the path", || [near.tunnel.path(), far.tunnel.path()] == [Some(path); 2]).await;
    }
}

#[test]
fn a_name_has_an_address_and_no_other_record() {
    let mut question = ask_address(7, "Web.local.example.com");
    let query = Query::parse(&question).unwrap();
    assert_eq!(query.name, "web.local.example.com");
    assert_eq!(query.address_in(&query.respond(Answer::Address(FAR))), Some(FAR));
    assert_eq!(query.respond(Answer::Unknown)[2..8], [0x85, 0x83, 0, 1, 0, 0]);
    assert!(
        !Query::parse(&ask_address(8, "web.local.example.com"))
            .unwrap()
            .is_answered_by(&query.respond(Answer::Unknown))
    );
    assert!(Query::parse(&query.respond(Answer::Unknown)).is_none(), "a response is no query");

    // AAAA
    let of_type = question.len() - 3;
    question[of_type] = 28;
    let response = Query::parse(&question).unwrap().respond(Answer::Address(FAR));
    assert_eq!((&response[2..8], response.len()), (&[0x85, 0x80, 0, 1, 0, 0][..], question.len()));
}
