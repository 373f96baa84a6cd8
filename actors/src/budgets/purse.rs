//! The part of a share that requests touch: atomic counters, and the reservations that are taken from them.

use std::{
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicI64, AtomicU8, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::Duration,
};

use octelium_consensus::boot_time_ns;

use super::desk::{Inbox, Key, Mail, Terms};
use crate::usage::{Amount, Ledger};

/// The most debt of one request: some 17 million dollars, so that sums of what providers claim don't overflow.
const DEBT_MAX: u64 = 1 << 44;

/// How soon the holder must report on a purse.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    Soon = 1,
    Now = 2,
}

/// The share is always `spare`, plus the reservations in flight, plus what is settled and not yet reported.
pub(super) struct Purse {
    key: Key,
    inbox: Arc<Inbox>,
    window: Duration,
    ends_unix_nanos: Option<i64>,
    /// Negative if requests used more than the share had.
    pub(super) spare: AtomicI64,
    pub(super) spare_max: AtomicU64,
    /// Below this, the holder asks for more.
    pub(super) spare_min: AtomicI64,
    /// While the node admits by advances alone: how far the spare may be from 0 before that is news. Otherwise 0.
    pub(super) slack: AtomicU64,
    /// Nothing is admitted from this time on.
    pub(super) valid_until: AtomicU64,
    pub(super) revision: AtomicU64,
    /// The limit, less what this node knows to be spent.
    pub(super) unspent: AtomicI64,
    /// No holder reports on it.
    pub(super) is_detached: AtomicBool,
    /// The largest reservation since the last report, and at least 1 if there was one.
    pub(super) largest: AtomicU64,
    /// What the budget had beside this share at the last answer.
    pub(super) elsewhere: AtomicU64,
    /// The highest [`Urgency`] that the holder was told since the last report.
    pub(super) told: AtomicU8,
    /// What metered requests have been sent with, and how much of that the journal is known to have.
    sent: AtomicU64,
    journaled: AtomicU64,
}

impl Purse {
    pub(super) fn new(key: Key, inbox: Arc<Inbox>, terms: &Terms) -> Self {
        Self {
            key,
            inbox,
            window: Duration::from_nanos(terms.name.window),
            ends_unix_nanos: terms.ends_unix_nanos,
            spare: 0.into(),
            spare_max: 0.into(),
            spare_min: 0.into(),
            slack: 0.into(),
            valid_until: 0.into(),
            revision: 0.into(),
            unspent: key.limit.cast_signed().into(),
            is_detached: false.into(),
            largest: 0.into(),
            elsewhere: 0.into(),
            told: 0.into(),
            sent: 0.into(),
            journaled: 0.into(),
        }
    }

    /// Reserves from the spare, if the share is valid.
    pub(super) fn take(self: &Arc<Self>, amount: u64, clock: impl FnOnce() -> u64) -> Option<Hold> {
        let signed = i64::try_from(amount).ok()?;
        let less = |spare: i64| (spare >= signed).then(|| spare - signed);
        if self.valid_until.load(Relaxed) == 0 {
            return None;
        }
        let left = self.spare.try_update(SeqCst, SeqCst, less).ok()? - signed;
        // The clock is read last, as a thread may pause anywhere.
        let (valid_until, now) = (self.valid_until.load(SeqCst), clock());
        if now >= valid_until {
            self.refund(signed);
            return None;
        }
        let hold = self.hold(amount, now);
        self.tell(left < self.spare_min.load(Relaxed));
        Some(hold)
    }

    /// A reservation of an amount that is part of the share and not of the spare.
    pub(super) fn hold(self: &Arc<Self>, amount: u64, now: u64) -> Hold {
        if self.largest.load(Relaxed) < amount.max(1) {
            self.largest.fetch_max(amount.max(1), Relaxed);
        }
        self.hold_quietly(amount, now)
    }

    /// The same without making the node ask for spare.
    pub(super) fn hold_quietly(self: &Arc<Self>, amount: u64, now: u64) -> Hold {
        Hold {
            purse: Arc::clone(self),
            amount,
            is_settled: false,
            admitted: amount,
            admitted_at: now,
            reset: self.window,
        }
    }

    /// Reserves from the node's part, of which `free` remains beside this. What the spare lacks is debt.
    pub(super) fn overdraw(self: &Arc<Self>, amount: u64, free: u64, now: u64) -> Hold {
        let spare = self.spare.fetch_sub(amount.cast_signed(), SeqCst) - amount.cast_signed();
        self.elsewhere.store(free.saturating_add_signed(-spare), SeqCst);
        self.tell(true);
        self.hold(amount, now)
    }

    /// Whether the spare is out of its bounds.
    pub(super) fn is_unbalanced(&self) -> bool {
        let spare = self.spare.load(SeqCst);
        !u64::try_from(spare).is_ok_and(|spare| spare <= self.spare_max.load(SeqCst)) && !self.tolerates(spare)
    }

    fn tolerates(&self, spare: i64) -> bool {
        spare.unsigned_abs() < self.slack.load(SeqCst)
    }

    pub(super) fn refund(&self, amount: i64) {
        self.spare.fetch_add(amount, SeqCst);
        self.tell(self.is_unbalanced());
    }

    /// Sends mail at most twice between two reports.
    pub(super) fn tell(&self, is_urgent: bool) {
        let urgency = if is_urgent { Urgency::Now } else { Urgency::Soon };
        if self.told.load(SeqCst) < urgency as u8 && self.told.fetch_max(urgency as u8, SeqCst) < urgency as u8 {
            self.inbox.send(Mail::Changed(self.key, urgency));
        }
    }
}

/// A reservation. If it is dropped without [`Self::settle`], all of it is charged.
pub struct Hold {
    purse: Arc<Purse>,
    amount: u64,
    is_settled: bool,
    /// The amount before any top-up.
    admitted: u64,
    admitted_at: u64,
    reset: Duration,
}

impl Hold {
    /// What is reserved.
    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// What is left of the budget beside this, as far as this node knows.
    pub fn remaining(&self) -> u64 {
        self.purse.elsewhere.load(Relaxed).saturating_add_signed(self.purse.spare.load(Relaxed))
    }

    /// The same without regard to reservations.
    pub fn unspent(&self) -> u64 {
        u64::try_from(self.purse.unspent.load(Relaxed)).unwrap_or(0).max(self.amount)
    }

    /// The time from the admission to the end of the calendar period, or the length of the window.
    pub fn reset(&self) -> Duration {
        self.reset
    }

    /// Notes that its request is about to be sent, after [`Ledger::begin`]. If a crash might then lose more than `loss_max` of the
    /// budget's charges, it returns a mark for [`Self::note_journaled`], and the request must wait for [`Ledger::journaled`].
    pub fn note_sent(&self, loss_max: u64) -> Option<u64> {
        let sent = self.purse.sent.fetch_add(self.amount, SeqCst) + self.amount;
        (sent.saturating_sub(self.purse.journaled.load(SeqCst)) > loss_max).then_some(sent)
    }

    /// Notes that the journal has all requests up to this mark.
    pub fn note_journaled(&self, mark: u64) {
        self.purse.journaled.fetch_max(mark, SeqCst);
    }

    /// Another hold in the same budget, with nothing reserved. All that it is charged is debt.
    pub fn empty(&self) -> Self {
        self.purse.hold_quietly(0, boot_time_ns())
    }

    /// Gives back at once what is reserved beyond `to`.
    pub fn shrink(&mut self, to: u64) {
        if to < self.amount {
            self.purse.refund((self.amount - to).cast_signed());
            (self.amount, self.admitted) = (to, to.min(self.admitted));
        }
    }

    /// Reserves more, even if the budget doesn't have it: other requests wait then.
    pub fn raise(&mut self, to: u64) {
        let more = to.min(self.purse.key.limit).saturating_sub(self.amount).min(DEBT_MAX);
        if more > 0 {
            self.amount += more;
            let left = self.purse.spare.fetch_sub(more.cast_signed(), SeqCst) - more.cast_signed();
            self.purse.tell(left < self.purse.spare_min.load(Relaxed) && !self.purse.tolerates(left));
        }
    }

    /// Charges `used`. The rest is refunded; what goes beyond the reservation is debt.
    pub fn settle(mut self, used: u64) {
        self.end_alone(used);
    }

    pub(crate) fn is_in(&self, ledger: &Arc<Ledger>) -> bool {
        Arc::ptr_eq(&self.purse.inbox.ledger, ledger) && !self.purse.is_detached.load(Relaxed)
    }

    /// What it means for the budget that the request has used so much.
    pub(crate) fn charge(&self, used: u64) -> (Key, Amount) {
        // Debt counts from now: else that of a request that outlasts the window would cost nothing.
        let at = if used > self.admitted { boot_time_ns() } else { self.admitted_at };
        (self.purse.key, Amount { used: used.min(self.amount + DEBT_MAX), at })
    }

    /// Settles it, unless that was done.
    pub(crate) fn end(&mut self, used: u64, note: impl FnOnce(Key, Amount)) {
        if std::mem::replace(&mut self.is_settled, true) || self.purse.is_detached.load(Relaxed) {
            return;
        }
        let (purse, (key, amount)) = (&self.purse, self.charge(used));
        // The holder reads these in the opposite order, so it never reports less than the node holds.
        purse.spare.fetch_add(self.amount.cast_signed() - amount.used.cast_signed(), SeqCst);
        if used > 0 {
            purse.unspent.fetch_sub(amount.used.cast_signed(), Relaxed);
            note(key, amount);
        }
        // Without spare, the budget is tight: requests on other nodes may be waiting for the outcome.
        let is_tight = purse.spare_max.load(Relaxed) == 0 && purse.slack.load(SeqCst) == 0;
        purse.tell(purse.is_unbalanced() || used > 0 && is_tight);
    }

    fn end_alone(&mut self, used: u64) {
        if !self.is_settled {
            let ledger = Arc::clone(&self.purse.inbox.ledger);
            self.end(used, |key, amount| ledger.charge(key, amount));
        }
    }

    /// Notes the wall clock's time of the admission.
    pub(super) fn date(&mut self, unix_nanos: i64) {
        if let Some(ends) = self.purse.ends_unix_nanos {
            self.reset = until(ends, unix_nanos);
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.end_alone(self.amount);
    }
}

impl std::fmt::Debug for Hold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hold").field("amount", &self.amount).finish_non_exhaustive()
    }
}

/// The time between two readings of the wall clock.
pub(super) fn until(ends_unix_nanos: i64, unix_nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(ends_unix_nanos.saturating_sub(unix_nanos)).unwrap_or(0))
}
