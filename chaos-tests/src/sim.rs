//! Strict rate limits in a simulation of discrete events.
//!
//! Real are: how the log grants leases (`consensus`), its clock, and the holders of leases (`actors`). Simulated are time,
//! clocks, the network, the requests, and Raft: one order of entries, whose leader can lose what it appended.

pub mod budgets;
mod clock;
mod event;
mod faults;
mod leader;
mod node;
mod random;
pub mod slots;
mod workload;

pub(crate) use workload::Limit;

use std::{collections::BinaryHeap, fmt::Debug};

use octelium_actors::rate_limiter::{Token, leases};
use octelium_consensus::{LeaderId, LeaseRequest, state::grants};

use crate::{
    digest::Digest,
    invariants::{Admitted, Invariants},
};
use event::{Event, Scheduled};
use node::Node;
pub(crate) use random::Random;

/// The events of a run, if nothing else is said.
pub const STEPS: u64 = 20_000;
pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MS;

/// What a run is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Everything fails now and then.
    Faults,
    /// The same, but the first limit has `onUnavailable: LOCAL`, and some requests of the second get a refund.
    Parts,
    /// Nothing fails, and more is asked for than there is.
    Load,
    /// Nothing fails; one client asks one node after the other, each time when it has its answer.
    Hop,
}

impl Scenario {
    fn has_faults(self) -> bool {
        matches!(self, Self::Faults | Self::Parts)
    }
}

/// A bug that is injected so that a test sees it caught.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// Leaders stamp their wall clock's time.
    WallClock,
    /// A leader goes on with the clock of the first term in which it led.
    FormerTerm,
    /// One node applies lease requests at its own time.
    OwnTime,
    /// A node takes all that is left for its part.
    UndividedPart,
    /// A restart renews the parts.
    ForgottenPart,
    /// In how the log grants leases.
    Log(grants::InjectedBug),
    /// In the holder of leases.
    Holder(leases::InjectedBug),
}

/// What came of a run.
#[derive(Debug)]
pub struct Report {
    /// What it was about.
    pub scenario: Scenario,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// Simulated seconds.
    pub seconds: f64,
    /// Requests that were admitted.
    pub admitted: u64,
    /// Requests that were refused.
    pub refused: u64,
    /// Entries of the log.
    pub entries: u64,
    /// Leaders, one after the other.
    pub leaders: u64,
    /// Faults that happened.
    pub faults: u64,
    /// A digest of all that happened, in its order.
    pub trace: u64,
    /// Promises that were broken, as sentences.
    pub broken: Vec<String>,
}

/// An entry of the log; without a lease request it is the first entry of a leader.
#[derive(Debug, Clone)]
struct Entry {
    leader: LeaderId,
    lease_request: Option<LeaseRequest>,
}

struct World {
    random: Random,
    scenario: Scenario,
    bug: Option<InjectedBug>,
    /// Real time, in nanoseconds.
    now: u64,
    events: BinaryHeap<Scheduled>,
    scheduled: u64,
    nodes: Vec<Node>,
    limits: Vec<Limit>,
    /// What is committed.
    log: Vec<Entry>,
    leader: Option<usize>,
    term: u64,
    /// How long messages take, on average.
    delay: u64,
    invariants: Invariants,
    trace: Digest,
    admitted: u64,
    refused: u64,
    faults: u64,
}

/// Runs a seed for so many events.
pub fn run(seed: u64, steps: u64, bug: Option<InjectedBug>) -> Report {
    let scenario = match seed % 10 {
        7 => Scenario::Parts,
        8 => Scenario::Load,
        9 => Scenario::Hop,
        _ => Scenario::Faults,
    };
    run_as(scenario, seed, steps, bug)
}

/// Runs a seed as another scenario than its own.
pub fn run_as(scenario: Scenario, seed: u64, steps: u64, bug: Option<InjectedBug>) -> Report {
    let mut world = World::new(scenario, seed, bug);
    for _ in 0..steps {
        let Some(next) = world.events.pop() else { break };
        world.now = next.at;
        world.handle(next.event);
    }
    world.report()
}

impl World {
    fn new(scenario: Scenario, seed: u64, bug: Option<InjectedBug>) -> Self {
        let mut random = Random::new(seed);
        let count = 3 + random.below(3) as usize;
        let nodes: Vec<Node> = (0..count).map(|id| Node::new(id, &mut random, bug)).collect();
        let limits = workload::limits(scenario, &mut random);
        let invariants = Invariants::new(scenario, &limits, count);
        let delay = MS / 2 + random.below(3 * MS);
        let mut world = Self {
            random,
            scenario,
            bug,
            now: SECOND,
            events: BinaryHeap::new(),
            scheduled: 0,
            nodes,
            limits,
            log: Vec::new(),
            leader: None,
            term: 0,
            delay: if scenario.has_faults() { delay } else { MS },
            invariants,
            trace: Digest::default(),
            admitted: 0,
            refused: 0,
            faults: 0,
        };
        world.elect();
        world.begin_requests();
        if scenario.has_faults() {
            world.later(SECOND / 2, Event::Fault);
        }
        world
    }

    fn at(&mut self, at: u64, event: Event) {
        self.scheduled += 1;
        self.events.push(Scheduled { at, number: self.scheduled, event });
    }

    fn later(&mut self, after: u64, event: Event) {
        self.at(self.now + after, event);
    }

    /// How long a message takes.
    fn travel(&mut self) -> u64 {
        MS / 10 + self.random.exponential(self.delay)
    }

    /// Whether messages get from one node to the other.
    fn connected(&self, one: usize, other: usize) -> bool {
        let (one, other) = (&self.nodes[one], &self.nodes[other]);
        one.up && other.up && one.group == other.group
    }

    fn note(&mut self, what: &impl Debug) {
        self.trace.add(format!("{} {what:?}", self.now).as_bytes());
    }

    fn handle(&mut self, event: Event) {
        if let Some(node) = event.node() {
            // A paused node finds later what came meanwhile.
            let resumes = self.nodes[node].paused_until;
            if resumes > self.now {
                return self.at(resumes, event);
            }
        }
        self.note(&event);
        match event {
            Event::Request { node, limit } => self.request(node, limit),
            Event::Hop { turn } => self.hop(turn),
            Event::WaitEnds { node, waiter } => self.wait_ends(node, waiter),
            Event::Refund { node, incarnation, limit, token } => self.refund(node, incarnation, limit, token),
            Event::Tick { node, at } => self.tick(node, at),
            Event::LeaseRequestArrives { node, lease_request, hops } => {
                self.lease_request_arrives(node, lease_request, hops);
            }
            Event::Answer { node, incarnation, sequence, applied } => {
                self.answer(node, incarnation, sequence, applied);
            }
            Event::LeaseRequestTimesOut { node, incarnation, sequence } => {
                self.answer(node, incarnation, sequence, false);
            }
            Event::Commit { node, leader } => self.commit(node, leader),
            Event::Deliver { node } => self.deliver(node),
            Event::Heartbeat => self.heartbeat(),
            Event::Elect => self.election_due(),
            Event::Fault => self.fault(),
            Event::Heal => self.heal(),
            Event::Restart { node } => self.restart(node),
        }
    }

    fn admit(&mut self, node: usize, limit: usize, token: Token) {
        self.admitted += 1;
        let admitted = Admitted { at: self.now, node, incarnation: self.nodes[node].incarnation, limit };
        self.note(&admitted);
        match token {
            Token::Part { .. } => self.invariants.admitted_from_part(admitted),
            _ => self.invariants.admitted(admitted),
        }
    }

    fn refuse(&mut self, node: usize, limit: usize, retry_after: Option<u64>) {
        self.refused += 1;
        self.note(&(node, limit, retry_after));
        self.invariants.refused(self.now, limit);
    }

    fn report(self) -> Report {
        Report {
            scenario: self.scenario,
            nodes: self.nodes.len(),
            seconds: (self.now - SECOND) as f64 / SECOND as f64,
            admitted: self.admitted,
            refused: self.refused,
            entries: self.log.len() as u64,
            leaders: self.term,
            faults: self.faults,
            trace: self.trace.value(),
            broken: self.invariants.broken(),
        }
    }
}
