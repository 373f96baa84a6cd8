//! A node's own calls, and what its leader knows of them.

use std::{collections::BTreeMap, mem, time::Duration};

use tokio::sync::oneshot;

use super::{
    Refusal,
    wire::{Call, Claim, Reply, Report},
};

/// Without a leader, a call waits for so long: a little more than an election takes.
const UNAVAILABLE_AFTER: Duration = Duration::from_secs(5);

type Decide = oneshot::Sender<Result<(), Refusal>>;

struct Entry {
    claim: Claim,
    arrived: Duration,
    /// `None` once it holds its slot.
    decide: Option<Decide>,
    /// Dropping it ends the call.
    holder: Option<oneshot::Sender<()>>,
}

/// The leader and term that the last whole report was for.
#[derive(Clone, Copy)]
struct Link {
    leader: (u64, u64),
    is_confirmed: bool,
}

pub(super) struct Local {
    start: u64,
    /// By their ids, which grow in the order of arrival.
    calls: BTreeMap<u64, Entry>,
    last_id: u64,
    /// Calls up to this id were reported.
    reported_id: u64,
    removed: Vec<u64>,
    link: Option<Link>,
    epoch: u64,
    heard: u64,
    lease_end: Duration,
}

impl Default for Local {
    fn default() -> Self {
        let mut start = [0; 8];
        aws_lc_rs::rand::fill(&mut start).expect("the system has random numbers");
        Self {
            start: u64::from_le_bytes(start),
            calls: BTreeMap::new(),
            last_id: 0,
            reported_id: 0,
            removed: Vec::new(),
            link: None,
            epoch: 0,
            heard: 0,
            lease_end: Duration::ZERO,
        }
    }
}

impl Local {
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub fn add(&mut self, claim: Claim, decide: Decide, holder: oneshot::Sender<()>, now: Duration) -> u64 {
        self.last_id += 1;
        self.calls.insert(self.last_id, Entry { claim, arrived: now, decide: Some(decide), holder: Some(holder) });
        self.last_id
    }

    pub fn remove(&mut self, id: u64) {
        if self.calls.remove(&id).is_some() && id <= self.reported_id && self.link.is_some() {
            self.removed.push(id);
        }
    }

    pub fn count(&self, pool: u64) -> (u64, u64) {
        let of_pool = self.calls.values().filter(|entry| entry.claim.pool == pool);
        of_pool.fold((0, 0), |(held, waiting), entry| match entry.decide {
            None => (held + 1, waiting),
            Some(_) => (held, waiting + 1),
        })
    }

    /// Replies that are under way no longer count, and the next report is whole.
    pub fn forget_leader(&mut self) {
        self.link = None;
    }

    /// What this leader, in this term, hasn't been told.
    pub fn report(&mut self, leader: Option<(u64, u64)>) -> Option<Report> {
        self.link.take_if(|link| Some(link.leader) != leader);
        let (leader, is_whole) = (leader?, self.link.is_none());
        if is_whole {
            (self.epoch, self.heard, self.reported_id) = (self.epoch + 1, 0, 0);
            self.link = Some(Link { leader, is_confirmed: false });
            self.removed.clear();
        }
        let new = self.calls.range(mem::replace(&mut self.reported_id, self.last_id) + 1..);
        let added: Vec<_> =
            new.map(|(id, entry)| Call { id: *id, claim: entry.claim, is_held: entry.decide.is_none() }).collect();
        let removed = mem::take(&mut self.removed);
        (is_whole || !added.is_empty() || !removed.is_empty()).then(|| Report {
            is_whole,
            added,
            removed,
            ..self.head(leader)
        })
    }

    /// `None` if there is nothing to wait for, or nobody to ask.
    pub fn poll(&self) -> Option<Report> {
        let link = self.link.filter(|link| link.is_confirmed && !self.is_empty())?;
        Some(Report { is_poll: true, ..self.head(link.leader) })
    }

    fn head(&self, (leader, term): (u64, u64)) -> Report {
        Report { leader, term, start: self.start, epoch: self.epoch, heard: self.heard, ..Report::default() }
    }

    /// Takes the reply to a report that was `sent` at that time. Returns whether it counts.
    pub fn apply(&mut self, report: &Report, sent: Duration, reply: &Reply, now: Duration) -> bool {
        if now >= self.lease_end {
            self.end_held();
        }
        let lease_end = sent + Duration::from_millis(reply.lease_millis);
        let Some(link) = self.link.as_mut().filter(|_| report.epoch == self.epoch) else { return false };
        if lease_end <= now {
            self.forget_leader();
            return false;
        }
        link.is_confirmed = true;
        self.lease_end = self.lease_end.max(lease_end);
        for decision in &reply.decisions {
            self.heard = self.heard.max(decision.number);
            if !decision.is_granted {
                self.refuse(decision.id, Refusal::Full);
            } else if let Some(decide) = self.calls.get_mut(&decision.id).and_then(|entry| entry.decide.take()) {
                decide.send(Ok(())).ok(); // its caller may be leaving
            }
        }
        true
    }

    /// Ends the calls that a lapsed lease no longer covers.
    pub fn enforce(&mut self, now: Duration) {
        if now < self.lease_end {
            return;
        }
        self.end_held();
        let is_overdue = |entry: &Entry| entry.decide.is_some() && now >= entry.arrived + UNAVAILABLE_AFTER;
        let overdue: Vec<_> = self.calls.iter().filter(|(_, entry)| is_overdue(entry)).map(|(id, _)| *id).collect();
        overdue.into_iter().for_each(|id| self.refuse(id, Refusal::Unavailable));
    }

    /// They keep their slots until they have really ended.
    fn end_held(&mut self) {
        self.calls.values_mut().filter(|entry| entry.decide.is_none()).for_each(|entry| entry.holder = None);
    }

    fn refuse(&mut self, id: u64, refusal: Refusal) {
        if let Some(decide) = self.calls.get_mut(&id).and_then(|entry| entry.decide.take()) {
            decide.send(Err(refusal)).ok(); // its caller may be leaving
            self.remove(id);
        }
    }
}
