//! One node: its clocks, its copy of the state, its leases, and what the actor between them does.

use std::{collections::VecDeque, sync::Arc};

use octelium_actors::rate_limiter::{self, Limiter, leases::Leases};
use octelium_consensus::{LeaderId, LeaseRequest, LogClock, State};

use super::{Entry, InjectedBug, MS, SECOND, World, clock::Clock, event::Event, random::Random};

/// As in the actor: the shortest time between two lease requests, the pause after a failed one, and the timeout of each.
const TICK: u64 = 5 * MS;
const AGAIN_AFTER: u64 = 50 * MS;
const ANSWER_WITHIN: u64 = 2 * SECOND;

pub struct Node {
    pub id: usize,
    pub up: bool,
    pub paused_until: u64,
    /// Nodes of different groups don't reach each other.
    pub group: u8,
    pub clock: Clock,
    pub incarnation: u64,
    pub state: State,
    /// So many entries of the log are applied.
    pub applied: usize,
    pub log_clock: LogClock,
    /// The clock of its first term, and the log time then; only for [`InjectedBug::FormerTerm`].
    pub first_clock: Option<(u64, u64)>,
    pub limiter: Limiter,
    pub leases: Leases,
    /// Whom it takes for the leader.
    pub follows: Option<usize>,
    /// The leader that it takes itself for.
    pub leads: Option<LeaderId>,
    /// What it appended as such, and whether another node may have it.
    pub pending: VecDeque<(Entry, bool)>,
    pub commit_due: bool,
    pub waiters: VecDeque<Waiter>,
    pub alarm: Option<u64>,
    not_before: u64,
}

/// A request that waits.
pub struct Waiter {
    pub number: u64,
    pub limit: usize,
    /// The request as the node's limiter knows it.
    pub waiter: rate_limiter::Waiter,
    /// The turn of the hopping client.
    pub turn: Option<u64>,
}

impl Node {
    pub fn new(id: usize, random: &mut Random, bug: Option<InjectedBug>) -> Self {
        let mut state = State::default();
        if let Some(InjectedBug::Log(injected_bug)) = bug {
            state.inject_bug(injected_bug);
        }
        let incarnation = random.next();
        let (limiter, leases) = holder(id, incarnation, bug);
        Self {
            id,
            up: true,
            paused_until: 0,
            group: 0,
            clock: Clock::new(random),
            incarnation,
            state,
            applied: 0,
            log_clock: LogClock::default(),
            first_clock: None,
            limiter,
            leases,
            follows: None,
            leads: None,
            pending: VecDeque::new(),
            commit_due: false,
            waiters: VecDeque::new(),
            alarm: None,
            not_before: 0,
        }
    }

    /// Forgets all that isn't on the disk.
    pub fn start_anew(&mut self, random: &mut Random, bug: Option<InjectedBug>) {
        self.incarnation = random.next();
        let parts = self.limiter.counters().parts.take_unsaved(true, 0);
        (self.limiter, self.leases) = holder(self.id, self.incarnation, bug);
        if bug != Some(InjectedBug::ForgottenPart) {
            self.limiter.counters().parts.restore(parts);
        }
        self.up = true;
        self.log_clock = LogClock::default();
        (self.follows, self.leads) = (None, None);
        self.pending.clear();
        self.commit_due = false;
        self.waiters.clear();
        self.alarm = None;
        self.not_before = 0;
    }
}

fn holder(id: usize, incarnation: u64, bug: Option<InjectedBug>) -> (Limiter, Leases) {
    let limiter = Limiter::default();
    let mut leases = Leases::new(Arc::clone(limiter.counters()), id as u64, incarnation);
    if let Some(InjectedBug::Holder(injected_bug)) = bug {
        leases.inject_bug(injected_bug);
    }
    (limiter, leases)
}

impl World {
    /// Sets a node's alarm for when there is something to do.
    pub(super) fn arm(&mut self, id: usize) {
        let now = self.now;
        let node = &mut self.nodes[id];
        if node.leases.in_flight().is_some() {
            return;
        }
        let due = if node.leases.is_busy() || node.limiter.counters().wants() {
            Some(node.not_before)
        } else {
            node.leases.next_deadline().map(|at| node.clock.when(at, now).max(node.not_before))
        };
        let Some(due) = due.map(|due| due.max(now)) else { return };
        if node.alarm.is_none_or(|alarm| due < alarm || alarm < now) {
            node.alarm = Some(due);
            self.at(due, Event::Tick { node: id, at: due });
        }
    }

    pub(super) fn tick(&mut self, id: usize, at: u64) {
        let now = self.now;
        let node = &mut self.nodes[id];
        if !node.up || node.alarm != Some(at) {
            return;
        }
        node.alarm = None;
        let clock = node.clock.monotonic(now);
        let asked = node.leases.next_request(node.state.grants(), clock);
        if let Some(lease_request) = asked {
            node.not_before = now + TICK;
            let timeout = Event::LeaseRequestTimesOut {
                node: id,
                incarnation: lease_request.incarnation,
                sequence: lease_request.sequence,
            };
            self.later(ANSWER_WITHIN, timeout);
            self.send_lease_request(id, lease_request);
        }
        self.arm(id);
    }

    fn send_lease_request(&mut self, from: usize, lease_request: LeaseRequest) {
        let Some(to) = self.nodes[from].follows else {
            let (incarnation, sequence) = (lease_request.incarnation, lease_request.sequence);
            return self.later(MS, Event::Answer { node: from, incarnation, sequence, applied: false });
        };
        if from == to {
            return self.later(1, Event::LeaseRequestArrives { node: to, lease_request, hops: 0 });
        }
        if !self.connected(from, to) {
            return;
        }
        let faulty = self.scenario.has_faults();
        let copies = if faulty && self.random.chance(3) { 2 } else { 1 };
        for _ in 0..copies {
            if faulty && self.random.chance(2) {
                continue; // lost
            }
            let mut after = self.travel();
            if faulty && self.random.chance(2) {
                after += self.random.below(3 * SECOND); // some packets take their time
            }
            self.later(after, Event::LeaseRequestArrives { node: to, lease_request: lease_request.clone(), hops: 0 });
        }
    }

    pub(super) fn answer(&mut self, id: usize, incarnation: u64, sequence: u64, applied: bool) {
        let now = self.now;
        let node = &mut self.nodes[id];
        if !node.up || node.incarnation != incarnation {
            return;
        }
        if !applied && node.leases.in_flight() == Some(sequence) {
            node.leases.failed(sequence);
            node.not_before = now + AGAIN_AFTER;
        }
        self.absorb(id);
    }

    /// Lets a node see its newest state.
    pub(super) fn absorb(&mut self, id: usize) {
        let now = self.now;
        let node = &mut self.nodes[id];
        node.leases.absorb(node.state.grants(), node.clock.monotonic(now));
        if self.limits[0].has_parts {
            let (counter, clock) = (node.limiter.counters().get(&self.limits[0].id), node.clock.monotonic(now));
            if counter.is_some_and(|counter| counter.left(clock) > 0) {
                self.invariants.may_have_paid(id);
            }
            node.leases.pay(clock);
        }
        self.serve_waiters(id);
        self.arm(id);
    }
}
