//! The requests.

use std::time::Duration;

use octelium_actors::rate_limiter::{
    Admission, Attempt, CounterId, CounterName, Limiter, Owner, Rule, SpendError, Token,
};
use octelium_consensus::simulation::at_boot_time;

use super::{InjectedBug, MS, SECOND, Scenario, World, event::Event, node::Waiter, random::Random};

/// So long a request waits for a token.
const WAIT: u64 = 50 * MS;

/// A limit and how much is asked of it.
#[derive(Debug, Clone)]
pub struct Limit {
    pub id: CounterId,
    pub rule: Rule,
    /// `onUnavailable: LOCAL`.
    pub has_parts: bool,
    /// The mean time between two requests at a node.
    every: Vec<u64>,
}

impl Limit {
    pub fn window(&self) -> u64 {
        self.rule.window.as_nanos() as u64
    }

    /// In real time. A part's window is that of its node's clock, which may be fast.
    pub fn shortest_window(&self) -> u64 {
        self.window() - if self.has_parts { self.window() / 500 } else { 0 }
    }

    /// The most that a node admits without leases.
    pub fn part(&self, nodes: usize) -> u64 {
        if self.has_parts { (self.rule.limit / nodes as u64).max(1) } else { 0 }
    }
}

pub fn limits(scenario: Scenario, random: &mut Random) -> Vec<Limit> {
    let limit = |name: &str, limit: u64, window_ms: u64, load_percent: u64, random: &mut Random| {
        let rule = Rule { limit, window: Duration::from_millis(window_ms), revision: 1 };
        // In every fourth run one node gets nearly all.
        let hot = random.chance(25).then(|| random.below(3) as usize);
        let share = |node: usize| match hot {
            Some(hot) if hot == node => 90,
            Some(_) => 3,
            None => 25,
        };
        let every = (0..5).map(|node| window_ms * MS * 100 * 100 / (limit * load_percent * share(node))).collect();
        Limit { id: CounterId::new("service", name, "", rule.window), rule, has_parts: false, every }
    };
    match scenario {
        Scenario::Faults => {
            let window = 500 + random.below(2_500);
            // Of so large a limit a few tokens are held for two windows.
            let most = if random.chance(25) {
                limit("large", 2_000 + random.below(2_000), window, 20 + random.below(200), random)
            } else {
                let heavy = 20 + random.below(200);
                limit("heavy", heavy, window, 80 + random.below(250), random)
            };
            let few = limit("light", 1 + random.below(6), 400 + random.below(2_000), 50 + random.below(300), random);
            vec![most, few]
        }
        Scenario::Parts => {
            let mut any = |name: &str| {
                limit(name, 1 + random.below(60), 1_000 + random.below(5_000), 50 + random.below(400), random)
            };
            vec![Limit { has_parts: true, ..any("local") }, any("refunded")]
        }
        Scenario::Load => vec![limit("heavy", 500, 5_000, 200, random)],
        Scenario::Hop => vec![limit("heavy", 1 + random.below(100), 5_000, 1, random)],
    }
}

impl World {
    pub(super) fn begin_requests(&mut self) {
        if self.scenario == Scenario::Hop {
            return self.later(SECOND / 2, Event::Hop { turn: 0 });
        }
        for node in 0..self.nodes.len() {
            for limit in 0..self.limits.len() {
                // All know the first leader by then.
                self.later(SECOND / 2, Event::Request { node, limit });
            }
        }
    }

    fn next_request(&mut self, node: usize, limit: usize) {
        let mean = self.limits[limit].every[node];
        let after = self.random.exponential(mean);
        self.later(after, Event::Request { node, limit });
    }

    pub(super) fn request(&mut self, id: usize, limit: usize) {
        self.next_request(id, limit);
        if self.nodes[id].up {
            self.decide(id, limit, None);
        }
    }

    /// The hopping client asks the next node, as soon as it has an answer.
    pub(super) fn hop(&mut self, turn: u64) {
        let id = (turn % self.nodes.len() as u64) as usize;
        self.decide(id, 0, Some(turn));
    }

    /// Notes what became of a request, and lets the hopping client go on.
    fn answered(&mut self, id: usize, limit: usize, turn: Option<u64>, result: Result<Admission, SpendError>) {
        let has_parts = self.limits[limit].has_parts;
        let result =
            if has_parts && result == Err(SpendError::Unavailable) { self.spend_part(id, limit) } else { result };
        let gets_refund = self.scenario == Scenario::Parts && !has_parts && self.random.chance(30);
        match result {
            Ok(Admission { token, .. }) if gets_refund => {
                let after = self.random.exponential(self.limits[limit].window() / 4);
                self.later(after, Event::Refund { node: id, incarnation: self.nodes[id].incarnation, limit, token });
            }
            Ok(admission) => self.admit(id, limit, admission.token),
            Err(SpendError::Exceeded { retry_after }) => self.refuse(id, limit, Some(retry_after.as_nanos() as u64)),
            Err(SpendError::Unavailable) => self.refuse(id, limit, None),
        }
        if let Some(turn) = turn {
            let after = MS + self.random.below(5 * MS);
            self.later(after, Event::Hop { turn: turn + 1 });
        }
    }

    fn spend_part(&self, id: usize, limit: usize) -> Result<Admission, SpendError> {
        let (node, limit) = (&self.nodes[id], &self.limits[limit]);
        let (parts, clock) = (&node.limiter.counters().parts, node.clock.monotonic(self.now));
        let members = if self.bug == Some(InjectedBug::UndividedPart) { 1 } else { self.nodes.len() };
        parts.follow(node.state.grants(), members, clock);
        parts.spend(limit.id, limit.rule, Owner::default(), clock)
    }

    pub(super) fn refund(&mut self, id: usize, incarnation: u64, limit: usize, token: Token) {
        let node = &self.nodes[id];
        if node.up && node.incarnation == incarnation {
            node.limiter.refund(self.limits[limit].id, token);
            self.arm(id);
        }
    }

    /// Decides a request by the node's limiter, and lets it wait if it must.
    fn decide(&mut self, id: usize, limit: usize, turn: Option<u64>) {
        let Limit { id: counter, rule, .. } = self.limits[limit];
        let node = &self.nodes[id];
        let attempt = at_boot_time(node.clock.monotonic(self.now), || spend(&node.limiter, counter, rule));
        match attempt {
            Ok(Attempt::Waits(waiter)) => {
                self.scheduled += 1;
                let number = self.scheduled;
                self.nodes[id].waiters.push_back(Waiter { number, limit, waiter, turn });
                self.later(WAIT, Event::WaitEnds { node: id, waiter: number });
            }
            Ok(Attempt::Admitted(admission)) => self.answered(id, limit, turn, Ok(admission)),
            Err(error) => self.answered(id, limit, turn, Err(error)),
        }
        self.arm(id);
    }

    /// Those who wait look whether there is something for them, the first one first.
    pub(super) fn serve_waiters(&mut self, id: usize) {
        let clock = self.nodes[id].clock.monotonic(self.now);
        let waiters = std::mem::take(&mut self.nodes[id].waiters);
        for waiting in waiters {
            match at_boot_time(clock, || waiting.waiter.retry()) {
                Some(result) => {
                    let Waiter { limit, turn, waiter, .. } = waiting;
                    drop(waiter);
                    self.answered(id, limit, turn, result);
                }
                None => self.nodes[id].waiters.push_back(waiting),
            }
        }
    }

    pub(super) fn wait_ends(&mut self, id: usize, number: u64) {
        let node = &mut self.nodes[id];
        let Some(position) = node.waiters.iter().position(|waiting| waiting.number == number) else { return };
        let Some(Waiter { limit, turn, waiter, .. }) = node.waiters.remove(position) else { return };
        let error = at_boot_time(node.clock.monotonic(self.now), || waiter.time_out());
        drop(waiter);
        self.answered(id, limit, turn, Err(error));
    }
}

/// Spends a token as the request path does, up to the wait. Only that is simulated: a real request has it in [`Limiter::spend`].
fn spend(limiter: &Limiter, counter: CounterId, rule: Rule) -> Result<Attempt, SpendError> {
    if let Some(admission) = limiter.try_spend(counter, rule) {
        return Ok(Attempt::Admitted(admission));
    }
    let name = || CounterName::new(&"service".into(), &"plugin".into(), "");
    match limiter.attempt(counter, rule, name)? {
        Attempt::Admitted(admission) => Ok(Attempt::Admitted(admission)),
        Attempt::Waits(waiter) => match waiter.retry() {
            Some(result) => result.map(Attempt::Admitted),
            None => Ok(Attempt::Waits(waiter)),
        },
    }
}
