//! Shares connections among the addresses of a name, and keeps requests from waiting for those that can't be reached.

use std::{cell::RefCell, collections::HashMap, io, net::SocketAddr, rc::Rc, time::Duration};

use octelium_consensus::spawn::spawn_local;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{buffers, tcp};

/// The pause before each probe of an avoided address, and the probe's timeout.
const PROBE_EVERY: Duration = Duration::from_secs(2);
/// An address is forgotten once no name that is dialled has had it for this long.
const FORGET_AFTER: Duration = Duration::from_secs(120);
/// A probe doesn't try TLS, so an address where that has failed isn't probed for this long.
const AFTER_HANDSHAKE: Duration = Duration::from_secs(30);
/// Addresses that one worker avoids at once. Further ones are tried in their turn.
const AVOIDED_MAX: usize = 256;

/// The addresses that one worker avoids. Probes find out when they are back.
#[derive(Default, Clone)]
pub(super) struct Addresses(Rc<RefCell<HashMap<SocketAddr, Avoided>>>);

struct Avoided {
    wanted_at: Instant,
    probe_at: Instant,
    has_probe: bool,
}

impl Addresses {
    /// Connects to the address whose turn it is, or else to the others in the system's order.
    pub async fn connect(&self, all: &[SocketAddr], turn: Option<usize>) -> io::Result<TcpStream> {
        if let [only] = all {
            return buffers::connect(*only).await;
        }
        let usable = self.usable(all);
        let first = turn.and_then(|turn| turn.checked_rem(usable.len())).map(|at| usable[at]);
        let mut order = all.to_vec();
        order.sort_by_key(|address| (Some(*address) != first, !usable.contains(address)));
        let attempt = |address: SocketAddr| async move {
            // An attempt that is overtaken or times out is dropped.
            let mut failure = AvoidOnDrop(self, Some((address, PROBE_EVERY)));
            let stream = buffers::connect(address).await?;
            failure.1 = None;
            Ok(stream)
        };
        tcp::first(order.into_iter(), attempt).await
    }

    /// Waits for the handshake with an address, and avoids that if it fails or is given up.
    pub async fn handshake<T>(&self, address: SocketAddr, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut failure = AvoidOnDrop(self, Some((address, AFTER_HANDSHAKE)));
        work.await.inspect(|_| failure.1 = None)
    }

    /// Those that aren't avoided, in an order that doesn't depend on the name server's. The others are probed from now on.
    pub fn usable(&self, all: &[SocketAddr]) -> Vec<SocketAddr> {
        let (mut avoided, mut usable) = (self.0.borrow_mut(), Vec::new());
        for address in all {
            let Some(Avoided { wanted_at, probe_at, has_probe }) = avoided.get_mut(address) else {
                usable.push(*address);
                continue;
            };
            *wanted_at = Instant::now();
            if !std::mem::replace(has_probe, true) {
                spawn_local(self.clone().probe(*address, *probe_at));
            }
        }
        usable.sort_unstable();
        usable.dedup();
        usable
    }

    fn avoid(&self, address: SocketAddr, pause: Duration) {
        let mut avoided = self.0.borrow_mut();
        if avoided.len() >= AVOIDED_MAX {
            avoided.retain(|_, known| known.has_probe);
        }
        if avoided.len() < AVOIDED_MAX {
            let now = Instant::now();
            avoided.entry(address).or_insert(Avoided { wanted_at: now, probe_at: now + pause, has_probe: false });
        }
    }

    async fn probe(self, address: SocketAddr, first_at: Instant) {
        let is_wanted = || self.0.borrow().get(&address).is_some_and(|known| known.wanted_at.elapsed() < FORGET_AFTER);
        sleep_until(first_at).await;
        while is_wanted() {
            if let Ok(Ok(_)) = timeout(PROBE_EVERY, TcpStream::connect(address)).await {
                break;
            }
            sleep(PROBE_EVERY).await;
        }
        self.0.borrow_mut().remove(&address);
    }
}

struct AvoidOnDrop<'a>(&'a Addresses, Option<(SocketAddr, Duration)>);

impl Drop for AvoidOnDrop<'_> {
    fn drop(&mut self) {
        if let Some((address, pause)) = self.1 {
            self.0.avoid(address, pause);
        }
    }
}
