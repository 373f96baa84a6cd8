//! When an endpoint is passed over, for whom, and how it returns. Times are milliseconds.
//!
//! A request can provoke any failure but that of connecting. So failures count only for their caller, until a second caller's
//! request fails too with no good response in between.

use std::{fmt, sync::Arc};

use super::{
    circuit::{Breaker, Circuit, Pass, Sender},
    error_rate::{Ejection, ErrorRate},
};

/// The first ejection of an endpoint that can't be reached. It is short, because a trial that fails there costs no request.
const UNREACHABLE_FIRST_MS: u64 = 1000;
const EJECTION_FIRST_MS: u64 = 5000;
const EJECTION_MAX_MS: u64 = 30_000;
/// If an endpoint is ejected again so soon after its return, the time keeps growing.
const RELAPSE_MS: u64 = 30_000;
/// The caller that failed last leaves the trial to others for so long, or its bad requests could keep the endpoint out.
const OTHERS_FIRST_MS: u64 = 5000;
/// After a single failure, other endpoints are preferred for so long. One that fails fast would otherwise attract requests.
const SPARED_MS: u64 = 250;
const SLOW_START_MS: u64 = 10_000;

/// How a request or a health check failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// There was no connection.
    Unreachable,
    /// The connection broke off before a response.
    Broken,
    /// The response wasn't HTTP.
    Malformed,
    /// No response came in time.
    Silent,
    /// The response had this status.
    Status(u16),
    /// A gRPC server said so.
    NotServing,
    /// A check lacks the Secret with the client certificate.
    NoCertificate,
}

impl Fault {
    /// The failures in a row that eject an endpoint.
    fn limit(self) -> u32 {
        match self {
            Self::Unreachable => 1,
            Self::Broken => 3,
            _ => 5,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unreachable => "unreachable",
            Self::Broken => "connection closed",
            Self::Malformed => "invalid response",
            Self::Silent => "no response",
            Self::Status(status) => return write!(f, "status {status}"),
            Self::NotServing => "not serving",
            Self::NoCertificate => "no client certificate",
        })
    }
}

/// An endpoint's state, as people see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// It gets its share.
    Ready,
    /// It waits for a trial, or its share is growing.
    Recovering,
    /// It fails its health check.
    Unhealthy(Fault),
    /// All callers avoid it.
    Ejected(Fault),
    /// The only caller whose requests have failed avoids it.
    EjectedForOne(Fault),
    /// Its circuit is open for several callers.
    Open(Fault),
    /// Its circuit is open only for callers whose own requests have failed.
    OpenForOne(Fault),
    /// Its circuit lets trials through.
    HalfOpen,
}

impl Condition {
    /// Why it is avoided, if it is.
    pub fn fault(self) -> Option<Fault> {
        match self {
            Self::Ready | Self::Recovering | Self::HalfOpen => None,
            Self::Unhealthy(fault) | Self::Ejected(fault) | Self::EjectedForOne(fault) => Some(fault),
            Self::Open(fault) | Self::OpenForOne(fault) => Some(fault),
        }
    }

    pub(super) fn is_by_responses(self) -> bool {
        matches!(self, Self::Ejected(fault) | Self::EjectedForOne(fault) if fault != Fault::Unreachable)
    }
}

/// Whose request is to be sent.
#[derive(Debug, Clone, Copy)]
pub struct Caller {
    /// Equal for the requests of one User, or of one address.
    pub id: u64,
    /// The key that ties the request to an endpoint, or else a random number.
    pub key: u64,
    /// Whether it is tied.
    pub is_sticky: bool,
    /// Who it is for circuits.
    pub sender: Sender,
}

/// How fit an endpoint is for a request, which goes to one with the least. So if all fail, all get requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Standing {
    check: Check,
    rotation: Rotation,
    has_failures: bool,
    /// How long its circuit stays open for the caller.
    open_ms: u32,
    pub(super) is_standby: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Check {
    #[default]
    Passed,
    Pending,
    Failed,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Rotation {
    #[default]
    In,
    Spared,
    Ejected,
    Unreachable,
}

impl Standing {
    /// What the choice goes by. Standbys follow all endpoints that can serve, even those that are spared or ejected.
    pub fn rank(self) -> impl Ord + Copy {
        (self.is_down(), self.is_ready_standby(), self.check, self.rotation, self.is_standby)
    }

    fn is_down(self) -> bool {
        self.check == Check::Failed || self.rotation == Rotation::Unreachable || self.open_ms > 0
    }

    /// Whether it is a standby that can serve.
    pub fn is_ready_standby(self) -> bool {
        self.is_standby && !self.is_down()
    }

    /// How long the caller should wait because of its circuit; 0 if that lets the request through.
    pub fn open_ms(self) -> u32 {
        self.open_ms
    }

    /// Whether its first health check is still to come.
    pub fn is_pending(self) -> bool {
        self.check == Check::Pending
    }

    /// Whether it can keep the callers that it has, even if it should get no new ones yet.
    pub fn keeps_callers(self) -> bool {
        !self.is_down() && self.rotation < Rotation::Ejected
    }

    /// Whether nothing speaks against it.
    pub fn is_well(self) -> bool {
        !self.is_down() && !self.has_failures
    }

    /// Lets ejected endpoints back until a third of all get requests. Fewer might break down under the load.
    pub fn limit_ejections(all: &mut [Self]) {
        let may_serve = |one: &Self| one.check == Check::Passed && one.open_ms == 0 && !one.is_standby;
        let left = all.iter().filter(|one| may_serve(one) && one.rotation < Rotation::Ejected).count();
        let wanted = all.iter().filter(|one| !one.is_standby).count() / 3;
        let missing = if left == 0 { 0 } else { wanted.saturating_sub(left) };
        let ejected = all.iter_mut().filter(|one| may_serve(one) && one.rotation == Rotation::Ejected);
        ejected.take(missing).for_each(|one| one.rotation = Rotation::In);
    }
}

/// How a request began at an endpoint.
#[derive(Debug, Clone, Copy)]
pub struct Begun {
    /// When.
    pub at: u64,
    pub(super) caller: u64,
    /// Whether it is the first after an ejection.
    pub(super) is_trial: bool,
    pub(super) pass: Pass,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The result of the last health check.
    check: Option<Result<(), Fault>>,
    /// The first one is expected until then.
    pending_until: u64,
    failures: Option<Failures>,
    pub rate: ErrorRate,
    /// When it came back last, and after how many ejections.
    returned: Option<(u64, u32)>,
    /// Set with a breaker or standbys. It is shared between copies of the state, since most requests leave it as it is.
    circuit: Option<Arc<Circuit>>,
}

/// Those since the last good response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Failures {
    count: u32,
    /// The cause and the caller of the last.
    fault: Fault,
    caller: u64,
    /// The time of the last, or of a later request that tests the endpoint.
    at: u64,
    /// Whether they count for all callers.
    is_shared: bool,
    ejections: u32,
    ejected_at: u64,
    ejected_until: u64,
    /// The caller whose trial has had no result.
    trying: Option<u64>,
}

impl Failures {
    fn counts_for(&self, caller: u64) -> bool {
        self.is_shared || self.caller == caller
    }

    fn ejection_ms(&self) -> u64 {
        let first = if self.fault == Fault::Unreachable { UNREACHABLE_FIRST_MS } else { EJECTION_FIRST_MS };
        (first << self.ejections.saturating_sub(1).min(8)).min(EJECTION_MAX_MS)
    }

    fn is_trial_due(&self, caller: u64, now: u64) -> bool {
        let is_suspect = self.is_shared && self.caller == caller && self.fault != Fault::Unreachable;
        let is_last_in_line = is_suspect || self.is_shared && self.trying == Some(caller);
        self.ejections > 0 && now >= self.ejected_until + if is_last_in_line { OTHERS_FIRST_MS } else { 0 }
    }
}

impl State {
    pub fn new(pending_until: u64, breaker: Option<Breaker>) -> Self {
        Self { pending_until, circuit: breaker.map(Circuit::new).map(Arc::new), ..Self::default() }
    }

    /// Its share in percent, if that isn't the full one.
    fn slow_start(&self, now: u64) -> Option<u64> {
        let passed = now.saturating_sub(self.returned?.0);
        (passed < SLOW_START_MS).then(|| 10 + 90 * passed / SLOW_START_MS)
    }

    /// A returning endpoint takes back each key once, and keeps it.
    pub fn standing(&self, caller: Caller, now: u64) -> Standing {
        let check = match self.check {
            Some(Err(_)) => Check::Failed,
            None if now < self.pending_until => Check::Pending,
            _ => Check::Passed,
        };
        let failures = self.failures.as_ref().filter(|failures| failures.counts_for(caller.id));
        let is_outlier = self.rate.excludes(caller.id, now);
        let rotation = match failures {
            Some(failures) if failures.is_trial_due(caller.id, now) => Rotation::In,
            Some(failures) if failures.fault == Fault::Unreachable => Rotation::Unreachable,
            Some(failures) if failures.ejections > 0 => Rotation::Ejected,
            Some(failures) if !caller.is_sticky && now < failures.at + SPARED_MS => Rotation::Spared,
            _ if self.slow_start(now).is_some_and(|percent| caller.key % 100 >= percent) => Rotation::Spared,
            _ => Rotation::In,
        };
        let rotation = if is_outlier { rotation.max(Rotation::Ejected) } else { rotation };
        let open_ms = self.circuit.as_ref().map_or(0, |circuit| circuit.wait_ms(caller.sender, now) as u32);
        Standing { check, rotation, has_failures: failures.is_some() || is_outlier, open_ms, is_standby: false }
    }

    /// Whether callers go to a standby in its place, whatever their own requests have done.
    pub fn is_down(&self) -> bool {
        matches!(self.check, Some(Err(_)))
            || self.failures.is_some_and(|failures| failures.fault == Fault::Unreachable)
            || self.circuit.as_ref().is_some_and(|circuit| circuit.is_shared())
    }

    pub fn condition(&self, now: u64) -> Condition {
        let other = self.condition_without_circuit(now);
        let Some(circuit) = &self.circuit else { return other };
        match (circuit.condition(now), other) {
            (Some(open @ Condition::Open(_)), _) if circuit.breaker.refuses => open,
            (Some(Condition::HalfOpen), Condition::Ejected(_)) if circuit.breaker.refuses => Condition::HalfOpen,
            (None, _) | (_, Condition::Unhealthy(_) | Condition::Ejected(Fault::Unreachable)) => other,
            (Some(condition), _) => condition,
        }
    }

    fn condition_without_circuit(&self, now: u64) -> Condition {
        match (self.condition_without_rate(now), self.rate.ejection(now)) {
            (condition @ (Condition::Unhealthy(_) | Condition::Ejected(_)), _) | (condition, None) => condition,
            (_, Some(Ejection { fault, only_for: None, .. })) => Condition::Ejected(fault),
            (_, Some(Ejection { fault, .. })) => Condition::EjectedForOne(fault),
        }
    }

    fn condition_without_rate(&self, now: u64) -> Condition {
        match (self.check, self.failures.filter(|failures| failures.ejections > 0)) {
            (Some(Err(fault)), _) => Condition::Unhealthy(fault),
            (_, Some(Failures { fault, is_shared, ejected_until, .. })) if now < ejected_until => match is_shared {
                true => Condition::Ejected(fault),
                false => Condition::EjectedForOne(fault),
            },
            (_, Some(failures)) if failures.is_shared => Condition::Recovering,
            _ if self.slow_start(now).is_some() => Condition::Recovering,
            _ => Condition::Ready,
        }
    }

    /// Until when requests may avoid it for other reasons than its health check.
    pub fn troubled_until(&self) -> u64 {
        let failing = self.failures.map(|failures| match failures.ejections {
            0 => failures.at + SPARED_MS,
            // A trial needs a request, which may be long in coming.
            _ => failures.ejected_until + 10 * EJECTION_MAX_MS,
        });
        failing.max(self.returned.map(|(at, _)| at + SLOW_START_MS)).unwrap_or_default().max(self.rate.ejected_until())
    }

    /// The time of its last failure, or the end of its ejection for their rate, or of its circuit's pause.
    pub fn failed_at(&self) -> u64 {
        let of_circuit = self.circuit.as_ref().map_or(0, |circuit| circuit.failed_until());
        self.failures.map_or(0, |failures| failures.at).max(self.rate.ejected_until()).max(of_circuit)
    }

    /// A request is sent, unless a breaker refuses it.
    pub fn admit(&mut self, caller: Caller, now: u64) -> Option<Begun> {
        let mut pass = Pass { sender: caller.sender, is_trial: false };
        if let Some(circuit) = self.circuit.as_mut().filter(|circuit| circuit.is_tripped(caller.sender)) {
            pass.is_trial = circuit.wait_ms(caller.sender, now) == 0;
            if pass.is_trial {
                Arc::make_mut(circuit).begin_trial(caller.sender, now);
            } else if circuit.breaker.refuses {
                return None;
            }
        }
        Some(Begun { pass, ..self.begin(caller.id, now) })
    }

    /// An admitted request has a good response.
    pub fn succeeded(&mut self, begun: Begun, now: u64) {
        self.answered(begun.at, now);
        if let Some(circuit) = self.circuit.as_mut().filter(|circuit| circuit.awaits_answer(begun.pass.sender)) {
            Arc::make_mut(circuit).answered(begun.pass, now);
        }
    }

    /// An admitted request has ended, and says nothing about the endpoint.
    pub fn abandoned(&mut self, begun: Begun) {
        if let Some(circuit) = self.circuit.as_mut().filter(|_| begun.pass.is_trial) {
            Arc::make_mut(circuit).abandon_trial(begun.pass.sender, begun.at);
        }
    }

    /// A request is sent. If the last one has failed, others stay away until its outcome is known.
    fn begin(&mut self, caller: u64, now: u64) -> Begun {
        let Some(failures) = self.failures.as_mut().filter(|failures| failures.counts_for(caller)) else {
            return Begun { at: now, caller, is_trial: false, pass: Pass::default() };
        };
        let is_trial = failures.is_trial_due(caller, now);
        if is_trial {
            failures.ejected_until = now + failures.ejection_ms();
            failures.trying = Some(caller);
        } else if now >= failures.at + SPARED_MS {
            failures.at = now;
        }
        Begun { at: now, caller, is_trial, pass: Pass::default() }
    }

    /// A request that began at `began` has a good response. One that was under way at the ejection tells nothing new.
    fn answered(&mut self, began: u64, now: u64) {
        self.rate.answered();
        let ended = self.failures.take_if(|failures| began >= failures.ejected_at);
        if let Some(failures) = ended.filter(|failures| failures.is_shared && failures.ejections > 0) {
            self.returned = Some((now, failures.ejections));
        }
    }

    pub fn failed(&mut self, fault: Fault, begun: Begun, now: u64) {
        if let Some(circuit) = &mut self.circuit {
            Arc::make_mut(circuit).failed(fault, begun.pass, now);
        }
        if matches!(fault, Fault::Status(_) | Fault::NotServing) {
            self.reached(begun.at, now);
        }
        let Begun { caller, .. } = begun;
        let first = Failures {
            count: 0,
            fault,
            caller,
            at: now,
            is_shared: false,
            ejections: 0,
            ejected_at: 0,
            ejected_until: 0,
            trying: None,
        };
        let failures = self.failures.get_or_insert(first);
        let is_trial = begun.is_trial && failures.ejections > 0 && begun.at >= failures.ejected_at;
        if failures.is_shared && failures.ejections > 0 && !is_trial {
            // It was under way, or had no other endpoint.
            return;
        }
        if !failures.is_shared && (fault == Fault::Unreachable || caller != failures.caller) {
            // The others don't inherit a long ejection that the first caller has earned.
            (failures.is_shared, failures.ejections) = (true, 0);
        }
        *failures =
            Failures { count: failures.count.saturating_add(1), fault, caller, at: now, trying: None, ..*failures };
        // An outage has its own ejection, which ends as soon as the endpoint is back.
        if failures.count < fault.limit() {
            self.rate.failed(caller, now);
        }
        if is_trial || failures.ejections == 0 && failures.count >= fault.limit() {
            let relapse = self.returned.filter(|(at, _)| failures.is_shared && now < at + RELAPSE_MS);
            failures.ejections =
                failures.ejections.max(relapse.map_or(0, |(_, ejections)| ejections)).saturating_add(1);
            (failures.ejected_at, failures.ejected_until) = (now, now + failures.ejection_ms());
        }
    }

    /// A check that passes says little about other paths, so it ends no ejection for bad responses.
    pub fn checked(&mut self, result: Result<(), Fault>, now: u64) {
        let last = self.check.replace(result);
        if result.is_ok() {
            self.reached(now, now);
            if matches!(last, Some(Err(_))) {
                self.returned = Some((now, 0));
            }
        }
    }

    fn reached(&mut self, began: u64, now: u64) {
        if self.failures.is_some_and(|failures| failures.fault == Fault::Unreachable) {
            self.answered(began, now);
        }
    }
}

#[cfg(test)]
mod tests;
