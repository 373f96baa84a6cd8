//! The customers' requests, and the upstream that counts them.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{
    task::JoinSet,
    time::{Interval, MissedTickBehavior, interval},
};

use super::{
    calendar::Calendar,
    customers::{Customer, GREEDY, SERVICE},
    site::NODES,
};
use crate::support::{
    http::get,
    llm::exchange::Exchange,
    until_within,
    upstream::{Reply, Seen, answer},
};

/// A step may include an election, the wait of a blocked request, and a turn of all customers.
const STEP_PATIENCE: Duration = Duration::from_secs(90);
/// Each node has two callers that take the modest customers in turn, which makes at most 100 requests a second.
const MODEST_PACE: Duration = Duration::from_millis(60);
/// A greedy customer is paced only while it is refused, which leaves the cores to the other requests.
const REFUSED_PACE: Duration = Duration::from_millis(200);

/// A request as its caller saw it.
#[derive(Debug, Clone)]
pub struct Attempt {
    pub customer: Customer,
    pub node: usize,
    pub sent: Instant,
    pub ended: Instant,
    /// It is 0 if no response came.
    pub status: u16,
    pub code: String,
}

impl Attempt {
    /// Whether it was served, or failed for a cause that isn't laid to its caller.
    pub fn is_served_or_failed(&self) -> bool {
        matches!(self.status, 0 | 200 | 500..)
    }
}

/// What the upstream has done for one customer.
#[derive(Debug, Clone, Copy, Default)]
pub struct Served {
    pub in_january: u64,
    /// These may belong to either month.
    pub around_midnight: u64,
    pub in_february: u64,
    /// These got status 500, and are in none of the other counts.
    pub failed: u64,
}

impl Served {
    pub fn total(self) -> u64 {
        self.in_january + self.around_midnight + self.in_february
    }
}

/// What the callers and the upstream share.
#[derive(Default)]
pub struct Traffic {
    pub calendar: Calendar,
    pub customers: usize,
    /// Where each node listens, while it runs.
    pub addresses: Mutex<[Option<SocketAddr>; 3]>,
    served: Mutex<Vec<Served>>,
    attempts: Mutex<Vec<Attempt>>,
    turn: AtomicUsize,
    is_stopping: AtomicBool,
}

impl Traffic {
    /// The upstream's response. Every tenth request of a customer fails, beginning with its second.
    pub fn serve(&self, request: &Seen) -> Reply {
        let customer: usize = request.target[1..].parse().unwrap();
        let mut all = self.served.lock();
        let served = &mut all[customer];
        if (served.total() + served.failed) % 10 == 1 {
            served.failed += 1;
            return answer("500 Internal Server Error", &[], "failed");
        }

        // A node dates a request after its caller has sent it, and before it arrives here.
        if self.calendar.is_january() {
            served.in_january += 1;
        } else if request.header("x-sent-in-february") == Some("true") {
            served.in_february += 1;
        } else {
            served.around_midnight += 1;
        }
        answer("200 OK", &[], "served")
    }

    fn address(&self, node: usize) -> Option<SocketAddr> {
        self.addresses.lock()[node]
    }

    /// Returns whether the response is the upstream's.
    async fn call(&self, customer: Customer, node: usize) -> bool {
        let Some(address) = self.address(node) else { return false };
        let call = get(SERVICE, &format!("/{}", customer.0)).token(&customer.key());
        let call = call.header("x-sent-in-february", &self.calendar.is_february().to_string());

        let sent = Instant::now();
        let response = Exchange::open(address, call).await.finish().await;
        let status = response.status;
        let code = response.code().to_owned();
        self.attempts.lock().push(Attempt { customer, node, sent, ended: Instant::now(), status, code });
        matches!(status, 200 | 500)
    }

    async fn call_in_turn(self: Arc<Self>, node: usize) {
        let mut pace = pace(MODEST_PACE);
        while !self.is_stopping.load(SeqCst) {
            pace.tick().await;
            if self.address(node).is_some() {
                let place = self.turn.fetch_add(1, SeqCst) % (self.customers - GREEDY.len());
                self.call(Customer(GREEDY.len() + place), node).await;
            }
        }
    }

    async fn hammer(self: Arc<Self>, customer: Customer, node: usize) {
        let mut pace = pace(REFUSED_PACE);
        while !self.is_stopping.load(SeqCst) {
            if !self.call(customer, node).await {
                pace.tick().await;
            }
        }
    }
}

fn pace(period: Duration) -> Interval {
    let mut pace = interval(period);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    pace
}

/// The callers. Each sends one request at a time to one node.
pub struct Load {
    pub traffic: Arc<Traffic>,
    callers: JoinSet<()>,
}

impl Load {
    pub fn new(customers: usize) -> Self {
        let served = Mutex::new(vec![Served::default(); customers]);
        Self { traffic: Arc::new(Traffic { customers, served, ..Traffic::default() }), callers: JoinSet::new() }
    }

    pub fn start_modest_customers(&mut self) {
        for node in NODES.chain(NODES) {
            self.callers.spawn(self.traffic.clone().call_in_turn(node));
        }
    }

    /// Starts a caller for each of `nodes`.
    pub fn start_greedy_customer(&mut self, customer: Customer, nodes: impl Iterator<Item = usize>) {
        for node in nodes {
            self.callers.spawn(self.traffic.clone().hammer(customer, node));
        }
    }

    pub fn served(&self, customer: Customer) -> Served {
        self.traffic.served.lock()[customer.0]
    }

    /// Waits for such a request among those that have ended after `since`.
    pub async fn await_attempt(&self, what: &str, since: Instant, is_wanted: impl Fn(&Attempt) -> bool) {
        let has_come = || self.traffic.attempts.lock().iter().any(|it| it.ended > since && is_wanted(it));
        until_within(STEP_PATIENCE, what, async || has_come().then_some(())).await;
    }

    /// Waits until each of `nodes` has served a new request of a modest customer.
    pub async fn await_service(&self, nodes: impl Iterator<Item = usize>) {
        let now = Instant::now();
        for node in nodes {
            let is_served = |it: &Attempt| it.node == node && it.status == 200 && !it.customer.is_greedy();
            self.await_attempt(&format!("node {node} to serve"), now, |it| it.sent > now && is_served(it)).await;
        }
    }

    pub async fn await_a_quarter(&self, customer: Customer) {
        let has_it = || self.served(customer).total() >= customer.quota() / 4;
        until_within(STEP_PATIENCE, "a quarter of a quota", async || has_it().then_some(())).await;
    }

    /// Waits until each greedy customer is refused for good, in a request that it has sent after `since`.
    pub async fn await_spent_quotas(&self, since: Instant) {
        for customer in GREEDY {
            let is_refused = |it: &Attempt| it.customer == customer && it.sent > since && it.code == "BUDGET_EXCEEDED";
            self.await_attempt(&format!("{customer:?} to use up its quota"), since, is_refused).await;
        }
    }

    pub async fn await_everyone(&self, month: &str, is_served: impl Fn(&Served) -> bool) {
        let are_served = || self.traffic.served.lock().iter().all(&is_served);
        let what = format!("all customers to be served in {month}");
        until_within(STEP_PATIENCE, &what, async || are_served().then_some(())).await;
    }

    /// Lets the last requests end, because one whose caller leaves would count as an estimate.
    pub async fn stop(self) -> (Vec<Attempt>, Vec<Served>) {
        let Self { traffic, callers } = self;
        traffic.is_stopping.store(true, SeqCst);
        callers.join_all().await;

        let attempts = traffic.attempts.lock().clone();
        let served = traffic.served.lock().clone();
        (attempts, served)
    }
}
