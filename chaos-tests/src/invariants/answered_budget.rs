//! The promises of budgets as callers and the provider can judge them: no ceiling is overspent, a default budget can be spent,
//! each call is charged once, and nothing stays held. Amounts are millionths of a dollar, and times nanoseconds.

use std::{collections::BTreeMap, time::Duration};

/// So much of a default budget is spent before a final refusal.
const SPENT_PERCENT_MIN: u64 = 95;

/// What differs between workloads.
#[derive(Debug, Clone, Copy)]
pub struct Promise {
    /// Of each budget.
    pub limit: u64,
    /// A crash loses nothing that is older.
    pub journaled_within: u64,
}

/// What the caller and the provider saw of one call of a model.
#[derive(Debug, Clone, Copy, Default)]
pub struct ModelCall {
    /// The number of the budget that pays.
    pub budget: u64,
    pub is_ceiling: bool,
    /// Whether it is a stream with a long prompt.
    pub is_agent: bool,
    pub row: Row,
    pub node: usize,
    pub cached_tokens: u64,
    pub output_tokens: u64,
    /// How long the provider needs.
    pub takes: Duration,
    /// What the provider bills each time that the call arrives.
    pub cost: u64,
    /// No estimate is higher.
    pub cost_max: u64,
    pub arrivals: u64,
    pub sent: u64,
    pub arrived: u64,
    pub ended: u64,
    pub end: End,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum End {
    /// The caller left. The provider may bill more than the gateway charges.
    #[default]
    Left,
    Answered,
    /// The budget hasn't enough left, and the caller is told not to retry.
    Refused,
    /// Any other error of the gateway, or there was none to connect to.
    Failed,
    /// The connection broke, as when the node was killed.
    Broke,
}

/// The numbers of a User and of a model's name.
pub type Row = (u64, usize);
/// A node, and a span within which it crashed.
pub type Crash = (usize, u64, u64);

/// What the cluster says at the end.
#[derive(Debug, Clone, Default)]
pub struct Books {
    /// What is used and what is held of each budget.
    pub budgets: BTreeMap<u64, (u64, u64)>,
    /// Requests, and their cost.
    pub usage: BTreeMap<Row, (u64, u64)>,
}

/// All that is judged.
#[derive(Clone, Copy)]
pub struct Run<'a> {
    pub promise: Promise,
    pub calls: &'a [ModelCall],
    pub crashes: &'a [Crash],
    /// Until when each node ran a release before 0.4.0; empty if none did.
    pub upgrades: &'a [u64],
    pub books: &'a Books,
}

/// The least and the most that some calls may add to the books.
#[derive(Debug, Default)]
struct Owed {
    requests: (u64, u64),
    cost: (u64, u64),
}

impl ModelCall {
    fn met_old_node(&self, upgrades: &[u64]) -> bool {
        upgrades.get(self.node).is_some_and(|upgraded| self.sent < *upgraded)
    }
}

/// The budgets that hold money, and how much. Release 0.3.0 leaves shares behind, so those that it has served don't count.
pub fn still_held(calls: &[ModelCall], upgrades: &[u64], books: &Books) -> Vec<(u64, u64)> {
    let is_excused = |budget| calls.iter().any(|call| call.budget == budget && call.met_old_node(upgrades));
    let held = books.budgets.iter().map(|(budget, (_, held))| (*budget, *held));
    held.filter(|(budget, held)| *held > 0 && !is_excused(*budget)).collect()
}

impl Run<'_> {
    /// What was broken, apart from [`still_held`].
    pub fn broken(&self) -> Vec<String> {
        let (mut broken, limit) = (Vec::new(), self.promise.limit);
        if let Some((spent, budget)) = self.fullest(true).filter(|(spent, _)| *spent > limit) {
            broken.push(format!("budget: ceiling {budget} has spent {spent} of {limit}"));
        }
        if let Some((spent, budget)) =
            self.earliest_refusal().filter(|(spent, _)| spent * 100 < limit * SPENT_PERCENT_MIN)
        {
            broken.push(format!("budget: {budget} gave a final refusal with {spent} of {limit} spent"));
        }
        let is_within = |(least, most): (u64, u64), found| (least..=most).contains(&found);
        let budgets = self.owed_by(|call| call.budget).into_iter().filter_map(|(budget, owed)| {
            let (used, _) = self.books.budgets.get(&budget).copied().unwrap_or_default();
            (!is_within(owed.cost, used)).then(|| format!("budget: {budget} has {used} used, instead of {owed:?}"))
        });
        let rows = self.owed_by(|call| call.row).into_iter().filter_map(|(row, owed)| {
            let (requests, cost) = self.books.usage.get(&row).copied().unwrap_or_default();
            (!is_within(owed.requests, requests) || !is_within(owed.cost, cost))
                .then(|| format!("usage: row {row:?} has {requests} requests for {cost}, instead of {owed:?}"))
        });
        broken.extend(budgets.take(3).chain(rows.take(5)));
        broken
    }

    /// The run in numbers.
    pub fn summary(&self) -> Vec<(&'static str, String)> {
        let exact = self.calls.iter().filter(|call| self.is_exact(call)).count();
        let arrivals: u64 = self.calls.iter().map(|call| call.arrivals).sum();
        let billed: u64 = self.calls.iter().map(|call| call.cost * call.arrivals).sum();
        let recorded: u64 = self.books.usage.values().map(|(_, cost)| cost).sum();
        let mut rows = vec![
            ("calls of a model", format!("{}, {arrivals} billed, {exact} must be exact", self.calls.len())),
            ("usage, in millionths of a dollar", format!("{recorded}, and the provider billed {billed}")),
            ("held at the end", self.books.budgets.values().map(|(_, held)| held).sum::<u64>().to_string()),
        ];
        for (what, found) in [
            ("fullest ceiling", self.fullest(true)),
            ("fullest default budget", self.fullest(false)),
            ("least spent at a final refusal", self.earliest_refusal()),
        ] {
            let percent = found.map(|(spent, _)| 100.0 * spent as f64 / self.promise.limit as f64);
            rows.extend(percent.map(|percent| (what, format!("{percent:.1} %"))));
        }
        rows
    }

    /// The highest bill of a budget, and its number. Abandoned calls are left out.
    fn fullest(&self, is_ceiling: bool) -> Option<(u64, u64)> {
        let mut spent = BTreeMap::<_, u64>::new();
        for call in self.calls {
            if call.is_ceiling == is_ceiling && !matches!(call.end, End::Left | End::Failed) {
                *spent.entry(call.budget).or_default() += call.cost * call.arrivals;
            }
        }
        spent.into_iter().map(|(budget, spent)| (spent, budget)).max()
    }

    /// The lowest bill of a default budget at a final refusal, and its number. Release 0.3.0 refuses for what is only held.
    fn earliest_refusal(&self) -> Option<(u64, u64)> {
        let is_judged =
            |call: &&ModelCall| call.end == End::Refused && !call.is_ceiling && !call.met_old_node(self.upgrades);
        let mut first = BTreeMap::new();
        for call in self.calls.iter().filter(is_judged) {
            let (refused, _) = first.entry(call.budget).or_insert((u64::MAX, 0));
            *refused = call.ended.min(*refused);
        }
        for call in self.calls {
            if let Some((_, spent)) = first.get_mut(&call.budget).filter(|(refused, _)| call.arrived <= *refused) {
                *spent += call.cost * call.arrivals;
            }
        }
        first.into_iter().map(|(budget, (_, spent))| (spent, budget)).min()
    }

    /// Whether a crash may have lost what the call's node knew at this time. Release 0.3.0 has no journal.
    fn may_be_lost(&self, call: &ModelCall, at: u64) -> bool {
        let upgraded = self.upgrades.get(call.node).copied().unwrap_or_default();
        let safe_from = at.saturating_add(self.promise.journaled_within).max(upgraded);
        self.crashes.iter().any(|(node, from, to)| *node == call.node && *from <= safe_from && at <= *to)
    }

    fn is_exact(&self, call: &ModelCall) -> bool {
        call.end == End::Answered && !self.may_be_lost(call, call.ended)
    }

    fn owed_by<K: Ord>(&self, key: impl Fn(&ModelCall) -> K) -> BTreeMap<K, Owed> {
        let mut all = BTreeMap::<_, Owed>::new();
        for call in self.calls {
            let (requests, cost) = match call.end {
                _ if self.is_exact(call) => ((1, 1), (call.cost, call.cost)),
                End::Refused | End::Failed if call.arrivals == 0 => ((0, 0), (0, 0)),
                End::Answered | End::Broke if call.arrivals > 0 && !self.may_be_lost(call, call.arrived) => {
                    ((1, 1), (0, call.cost_max))
                }
                _ => ((0, 1), (0, call.cost_max)),
            };
            let owed = all.entry(key(call)).or_default();
            owed.requests = (owed.requests.0 + requests.0, owed.requests.1 + requests.1);
            owed.cost = (owed.cost.0 + cost.0, owed.cost.1 + cost.1);
        }
        all
    }
}
