//! Holds this node's shares: decides when to report on which, and repeats a request until the log has it.
//!
//! It is told the time and the replicated state, so a simulation runs it as it is.

mod cache;
mod seating;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use octelium_consensus::state::{
    budgets::{Account, Accounts, BudgetRequest, InjectedBug, Name, OF_ALLOWANCE, REPORTS_MAX},
    grants::CounterDigest,
    usage::Row,
};

use self::cache::Cache;
pub use self::cache::{cached_accounts_max, dynamic_accounts_max};
use super::{
    Budgets, Warning,
    allowance::Allowance,
    backlog::{Backlog, Record, Spending},
    desk::{Desk, Key, Mail},
    outage::{Outage, Parts, Unreported},
    position::{Mode, Moment, Position, Settled},
    purse::Urgency,
    recovery::Recovery,
};
use crate::usage::{Amount, Estimate};

const MS: u64 = 1_000_000;
/// The shortest time between two requests to the log.
const TICK_NS: u64 = 5 * MS;
/// How long calls wait for the journal, and waiting requests for another look.
const COLLECT_AFTER_NS: u64 = 25 * MS;
/// Metered requests wait so long for each row of the last collection, which bounds what collecting costs with many callers.
const COLLECT_AFTER_ROW_NS: u64 = MS;
const COLLECT_AFTER_MAX_NS: u64 = 1_000 * MS;
/// Their rows go on growing until the next regular report, unless they fill more batches than this.
const BATCHES_KEPT_MAX: usize = 3;
/// Usage waits so long for a report on a budget to take it along.
const USAGE_WITHIN_NS: u64 = 60_000 * MS;
/// The same while the journal can't be written.
const USAGE_AT_RISK_NS: u64 = 1_000 * MS;
/// The pause after a request that failed.
const AGAIN_AFTER_NS: u64 = 50 * MS;
/// The pause while a member can't read the request.
const UPGRADE_PAUSE_NS: u64 = 1_000 * MS;
/// A request that isn't applied within this time is sent again. Before the first, the members are asked for their versions.
const ANSWER_WITHIN_NS: u64 = 5_000 * MS;

/// The request that is under way.
struct Sent {
    request: BudgetRequest,
    keys: Vec<Key>,
    first_at: u64,
}

/// A flush is done once the queue has passed `queued` and the log has applied `sequence`.
#[derive(Clone, Copy, Default)]
struct Flushing {
    number: u64,
    queued: u64,
    sequence: u64,
}

/// What a holder waits to see: the receipt of its last request, and these accounts.
pub(crate) struct Interest {
    pub(crate) sender: u64,
    pub(crate) sequence: u64,
    pub(crate) ids: Vec<CounterDigest>,
}

/// The holder of one start of a node.
pub struct Holder {
    desk: Arc<Desk>,
    sender: u64,
    node: u64,
    mode: Mode,
    tick: u64,
    positions: BTreeMap<Key, Box<Position>>,
    cache: Cache,
    allowance: Allowance,
    /// The requests that are put off before they get a seat.
    deferred: Vec<Mail>,
    /// Whether only some of the accounts that it is shown are as new as its receipt.
    is_lagging: bool,
    /// The shares to report on, in turn.
    queue: BTreeMap<u64, Key>,
    queued: u64,
    waiting: BTreeSet<Key>,
    timers: BTreeSet<(u64, Key)>,
    backlog: Backlog,
    collect_at: Option<u64>,
    /// How long metered requests wait for the journal.
    collect_after: u64,
    /// When the next batch is sent, even if no share is due.
    batch_at: Option<u64>,
    sent: Option<Sent>,
    /// Nothing is sent before this time.
    not_before: u64,
    failing_since: Option<u64>,
    /// The newest log time that was seen, and when.
    seen: (u64, u64),
    flush: Flushing,
    parts: Parts,
    /// Whether the last write of the journal has succeeded.
    is_journaled: bool,
}

impl Holder {
    /// The holder of the budgets that the cluster counts. `sender`: a random number.
    pub fn new(budgets: &Budgets, sender: u64, node: u64) -> Self {
        Self::at(Arc::clone(&budgets.cluster), sender, node, TICK_NS)
    }

    /// The holder of the budgets that this node counts alone.
    pub(crate) fn local(budgets: &Budgets) -> Self {
        Self::at(Arc::clone(&budgets.local), 0, 0, 0)
    }

    fn at(desk: Arc<Desk>, sender: u64, node: u64, tick: u64) -> Self {
        // A former holder has ended as in a crash.
        desk.purses.pin().values().for_each(|purse| purse.is_detached.store(true, Relaxed));
        desk.inbox.ledger.forget();
        desk.purses.pin().clear();
        desk.task_purses.store(0, Relaxed);
        Self {
            desk,
            sender,
            node,
            mode: Mode::Serving,
            tick,
            positions: BTreeMap::new(),
            cache: Cache::default(),
            allowance: Allowance::default(),
            deferred: Vec::new(),
            is_lagging: false,
            queue: BTreeMap::new(),
            queued: 0,
            waiting: BTreeSet::new(),
            timers: BTreeSet::new(),
            backlog: Backlog::default(),
            collect_at: None,
            collect_after: COLLECT_AFTER_NS,
            batch_at: None,
            sent: None,
            not_before: 0,
            failing_since: None,
            seen: (0, 0),
            flush: Flushing::default(),
            parts: Parts::default(),
            is_journaled: true,
        }
    }

    /// Whether it holds nothing, so that no change of the state concerns it.
    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
            && self.backlog.batches.is_empty()
            && self.deferred.is_empty()
            && !self.allowance.is_held()
    }

    /// Whether a request or a flush waits for the log's answer.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.waiting.is_empty() || self.is_flush_queued() || self.backlog.applied < self.flush.sequence
    }

    pub(crate) fn interest(&self) -> Interest {
        let keys = self.sent.iter().flat_map(|sent| &sent.keys).chain(self.waiting.iter().take(REPORTS_MAX));
        Interest { sender: self.sender, sequence: self.backlog.sent, ids: keys.map(|key| key.id).collect() }
    }

    /// A drained node keeps no spare, and reports at once.
    pub fn set_drained(&mut self, is_drained: bool, now: u64) {
        self.set_mode(if is_drained { Mode::Drained } else { Mode::Serving }, now);
    }

    /// Says how many nodes may serve, from level 22 on. Until then it asks for no allowance, and sends no large request.
    pub fn set_members(&mut self, members: usize) {
        self.allowance.members = members.max(1) as u32;
        self.backlog.is_large = true;
    }

    /// Says whether the next poll gets an old state that is patched with some of the leader's accounts.
    pub(crate) fn set_lagging(&mut self, is_lagging: bool) {
        self.is_lagging = is_lagging;
    }

    /// Says whether the node is without a quorum, before each poll. `log_time`: that of its state.
    pub fn set_outage(&mut self, outage: Option<Outage>, log_time: u64, now: u64) {
        if let Some(outage) = outage.filter(|_| self.seen.1 == 0) {
            // Windows have moved on since the stored state was current.
            self.seen = (log_time, outage.confirmed_at);
        }
        self.parts.set_outage(outage, self.sent.as_ref().map(|sent| now.saturating_sub(sent.first_at)));
    }

    /// Counts what a former start hasn't reported against the node's parts, until the caller drops it.
    pub fn inherit(&mut self, former: &Arc<Recovery>) {
        self.parts.former_starts.push(Arc::downgrade(former));
    }

    /// Makes the next poll collect what workers have noted.
    pub fn collect_now(&mut self) {
        self.collect_at = Some(0);
    }

    /// What the journal must have before the request of the last poll is sent.
    pub fn take_record(&mut self, now: u64) -> Option<Record> {
        let record = self.backlog.take_record(self.mode == Mode::Closed, now)?;
        self.is_journaled = true;
        Some(record)
    }

    /// One record that replaces all that were taken.
    pub fn checkpoint(&self) -> Record {
        self.backlog.checkpoint(self.mode == Mode::Closed)
    }

    /// Notes that a crash would lose what the log doesn't have.
    pub fn journal_failed(&mut self, now: u64) {
        self.is_journaled = false;
        self.send_batch_by(now + USAGE_AT_RISK_NS);
    }

    /// Does all that is due; returns the request to send, if any. `log_time`: that of the state with these accounts.
    pub fn poll(&mut self, accounts: &Accounts, log_time: u64, now: u64) -> Option<BudgetRequest> {
        if log_time > self.seen.0 || self.seen.1 == 0 {
            self.seen = (log_time, now);
        }
        // Before the mail is read, so that it covers all that was settled before it was asked for.
        let flush = self.desk.flush.asked();
        self.absorb(accounts, now);
        if self.desk.is_closed.load(Relaxed) {
            self.set_mode(Mode::Closed, now);
        }
        self.allowance.read_notices(accounts, self.log_time(now), now);
        self.plan_allowance(accounts, now);

        for mail in std::mem::take(&mut self.deferred) {
            self.handle(mail, accounts, now);
        }
        self.read_mail(accounts, now);
        // A node's first call makes it want an allowance.
        self.plan_allowance(accounts, now);
        self.ring(accounts, now);

        if self.sent.is_none() {
            for (id, limit) in accounts.recalled_from(self.sender) {
                self.enqueue(Key { id, limit });
                if limit == OF_ALLOWANCE && self.allowance.is_held() {
                    self.batch_at = Some(now);
                }
            }
        }
        let ledger = &self.desk.inbox.ledger;
        if ledger.is_dirty() {
            let latest = now + if ledger.is_urgent() { COLLECT_AFTER_NS } else { self.collect_after };
            self.collect_at = Some(self.collect_at.map_or(latest, |at| at.min(latest)));
        }
        let may_report = self.sent.is_none() && (self.is_request_due(now) || !self.waiting.is_empty());
        // Only the journal knows what was spent of a part.
        let is_urgent = may_report || flush > self.flush.number || self.parts.are_in_use();
        if self.collect_at.take_if(|at| *at <= now || is_urgent).is_some() {
            self.collect(accounts, now);
        }
        self.desk.batches.store(self.backlog.batches.len(), Relaxed);
        self.judge(accounts, now);
        self.flush(flush, now);
        if now < self.not_before {
            return None;
        }
        if self.sent.is_none() {
            self.sent = Some(self.next_request(accounts, now)?);
        }
        self.not_before = now + ANSWER_WITHIN_NS;
        self.sent.as_ref().map(|sent| sent.request.clone())
    }

    /// When to poll next, unless a request or the state has news before.
    pub fn due(&self, now: u64) -> Option<u64> {
        let sending = (self.sent.is_some() || !self.queue.is_empty()).then_some(self.not_before);
        let judging = (!self.waiting.is_empty() || !self.deferred.is_empty()).then_some(now + COLLECT_AFTER_NS);
        let batching = self.request_at().map(|at| at.max(self.not_before));
        [sending, judging, batching, self.collect_at, self.timers.first().map(|(at, _)| *at)]
            .into_iter()
            .flatten()
            .min()
    }

    /// Notes that the request with this number may not have reached the log.
    pub fn failed(&mut self, sequence: u64, now: u64) {
        if self.sent.is_some() && sequence == self.backlog.sent {
            self.failing_since.get_or_insert(now);
            self.not_before = now + if self.desk.awaits_upgrade() { UPGRADE_PAUSE_NS } else { AGAIN_AFTER_NS };
        }
    }

    fn log_time(&self, now: u64) -> u64 {
        self.seen.0.saturating_add(now.saturating_sub(self.seen.1))
    }

    fn moment<'a>(&self, accounts: &'a Accounts, account: Option<&'a Account>, now: u64) -> Moment<'a> {
        Moment {
            accounts,
            account,
            sender: self.sender,
            now,
            log_time: self.log_time(now),
            bug: accounts.injected_bug(),
        }
    }

    /// When the next request is sent, even if no share is due.
    fn request_at(&self) -> Option<u64> {
        self.batch_at.into_iter().chain(self.allowance.due()).min()
    }

    fn is_request_due(&self, now: u64) -> bool {
        !self.queue.is_empty() || self.request_at().is_some_and(|at| at <= now)
    }

    fn plan_allowance(&mut self, accounts: &Accounts, now: u64) {
        if self.allowance.plan(accounts.receipt(self.sender), self.mode == Mode::Serving, now) {
            self.enqueue_all(Position::is_overdrawn);
            self.allowance.queued = self.queued;
        }
    }

    fn set_mode(&mut self, mode: Mode, now: u64) {
        if self.mode == Mode::Closed || std::mem::replace(&mut self.mode, mode) == mode {
            return;
        }
        self.enqueue_all(Position::has_share);
        if self.allowance.is_held() {
            // So that a flush waits for the request that gives it up.
            self.backlog.batches.entry(self.backlog.sent + 1).or_default();
        }
        self.send_batch_by(now);
        self.collect_now();
        if self.backlog.last() > 0 {
            self.backlog.record();
        }
    }

    fn send_batch_by(&mut self, latest: u64) {
        if self.backlog.last() > self.backlog.sent {
            self.batch_at = Some(self.batch_at.map_or(latest, |at| at.min(latest)));
        }
    }

    /// Moves what workers have noted into the backlog.
    fn collect(&mut self, accounts: &Accounts, now: u64) {
        let ledger = Arc::clone(&self.desk.inbox.ledger);
        let is_urgent = ledger.is_urgent();
        let mut rows = 0;
        for changes in ledger.collect() {
            rows += changes.rows.len() as u64;
            for (key, amount) in changes.charges {
                let account = accounts.get(&key.id);
                let moment = self.moment(accounts, account.as_deref(), now);
                let Some(position) = self.positions.get_mut(&key) else { continue };
                self.backlog.charge(position.charge(amount));
                self.allowance.note_call(&position.terms, now);
                let warns = position.settled(amount.used, moment);
                self.changed(key, if warns { Urgency::Now } else { Urgency::Soon }, now);
            }
            for (_, labels, sums) in changes.rows {
                self.backlog.count(Row { labels: Arc::unwrap_or_clone(labels), sums });
            }
            for (call, Estimate { labels, sums, charges }) in changes.estimates {
                let charges = charges.iter().filter_map(|(key, amount)| Some(self.positions.get(key)?.charge(*amount)));
                let rows = vec![Row { labels: Arc::unwrap_or_clone(labels), sums }];
                self.backlog.estimate(call, Spending { charges: charges.collect(), rows });
            }
            changes.ended.into_iter().for_each(|call| self.backlog.estimate(call, Spending::default()));
        }
        self.desk.calls_in_flight.store(self.backlog.estimates.len(), Relaxed);
        self.collect_after = (rows * COLLECT_AFTER_ROW_NS).clamp(COLLECT_AFTER_NS, COLLECT_AFTER_MAX_NS);
        let is_full = if is_urgent { self.backlog.is_full() } else { self.backlog.batches.len() > BATCHES_KEPT_MAX };
        self.send_batch_by(if is_full || self.mode != Mode::Serving { now } else { now + USAGE_WITHIN_NS });
    }

    fn changed(&mut self, key: Key, urgency: Urgency, now: u64) {
        let Some(position) = self.positions.get_mut(&key) else { return };
        position.is_changed = true;
        let due = position.report_at(now).min(position.due);
        match urgency {
            Urgency::Now => self.enqueue(key),
            Urgency::Soon => self.set_timer(key, due),
        }
    }

    fn enqueue(&mut self, key: Key) {
        if let Some(position) = self.positions.get_mut(&key).filter(|position| position.queued.is_none()) {
            self.queued += 1;
            position.queued = Some(self.queued);
            self.queue.insert(self.queued, key);
        }
    }

    fn enqueue_all(&mut self, is_due: impl Fn(&Position) -> bool) {
        let due: Vec<Key> =
            self.positions.iter().filter(|(_, position)| is_due(position)).map(|(key, _)| *key).collect();
        due.into_iter().for_each(|key| self.enqueue(key));
    }

    fn set_timer(&mut self, key: Key, due: u64) {
        if let Some(position) = self.positions.get_mut(&key).filter(|position| position.due != due) {
            self.timers.remove(&(std::mem::replace(&mut position.due, due), key));
            self.timers.insert((due, key));
        }
    }

    /// Handles the timers that are due. Every share has one.
    fn ring(&mut self, accounts: &Accounts, now: u64) {
        while let Some((_, key)) = self.timers.first().copied().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            let account = accounts.get(&key.id);
            let moment = self.moment(accounts, account.as_deref(), now);
            let Some(position) = self.positions.get_mut(&key) else { continue };
            let next = position.report_at(now);
            position.advances = 0;

            if position.can_be_forgotten(moment) {
                self.forget(key);
            } else if position.has_only_advances(moment) {
                self.send_batch_by(now);
            } else if position.is_report_due(now) {
                self.enqueue(key);
            }
            self.set_timer(key, next);
        }
    }

    fn judge(&mut self, accounts: &Accounts, now: u64) {
        let outage = match self.failing_since {
            Some(_) if self.desk.awaits_upgrade() => Duration::MAX,
            since => Duration::from_nanos(now.saturating_sub(since.unwrap_or(now))),
        };
        if !self.is_journaled && self.parts.are_in_use() && !self.waiting.is_empty() {
            // Nothing else would try the journal again.
            self.backlog.record();
        }
        let may_use_parts = self.is_journaled && self.mode != Mode::Closed;
        for key in std::mem::take(&mut self.waiting) {
            let account = accounts.get(&key.id);
            let moment = self.moment(accounts, account.as_deref(), now);
            let part = self.parts.get(key, moment, || self.unreported(key, now)).filter(|_| may_use_parts);
            let Some(position) = self.positions.get_mut(&key) else { continue };
            let blocked = part.map(|part| position.judge_by_part(moment, part));
            let asks = position.judge(moment, outage, self.mode);
            position.waiters.extend(blocked.unwrap_or_default());
            if !position.waiters.is_empty() {
                self.waiting.insert(key);
            }
            if asks {
                self.enqueue(key);
            }
        }
    }

    fn unreported(&self, key: Key, now: u64) -> Unreported {
        let spent = self.backlog.batches.values().map(|batch| batch.counted(key, now));
        let reserved = self.positions.range(key.of_account()).map(|(_, position)| position.reserved());
        Unreported { spent: spent.fold(0, u64::saturating_add), reserved: reserved.fold(0, u64::saturating_add) }
    }

    /// Takes in the answers to the request under way, if the state has them.
    fn absorb(&mut self, accounts: &Accounts, now: u64) {
        let Some(receipt) = accounts.receipt(self.sender).filter(|receipt| receipt.sequence == self.backlog.sent)
        else {
            return;
        };
        let Some(Sent { request, keys, first_at }) = self.sent.take() else { return };
        (self.failing_since, self.not_before) = (None, first_at + self.tick);
        self.backlog.confirm(request.sequence);
        self.parts.answered();
        self.allowance.absorb(receipt, first_at);
        self.desk.awaits_upgrade.store(false, Relaxed);
        for ((key, report), answer) in keys.into_iter().zip(&request.reports).zip(&receipt.answers) {
            let account = accounts.get(&key.id);
            let moment = self.moment(accounts, account.as_deref(), now);
            let Some(position) = self.positions.get_mut(&key) else { continue };
            position.absorb(report, answer, first_at, moment);
            for percent in &answer.crossed {
                warn(&self.desk, &position.terms.name, *percent);
            }
            let due = position.report_at(now).min(position.due);
            if position.purse.is_unbalanced() {
                self.enqueue(key);
            } else if position.advances <= 1 && position.can_be_forgotten(moment) {
                // One with more stays until its timer, since it may be getting busy.
                self.forget(key);
            }
            self.set_timer(key, due);
        }
    }

    /// Says when a flush is done, and then begins the one with this number if it is new.
    fn flush(&mut self, asked: u64, now: u64) {
        while !self.is_flush_queued() && self.backlog.applied >= self.flush.sequence {
            self.desk.flush.ended(self.flush.number, true);
            if asked == self.flush.number {
                return;
            }
            self.enqueue_all(|position| position.is_changed || position.is_overdrawn());
            self.send_batch_by(now);
            self.flush = Flushing { number: asked, queued: self.queued, sequence: self.backlog.last() };
        }
        if self.desk.awaits_upgrade() {
            self.desk.flush.ended(asked, false);
        }
    }

    fn is_flush_queued(&self) -> bool {
        self.queue.first_key_value().is_some_and(|(queued, _)| *queued <= self.flush.queued)
    }

    fn next_request(&mut self, accounts: &Accounts, now: u64) -> Option<Sent> {
        if !self.is_request_due(now) {
            return None;
        }
        let batch = self.backlog.send();
        let charges = batch.charges.iter().map(|(key, tally)| {
            let total = tally.total.used;
            let used =
                if accounts.injected_bug() == Some(InjectedBug::ReportExpired) { total } else { tally.counted(now) };
            (*key, Settled { total, counted: Amount { used, at: tally.total.at } })
        });
        let (mut amounts, rows): (BTreeMap<Key, Settled>, _) = (charges.collect(), batch.rows());
        let (sender, sequence) = (self.sender, self.backlog.sent);
        self.batch_at = (self.backlog.last() > sequence).then_some(now);
        if self.is_flush_queued() {
            self.flush.sequence = self.flush.sequence.max(sequence);
        }
        let returned = self.return_allowances(accounts, &mut amounts);
        while amounts.len() < self.backlog.reports_max()
            && let Some((_, key)) = self.queue.pop_first()
        {
            amounts.entry(key).or_default();
        }
        let report = |(key, amount): (Key, Settled)| {
            let account = accounts.get(&key.id);
            let moment = self.moment(accounts, account.as_deref(), now);
            let position = self.positions.get_mut(&key).expect("a share with something to report isn't forgotten");
            if let Some(queued) = position.queued.take() {
                self.queue.remove(&queued);
            }
            (key, position.report(moment, amount, self.mode))
        };
        let (keys, reports) = amounts.into_iter().map(report).unzip();
        let renewal = self.allowance.renewal(self.queue.keys().next().copied(), returned);
        let request = BudgetRequest { sender, sequence, at: 0, reports, node: Some(self.node), rows, renewal };
        self.backlog.concerns_ceiling |= request.reports.iter().any(|report| report.is_ceiling);
        Some(Sent { request, keys, first_at: now })
    }

    /// The ids of accounts that were restricted. Their positions are added to those that the request reports on.
    fn return_allowances(&self, accounts: &Accounts, amounts: &mut BTreeMap<Key, Settled>) -> Vec<Vec<u8>> {
        let mut returned = Vec::new();
        for (id, limit) in accounts.recalled_from(self.sender).filter(|(_, limit)| *limit == OF_ALLOWANCE) {
            let positions = self.positions.range(Key { id, limit }.of_account());
            if returned.len() == REPORTS_MAX || amounts.len() + positions.clone().count() > self.backlog.reports_max() {
                break;
            }
            for (key, _) in positions {
                amounts.entry(*key).or_default();
            }
            returned.push(id.to_vec());
        }
        returned
    }
}

pub(super) fn warn(desk: &Desk, name: &Name, percent: u8) {
    let service_name = &name.service_name;
    let key = octelium_api::budget::readable_key(&name.key);
    tracing::warn!(service = service_name, plugin = name.plugin, ?key, percent, "a budget has reached a threshold");
    let warning = Warning { service: service_name.clone(), plugin: name.plugin.clone(), percent };
    desk.warnings.lock().add(warning);
}
