//! Requests and answers that are late, lost or doubled, and overtake each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{TryStreamExt, future::BoxFuture};
use octelium_consensus::transport::{Link, LinkError, Method, Parts};
use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout},
};

use super::{World, spawn};

/// A connection on which nothing comes back is given up after this time, as the real one is by its signs of life.
const ALIVE_WITHIN: Duration = Duration::from_secs(6);

/// The way out of a node.
pub struct Port {
    pub world: Weak<Mutex<World>>,
    pub from: usize,
}

/// What is wrong with a network that still carries something.
#[derive(Default)]
pub struct Defects {
    /// From and to whom no request passes. Answers to requests the other way do, as behind a firewall.
    pub closed: BTreeSet<(usize, usize)>,
    /// The same for new connections only.
    pub no_new: BTreeSet<(usize, usize)>,
    /// This node's long messages are lost, as with a wrong MTU.
    pub loses_long: Option<usize>,
    /// What each node can send in a second. The rest waits, in a queue without a limit.
    pub bytes_per_second: Option<u64>,
    /// When each node's queue is empty again.
    idle_at: BTreeMap<usize, Instant>,
    pub sent_bytes: u64,
}

impl Defects {
    /// Queues so many bytes at a node, and returns how long it takes until they have left.
    fn queue(&mut self, node: usize, bytes: usize) -> Duration {
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        self.sent_bytes += bytes as u64;

        let now = Instant::now();
        let idle_at = self.idle_at.entry(node).or_insert(now);
        *idle_at = now.max(*idle_at) + Duration::from_micros(bytes as u64 * 1_000_000 / rate);
        *idle_at - now
    }

    fn drops(&self, from: usize, to: usize, method: Method, bytes: usize) -> bool {
        self.closed.contains(&(from, to))
            || method == Method::Dial && self.no_new.contains(&(from, to))
            || self.loses_long == Some(from) && bytes > LONG_BYTES
    }
}

/// The headers of a message.
const HEAD_BYTES: usize = 100;
const LONG_BYTES: usize = 16 << 10;

/// What the network does with a request.
struct Fate {
    /// `None`: it is lost.
    there: Option<Duration>,
    back: Option<Duration>,
    /// It comes again.
    again: Option<Duration>,
}

/// The shortest and the longest way to and fro between continents, in microseconds.
const FAR_MICROS: (u64, u64) = (80_000, 300_000);
/// TCP waits for at least so long before it sends again.
const AGAIN_MICROS: u64 = 200_000;

impl World {
    /// How much longer a message takes between nodes that are far from each other.
    fn distance(&mut self, from: usize, to: usize) -> u64 {
        if !self.is_spread {
            return 0;
        }
        let (least, most) = FAR_MICROS;
        // Each pair has its own, the same both ways; the first two are the farthest.
        let pair = from.min(to) * 31 + from.max(to) * 17 - 17;
        let round_trip = most - pair as u64 * 37_000 % (most - least + 1);
        let again = if self.random.chance(1) { round_trip + AGAIN_MICROS } else { 0 };
        round_trip / 2 + again
    }

    fn travels(&mut self, from: usize, to: usize) -> Option<Duration> {
        let (is_lost, micros) = (self.random.chance(self.lost), 20 + self.random.exponential(self.delay));
        let micros = micros + self.distance(from, to);
        (!is_lost && !self.cut.contains(&(from, to))).then(|| Duration::from_micros(micros))
    }

    fn send(&mut self, from: usize, to: usize, what: &str) -> Fate {
        self.report.messages += 1;
        let (there, back) = (self.travels(from, to), self.travels(to, from));
        let is_doubled = self.random.chance(2);
        let again = Duration::from_micros(self.random.exponential(50 * self.delay));
        self.note(&format!("n{from} to n{to}: {what}, {there:?}, {back:?}"));
        Fate { there, back, again: is_doubled.then_some(again) }
    }
}

impl Link for Port {
    fn call(
        &self,
        node: u64,
        address: &str,
        method: Method,
        request: Parts,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, LinkError>> {
        let (world, from, address) = (self.world.clone(), self.from, address.to_owned());
        Box::pin(async move {
            let unreachable =
                |reason: &str| LinkError::Unreachable { node, address: address.clone(), reason: reason.to_owned() };
            let no_answer =
                |reason: &str| LinkError::NoAnswer { node, address: address.clone(), reason: reason.to_owned() };
            let queue = |bytes| world.upgrade().map_or(Duration::ZERO, |world| world.lock().defects.queue(from, bytes));
            let parts = request.inspect_ok(|part| _ = queue(part.len())).try_collect::<Vec<Bytes>>();
            let parts = parts.await.map_err(|reason| no_answer(&reason))?;
            let queued = queue(HEAD_BYTES);

            let (sender, answer) = oneshot::channel();
            {
                let world = world.upgrade().ok_or_else(|| unreachable("the run is over"))?;
                let mut held = world.lock();
                let to = held.nodes.iter().position(|of| of.address == address).unwrap_or(usize::MAX);
                if held.nodes.get(to).is_none_or(|of| !of.is_running() || of.id != node) {
                    return Err(unreachable("nobody is there"));
                }
                let bytes: usize = parts.iter().map(Bytes::len).sum();
                let mut fate = held.send(from, to, &format!("{} of {bytes} bytes", method.name()));
                if held.defects.drops(from, to, method, bytes) {
                    fate = Fate { there: None, back: None, again: None };
                }
                let source = held.nodes[from].id;
                let delivery = Delivery { world: Arc::downgrade(&world), source, to, node, method, parts };
                if let Some(after) = fate.again {
                    delivery.clone().deliver(queued + after, None, oneshot::channel().0);
                }
                match fate.there {
                    Some(after) => delivery.deliver(queued + after, fate.back, sender),
                    None => breaks_later(sender),
                }
            }
            match timeout(within, answer).await {
                Err(_) => Err(no_answer("timeout")),
                Ok(Err(_)) => Err(no_answer("the connection broke")),
                Ok(Ok(answer)) => answer.map_err(|reason| no_answer(&reason)),
            }
        })
    }
}

/// Nobody answers; after a while the connection is found to be broken.
fn breaks_later(sender: oneshot::Sender<Result<Bytes, String>>) {
    spawn(async move {
        sleep(ALIVE_WITHIN).await;
        drop(sender);
    });
}

/// A request under way.
#[derive(Clone)]
struct Delivery {
    world: Weak<Mutex<World>>,
    source: u64,
    to: usize,
    node: u64,
    method: Method,
    parts: Vec<Bytes>,
}

impl Delivery {
    fn deliver(self, after: Duration, back: Option<Duration>, sender: oneshot::Sender<Result<Bytes, String>>) {
        // It is on its way whether or not somebody waits for it.
        spawn(async move {
            sleep(after).await;
            let answering = {
                let Some(world) = self.world.upgrade() else { return };
                let world = world.lock();
                let node = &world.nodes[self.to];
                let (Some(machine), Some(replica)) = (&node.machine, &node.replica) else { return };
                if node.id != self.node {
                    return;
                }
                let (replica, source, method) = (replica.clone(), self.source, self.method);
                let request = Box::pin(futures_util::stream::iter(self.parts.into_iter().map(Ok)));
                machine.spawn(async move { replica.answer(source, method, request).await })
            };
            let Ok(answer) = answering.await else { return };
            match back {
                Some(back) => {
                    let bytes = HEAD_BYTES + answer.as_ref().map_or(0, Bytes::len);
                    let queued = self.world.upgrade().map(|world| world.lock().defects.queue(self.to, bytes));
                    sleep(queued.unwrap_or_default() + back).await;
                    sender.send(answer.map_err(|error| error.to_string())).ok();
                }
                None => breaks_later(sender),
            }
        });
    }
}
