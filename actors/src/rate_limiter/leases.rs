//! The holder of this node's leases: decides what to request, takes in what the log granted, and reports what was spent.
//! Pure: it is told the time and the applied state, and returns what is to be sent.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use octelium_consensus::{
    LeaseDemand, LeaseReport, LeaseRequest,
    command::LeaseRefund,
    state::grants::{DEMANDS_MAX, Grants, Lease, LeaseClass, REPORTS_MAX, validity_ns},
};

use super::{
    CounterId,
    counter::{LocalCounter, LocalLease},
    counters::LocalCounters,
    parts::Payment,
};

/// Lease requests whose sending time is kept. A lease that answers an older one counts as expired.
const SENT_MAX: usize = 64;
/// Tokens that a node may reserve of a rarely used counter.
const RESERVE_MAX: u64 = 4;
/// The same for large limits, of which all nodes reserve at most a thousandth.
const RESERVE_OF_MANY_MAX: u64 = 64;
/// Long leases of all nodes together may hold one part in this many of a limit, while half of it is free.
const HELD_FOR_LONG: u64 = 128;
/// Empty counters that are watched for tokens which a slow node may yet return.
const OVERDUE_MAX: usize = 128;
const SECOND: u64 = 1_000_000_000;
/// How long renewals and reports may be gathered while [no lease is urgent](Leases::may_gather).
pub(super) const GATHER_NS: u64 = SECOND / 20;

/// The leases that one start of a node holds.
pub struct Leases {
    counters: Arc<LocalCounters>,
    node: u64,
    incarnation: u64,
    sequence: u64,
    /// The numbers of lease requests, and when each was sent.
    sent: VecDeque<(u64, u64)>,
    in_flight: Option<u64>,
    /// The time from a lease request to its leases, smoothed.
    answer_ns: u64,
    /// The counters of the request in flight.
    asked: Vec<Arc<LocalCounter>>,
    /// Counters of failed lease requests, with the number of the last one. It may still be applied until a later request is.
    unconfirmed: BTreeMap<CounterId, u64>,
    /// The last request that is known to be applied.
    applied: u64,
    /// The closing leases that the request in flight reports.
    returned: Vec<u64>,
    /// The log's highest lease id when leases were last taken over.
    seen: u64,
    /// How many resets of counters were seen.
    resets: u64,
    /// The log time up to which refunds were seen.
    log_time: u64,
    /// The counters of all leases, by the expiry and id of the lease.
    held: BTreeMap<(u64, u64), Arc<LocalCounter>>,
    /// The counters of short leases, by the time of the next report and the id of the lease. Some of these leases may be over.
    report_at: BTreeMap<(u64, u64), Arc<LocalCounter>>,
    closing: BTreeMap<u64, Closing>,
    /// The closing leases that the request in flight doesn't report.
    unsent: BTreeSet<u64>,
    wanted: BTreeMap<CounterId, Arc<LocalCounter>>,
    /// The tokens that wanted counters need for [`Self::pay`].
    debts: BTreeMap<CounterId, u64>,
    /// When the last lease expires whose renewal and report can't wait.
    urgent_until: u64,
    /// Counters that count as empty only because a node hasn't answered a recall in time.
    overdue: BTreeMap<CounterId, Arc<LocalCounter>>,
    #[cfg(feature = "planted")]
    injected_bug: Option<InjectedBug>,
}

/// Bugs that a simulation injects, to see them caught.
#[cfg(feature = "planted")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// The validity of a lease counts from its arrival.
    ValidFromArrival,
    /// A lease is reported as over before its spending stops.
    ReportBeforeStop,
}

/// A lease that has ended on this node, and is still open in the log.
struct Closing {
    counter: CounterId,
    spent: u32,
    /// When the log closes it without a report.
    until: u64,
}

impl Leases {
    /// A holder without leases. `incarnation`: a number that no other start of this node has had.
    pub fn new(counters: Arc<LocalCounters>, node: u64, incarnation: u64) -> Self {
        // Nobody can report the leases of a former holder any more: the log closes them by time.
        counters.end_all();
        Self {
            counters,
            node,
            incarnation,
            sequence: 0,
            sent: VecDeque::new(),
            in_flight: None,
            answer_ns: 0,
            asked: Vec::new(),
            unconfirmed: BTreeMap::new(),
            applied: 0,
            returned: Vec::new(),
            seen: 0,
            resets: 0,
            log_time: 0,
            held: BTreeMap::new(),
            report_at: BTreeMap::new(),
            closing: BTreeMap::new(),
            unsent: BTreeSet::new(),
            wanted: BTreeMap::new(),
            debts: BTreeMap::new(),
            urgent_until: 0,
            overdue: BTreeMap::new(),
            #[cfg(feature = "planted")]
            injected_bug: None,
        }
    }

    /// Injects this bug.
    #[cfg(feature = "planted")]
    pub fn inject_bug(&mut self, injected_bug: InjectedBug) {
        self.injected_bug = Some(injected_bug);
    }

    /// The request whose answer is awaited.
    pub fn in_flight(&self) -> Option<u64> {
        self.in_flight
    }

    /// How many leases are held.
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// When the next lease expires or a report is due; `None`: no lease is held.
    pub fn next_deadline(&self) -> Option<u64> {
        let first = |of: &BTreeMap<(u64, u64), _>| of.first_key_value().map(|((at, _), _)| *at);
        [first(&self.held), first(&self.report_at)].into_iter().flatten().min()
    }

    /// Whether there is something to send now.
    pub fn is_busy(&self) -> bool {
        !self.wanted.is_empty() || !self.unsent.is_empty() || !self.counters.refunds.lock().is_empty()
    }

    /// Whether renewals and reports can wait for [`GATHER_NS`]: all leases last far longer, and their limits are far from reached.
    pub(super) fn may_gather(&self, now: u64) -> bool {
        !self.held.is_empty() && now >= self.urgent_until
    }

    /// The lease request to send now, if there is one. At most one is in flight: until [`Self::absorb`] or [`Self::failed`] ends it,
    /// demands are gathered for the next one.
    pub fn next_request(&mut self, grants: &Grants, now: u64) -> Option<LeaseRequest> {
        self.expire(now);
        while let Some(counter) = self.counters.next() {
            self.wanted.insert(counter.id, counter);
        }
        if self.in_flight.is_some() {
            return None;
        }
        self.evict(now);
        let mut reports = self.due_reports(grants.active_nodes(), now);
        let mut demands = Vec::new();
        while demands.len() < DEMANDS_MAX
            && let Some((_, counter)) = self.wanted.pop_first()
        {
            self.settle(&counter, &mut reports);
            let debt = self.debts.remove(&counter.id).unwrap_or(0);
            if let Some(demand) = demand(&counter, debt, grants, self.answer_ns, now) {
                demands.push(demand);
                self.asked.push(counter);
            }
        }
        reports.truncate(REPORTS_MAX);
        self.close_into(&mut reports, now);
        let refunds = self.refunds(&mut reports);
        if demands.is_empty() && reports.is_empty() && refunds.is_empty() {
            return None;
        }
        self.sequence += 1;
        self.in_flight = Some(self.sequence);
        self.sent.push_back((self.sequence, now));
        if self.sent.len() > SENT_MAX {
            self.sent.pop_front();
        }
        Some(LeaseRequest {
            node: self.node,
            incarnation: self.incarnation,
            sequence: self.sequence,
            at: 0,
            demands,
            reports,
            refunds,
        })
    }

    /// Takes the refunds to send, and adds the reports without which the log would take other requests' tokens for them.
    fn refunds(&self, reports: &mut Vec<LeaseReport>) -> Vec<LeaseRefund> {
        let (mut unsent, mut refunds) = (self.counters.refunds.lock(), Vec::new());
        while reports.len().max(refunds.len()) < REPORTS_MAX
            && let Some(((id, lease), refund)) = unsent.pop_first()
        {
            let held = self.counters.get(&id).and_then(|counter| counter.lease(lease)).map(|held| held.reported());
            let spent = held.or_else(|| self.closing.get(&lease).map(|closing| closing.spent));
            reports.extend(spent.map(|spent| LeaseReport { counter: id.0, lease, spent: spent.into(), done: false }));
            refunds.push(refund);
        }
        refunds
    }

    /// Spends tokens for the requests that this node's parts have admitted, and asks for those that are missing. Returns whether it
    /// waits for any.
    pub fn pay(&mut self, now: u64) -> bool {
        let Self { counters, wanted, debts, .. } = self;
        counters.parts.settle(now, |id, rule, debt| {
            let counter = (!counters.is_cut_off()).then(|| counters.counter(id, rule, &|| now, || None));
            let Some(counter) = counter.flatten() else { return Payment::default() };
            let tokens = counter.take_spare(debt, now);
            let expects_more = tokens < debt && counter.empty_for(now).is_none();
            if tokens > 0 || expects_more {
                debts.insert(id, debt - tokens);
                wanted.insert(id, counter);
            }
            Payment { tokens, expects_more }
        })
    }

    /// Makes room for new counters. The leases of those that go are returned first.
    fn evict(&mut self, now: u64) {
        for counter in self.counters.surplus(now) {
            if !self.wanted.contains_key(&counter.id) {
                counter.leases().iter().for_each(|lease| self.close(&counter, lease.id));
                self.counters.remove(&counter);
            }
        }
    }

    /// Ends the leases that have expired.
    fn expire(&mut self, now: u64) {
        while let Some(first) = self.held.first_entry()
            && first.key().0 <= now
        {
            let ((_, id), counter) = first.remove_entry();
            self.close(&counter, id);
        }
    }

    /// Reports of short leases that are due. A lease is left out if nothing more was spent, or if its limit is so far from exhausted that
    /// nobody needs the tokens that a report gives back.
    fn due_reports(&mut self, nodes: u64, now: u64) -> Vec<LeaseReport> {
        let mut reports = Vec::new();
        while let Some(first) = self.report_at.first_entry()
            && first.key().0 <= now
        {
            let ((_, id), counter) = first.remove_entry();
            let Some(lease) = counter.lease(id) else { continue };
            if !is_ample(&counter, nodes) {
                reports.extend(report(&counter, &lease));
            }
            self.report_at.insert((now + report_every(counter.window), id), counter);
        }
        reports
    }

    /// Adds reports of a counter's leases to a request that asks for tokens of it. Empty leases end, and so do all that hold too much.
    fn settle(&mut self, counter: &LocalCounter, reports: &mut Vec<LeaseReport>) {
        let has_surplus = counter.has_surplus();
        for lease in counter.leases() {
            if has_surplus || lease.spent() == lease.granted {
                self.close(counter, lease.id);
            } else {
                reports.extend(report(counter, &lease));
            }
        }
    }

    /// Ends a lease. Its spending stops first; only then may it be reported as over.
    fn close(&mut self, counter: &LocalCounter, id: u64) {
        #[cfg(feature = "planted")]
        if self.injected_bug == Some(InjectedBug::ReportBeforeStop) {
            let Some(lease) = counter.lease(id).filter(|_| !self.closing.contains_key(&id)) else { return };
            return self.closed(counter, &lease, lease.spent());
        }
        if let Some((lease, spent)) = counter.end(id) {
            self.closed(counter, &lease, spent);
        }
    }

    fn closed(&mut self, counter: &LocalCounter, lease: &LocalLease, spent: u32) {
        let id = lease.id;
        self.held.remove(&(lease.until, id));
        let until = lease.until.saturating_add(counter.window).saturating_add(counter.window / 100);
        self.closing.insert(id, Closing { counter: counter.id, spent, until });
        self.unsent.insert(id);
    }

    /// Ends all leases and queues their final reports. For a node that stops and admits no request any more.
    pub fn release_all(&mut self) {
        while let Some(((_, id), counter)) = self.held.pop_first() {
            self.close(&counter, id);
        }
        self.wanted.clear();
    }

    /// Whether the log knows that no lease is held any more.
    pub fn has_released_all(&self) -> bool {
        self.held.is_empty() && self.unsent.is_empty() && self.in_flight.is_none()
    }

    /// Adds reports of the closing leases.
    fn close_into(&mut self, reports: &mut Vec<LeaseReport>, now: u64) {
        while reports.len() < REPORTS_MAX
            && let Some(id) = self.unsent.pop_first()
        {
            let Some(closing) = self.closing.get(&id) else { continue };
            if closing.until <= now {
                self.closing.remove(&id);
                continue;
            }
            reports.push(LeaseReport {
                counter: closing.counter.0,
                lease: id,
                spent: closing.spent.into(),
                done: true,
            });
            self.returned.push(id);
        }
    }

    /// The request `sequence` was not applied, or its outcome is unknown. Its content is sent again in another request. If the first one
    /// is applied after all, the validity of its leases counts from when it was sent.
    pub fn failed(&mut self, sequence: u64) {
        if self.in_flight != Some(sequence) {
            return;
        }
        self.in_flight = None;
        self.unsent.extend(self.returned.drain(..));
        for counter in std::mem::take(&mut self.asked) {
            self.unconfirmed.insert(counter.id, sequence);
            if counter.waiting() > 0 || !counter.is_told() {
                self.wanted.insert(counter.id, counter);
            }
        }
    }

    /// Takes in the applied state: new leases, recalls and resets.
    pub fn absorb(&mut self, grants: &Grants, now: u64) {
        let applied = grants.sequence(self.node, self.incarnation);
        let is_answered = self.in_flight.is_some_and(|sequence| applied >= sequence);
        if applied > self.applied {
            self.applied = applied;
            let asked = self.asked.iter().filter(|_| is_answered).map(|counter| counter.id);
            let asked: Vec<CounterId> = self.unconfirmed.keys().copied().chain(asked).collect();
            for id in asked {
                self.take_in_all(id, grants, now);
            }
            self.seen = grants.last_lease();
            // A request that is older than an applied one is never applied.
            self.unconfirmed.retain(|_, sequence| *sequence > applied);
        }
        if self.resets != grants.resets() {
            self.resets = grants.resets();
            self.counters.forget_exhausted();
        }
        for digest in grants.refunded_after(std::mem::replace(&mut self.log_time, grants.log_time())) {
            if let Some(counter) = self.counters.get(&CounterId::from_digest(digest)) {
                counter.set_free(grants.availability(&digest, self.log_time).map_or(counter.limit(), |it| it.free));
                counter.empty_until.store(0, Relaxed);
            }
        }
        self.overdue.retain(|id, counter| {
            if grants.availability(&id.0, grants.log_time()).is_none_or(|availability| availability.free > 0) {
                counter.empty_until.store(0, Relaxed);
            }
            counter.empty_for(now).is_some() && has_unspent(grants, *id)
        });
        for (id, digest) in grants.recalled_from(self.node) {
            if let Some(counter) = self.counters.get(&CounterId::from_digest(digest)) {
                // Requests that wait here go first, or nodes would pass the last token round without spending it. The node
                // that recalled it asks again, and the state that follows ends the lease.
                let has_tokens = counter.lease(id).is_some_and(|lease| lease.spent() < lease.granted);
                if !has_tokens || counter.waiting() == 0 {
                    self.close(&counter, id);
                }
            }
        }
        if is_answered {
            self.answered(grants, now);
        }
    }

    /// Takes in the new leases of a counter.
    fn take_in_all(&mut self, id: CounterId, grants: &Grants, now: u64) {
        let free = grants.availability(&id.0, grants.log_time()).map_or(0, |availability| availability.free);
        for lease in grants.leases(&id.0) {
            // Leases of a former start of this node are never spent.
            let is_ours = lease.node == self.node && grants.is_current(lease);
            if is_ours && lease.id > self.seen {
                self.take_in(id, lease, free, now);
            }
        }
    }

    fn take_in(&mut self, id: CounterId, granted: &Lease, free: u64, now: u64) {
        let sent = self.sent.iter().find(|(sequence, _)| *sequence as u32 == granted.sequence).map(|(_, at)| *at);
        let counter = self.counters.get(&id);
        let (Some(sent), Some(counter)) = (sent, counter) else {
            let until = now.saturating_add(60 * SECOND);
            self.closing.insert(granted.id, Closing { counter: id, spent: 0, until });
            self.unsent.insert(granted.id);
            return;
        };
        #[cfg(feature = "planted")]
        let sent = if self.injected_bug == Some(InjectedBug::ValidFromArrival) { now } else { sent };
        let until = sent.saturating_add(validity_ns(counter.window, granted.class));
        if self.held.contains_key(&(until, granted.id)) {
            return; // its counter was in two requests
        }
        let mut lease = LocalLease::new(granted.id, until, granted.granted);
        lease.given_at = granted.given_at;
        counter.add_granted(Arc::new(lease), free);
        self.counters.wake_some(&counter, granted.granted);
        if granted.class == LeaseClass::Short {
            self.report_at.insert((now + report_every(counter.window), granted.id), Arc::clone(&counter));
        }
        // A lease is renewed when a quarter of it is left.
        let lasts = granted.class == LeaseClass::Longest && (until - sent) / 4 >= 8 * GATHER_NS;
        if !lasts || free < counter.limit() / 2 {
            self.urgent_until = self.urgent_until.max(until);
        }
        self.held.insert((until, granted.id), counter);
    }

    /// The request in flight was applied.
    fn answered(&mut self, grants: &Grants, now: u64) {
        let sent = self.in_flight.take().and_then(|asked| self.sent.iter().find(|(sequence, _)| *sequence == asked));
        if let Some((_, at)) = sent {
            self.answer_ns = self.answer_ns.midpoint(now.saturating_sub(*at));
        }
        for id in std::mem::take(&mut self.returned) {
            let Some(closing) = self.closing.get(&id) else { continue };
            if grants.lease(&closing.counter.0, self.node, id).is_none() {
                self.closing.remove(&id);
            } else {
                self.unsent.insert(id);
            }
        }
        let log_time = grants.log_time();
        for counter in std::mem::take(&mut self.asked) {
            counter.answered_at.store(now, Relaxed);
            let availability = grants.availability(&counter.id.0, log_time);
            counter.set_free(availability.map_or(counter.limit(), |availability| availability.free));
            let left = counter.left(now);
            let empty =
                availability.filter(|availability| availability.free == 0 && !availability.pending && left == 0);
            // Locked to the end, so that no refund comes in between.
            let refunds = self.counters.refunds.lock();
            let has_refund = refunds.range((counter.id, 0)..=(counter.id, u64::MAX)).next().is_some();
            match empty.filter(|_| !has_refund).and_then(|availability| availability.back_at) {
                Some(back_at) => {
                    counter.empty_until.store(now.saturating_add(back_at.saturating_sub(log_time).max(1)), Relaxed);
                    self.counters.wake_all(&counter);
                    if self.overdue.len() < OVERDUE_MAX && has_unspent(grants, counter.id) {
                        self.overdue.insert(counter.id, counter);
                    }
                }
                None => {
                    counter.empty_until.store(0, Relaxed);
                    if u64::from(counter.waiting()) > left || counter.has_surplus() {
                        self.wanted.insert(counter.id, counter);
                    }
                }
            }
        }
    }
}

/// Whether a running node may hold tokens of the counter.
fn has_unspent(grants: &Grants, id: CounterId) -> bool {
    grants.leases(&id.0).iter().any(|lease| lease.left() > 0 && grants.is_current(lease))
}

/// The report of a lease; `None` if nothing was spent since the last one.
fn report(counter: &LocalCounter, lease: &LocalLease) -> Option<LeaseReport> {
    let spent = lease.news()?;
    Some(LeaseReport { counter: counter.id.0, lease: lease.id, spent: spent.into(), done: false })
}

/// Whether a limit is far from exhausted: more than half of it is free, and the demand of all nodes in one window is under a quarter of
/// it. The demand of the other nodes is taken to be that of this one. `false` while the demand isn't measured yet.
fn is_ample(counter: &LocalCounter, nodes: u64) -> bool {
    let rate = u64::from(counter.rate.load(Relaxed));
    let in_a_window = u128::from(rate) * u128::from(counter.window) / u128::from(SECOND);
    let limit = counter.limit();
    rate > 0 && counter.free() > limit / 2 && in_a_window.saturating_mul(u128::from(nodes)) < u128::from(limit / 4)
}

/// The time between two reports of a short lease, in nanoseconds. Spent tokens come back a window after their report.
fn report_every(window: u64) -> u64 {
    (validity_ns(window, LeaseClass::Short) / 8).max(5_000_000)
}

/// What to request of a counter; `None` if it has enough tokens, or the cluster has none. Sets when the counter is queued again.
fn demand(counter: &LocalCounter, debt: u64, grants: &Grants, answer_ns: u64, now: u64) -> Option<LeaseDemand> {
    let (limit, revision) = (counter.limit(), counter.revision());
    let news = counter.tell(revision);
    let waiting = u64::from(counter.waiting()).saturating_add(debt);
    let rate = measure(counter, now);
    // Near the limit, tokens in long leases would only be recalled.
    let free = grants.availability(&counter.id.0, grants.log_time()).map_or(limit, |availability| availability.free);
    let supply = supply(rate, counter.window, limit, free, grants.active_nodes());
    let Supply { class, tokens } = supply.lasting(rate, counter.window, answer_ns);
    let tokens = tokens.min(counter.ahead_max().unwrap_or(u64::MAX));
    let target = waiting.saturating_add(tokens).min(limit.max(1));
    let valid_ns = validity_ns(counter.window, class);
    let renew_ns = (valid_ns / 4).max(answer_ns.min(valid_ns / 2));
    let left = counter.left(now.saturating_add(renew_ns));
    let low = if class == supply.class && class != LeaseClass::Short { target / 4 } else { target / 2 };
    counter.set_low_water(low, renew_ns);
    if !news && (left >= target || counter.empty_for(now).is_some()) {
        return None;
    }
    let tokens = target.saturating_sub(left).max(1);
    Some(LeaseDemand { counter: counter.id.0, limit, revision, window: counter.window, tokens, class })
}

/// The lease that a node wants of a counter, beside the tokens for waiting requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Supply {
    class: LeaseClass,
    tokens: u64,
}

impl Supply {
    /// The same, unless half of the lease's validity would pass before the log has answered. Then a longer class is taken, with enough
    /// tokens for two answer times.
    fn lasting(self, rate: u64, window: u64, answer_ns: u64) -> Self {
        let is_lasting = |class: &LeaseClass| validity_ns(window, *class) >= answer_ns.saturating_mul(2);
        if is_lasting(&self.class) {
            return self;
        }
        let class = Some(LeaseClass::Long).filter(is_lasting).unwrap_or(LeaseClass::Longest);
        let needed = u128::from(rate) * u128::from(answer_ns) * 2 / u128::from(SECOND);
        Self { class, tokens: self.tokens.max(u64::try_from(needed).unwrap_or(u64::MAX)) }
    }
}

/// Chooses a lease: the longest for which all nodes together hold at most 1/128 of the limit, if half of the limit is free. Otherwise a
/// reserve in a long lease if few tokens are needed, or the tokens of a short lease.
///
/// `rate`: the demand on this node, in tokens a second. `free`: what the cluster can grant, as far as is known.
fn supply(rate: u64, window: u64, limit: u64, free: u64, nodes: u64) -> Supply {
    let needed = |class| {
        let tokens = u128::from(rate) * u128::from(validity_ns(window, class)) / u128::from(SECOND);
        u64::try_from(tokens).unwrap_or(u64::MAX)
    };
    let reserve = reserve(limit, nodes);
    if free >= limit / 2 {
        for class in [LeaseClass::Longest, LeaseClass::Long] {
            let tokens = needed(class).max(reserve);
            if tokens <= limit / (HELD_FOR_LONG * nodes) {
                return Supply { class, tokens };
            }
        }
    }
    match needed(LeaseClass::Short) {
        0..=2 => Supply { class: LeaseClass::Long, tokens: if free >= limit / 4 { reserve } else { 0 } },
        tokens => Supply { class: LeaseClass::Short, tokens },
    }
}

/// How many tokens each node may hold of a counter that it rarely needs.
fn reserve(limit: u64, nodes: u64) -> u64 {
    let of_many = (limit / (1_000 * nodes)).min(RESERVE_OF_MANY_MAX);
    (limit / (8 * nodes)).clamp(1, RESERVE_MAX).max(of_many)
}

/// The demand for a counter in tokens a second, measured over at least the validity of a short lease.
fn measure(counter: &LocalCounter, now: u64) -> u64 {
    let demand = counter.demand();
    // Tokens that were put back can lower the demand.
    let news = demand.wrapping_sub(counter.counted.load(Relaxed)).cast_signed().max(0).cast_unsigned();
    let span = now.saturating_sub(counter.counted_at.load(Relaxed));
    let span_min = validity_ns(counter.window, LeaseClass::Short).max(5_000_000);
    let rate = u128::from(news) * u128::from(SECOND) / u128::from(span.max(span_min));
    let rate = u32::try_from(rate).unwrap_or(u32::MAX);
    if span < span_min {
        return rate.max(counter.rate.load(Relaxed)).into();
    }
    counter.counted.store(demand, Relaxed);
    counter.counted_at.store(now, Relaxed);
    counter.rate.store(rate, Relaxed);
    rate.into()
}

#[cfg(test)]
mod tests;
