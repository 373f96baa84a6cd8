//! The budgets on a person's page of usage, those that refuse them first.

use chrono::DateTime;
use octelium_actors::budgets::{Every, Period, Unit};
use octelium_control::login::{Allowance, Sharers};

use crate::words;

/// Below this share of its amount, a budget refuses the requests whose input it can't pay for.
const NEARLY_SPENT_ONE_IN: u64 = 25;
const SPENT: &str = "Used up: requests get 429";
/// The most names of Services, and of models, in a row.
const NAMES_MAX: usize = 5;

pub struct Row {
    pub name: String,
    /// Whose requests count in it.
    pub sharers: String,
    /// Like `$1.50 of $5.00 left`.
    pub standing: String,
    /// Its period, what is used, and what it is limited to.
    pub terms: String,
    /// `None` if what is used isn't known, or isn't shown.
    pub percent: Option<u64>,
    /// What it does to requests; empty while it admits them.
    pub effect: String,
}

fn names<'a>(all: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = if all.len() > NAMES_MAX { format!(" and {} more", all.len() - NAMES_MAX) } else { String::new() };
    all.take(NAMES_MAX).collect::<Vec<_>>().join(", ") + &more
}

fn row(budget: &Allowance) -> Row {
    let (limit, left) = (budget.limit, budget.used.map(|used| budget.limit.saturating_sub(used)));
    let is_money = budget.unit == Unit::MicroDollars;
    let amount = |amount: u64| if is_money { words::dollars(amount) } else { words::number(amount) };
    let all = amount(limit)
        + match budget.unit {
            Unit::MicroDollars => "",
            Unit::Tokens => " tokens",
            Unit::Requests if limit == 1 => " request",
            Unit::Requests => " requests",
        };
    let span = words::span(budget.renews_in.as_secs());
    let renewal = DateTime::from_timestamp(budget.renews_unix, 0).unwrap_or_default().format("%B %-d at %H:%M UTC");
    let mut terms = vec![match budget.period {
        Period::Lifetime | Period::Task => "Never renews".to_owned(),
        Period::Window(_) => format!("Counts the last {span}"),
        Period::Calendar { every: Every::Day, .. } => format!("Daily, renews in {span}, on {renewal}"),
        Period::Calendar { every: Every::Week, .. } => format!("Weekly, renews in {span}, on {renewal}"),
        Period::Calendar { every: Every::Month, .. } => format!("Monthly, renews in {span}, on {renewal}"),
    }];
    terms.extend(
        budget.used.filter(|used| *used > 0 && !budget.is_foreign).map(|used| format!("{} used", amount(used))),
    );
    if !budget.services.is_empty() {
        terms.push(format!("at {}", names(budget.services.iter().map(|name| words::service(name)))));
    }
    if !budget.models.is_empty() {
        terms.push(format!("only for {}", names(budget.models.iter().map(String::as_str))));
    }
    Row {
        name: budget.name.clone(),
        sharers: match &budget.sharers {
            Sharers::Key(name) => format!("your key {name}"),
            Sharers::Session => "this session".to_owned(),
            Sharers::Person => "yours".to_owned(),
            Sharers::Group(name) => format!("group {name}"),
            Sharers::Team(name) => format!("team {name}"),
            Sharers::Others => "set by the service".to_owned(),
            Sharers::Everyone => "everyone".to_owned(),
        },
        standing: match left {
            _ if budget.is_foreign => "Its amounts aren't shown to your team".to_owned(),
            Some(0) => format!("Nothing left of {all}"),
            Some(left) => format!("{} left of {all}", amount(left)),
            None => format!("At most {all}; each response tells what is left"),
        },
        terms: terms.join(" · "),
        percent: left
            .filter(|_| !budget.is_foreign)
            .map(|left| 100 - (left.saturating_mul(100).div_ceil(limit.max(1))).min(100)),
        effect: match left {
            Some(left) if left < budget.cost_min.max(1) => match budget.period {
                Period::Calendar { .. } => format!("{SPENT} until it renews on {renewal}"),
                Period::Window(_) | Period::Lifetime | Period::Task => SPENT.to_owned(),
            },
            Some(left) if budget.cost_min == 0 && left < limit / NEARLY_SPENT_ONE_IN => {
                "Nearly used up: it refuses larger requests".to_owned()
            }
            _ => String::new(),
        },
    }
}

pub fn rows(mut budgets: Vec<Allowance>) -> Vec<Row> {
    budgets.sort_by(|one, other| (&one.sharers, &one.name).cmp(&(&other.sharers, &other.name)));
    let mut rows: Vec<_> = budgets.iter().map(row).collect();
    rows.sort_by_key(|row| (row.effect.is_empty(), !row.effect.starts_with(SPENT)));
    rows
}
