//! Where requests and the holder meet: the purses that requests reserve from, and the holder's inbox.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use hashbrown::DefaultHashBuilder;
use octelium_consensus::{
    boot_time_ns,
    state::{
        budgets::{Name, Need},
        grants::CounterDigest,
    },
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::{
    Hold, OnUnavailable, Refused,
    backlog::BATCHES_FREE,
    holder::cached_accounts_max,
    purse::{Purse, Urgency, until},
    warnings::Warnings,
};
use crate::{
    accounting::Flush,
    rate_limiter::{Owner, Shares},
    usage::Ledger,
};

/// The most requests that wait.
const WAITERS_MAX: usize = 10_000;
/// The longest wait for the log. It covers an election, and a second one after a split vote.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// Names a share: an account, and the limit that it is held to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Key {
    pub(super) id: CounterDigest,
    pub(super) limit: u64,
}

impl Key {
    /// The keys of its account under all limits.
    pub(super) fn of_account(self) -> RangeInclusive<Self> {
        Self { limit: 0, ..self }..=Self { limit: u64::MAX, ..self }
    }
}

/// What the holder must know of a budget.
pub(super) struct Terms {
    pub(super) name: Name,
    pub(super) is_ceiling: bool,
    /// Whether requests may be admitted from the node's allowance.
    pub(super) allows_advances: bool,
    pub(super) revision: u64,
    pub(super) warn_at: Vec<u8>,
    pub(super) ends_unix_nanos: Option<i64>,
    pub(super) owner: Owner,
}

pub(super) enum Mail {
    Changed(Key, Urgency),
    Waits(Key, Box<Terms>, Waiter),
}

/// Bounded by the seats of waiting requests, and by two letters for each purse.
#[derive(Default)]
pub(super) struct Inbox {
    mail: Mutex<Vec<Mail>>,
    wake: Notify,
    pub(super) ledger: Arc<Ledger>,
}

impl Inbox {
    pub(super) fn send(&self, mail: Mail) {
        self.send_all([mail]);
    }

    /// The holder gets these together, so they go into one log entry.
    pub(super) fn send_all(&self, mail: impl IntoIterator<Item = Mail>) {
        self.mail.lock().extend(mail);
        self.wake.notify_one();
    }

    pub(super) fn take(&self) -> Vec<Mail> {
        std::mem::take(&mut *self.mail.lock())
    }
}

/// Shared by the request path and one holder.
#[derive(Default)]
pub(crate) struct Desk {
    /// Only the holder changes it.
    pub(super) purses: papaya::HashMap<Key, Arc<Purse>, DefaultHashBuilder>,
    /// How many of them belong to tasks.
    pub(super) task_purses: AtomicUsize,
    pub(super) inbox: Arc<Inbox>,
    seats: Arc<Seats>,
    pub(crate) flush: Flush,
    /// Locked while the journals of former starts are reported.
    pub(crate) recovery: tokio::sync::Mutex<()>,
    pub(super) is_closed: AtomicBool,
    pub(crate) awaits_upgrade: AtomicBool,
    pub(super) warnings: Mutex<Warnings>,
    pub(super) calls_in_flight: AtomicUsize,
    /// The requests that wait for the log.
    pub(super) batches: AtomicUsize,
}

impl Desk {
    /// A request of a newer revision goes through the holder, which so learns of it.
    pub(super) fn take(&self, key: &Key, revision: u64, amount: u64) -> Option<Hold> {
        let purses = self.purses.pin();
        purses.get(key).filter(|purse| purse.revision.load(Relaxed) >= revision)?.take(amount, boot_time_ns)
    }

    /// A seat for a request, and the mail that tells the holder.
    pub(super) fn seat(
        &self,
        key: Key,
        terms: Terms,
        need: Need,
        unix_nanos: i64,
        wait: Duration,
        on_unavailable: OnUnavailable,
    ) -> Result<(Ticket, Mail), Refused> {
        let now = boot_time_ns();
        let seat = Seat::take(&self.seats, terms.owner).ok_or(Refused::Unavailable)?;
        let (reply, answer) = oneshot::channel();
        // Beyond `wait`, so that the last answer can still arrive.
        let longest = ANSWER_WITHIN.max(wait + Duration::from_secs(1));
        let after = |wait: Duration| now.saturating_add(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX));
        let (patient_until, deadline) = (after(wait), after(longest));
        let waiter = Waiter {
            need,
            since: now,
            patient_until,
            deadline,
            on_unavailable,
            asked: None,
            is_answered: false,
            reply,
            _seat: seat,
        };
        let ticket = Ticket { answer, longest, unix_nanos, ends_unix_nanos: terms.ends_unix_nanos };
        Ok((ticket, Mail::Waits(key, Box::new(terms), waiter)))
    }

    pub(super) fn awaits_upgrade(&self) -> bool {
        self.awaits_upgrade.load(Relaxed)
    }

    pub(super) fn occupancy(&self) -> [Occupancy; 4] {
        let of_tasks = self.task_purses.load(Relaxed);
        [
            Occupancy::new("budget_waiters", WhenFull::Refuse, self.seats.taken.load(Relaxed), WAITERS_MAX),
            Occupancy::new(
                "budget_accounts",
                WhenFull::Evict,
                self.purses.len().saturating_sub(of_tasks),
                cached_accounts_max(),
            ),
            Occupancy::new("task_accounts", WhenFull::Evict, of_tasks, cached_accounts_max()),
            Occupancy::new("usage_backlog", WhenFull::Drop, self.batches.load(Relaxed), BATCHES_FREE),
        ]
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    /// Waits for mail. Whoever reads it outside a poll must call [`Self::wake`] afterwards.
    pub(crate) async fn mailed(&self) {
        self.inbox.wake.notified().await;
    }

    pub(crate) fn wake(&self) {
        self.inbox.wake.notify_one();
    }

    /// Waits until the holder has something to look at.
    pub(crate) async fn woken(&self) {
        tokio::select! {
            () = self.inbox.wake.notified() => {}
            () = self.flush.woken() => {}
            () = self.inbox.ledger.wake.notified() => {}
            () = self.inbox.ledger.journal.woken() => {}
        }
    }
}

struct Seats {
    taken: AtomicUsize,
    shares: Shares,
}

impl Default for Seats {
    fn default() -> Self {
        Self { taken: AtomicUsize::new(0), shares: Shares::new(WAITERS_MAX) }
    }
}

struct Seat(Arc<Seats>, Owner);

impl Seat {
    fn take(seats: &Arc<Seats>, owner: Owner) -> Option<Self> {
        let is_admitted = seats.shares.admits(owner, seats.taken.fetch_add(1, Relaxed), WAITERS_MAX);
        seats.shares.add(owner);
        let seat = Self(Arc::clone(seats), owner);
        is_admitted.then_some(seat)
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.0.shares.remove(self.1);
        self.0.taken.fetch_sub(1, Relaxed);
    }
}

/// A waiting request, as the holder sees it.
pub(super) struct Waiter {
    pub(super) need: Need,
    pub(super) since: u64,
    /// Until then it waits for refunds.
    pub(super) patient_until: u64,
    pub(super) deadline: u64,
    pub(super) on_unavailable: OnUnavailable,
    /// What the request under way asks for it.
    pub(super) asked: Option<u64>,
    /// The log has answered such a request.
    pub(super) is_answered: bool,
    reply: oneshot::Sender<Result<Offer, Refused>>,
    _seat: Seat,
}

impl Waiter {
    /// What it must get if the budget has so much unspent; `None` if that is too little.
    pub(super) fn amount(&self, unspent: Option<u64>) -> Option<u64> {
        unspent.filter(|unspent| *unspent >= self.need.least).map(|unspent| unspent.min(self.need.most))
    }

    pub(super) fn has_left(&self) -> bool {
        self.reply.is_closed()
    }

    pub(super) fn answer(self, result: Result<Hold, Refused>) {
        self.reply.send(result.map(|hold| Offer(Some(hold)))).ok(); // an offer that nobody takes is refunded
    }
}

/// A reservation on its way to a request. If the caller has left, it costs nothing.
pub(super) struct Offer(pub(super) Option<Hold>);

impl Drop for Offer {
    fn drop(&mut self) {
        if let Some(hold) = self.0.take() {
            hold.settle(0);
        }
    }
}

/// A waiting request, as it sees itself.
pub struct Ticket {
    answer: oneshot::Receiver<Result<Offer, Refused>>,
    longest: Duration,
    unix_nanos: i64,
    ends_unix_nanos: Option<i64>,
}

impl Ticket {
    /// The answer, if it has come.
    pub fn try_answer(&mut self) -> Option<Result<Hold, Refused>> {
        match self.answer.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => None,
            answer => Some(self.open(answer.ok())),
        }
    }

    pub(super) async fn answer(mut self) -> Result<Hold, Refused> {
        // The holder keeps the deadline. This one is for a holder that doesn't run.
        let answer = tokio::time::timeout(self.longest.saturating_add(Duration::from_secs(1)), &mut self.answer).await;
        self.open(answer.ok().and_then(Result::ok))
    }

    fn open(&self, answer: Option<Result<Offer, Refused>>) -> Result<Hold, Refused> {
        match (answer.ok_or(Refused::Unavailable)?, self.ends_unix_nanos) {
            (Ok(mut offer), _) => {
                let mut hold = offer.0.take().ok_or(Refused::Unavailable)?;
                hold.date(self.unix_nanos);
                Ok(hold)
            }
            (Err(Refused::Exceeded { left, .. }), Some(ends)) => {
                Err(Refused::Exceeded { retry_after: until(ends, self.unix_nanos), left })
            }
            (Err(refused), _) => Err(refused),
        }
    }
}
