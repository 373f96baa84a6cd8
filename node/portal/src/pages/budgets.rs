//! The budgets on a person's page of usage, those that refuse them first.

use chrono::DateTime;
use octelium_api::control::{
    Balance,
    balance::{Holder, Period, State, Unit},
};

use crate::{
    console::text::{self, Prose},
    words,
};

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
    /// Whom to ask for more; empty while it admits requests.
    pub advice: Prose,
}

fn names<'a>(all: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = if all.len() > NAMES_MAX { format!(" and {} more", all.len() - NAMES_MAX) } else { String::new() };
    all.take(NAMES_MAX).collect::<Vec<_>>().join(", ") + &more
}

fn row(budget: &Balance, now_unix: i64) -> Row {
    let limit = budget.limit.unwrap_or_default();
    let is_money = budget.unit() == Unit::MicroDollars;
    let amount = |amount: u64| if is_money { words::dollars(amount) } else { words::number(amount) };
    let all = amount(limit)
        + match budget.unit() {
            Unit::MicroDollars | Unit::Unset => "",
            Unit::Tokens => " tokens",
            Unit::Requests if limit == 1 => " request",
            Unit::Requests => " requests",
        };

    let renews_unix = budget.renews_at.unwrap_or_default().seconds;
    let span = words::span(renews_unix.abs_diff(now_unix));
    let renewal = DateTime::from_timestamp(renews_unix, 0).unwrap_or_default().format("%Y-%m-%d %H:%M UTC");
    let mut terms = vec![match budget.period() {
        Period::Lifetime | Period::Unset => "Never renews".to_owned(),
        Period::Window => format!("Counts the last {}", words::span(budget.window_seconds)),
        Period::Day => format!("Daily, renews in {span}, at {renewal}"),
        Period::Week => format!("Weekly, renews in {span}, at {renewal}"),
        Period::Month => format!("Monthly, renews in {span}, at {renewal}"),
    }];
    terms.extend(budget.spent.filter(|spent| *spent > 0).map(|spent| format!("{} used", amount(spent))));
    if !budget.services.is_empty() {
        terms.push(format!("at {}", names(budget.services.iter().map(|name| words::service(name)))));
    }
    if !budget.models.is_empty() {
        terms.push(format!("only for {}", names(budget.models.iter().map(String::as_str))));
    }

    let holder = &budget.holder_name;
    Row {
        name: budget.name.clone(),
        sharers: match budget.holder() {
            Holder::Key => format!("your key {holder}"),
            Holder::Session => "this session".to_owned(),
            Holder::User => "yours".to_owned(),
            Holder::Group => format!("group {holder}"),
            Holder::Team => format!("team {holder}"),
            Holder::Expression | Holder::Unset => "set by the service".to_owned(),
            Holder::Everyone => "everyone".to_owned(),
        },
        standing: match budget.left {
            _ if budget.is_hidden => "Its amounts aren't shown to your team".to_owned(),
            Some(0) => format!("Nothing left of {all}"),
            Some(left) => format!("{} left of {all}", amount(left)),
            None => format!("At most {all}; each response tells what is left"),
        },
        terms: terms.join(" · "),
        advice: if refuses(budget) { text::sentence(&budget.advice) } else { Prose::default() },
        percent: budget.left.map(|left| 100 - (left.saturating_mul(100).div_ceil(limit.max(1))).min(100)),
        effect: match budget.state() {
            State::UsedUp if budget.renews_at.is_some() => format!("{SPENT} until it renews at {renewal}"),
            State::UsedUp => SPENT.to_owned(),
            State::NearlyUsedUp => "Nearly used up: it refuses larger requests".to_owned(),
            State::Open | State::Unset => String::new(),
        },
    }
}

pub fn refuses(balance: &Balance) -> bool {
    matches!(balance.state(), State::UsedUp | State::NearlyUsedUp)
}

pub fn rows(balances: &[Balance], now_unix: i64) -> Vec<Row> {
    balances.iter().map(|balance| row(balance, now_unix)).collect()
}
