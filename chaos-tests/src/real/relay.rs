//! A long way to a node, where the system can't make one: what passes arrives late, and some of it as late as what TCP had to send again.
//! Datagrams are lost instead. The node's own tests use this file too, so it knows nothing of its surroundings.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use octelium_consensus::spawn::boxed;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// What was read and not yet passed on, in pieces of 16 KiB.
const UNDER_WAY_MAX: usize = 1_024;
/// TCP waits at least so long before it sends again.
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Senders of datagrams that are told apart.
const SENDERS_MAX: usize = 64;

/// The way to one node, as long as this lives.
pub struct Relay {
    /// Where the way begins, for TCP and UDP.
    pub address: SocketAddr,
    _tasks: JoinSet<()>,
}

/// How long the way is.
#[derive(Clone)]
struct Way {
    round_trip: Duration,
    /// Of a hundred pieces.
    lost: u64,
    random: Arc<AtomicU64>,
}

impl Way {
    fn loses(&self) -> bool {
        // SplitMix64, the better part of it: what it decides needs no more.
        let next = self.random.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
        let mixed = (next ^ (next >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed >> 33) % 100 < self.lost
    }
}

impl Relay {
    /// A way from `from` (its port may be 0) to `to`, with so much time to and fro, which loses so many of a hundred pieces.
    ///
    /// # Errors
    /// If there is no room at `from`.
    pub async fn start(from: SocketAddr, to: SocketAddr, round_trip: Duration, lost: u64) -> io::Result<Self> {
        let listener = TcpListener::bind(from).await?;
        let address = listener.local_addr()?;
        let datagrams = Arc::new(UdpSocket::bind(address).await?);
        let way = Way { round_trip, lost, random: Arc::new(AtomicU64::new(u64::from(to.port()))) };
        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(relay_datagrams(datagrams, to, way.clone())));
        tasks.spawn(boxed(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                connections.spawn(boxed(relay(near, to, way.clone())));
                while connections.try_join_next().is_some() {}
            }
        }));
        Ok(Self { address, _tasks: tasks })
    }
}

async fn relay(near: TcpStream, to: SocketAddr, way: Way) {
    // The near end believes to be connected: its first words wait for that.
    let began = Instant::now() + way.round_trip;
    let Ok(far) = TcpStream::connect(to).await else { return };
    if near.set_nodelay(true).and(far.set_nodelay(true)).is_err() {
        return;
    }
    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
    // A connection that breaks on one side breaks on the other.
    tokio::select! {
        () = pass(near_in, far_out, began, &way) => {}
        () = pass(far_in, near_out, began, &way) => {}
    }
}

async fn pass(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    mut arrives: Instant,
    way: &Way,
) {
    let (sender, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(UNDER_WAY_MAX);
    let reading = async move {
        let mut piece = vec![0; 16 << 10];
        while let Ok(length @ 1..) = from.read(&mut piece).await {
            let again = if way.loses() { way.round_trip + AGAIN_AFTER } else { Duration::ZERO };
            // What comes later waits behind it.
            arrives = arrives.max(Instant::now() + way.round_trip / 2 + again);
            if sender.send((arrives, piece[..length].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let writing = async {
        while let Some((arrives, piece)) = under_way.recv().await {
            sleep_until(arrives).await;
            if to.write_all(&piece).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(reading, writing);
}

/// Each sender gets a socket of its own, to which the node's answers go.
async fn relay_datagrams(near: Arc<UdpSocket>, to: SocketAddr, way: Way) {
    let mut senders: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
    let mut tasks = JoinSet::new();
    let mut datagram = vec![0; 64 << 10];
    loop {
        // An error is that of an earlier datagram, which nobody took.
        let Ok((length, from)) = near.recv_from(&mut datagram).await else { continue };
        while tasks.try_join_next().is_some() {}
        if !senders.contains_key(&from) {
            let Ok(far) = UdpSocket::bind(SocketAddr::new(near_ip(&near, to), 0)).await else { continue };
            if senders.len() >= SENDERS_MAX || far.connect(to).await.is_err() {
                continue;
            }
            let far = Arc::new(far);
            tasks.spawn(boxed(answer(far.clone(), near.clone(), from, way.clone())));
            senders.insert(from, far);
        }
        if let Some(far) = senders.get(&from).filter(|_| !way.loses()).cloned() {
            let (message, arrives) = (datagram[..length].to_vec(), Instant::now() + way.round_trip / 2);
            tasks.spawn(boxed(async move {
                sleep_until(arrives).await;
                far.send(&message).await.ok(); // as lost as any other
            }));
        }
    }
}

async fn answer(far: Arc<UdpSocket>, near: Arc<UdpSocket>, to: SocketAddr, way: Way) {
    let mut datagram = vec![0; 64 << 10];
    loop {
        let Ok(length) = far.recv(&mut datagram).await else { continue };
        if !way.loses() {
            // One after the other is late enough: a node says little.
            sleep_until(Instant::now() + way.round_trip / 2).await;
            near.send_to(&datagram[..length], to).await.ok(); // as above
        }
    }
}

fn near_ip(near: &UdpSocket, to: SocketAddr) -> std::net::IpAddr {
    near.local_addr().map_or(to.ip(), |address| address.ip())
}
