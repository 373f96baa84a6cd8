//! What default budgets promise without a quorum:
//!
//! - `part`: all starts of a node together admit at most its part.
//! - `age`: it admits nothing from a part after its `viewAgeMax`, and never under a ceiling.
//! - `served`: until then, it refuses a call as unavailable only if its part is spent.
//! - `both sides`: the cluster admits at most the limit, plus the shares and parts of the nodes that are cut off.
//! - `window`: what has left a sliding window during the outage doesn't count after it.

use octelium_consensus::state::budgets::BudgetRequest;

use super::{BudgetKept, Call, JOURNALED_WITHIN, with_team};

impl BudgetKept {
    /// A node that may spend so much of an account is cut off.
    pub fn isolated(&mut self, account: usize, amount: u64) {
        if !self.rules.is_ceiling {
            *self.accounts[account].isolated.get_or_insert(0) += amount;
        }
    }

    /// The least that these starts must count of what they have admitted after `since`.
    pub fn admitted_by(&self, senders: &[u64], account: usize, since: u64) -> u64 {
        let is_known = |call: &Call| {
            let crash = self.start(call.sender).crashed_at;
            crash.is_none_or(|crash| call.end.is_some_and(|(end, _)| end + JOURNALED_WITHIN < crash))
        };
        self.calls_of(senders, account)
            .filter(|call| call.admitted_at > since && is_known(call))
            .map(|call| call.counted)
            .sum()
    }

    /// The most that they may have spent.
    pub fn spent_by(&self, senders: &[u64], account: usize) -> u64 {
        self.calls_of(senders, account).map(|call| call.spent).sum()
    }

    /// A holder sends this request for the first time.
    pub fn reported(&mut self, at: u64, request: &BudgetRequest) {
        let Some(window) = self.rules.window else { return };
        let ends = self.calls.iter().filter(|call| call.sender == request.sender).filter_map(|call| call.end);
        let recent: u64 = ends.filter(|(end, _)| end + window + window / 10 > at).map(|(_, used)| used).sum();
        let used: u64 = request.reports.iter().map(|report| report.used).sum();
        self.require("window", used <= recent, || format!("{used} are reported at {at} ns, and {recent} are recent"));
    }

    fn calls_of(&self, senders: &[u64], account: usize) -> impl Iterator<Item = &Call> {
        self.calls
            .iter()
            .filter(move |call| senders.contains(&call.sender) && with_team(call.account).any(|it| it == account))
    }
}
