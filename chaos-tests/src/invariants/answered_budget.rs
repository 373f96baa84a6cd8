//! The promise of budgets as callers and the provider can judge it: none is overspent, each answered call is counted, and
//! none twice. Amounts are millionths of a dollar, and times nanoseconds.

use std::collections::BTreeMap;

/// A node records usage each minute, and later if a fault keeps it from the log. A crash loses what it hasn't recorded.
const RECORDED_WITHIN: u64 = 180_000_000_000;

/// What the caller and the provider saw of one call of a model.
#[derive(Debug, Clone, Copy, Default)]
pub struct ModelCall {
    /// Whose budget pays.
    pub team: u64,
    pub node: usize,
    pub sent: u64,
    pub reserved: u64,
    /// What the provider bills each time that the call arrives.
    pub cost: u64,
    pub arrivals: u64,
    pub end: End,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum End {
    /// The caller left. The provider may bill more than the gateway charges.
    #[default]
    Left,
    Answered,
    /// The budget hasn't enough left.
    Refused,
    /// Any other error of the gateway, or there was none to connect to.
    Failed,
    /// The connection broke, as when the node was killed.
    Broke,
}

/// What the cluster says at the end.
#[derive(Debug, Clone, Default)]
pub struct Books {
    /// What is used and what is held of each team's budget.
    pub budgets: BTreeMap<u64, (u64, u64)>,
    /// The sum of all usage.
    pub usage: u64,
}

/// A node, and a span within which it crashed.
pub type Crash = (usize, u64, u64);

impl ModelCall {
    /// What must fit into the budget.
    fn spent(&self) -> u64 {
        if matches!(self.end, End::Answered | End::Broke | End::Refused) { self.cost * self.arrivals } else { 0 }
    }

    fn charged_min(&self) -> u64 {
        if self.end == End::Answered { self.cost } else { 0 }
    }

    fn charged_max(&self) -> u64 {
        match self.end {
            End::Answered => self.cost,
            End::Refused | End::Failed if self.arrivals == 0 => 0,
            _ => self.reserved,
        }
    }
}

/// The most that one team has spent.
pub fn fullest(calls: &[ModelCall]) -> u64 {
    by_team(calls).values().map(|[spent, ..]| *spent).max().unwrap_or_default()
}

fn by_team(calls: &[ModelCall]) -> BTreeMap<u64, [u64; 3]> {
    let mut teams = BTreeMap::<_, [u64; 3]>::new();
    for call in calls {
        let [spent, least, most] = teams.entry(call.team).or_default();
        (*spent, *least, *most) = (*spent + call.spent(), *least + call.charged_min(), *most + call.charged_max());
    }
    teams
}

/// What was broken.
pub fn broken(calls: &[ModelCall], crashes: &[Crash], books: &Books, limit: u64) -> Vec<String> {
    let mut broken = Vec::new();
    for (team, [spent, least, most]) in by_team(calls) {
        if spent > limit {
            broken.push(format!("budget: team {team} has spent {spent} of {limit}"));
        }
        // The share of a node that crashed stays held.
        let (used, held) = books.budgets.get(&team).copied().unwrap_or_default();
        if used + held < least || used > most {
            broken.push(format!("budget: team {team} owes {least} to {most}, and has {used} used and {held} held"));
        }
    }
    broken.truncate(3);
    let is_recorded = |call: &&ModelCall| {
        let loses =
            |(node, from, to): &Crash| *node == call.node && *from <= call.sent + RECORDED_WITHIN && call.sent <= *to;
        !crashes.iter().any(loses)
    };
    let least: u64 = calls.iter().filter(is_recorded).map(ModelCall::charged_min).sum();
    let most: u64 = calls.iter().map(ModelCall::charged_max).sum();
    if !(least..=most).contains(&books.usage) {
        broken.push(format!("usage: {} are recorded, instead of {least} to {most}", books.usage));
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(end: End) -> ModelCall {
        ModelCall { sent: 10, reserved: 50, cost: 40, arrivals: 1, end, ..ModelCall::default() }
    }

    fn books(used: u64, held: u64, usage: u64) -> Books {
        Books { budgets: [(0, (used, held))].into(), usage }
    }

    #[test]
    fn a_budget_that_is_overspent_is_seen_even_if_a_crash_took_the_answer() {
        let count = |last, limit| broken(&[call(End::Answered), call(last)], &[], &books(80, 0, 80), limit).len();
        assert_eq!([count(End::Answered, 80), count(End::Left, 79)], [0, 0]);
        assert_eq!([count(End::Answered, 79), count(End::Broke, 79)], [1, 1]);
    }

    #[test]
    fn a_call_that_is_forgotten_or_counted_twice_is_seen() {
        let calls = [call(End::Answered), ModelCall { arrivals: 0, ..call(End::Refused) }];
        let count = |books: Books, crashes: &[Crash]| broken(&calls, crashes, &books, 100).len();
        assert_eq!([count(books(40, 0, 40), &[]), count(books(0, 50, 0), &[(0, 20, 30)])], [0, 0]);
        for wrong in [books(0, 39, 40), books(41, 0, 40), books(40, 0, 39), books(40, 0, 41)] {
            assert_eq!(count(wrong, &[]), 1);
        }
        for elsewhere in [(1, 20, 30), (0, 1, 9), (0, RECORDED_WITHIN + 11, u64::MAX)] {
            assert_eq!(count(books(40, 0, 0), &[elsewhere]), 1);
        }
    }
}
