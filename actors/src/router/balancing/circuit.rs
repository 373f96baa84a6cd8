//! When a caller gets nothing more from an endpoint: it goes to a standby, or is refused. Times are milliseconds.
//!
//! An ejection only prefers other endpoints, so it may follow a single failure of a second caller. An open circuit costs callers
//! more, so it keeps count of whose requests have failed. Each caller has at most one trial, and one that fails holds its place
//! without opening the circuit again. So nobody's bad requests can take the trials of others, or undo them.

use octelium_api::{config, core::service::spec::Config, duration};

use super::state::{Condition, Fault};

/// A caller's failures are kept for so long after its circuit would have let it try again, while others get good responses.
const KEPT_MS: u64 = 60_000;
/// The most callers whose failures count only for themselves. The others are bounded by what it takes to open the circuit.
const PRIVATE_MAX: usize = 128;

/// The settings of the circuits of a configuration's endpoints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Breaker {
    failures: u32,
    open_ms: u64,
    trials: u32,
    /// Whether a request is refused if all circuits are open. If not, they only send requests to standbys.
    pub refuses: bool,
}

impl Breaker {
    const FOR_STANDBYS: Self = Self { failures: 5, open_ms: 10_000, trials: 3, refuses: false };

    /// That of a configuration with a `circuitBreaker` or a standby.
    pub(crate) fn of(config: &Config) -> Option<Self> {
        let usual = Self::FOR_STANDBYS;
        let Some(block) = &config.upstream.as_ref()?.circuit_breaker else {
            return config::upstream_urls(config, "").iter().any(|one| one.is_standby).then_some(usual);
        };
        let open_for = block.open_for.as_ref().and_then(duration::to_std);
        Some(Self {
            failures: if block.failures == 0 { usual.failures } else { block.failures },
            open_ms: open_for.map_or(usual.open_ms, |time| time.as_millis() as u64),
            trials: if block.trial_requests == 0 { usual.trials } else { block.trial_requests },
            refuses: true,
        })
    }
}

/// Whose request a circuit judges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sender {
    /// Its team, or else its User. A team can make Users, so all of them count as one for outsiders. `None` if it is anonymous:
    /// addresses are cheap, so those count only for each other.
    pub party: Option<u64>,
    /// Its User, or else its address.
    pub id: u64,
}

/// How a request has entered a circuit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pass {
    pub sender: Sender,
    /// Whether the circuit was half open for it.
    pub is_trial: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Circuit {
    pub breaker: Breaker,
    /// Those with failures or a trial, sorted.
    suspects: Vec<Suspect>,
    /// The failures to connect since the last good response. They count in full for everybody.
    unreachable: u32,
    /// When trials begin, if it is open or half open for more than single callers.
    open_until: Option<u64>,
    /// The trials that have succeeded since then.
    passed: u32,
    /// The cause and the time of the last failure.
    last: (Fault, u64),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Suspect {
    sender: Sender,
    /// Its failures since its own last good response.
    own: u32,
    /// Those since anybody's last good response.
    shared: u32,
    failed_at: u64,
    /// Its trials that have succeeded since then.
    passed: u32,
    /// It has no further trial until then. This ends by time, so a trial that hangs blocks nothing for good.
    barred_until: u64,
}

impl Circuit {
    pub fn new(breaker: Breaker) -> Self {
        let last = (Fault::Silent, 0);
        Self { breaker, suspects: Vec::new(), unreachable: 0, open_until: None, passed: 0, last }
    }

    fn position(&self, sender: Sender) -> Result<usize, usize> {
        self.suspects.binary_search_by_key(&sender, |suspect| suspect.sender)
    }

    fn find(&self, sender: Sender) -> Option<&Suspect> {
        self.position(sender).ok().map(|at| &self.suspects[at])
    }

    fn entry(&mut self, sender: Sender, now: u64) -> &mut Suspect {
        self.tidy(now);
        if self.find(sender).is_none() {
            let private = self.suspects.iter().enumerate().filter(|(_, suspect)| suspect.shared == 0);
            let is_full = private.clone().count() >= PRIVATE_MAX;
            let least = private.min_by_key(|(_, suspect)| (suspect.barred_until, suspect.own, suspect.failed_at));
            if let Some(at) = least.map(|(at, _)| at).filter(|_| is_full) {
                self.suspects.remove(at);
            }
        }
        let at = self.position(sender).unwrap_or_else(|at| {
            self.suspects.insert(at, Suspect { sender, ..Suspect::default() });
            at
        });
        &mut self.suspects[at]
    }

    fn tidy(&mut self, now: u64) {
        let kept_ms = self.breaker.open_ms + KEPT_MS;
        let has_failures = |one: &Suspect| one.shared > 0 || one.own > 0 && now < one.failed_at + kept_ms;
        self.suspects.retain(|one| has_failures(one) || now < one.barred_until);
    }

    /// Adds up what counts for `sender`, with at most `each_max` of each caller in its own party, and of each other party.
    fn sum(&self, sender: Sender, each_max: u32, count: impl Fn(&Suspect) -> u32) -> u32 {
        let of_party = |members: &[Suspect]| match members[0].sender.party {
            party if party == sender.party => members.iter().map(|one| count(one).min(each_max)).sum::<u32>(),
            None => 0,
            Some(_) => members.iter().map(&count).fold(0, u32::saturating_add).min(each_max),
        };
        self.suspects.chunk_by(|one, other| one.sender.party == other.sender.party).map(of_party).sum()
    }

    /// Whether it is open or half open for `sender` by failures that no single caller can have provoked.
    fn is_shared_with(&self, sender: Sender) -> bool {
        let limit = self.breaker.failures;
        let provoked = self.sum(sender, limit.div_ceil(2), |suspect| suspect.shared);
        self.unreachable >= limit || self.unreachable + provoked >= limit.max(2)
    }

    /// Whether it is open or half open for `sender`.
    pub fn is_tripped(&self, sender: Sender) -> bool {
        self.find(sender).is_some_and(|suspect| suspect.own >= self.breaker.failures) || self.is_shared_with(sender)
    }

    /// Whether it is open or half open for several callers.
    pub fn is_shared(&self) -> bool {
        self.open_until.is_some()
    }

    /// How long `sender` should wait; 0 if it may send a request.
    pub fn wait_ms(&self, sender: Sender, now: u64) -> u64 {
        if !self.is_tripped(sender) {
            return 0;
        }
        let mut until = self.find(sender).map_or(0, |suspect| suspect.barred_until);
        if self.is_shared_with(sender) {
            until = until.max(self.open_until.unwrap_or_default());
            // The only place could be one caller's for ever.
            let places = self.breaker.trials.max(2);
            if self.sum(sender, 1, |suspect| u32::from(now < suspect.barred_until)) >= places {
                let ends = self.suspects.iter().map(|suspect| suspect.barred_until).filter(|end| now < *end);
                until = until.max(ends.min().unwrap_or_default());
            }
        }
        // A trial that is still under way may close it at any moment.
        let expected = until.min(self.failed_until());
        if now < until { expected.saturating_sub(now).max(1) } else { 0 }
    }

    pub fn begin_trial(&mut self, sender: Sender, now: u64) {
        let until = now + self.breaker.open_ms;
        self.entry(sender, now).barred_until = until;
    }

    /// The trial that began at this time has ended without a result.
    pub fn abandon_trial(&mut self, sender: Sender, began: u64) {
        if let Ok(at) = self.position(sender)
            && self.suspects[at].barred_until == began + self.breaker.open_ms
        {
            self.suspects[at].barred_until = 0;
        }
    }

    /// Whether a good response for `sender` can change anything.
    pub fn awaits_answer(&self, sender: Sender) -> bool {
        self.unreachable > 0 || self.suspects.iter().any(|suspect| suspect.shared > 0 || suspect.sender == sender)
    }

    pub fn answered(&mut self, Pass { sender, is_trial }: Pass, now: u64) {
        // It was under way when the circuit opened, or had no other endpoint.
        if !is_trial && self.is_tripped(sender) {
            return;
        }
        let Breaker { failures, trials, .. } = self.breaker;
        self.passed += 1;
        if !self.is_shared_with(sender) || self.passed >= trials {
            self.unreachable = 0;
            self.open_until = None;
            self.passed = 0;
            self.suspects.iter_mut().for_each(|suspect| suspect.shared = 0);
        }
        if let Ok(at) = self.position(sender) {
            let suspect = &mut self.suspects[at];
            suspect.barred_until = 0;
            suspect.passed += 1;
            if suspect.own < failures || suspect.passed >= trials {
                suspect.own = 0;
            }
        }
        self.tidy(now);
    }

    pub fn failed(&mut self, fault: Fault, Pass { sender, is_trial }: Pass, now: u64) {
        let Breaker { failures, open_ms, refuses, .. } = self.breaker;
        let is_unreachable = fault == Fault::Unreachable;
        // An ejection for being unreachable sends requests to standbys already, and ends sooner.
        if is_unreachable && !refuses || !is_trial && self.is_tripped(sender) {
            return;
        }
        let was_shared = self.is_shared_with(sender);
        let suspect = self.entry(sender, now);
        let is_news = is_unreachable || suspect.own == 0;
        if !is_unreachable {
            suspect.own = suspect.own.saturating_add(1);
            suspect.shared = suspect.shared.saturating_add(u32::from(!was_shared));
            suspect.failed_at = now;
            suspect.passed = 0;
        }
        if is_trial || suspect.own >= failures {
            suspect.barred_until = now + open_ms;
        }

        self.last = (fault, now);
        self.unreachable = failures.min(self.unreachable + u32::from(is_unreachable));
        if is_news {
            self.passed = 0;
        }
        if !was_shared && self.is_shared_with(sender) {
            self.open_until = Some(now + open_ms);
        }
    }

    /// `None` if it is closed.
    pub fn condition(&self, now: u64) -> Option<Condition> {
        let (fault, _) = self.last;
        if self.is_shared() {
            return Some(if now < self.failed_until() { Condition::Open(fault) } else { Condition::HalfOpen });
        }
        let is_barred = |suspect: &Suspect| suspect.own >= self.breaker.failures && now < suspect.barred_until;
        self.suspects.iter().any(is_barred).then_some(Condition::OpenForOne(fault))
    }

    /// The end of the time for which its last failure can keep it open.
    pub fn failed_until(&self) -> u64 {
        self.last.1 + self.breaker.open_ms
    }
}

#[cfg(test)]
mod tests;
