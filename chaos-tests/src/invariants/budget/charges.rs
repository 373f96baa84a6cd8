//! No call is charged twice, none is lost that an intact journal or a flush has covered, and usage equals the budgets.
//!
//! In a sum, a lost call could hide a doubled one. So each call has its own octal digit in a row of usage: that of the input
//! tokens counts how often its settlement arrived, and that of the output tokens, an estimate.

use std::collections::BTreeMap;

use octelium_consensus::{State, state::usage::Sums};

use super::{BudgetKept, JOURNALED_WITHIN, with_team};

const CALLS_IN_A_ROW: usize = 20;

fn digit(call: usize) -> u64 {
    1 << (call % CALLS_IN_A_ROW * 3)
}

impl BudgetKept {
    /// The User to which a call's usage goes.
    pub fn user(&self, call: usize) -> String {
        format!("{}/{}", self.calls[call].account, call / CALLS_IN_A_ROW)
    }

    pub fn settlement(call: usize, micro_dollars: u64) -> Sums {
        Sums { requests: 1, input_tokens: digit(call), micro_dollars, ..Sums::default() }
    }

    pub fn estimate(call: usize, micro_dollars: u64) -> Sums {
        Sums { requests: 1, output_tokens: digit(call), micro_dollars, ..Sums::default() }
    }

    /// Everything has been reported. An account's key is its number.
    pub fn audit(&mut self, state: &State) {
        let mut rows = BTreeMap::<String, Sums>::new();
        for row in state.usage().rows().expect("the rows are in memory") {
            rows.entry(row.labels.user).or_default().add(&row.sums);
        }
        let mut expected = BTreeMap::<(String, usize), (u64, u64)>::new();
        for call in 0..self.calls.len() {
            let user = self.user(call);
            let (least, most) = self.audit_call(call, rows.get(&user).copied().unwrap_or_default());
            let sum = expected.entry((user, self.calls[call].account)).or_default();
            *sum = (sum.0 + least, sum.1 + most);
        }
        let mut usage = vec![0; self.accounts.len()];
        for ((user, account), (least, most)) in expected {
            let cost = rows.get(&user).map_or(0, |sums| sums.micro_dollars);
            self.require("charged once", cost <= most, || format!("{user} has cost {cost}, and not {most}"));
            self.require("lost", cost >= least, || format!("{user} has cost {cost}, and not {least}"));
            with_team(account).for_each(|account| usage[account] += cost);
        }
        // Below level 7, usage has its own entry, and only the journal makes sure that the other follows.
        let may_lack = self.starts.values().any(|start| start.is_downgraded && start.has_damaged_journal);
        for (number, usage) in usage.into_iter().enumerate() {
            let account = state.budgets().iter().find(|(_, account)| account.name.key == number.to_string());
            let used = account.map_or(0, |(_, account)| account.used(state.grants().log_time()));
            let due = if self.rules.window.is_some() { 0 } else { usage };
            let sentence = || format!("account {number} has {used}, and its usage says {due}");
            self.require("charged once", used <= due, sentence);
            self.require("lost", used >= due || may_lack, sentence);
        }
    }

    /// Returns the least and the most that it has added to the cost in its row.
    fn audit_call(&mut self, number: usize, row: Sums) -> (u64, u64) {
        let [settled, estimated] = [row.input_tokens, row.output_tokens].map(|digits| digits / digit(number) % 8);
        let call = &self.calls[number];
        let start = self.start(call.sender);
        let is_journaled =
            |at| !start.has_damaged_journal && start.crashed_at.is_none_or(|crash| at + JOURNALED_WITHIN < crash);
        let is_lost = match call.end {
            Some((at, _)) if is_journaled(at) || at < start.flushed_at => settled == 0,
            _ => settled + estimated == 0 && (is_journaled(call.admitted_at) || start.has_all_calls),
        };
        let amount = |entry: Option<&(u64, u64)>| entry.map_or(0, |(_, amount)| *amount);
        let cost = |estimate| settled * amount(call.end.as_ref()) + estimated * amount(estimate);
        let range = (cost(call.estimates.iter().rfind(|(at, _)| is_journaled(*at))), cost(call.estimates.last()));
        let sentence = || format!("call {number} has {settled} settlements and {estimated} estimates");
        self.require("charged once", settled + estimated <= 1, sentence);
        self.require("lost", !is_lost, sentence);
        range
    }
}
