//! Budgets of tokens and money, as the log keeps them.
//!
//! Each node holds a share of an account, reserves from it, and reports what its requests used. All times are log time. The
//! proof is in `docs/src/developing.md`.

mod account;
pub(crate) mod excerpt;
mod idle;
mod messages;
mod series;
mod table;
pub mod tasks;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

pub use account::{
    Account, Allowance, Booking, Carry, Notice, OF_ALLOWANCE, Posting, Renewal, Share, Spending, Step, WEIGHT_TOTAL,
    allowance_of, spare_target,
};
pub use excerpt::Excerpt;
pub use messages::{Answer, BudgetRequest, Name, Need, Receipt, Report, Unit};
pub use series::{Series, account_id};

use super::grants::CounterDigest;
use crate::{command, form};
use idle::Idle;

/// The most reports in one request, below level 22.
pub const REPORTS_MAX: usize = 512;
/// The same from then on. A node has one request under way, so this and the round trip bound its throughput.
pub const LARGE_REPORTS_MAX: usize = 4_096;
/// The most rows of usage in such a request.
pub const LARGE_ROWS_MAX: usize = 2_048;
/// The most needs in one report.
pub const NEEDS_MAX: usize = 256;
/// The number of the last request for a start whose journal couldn't show what became of its shares.
pub const ABANDONED: u64 = 1 << 61;
/// The starts of nodes whose last request is remembered.
pub(super) const SENDERS_MAX: usize = 512;
/// The most ended accounts that one request removes, beside one for each of its reports.
const SWEEPS_MAX: usize = 64;

/// How long a node may admit requests from its share after it sent a report, in nanoseconds of its own clock.
pub fn validity_ns(window_ns: u64) -> u64 {
    (window_ns / 2).clamp(3_000_000_000, 30_000_000_000)
}

/// Bugs that a simulation injects, to see them caught.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// Reservations in flight don't count.
    ForgetInFlight,
    /// The share of a silent node comes back as soon as the node stops admitting from it.
    LapseWithoutWindow,
    /// A request counts again each time that it arrives.
    ApplyTwice,
    /// No spare is recalled.
    NoRecall,
    /// A silent node keeps every share, as under a ceiling.
    NoLapse,
    /// A node takes what is held for spent.
    HeldIsSpent,
    /// A journal that lacks its end counts as complete.
    TrustAnyJournal,
    /// A restarted node drops what it had settled and not sent.
    ForgetUnsent,
    /// A restarted node doesn't hand back its former shares.
    NoHandBack,
    /// Calls under a ceiling don't wait for the flush that the journal promises.
    NoFlush,
    /// Without a quorum, a node admits only from its share.
    NoPart,
    /// Without a quorum, each node spends all that was left.
    UndividedPart,
    /// A restart renews a node's part.
    RenewPart,
    /// A part outlasts `viewAgeMax`.
    EndlessPart,
    /// All charges of an outage count in the window in which it ends.
    ReportExpired,
    /// The log grants what nodes may have admitted from their allowances.
    ForgetAllowances,
    /// A node uses no allowance.
    NoAdvance,
    /// A node evicts an account whose calls are still in flight.
    EvictInFlight,
}

/// All accounts.
#[derive(Debug, Clone, Default)]
pub struct Accounts {
    /// Those that aren't idle.
    active: OrdMap<CounterDigest, Arc<Account>>,
    idle: Idle,
    receipts: OrdMap<u64, Arc<Receipt>>,
    /// The recalled shares: sender, account and limit.
    recalled: OrdSet<(u64, CounterDigest, u64)>,
    /// The active accounts by the time at which they end.
    ends: OrdSet<(u64, CounterDigest)>,
    /// The accounts that readers list together.
    groups: OrdSet<(u32, CounterDigest)>,
    /// For each length of a sliding window, a time by which its idle accounts have ended. It can differ between nodes.
    windows: OrdMap<u64, u64>,
    dynamic_count: usize,
    #[cfg(feature = "planted")]
    pub(super) injected_bug: Option<InjectedBug>,
}

impl Accounts {
    /// The last applied request of a sender.
    pub fn receipt(&self, sender: u64) -> Option<&Receipt> {
        self.receipts.get(&sender).map(Arc::as_ref)
    }

    /// What crashed or silent nodes hold of a ceiling. It stays held until they report, or until it is released.
    pub fn stranded(&self, id: &CounterDigest, now: u64) -> u64 {
        let Some(account) = self.active.get(id) else { return 0 };
        let is_abandoned = |sender| self.receipt(sender).is_some_and(|receipt| receipt.sequence == ABANDONED);
        account.held_by(now, |share| {
            !share.lapses && (share.valid_until(account.name.window) <= now || is_abandoned(share.sender))
        })
    }

    /// Whether the receipts of some senders may have been dropped.
    pub fn forgets_senders(&self) -> bool {
        self.receipts.len() >= SENDERS_MAX
    }

    /// Account and limit of the sender's shares that are recalled.
    pub fn recalled_from(&self, sender: u64) -> impl Iterator<Item = (CounterDigest, u64)> {
        let all = (sender, [0; 16], 0)..=(sender, [u8::MAX; 16], u64::MAX);
        self.recalled.range(all).map(|(_, id, limit)| (*id, *limit))
    }

    /// Always `None` outside a simulation.
    #[doc(hidden)]
    #[inline]
    pub fn injected_bug(&self) -> Option<InjectedBug> {
        #[cfg(feature = "planted")]
        return self.injected_bug;
        #[cfg(not(feature = "planted"))]
        None
    }

    /// Applies a request at a time that never goes back. Returns whether it was new.
    pub fn apply(&mut self, request: &BudgetRequest, now: u64) -> bool {
        let bug = self.injected_bug();
        let BudgetRequest { sender, sequence, .. } = *request;
        let applied = self.receipt(sender).map_or(0, |receipt| receipt.sequence);
        if sequence < applied || sequence == applied && bug != Some(InjectedBug::ApplyTwice) {
            return false;
        }
        for _ in 0..SWEEPS_MAX + request.reports.len() {
            let Some(id) = self.first_ended(now) else { break };
            self.take(&id);
        }

        // An account that this request restricts must count the new allowance.
        let receipt = Receipt { sender, sequence, at: now, answers: Vec::new(), allowance: self.renew(request, now) };
        self.receipts.insert(sender, Arc::new(receipt.clone()));

        let book = |report: &Report| {
            let Ok(id) = command::counter(&report.name.id) else { return Answer::default() };
            let Some(mut account) = self.take_or_new(&id, &report.name) else { return Answer::default() };
            if !report.is_ceiling {
                let demand = account.demand(sender, report, now);
                self.restrict_if_near(&mut account, demand, report.limit, now);
            }
            let answer = account.book(request, report, now, bug);
            self.pass_on(&account, |successor| successor.charge(report.used, report.age, now));
            self.put(id, account);
            answer
        };
        let answers = request.reports.iter().map(book).collect();
        self.receipts.insert(sender, Arc::new(Receipt { answers, ..receipt }));
        if self.receipts.len() > SENDERS_MAX
            && let Some(oldest) = self.receipts.values().min_by_key(|receipt| receipt.at).map(|receipt| receipt.sender)
        {
            self.receipts.remove(&oldest);
        }
        true
    }

    /// Whether a request was ever applied.
    pub(super) fn has_begun(&self) -> bool {
        !self.receipts.is_empty()
    }

    /// Forgets what was used of these accounts.
    pub(super) fn reset(&mut self, ids: &[CounterDigest], now: u64) {
        self.change(ids, |account| account.reset(now));
    }

    /// Frees what nodes hold of these accounts, and keeps what was used.
    pub(crate) fn release(&mut self, ids: &[CounterDigest], now: u64) {
        self.change(ids, |account| account.release(now, |_| true));
    }

    /// The same for all shares of one node.
    pub(crate) fn release_node(&mut self, node: u64, now: u64) {
        let is_own = |share: &Share| share.node == Some(node);
        let ids: Vec<_> =
            self.with_holds().filter(|(_, account)| account.shares.iter().any(is_own)).map(|(id, _)| *id).collect();
        self.change(&ids, |account| account.release(now, is_own));
        self.release_allowances(node, now);
    }

    fn change(&mut self, ids: &[CounterDigest], change: impl Fn(&mut Account)) {
        for id in ids {
            if let Some(mut account) = self.take(id) {
                change(&mut account);
                self.pass_on(&account, |_| {});
                self.put(*id, account);
            }
        }
    }

    /// Nothing until the first request, so that older versions read the snapshot until then.
    pub(super) fn records(&self) -> impl Iterator<Item = form::Content> {
        let receipts = self.receipts.values().map(|receipt| form::Content::Receipt(Receipt::clone(receipt)));
        receipts.chain(self.iter().map(|(_, account)| form::Content::Account(Arc::unwrap_or_clone(account))))
    }

    pub(super) fn restore_receipt(&mut self, receipt: Receipt) {
        self.receipts.insert(receipt.sender, Arc::new(receipt));
    }

    pub(super) fn restore_account(&mut self, account: Account) -> Result<(), String> {
        let id = command::counter(&account.name.id)?;
        if self.get(&id).is_some() {
            return Err("the account of a budget is there twice".to_owned());
        }
        self.put(id, account);
        Ok(())
    }

    /// Adds restored accounts. Their ids must follow all of these, as they do in a snapshot.
    pub(super) fn append(&mut self, later: Self) -> Result<(), String> {
        let last = self.active.get_max().map(|(id, _)| *id).max(self.idle.last_id());
        if later.iter().next().is_some_and(|(first, _)| Some(*first) <= last) {
            return Err("the accounts of budgets are out of order".to_owned());
        }

        self.active.extend(later.active);
        self.idle.append(&later.idle);
        self.recalled.extend(later.recalled);
        self.ends.extend(later.ends);
        self.groups.extend(later.groups);
        self.windows = later.windows.union_with(self.windows.clone(), u64::max);
        self.dynamic_count += later.dynamic_count;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
