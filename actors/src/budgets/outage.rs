//! Without a quorum, a node admits requests from its *part* of a budget: what its state shows as left, divided by the members.
//!
//! A part isn't stored. All that the node has admitted and the log doesn't have counts against it, including the journals of
//! former starts, so nothing renews it. The log later takes that as debt.

use std::{sync::Weak, time::Duration};

use octelium_consensus::state::budgets::{Accounts, InjectedBug};

use super::{Key, position::Moment, recovery::Recovery};

const SILENT_AFTER_NS: u64 = 1_000_000_000;

/// What a node knows while it has no quorum.
#[derive(Debug, Clone, Copy)]
pub struct Outage {
    /// All nodes that may serve, this one included.
    pub members: u64,
    /// When a quorum last confirmed its state, by its own clock.
    pub confirmed_at: u64,
    /// For how long after that it may serve.
    pub age_max: Duration,
}

/// What a node has admitted to one account and its state doesn't show.
#[derive(Clone, Copy)]
pub(super) struct Unreported {
    pub(super) spent: u64,
    pub(super) reserved: u64,
}

/// This node's part of one account.
pub(super) struct Part {
    /// What may be unspent of the whole budget; `None` in debt.
    pub(super) balance: Option<u64>,
    /// The same of the part.
    pub(super) unspent: Option<u64>,
    /// What of that isn't reserved.
    pub(super) free: u64,
    /// Otherwise the log may still answer a request that doesn't fit.
    pub(super) is_final: bool,
}

#[derive(Default)]
pub(super) struct Parts {
    /// Kept until the log answers again, which can be seconds after the quorum is back.
    outage: Option<Outage>,
    is_final: bool,
    pub(super) former_starts: Vec<Weak<Recovery>>,
}

impl Parts {
    /// `unanswered_ns`: the age of the request that is under way.
    pub(super) fn set_outage(&mut self, outage: Option<Outage>, unanswered_ns: Option<u64>) {
        // The leader still answers a node whose state only lags.
        self.is_final = outage.is_some() && unanswered_ns >= Some(SILENT_AFTER_NS);
        self.outage = outage.or(self.outage.filter(|_| unanswered_ns.is_some()));
    }

    /// Notes that the log has answered.
    pub(super) fn answered(&mut self) {
        self.outage = None;
    }

    pub(super) fn are_in_use(&self) -> bool {
        self.outage.is_some()
    }

    pub(super) fn get(&self, key: Key, moment: Moment<'_>, own: impl FnOnce() -> Unreported) -> Option<Part> {
        let Moment { accounts, account, now, log_time, bug, .. } = moment;
        let outage = self.outage.filter(|_| bug != Some(InjectedBug::NoPart))?;
        let age = Duration::from_nanos(now.saturating_sub(outage.confirmed_at));
        if age > outage.age_max && bug != Some(InjectedBug::EndlessPart) {
            return None;
        }
        let own = own();
        let spent = own.spent.saturating_add(self.spent_by_former_starts(key, accounts, now));
        let left = key.limit.checked_sub(account.map_or(0, |account| account.used(log_time)));
        let batches = account.map_or(0, |account| account.held_by_batches());
        let members = if bug == Some(InjectedBug::UndividedPart) { 1 } else { outage.members };
        let unspent = left.and_then(|left| (left.saturating_sub(batches) / members).checked_sub(spent));
        Some(Part {
            balance: left.and_then(|left| left.checked_sub(spent)),
            unspent,
            free: unspent.unwrap_or(0).saturating_sub(own.reserved),
            is_final: self.is_final,
        })
    }

    fn spent_by_former_starts(&self, key: Key, accounts: &Accounts, now: u64) -> u64 {
        if accounts.injected_bug() == Some(InjectedBug::RenewPart) {
            return 0;
        }
        let starts = self.former_starts.iter().filter_map(Weak::upgrade);
        starts.map(|start| start.unreported(key, accounts, now)).fold(0, u64::saturating_add)
    }
}
