//! One share as its holder sees it: what to report, what an answer brings, and what becomes of the requests that wait.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use octelium_consensus::state::budgets::{
    Account, Accounts, Answer, InjectedBug, NEEDS_MAX, Need, Report, Unit, spare_target, validity_ns,
};

use super::{
    Hold, OnUnavailable, Refused,
    backlog::Charge,
    desk::{ANSWER_WITHIN, Key, Terms, Waiter},
    outage::Part,
    purse::{Purse, Urgency},
};
use crate::usage::Amount;

const SECOND: u64 = 1_000_000_000;
/// For this long after an answer, the replicated state is recent enough to refuse requests by.
const FRESH_NS: u64 = SECOND;
/// The longest time between two reports on a share that is in use.
const REPORT_EVERY_NS: u64 = 10 * SECOND;
/// A node keeps the spare for up to so many reservations, and asks for half of that.
const RESERVATIONS_AHEAD: u64 = 64;
/// With so many advances between two regular reports, an account is worth a share.
const ADVANCES_MAX: u32 = 64;
/// The same two for a Budget in requests, whose calls cost far less than an advance or a report. Its spare stays within a fiftieth.
const REQUESTS_AHEAD: u64 = 8_192;
const ADVANCES_OF_REQUESTS_MAX: u32 = 8;

/// What the holder knows when it looks at a share.
#[derive(Clone, Copy)]
pub(super) struct Moment<'a> {
    pub(super) accounts: &'a Accounts,
    pub(super) account: Option<&'a Account>,
    pub(super) sender: u64,
    /// This node's clock.
    pub(super) now: u64,
    /// An estimate, good for refusing and for deciding when to ask. Only a [`Part`] admits by it.
    pub(super) log_time: u64,
    pub(super) bug: Option<InjectedBug>,
}

/// The charges that leave a share with one report.
#[derive(Clone, Copy, Default)]
pub(super) struct Settled {
    pub(super) total: u64,
    /// Those that haven't left the window.
    pub(super) counted: Amount,
}

/// How much spare a node wants.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Serving,
    /// It admits requests, but may be removed at any time.
    Drained,
    Closed,
}

pub(super) struct Position {
    key: Key,
    pub(super) terms: Terms,
    pub(super) purse: Arc<Purse>,
    pub(super) waiters: Vec<Waiter>,
    /// The share, as the log knows it once the request under way is applied.
    held: u64,
    /// Settled, and not yet applied by the log.
    unreported: u64,
    /// How much of that the request under way has.
    reporting: u64,
    /// The advances and other debt that this request tells the log of.
    declaring: u64,
    /// How many advances it has given since its timer last rang.
    pub(super) advances: u32,
    spare_wanted: u64,
    reported_at: u64,
    /// When it was last seen that requests reserve.
    active_at: u64,
    fresh_until: u64,
    pub(super) is_in_flight: bool,
    /// Its place in the holder's queue.
    pub(super) queued: Option<u64>,
    /// Requests changed the purse since the last report.
    pub(super) is_changed: bool,
    /// The time of its entry in the holder's timers.
    pub(super) due: u64,
}

/// What an account has for one share.
struct Standing {
    /// `None` in debt, and without its task.
    unspent: Option<u64>,
    /// What nobody has used or holds; negative in debt.
    free: i128,
    /// What other nodes may have to spare.
    elsewhere: i128,
    /// What they had to spare at their last reports.
    idle: i128,
    /// All of that is recalled already.
    is_recalled: bool,
}

impl Position {
    pub(super) fn new(key: Key, terms: Terms, purse: Arc<Purse>) -> Self {
        Self {
            key,
            terms,
            purse,
            waiters: Vec::new(),
            held: 0,
            unreported: 0,
            reporting: 0,
            declaring: 0,
            advances: 0,
            spare_wanted: 0,
            reported_at: 0,
            active_at: 0,
            fresh_until: 0,
            is_in_flight: false,
            queued: None,
            is_changed: false,
            due: 0,
        }
    }

    /// Takes over the terms of a request, if they are newer.
    pub(super) fn revise(&mut self, terms: Terms) {
        if terms.revision <= self.terms.revision {
            return;
        }
        if terms.is_ceiling && !self.terms.is_ceiling {
            // The log must know first that the share may not lapse.
            self.purse.valid_until.store(0, SeqCst);
        }
        self.terms = Terms { owner: self.terms.owner, ..terms };
    }

    /// Whether requests have taken more than the share, and no report says so yet.
    pub(super) fn is_overdrawn(&self) -> bool {
        self.purse.spare.load(SeqCst) < 0
    }

    /// What requests have taken beyond the share that the state shows.
    pub(super) fn advanced(&self) -> u64 {
        self.purse.spare.load(SeqCst).min(0).unsigned_abs().saturating_add(self.declaring)
    }

    fn allows_advances(&self, moment: Moment<'_>) -> bool {
        let is_far = moment.account.is_none_or(|account| account.is_far_from(self.key.limit, moment.log_time));
        self.terms.allows_advances && is_far && !self.lacks_task(moment)
    }

    /// Whether it has nothing but advances, which need no report beside their charges.
    pub(super) fn has_only_advances(&self, moment: Moment<'_>) -> bool {
        self.purse.slack.load(SeqCst) > 0 && self.is_overdrawn() && !self.has_share() && self.allows_advances(moment)
    }

    /// Reserves without asking the log, if [`Self::advanced`] stays within `allowance`.
    pub(super) fn advance(&mut self, amount: u64, allowance: u64, moment: Moment<'_>) -> Option<Hold> {
        if amount > allowance || !self.allows_advances(moment) {
            return None;
        }
        let purse = &self.purse;
        let floor = -allowance.checked_sub(self.declaring)?.cast_signed();
        let less = |spare: i64| Some(spare - amount.cast_signed()).filter(|left| *left >= floor);
        purse.spare.try_update(SeqCst, SeqCst, less).ok()?;

        let standing = self.standing(moment);
        let elsewhere = standing.free + standing.idle - i128::from(self.declaring);
        purse.elsewhere.store(u64::try_from(elsewhere).unwrap_or(0), SeqCst);
        purse.unspent.store(standing.unspent.unwrap_or(0).saturating_sub(self.unreported).cast_signed(), SeqCst);

        self.advances += 1;
        let runs_low = self.advances > 1 && self.advanced() > allowance / 2;
        let advances_max = if self.counts_requests() { ADVANCES_OF_REQUESTS_MAX } else { ADVANCES_MAX };
        if self.spare_wanted > 0 || self.advances >= advances_max || runs_low {
            let hold = purse.hold(amount, moment.now);
            purse.tell(true);
            return Some(hold);
        }
        purse.slack.store(allowance + 1, SeqCst);
        // Its charge will tell the holder.
        purse.told.fetch_max(Urgency::Soon as u8, SeqCst);
        Some(purse.hold_quietly(amount, moment.now))
    }

    /// Makes the next report return the share, if it had no call since the last. Returns whether that is news.
    pub(super) fn retire(&mut self) -> bool {
        let is_idle = self.spare_wanted > 0 && self.waiters.is_empty() && self.purse.largest.load(SeqCst) == 0;
        let retires = is_idle && !self.is_in_flight && !self.has_calls();
        if retires {
            self.spare_wanted = 0;
        }
        retires
    }

    fn counts_requests(&self) -> bool {
        self.terms.name.unit() == Unit::Requests
    }

    fn has_calls(&self) -> bool {
        // One reference is here, and one in the desk.
        Arc::strong_count(&self.purse) > 2
    }

    /// When to report what was used. The times are on a grid, so that many shares go into one request.
    pub(super) fn report_at(&self, now: u64) -> u64 {
        let every = (self.terms.name.window / 20).clamp(SECOND / 100, REPORT_EVERY_NS);
        (now / every + 1) * every
    }

    /// Whether the log has a share of this node.
    pub(super) fn has_share(&self) -> bool {
        self.held > 0 || self.spare_wanted > 0
    }

    /// Whether it has changed, or must be renewed early enough to outlast an election.
    pub(super) fn is_report_due(&self, now: u64) -> bool {
        self.is_changed
            || self.is_overdrawn()
            || self.has_share() && now >= self.reported_at + validity_ns(self.terms.name.window) / 4
    }

    /// Whether it is of a task that has ended, or that is newer than the state.
    fn lacks_task(&self, moment: Moment<'_>) -> bool {
        moment.account.is_none() && self.terms.name.is_of_task()
    }

    /// Whether neither a request nor the log needs it any more.
    pub(super) fn can_be_forgotten(&self, moment: Moment<'_>) -> bool {
        let is_quiet = !self.is_in_flight && self.queued.is_none() && self.waiters.is_empty() && self.unreported == 0;
        if !is_quiet || self.has_calls() {
            return is_quiet && moment.bug == Some(InjectedBug::EvictInFlight);
        }
        // A charge that isn't collected yet shows in the spare.
        let is_returned = !self.is_changed && !self.has_share() && self.purse.spare.load(SeqCst) == 0;
        is_returned || self.lacks_task(moment)
    }

    /// What requests in flight hold, with the charges that aren't collected yet.
    pub(super) fn reserved(&self) -> u64 {
        let taken = self.held.saturating_add_signed(-self.purse.spare.load(SeqCst));
        taken.saturating_add(self.reporting).saturating_sub(self.unreported)
    }

    pub(super) fn charge(&self, Amount { used, at }: Amount) -> Charge {
        Charge { name: self.terms.name.clone(), limit: self.key.limit, is_ceiling: self.terms.is_ceiling, used, at }
    }

    /// Notes what requests have used. Returns whether that crosses a percentage to warn at.
    pub(super) fn settled(&mut self, used: u64, moment: Moment<'_>) -> bool {
        let before = moment.account.map_or(0, |account| account.used(moment.log_time)).saturating_add(self.unreported);
        self.unreported = self.unreported.saturating_add(used);
        let percent = |spent: u64| u128::from(spent) * 100 / u128::from(self.key.limit.max(1));
        let crossed = percent(before) + 1..=percent(before.saturating_add(used));
        self.terms.warn_at.iter().any(|at| crossed.contains(&u128::from(*at)))
    }

    fn standing(&self, moment: Moment<'_>) -> Standing {
        let limit = self.key.limit;
        let unspent = (!self.lacks_task(moment)).then_some(limit);
        let mut standing = Standing { unspent, free: limit.into(), elsewhere: 0, idle: 0, is_recalled: true };
        let Some(account) = moment.account else { return standing };
        standing.unspent = limit.checked_sub(match moment.bug {
            Some(InjectedBug::HeldIsSpent) => account.counted(moment.log_time),
            _ => account.used(moment.log_time),
        });
        standing.free -= i128::from(account.counted(moment.log_time));
        for share in account.recallable(moment.log_time) {
            if (share.sender, share.limit) != (moment.sender, limit) {
                standing.elsewhere += i128::from(share.spare);
                standing.idle += i128::from(share.idle);
                standing.is_recalled &= share.recalled_at.is_some();
            }
        }
        standing
    }

    /// Admits and refuses the waiting requests that may use the node's part. Returns those that wait for its refunds.
    pub(super) fn judge_by_part(&mut self, moment: Moment<'_>, mut part: Part) -> Vec<Waiter> {
        let (now, left) = (moment.now, part.balance.unwrap_or(0));
        let mut blocked = Vec::new();
        for waiter in std::mem::take(&mut self.waiters).into_iter().filter(|waiter| !waiter.has_left()) {
            match waiter.amount(part.unspent) {
                _ if waiter.on_unavailable != OnUnavailable::Local => self.waiters.push(waiter),
                Some(amount) if amount <= part.free => {
                    part.free -= amount;
                    self.purse.unspent.store(left.cast_signed(), SeqCst);
                    waiter.answer(Ok(self.purse.overdraw(amount, part.free, now)));
                }
                _ if !part.is_final => self.waiters.push(waiter),
                Some(_) if now < waiter.patient_until => blocked.push(waiter),
                Some(_) => waiter.answer(Err(Refused::Held { left, is_stranded: false })),
                None if waiter.amount(part.balance).is_some() => waiter.answer(Err(Refused::PartSpent)),
                None => {
                    let retry_after = self.retry_after(moment, waiter.need.least);
                    waiter.answer(Err(Refused::Exceeded { retry_after, left }));
                }
            }
        }
        blocked
    }

    /// Admits and refuses the waiting requests that need no answer of the log, which has been failing for `outage`.
    /// Returns whether to ask for the others.
    pub(super) fn judge(&mut self, moment: Moment<'_>, outage: Duration, mode: Mode) -> bool {
        let (now, standing) = (moment.now, self.standing(moment));
        let (is_fresh, left) = (now < self.fresh_until, standing.unspent.unwrap_or(0));
        let mut asks = false;
        for waiter in std::mem::take(&mut self.waiters).into_iter().filter(|waiter| !waiter.has_left()) {
            let amount = waiter.amount(standing.unspent);
            if let Some(hold) = amount.and_then(|amount| self.purse.take(amount, || now)) {
                waiter.answer(Ok(hold));
                continue;
            }
            let allows_unavailable = waiter.on_unavailable == OnUnavailable::Allow;
            let gives_up = now >= waiter.deadline
                || mode == Mode::Closed
                || outage >= ANSWER_WITHIN && now >= waiter.since + SECOND
                || outage >= Duration::from_secs(1) && allows_unavailable;
            let lacks = i128::from(amount.unwrap_or(0)) - standing.free - i128::from(self.purse.spare.load(SeqCst));
            // The state doesn't show what this node has yet to report.
            let is_known = is_fresh && !self.is_in_flight && (waiter.is_answered || self.unreported == 0);
            let is_held = is_known && lacks > standing.elsewhere;
            if amount.is_none() && (is_fresh || gives_up) {
                let retry_after = self.retry_after(moment, waiter.need.least);
                waiter.answer(Err(Refused::Exceeded { retry_after, left }));
            } else if is_held && now >= waiter.patient_until || is_fresh && now >= waiter.deadline {
                let stranded = moment.accounts.stranded(&self.key.id, moment.log_time);
                waiter.answer(Err(Refused::Held { left, is_stranded: amount > left.checked_sub(stranded) }));
            } else if gives_up && allows_unavailable {
                waiter.answer(Ok(self.purse.hold(0, now)));
            } else if gives_up {
                waiter.answer(Err(Refused::Unavailable));
            } else {
                let awaits_recall = is_known && lacks > 0 && standing.is_recalled;
                asks |= !(is_held || awaits_recall);
                self.waiters.push(waiter);
            }
        }
        asks && !self.is_in_flight
    }

    /// For a window: when enough has left it.
    fn retry_after(&self, moment: Moment<'_>, least: u64) -> Duration {
        let window = self.terms.name.window;
        let wait = match (moment.account, self.key.limit.checked_sub(least)) {
            (Some(account), Some(room)) => account.used_at_most_at(room).saturating_sub(moment.log_time),
            _ => window,
        };
        Duration::from_nanos(wait.max((window / 20).min(SECOND)))
    }

    /// Takes out of the share what was used and what it gives back, and says so.
    pub(super) fn report(&mut self, moment: Moment<'_>, settled: Settled, mode: Mode) -> Report {
        let Amount { used, at } = settled.counted;
        self.reporting = settled.total;
        let (purse, now) = (&self.purse, moment.now);
        let standing = self.standing(moment);
        (self.is_in_flight, self.is_changed, self.reported_at) = (true, false, now);
        // First, so that the holder is told of every later change.
        purse.told.store(0, SeqCst);
        // The smallest first: they must not wait behind many that can't be met.
        if self.waiters.len() > NEEDS_MAX {
            self.waiters.sort_by_key(|waiter| waiter.need.most);
        }
        let ask = |waiter: &mut Waiter| {
            let amount = *waiter.asked.insert(waiter.amount(standing.unspent).unwrap_or(waiter.need.least));
            Need { least: amount, most: amount }
        };
        let needs: Vec<Need> = self.waiters.iter_mut().take(NEEDS_MAX).map(ask).collect();
        // A request that can never fit mustn't cost the others their spare.
        let amounts = || needs.iter().map(|need| if Some(need.most) <= standing.unspent { need.most } else { 0 });
        let needed = amounts().fold(0, u64::saturating_add);

        let largest = amounts().map(|amount| amount.max(1)).fold(purse.largest.swap(0, SeqCst), u64::max);
        let expired = settled.total - used;
        let reserved = self.held.saturating_add_signed(-purse.spare.load(SeqCst)).saturating_sub(expired);
        if largest > 0 || reserved > 0 {
            self.active_at = now;
        }
        self.spare_wanted = match mode {
            // The least with which the log lets it admit requests.
            Mode::Drained if !needs.is_empty() => 1,
            Mode::Serving if largest > 0 => {
                let flow = reserved.saturating_add(needed).saturating_add(used).saturating_mul(4);
                let of_requests = if self.counts_requests() { REQUESTS_AHEAD.min(self.key.limit / 50) } else { 0 };
                let ahead = largest.saturating_mul(RESERVATIONS_AHEAD).max(of_requests);
                // It shrinks slowly, or each burst after a lull would wait for the log until it has grown again.
                flow.max(ahead).max(self.spare_wanted / 4 * 3)
            }
            Mode::Serving if now < self.active_at + validity_ns(self.terms.name.window) / 6 * 5 => self.spare_wanted,
            _ => 0,
        };
        let mut shares = moment.account.iter().flat_map(|account| &account.shares);
        let own = (moment.sender, self.key.limit);
        let is_recalled = shares.any(|share| (share.sender, share.limit) == own && share.recalled_at.is_some());
        if self.spare_wanted == 0 || standing.free + i128::from(purse.spare.load(SeqCst).min(0)) < 0 {
            purse.valid_until.store(0, SeqCst);
        }
        if self.spare_wanted == 0 || is_recalled || standing.free < i128::from(needed) {
            purse.spare_max.store(0, SeqCst);
        }
        if self.spare_wanted > 0 || is_recalled || !self.allows_advances(moment) {
            purse.slack.store(0, SeqCst);
        }
        // Half of what it wants, so that there is room for refunds.
        let kept_max = purse.spare_max.load(SeqCst).min(self.spare_wanted / 2).cast_signed();
        let trimmed = |spare: i64| spare.clamp(0, kept_max);
        // Running low is no news until the answer is there.
        purse.spare_min.store(0, SeqCst);
        let (Ok(before) | Err(before)) = purse.spare.try_update(SeqCst, SeqCst, |spare| Some(trimmed(spare)));
        self.declaring = before.min(0).unsigned_abs();
        // Debt is added to the share here, and leaves it with what was used.
        self.held = self.held.saturating_add_signed(trimmed(before) - before).saturating_sub(settled.total);
        Report {
            name: self.terms.name.clone(),
            limit: self.key.limit,
            revision: self.terms.revision,
            used,
            age: now.saturating_sub(at),
            kept: self.held,
            spare: trimmed(before).unsigned_abs(),
            spare_wanted: self.spare_wanted,
            needs,
            warn_at: self.terms.warn_at.clone(),
            is_ceiling: self.terms.is_ceiling,
        }
    }

    /// Takes in the answer to the report that was first sent at `sent_at`.
    pub(super) fn absorb(&mut self, report: &Report, answer: &Answer, sent_at: u64, moment: Moment<'_>) {
        let (purse, now) = (&self.purse, moment.now);
        let standing = self.standing(moment);
        // The budget may have become a ceiling since the report, which left a share that can lapse.
        let is_open = answer.is_open && (report.is_ceiling || !self.terms.is_ceiling);
        // Counted from the sending, which is before the leader's stamp.
        let valid_until = if is_open { sent_at + validity_ns(self.terms.name.window) } else { 0 };
        (self.is_in_flight, self.fresh_until) = (false, now + FRESH_NS);
        self.declaring = 0;
        self.held += answer.granted + answer.refill;
        self.unreported = self.unreported.saturating_sub(std::mem::take(&mut self.reporting));
        purse.unspent.store(standing.unspent.unwrap_or(0).saturating_sub(self.unreported).cast_signed(), SeqCst);
        purse.elsewhere.store(u64::try_from(standing.free + standing.idle).unwrap_or(0), SeqCst);
        let (spare, free) = (report.spare + answer.refill, u64::try_from(standing.free).unwrap_or(0));
        let target = spare_target(report.spare_wanted, spare, free, report.is_ceiling).min(spare);
        purse.spare_min.store((target / 3).cast_signed(), SeqCst);
        purse.spare_max.store(answer.spare_max, SeqCst);
        purse.valid_until.store(valid_until, SeqCst);
        purse.spare.fetch_add(answer.refill.cast_signed(), SeqCst);
        // Those who asked come first: what is in the spare, any request may take.
        let mut granted = answer.granted;
        for mut waiter in std::mem::take(&mut self.waiters) {
            waiter.is_answered |= waiter.asked.is_some();
            // More may be unspent than this node knew when it asked.
            let is_whole = waiter.asked >= waiter.amount(standing.unspent);
            match waiter.asked.take().filter(|amount| *amount <= granted && is_whole && now < valid_until) {
                Some(amount) => {
                    granted -= amount;
                    waiter.answer(Ok(purse.hold(amount, now)));
                }
                None => self.waiters.push(waiter),
            }
        }
        if granted > 0 {
            purse.refund(granted.cast_signed());
        }
    }
}
