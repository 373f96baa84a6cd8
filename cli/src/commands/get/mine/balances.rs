//! What the caller has left of each budget that binds it.

use std::time::Duration;

use octelium_api::{
    control::{
        Balance, ListBalancesRequest,
        balance::{Holder, Period, State, Unit},
    },
    manifest,
    usage::dollars,
};
use serde_json::{Value, json};

use super::{Output, Query, short};
use crate::{
    listing::{self, Listing, Row},
    output,
    session::Cluster,
    time,
};

/// The last one is additional.
const COLUMNS: &[&str] =
    &["Name", "For", "Left", "Amount", "Spent", "Unit", "Period", "Renews", "State", "Services", "Models", "Advice"];

pub(super) async fn fetch(cluster: &mut Cluster, query: &Query<'_>) -> anyhow::Result<Output> {
    let listed = cluster.control(async |control| control.list_balances(ListBalancesRequest::default()).await).await?;
    if listed.is_incomplete {
        output::warning("a node didn't report in time, so less may be left than this shows");
    }
    if listed.has_more_keys {
        output::warning("you have too many keys to list the Budgets of all; each key can ask for its own");
    }
    let mut all = listed.balances;
    listing::select("Budget of yours named", &mut all, &query.names, |balance| &balance.name)?;

    let columns = if query.is_detailed() { COLUMNS } else { &COLUMNS[..COLUMNS.len() - 1] };
    let row = |balance: &Balance| Row::new(&balance.name, cells(balance).into_iter().take(columns.len()).collect());
    let listing = Listing {
        columns,
        rows: all.iter().map(row).collect(),
        document: json!({ "items": all.iter().map(manifest::message_to_json).collect::<Value>() }),
        empty: "no Budget limits you\n",
    };
    Ok(Output { listing, notes: all.iter().filter(|_| !query.is_detailed()).filter_map(note).collect() })
}

fn cells(balance: &Balance) -> Vec<String> {
    let is_money = balance.unit() == Unit::MicroDollars;
    let amount = |amount: Option<u64>| match amount {
        Some(amount) if is_money => dollars(amount),
        Some(amount) => amount.to_string(),
        None => String::new(),
    };
    let unit = match balance.unit() {
        Unit::MicroDollars => "USD",
        Unit::Tokens => "tokens",
        Unit::Requests => "requests",
        Unit::Unset => "",
    };
    let period = match balance.period() {
        Period::Window => time::span(Duration::from_secs(balance.window_seconds)),
        Period::Unset => String::new(),
        named => named.as_str_name().to_ascii_lowercase(),
    };
    let state = match balance.state() {
        State::UsedUp => "used-up",
        State::NearlyUsedUp => "nearly-used-up",
        State::Open | State::Unset => "",
    };
    vec![
        balance.name.clone(),
        holder(balance),
        if balance.is_hidden { "hidden".to_owned() } else { amount(balance.left) },
        amount(balance.limit),
        amount(balance.spent),
        unit.to_owned(),
        period,
        balance.renews_at.map(|at| at.to_string()).unwrap_or_default(),
        state.to_owned(),
        Vec::from_iter(balance.services.iter().map(|name| short(name))).join(","),
        balance.models.join(","),
        balance.advice.clone(),
    ]
}

/// Like `you` or `team/payments`.
fn holder(balance: &Balance) -> String {
    let kind = match balance.holder() {
        Holder::Key => "key",
        Holder::Session => "session",
        Holder::User => "you",
        Holder::Group => "group",
        Holder::Team => "team",
        Holder::Everyone => "everyone",
        Holder::Expression | Holder::Unset => "",
    };
    if balance.holder_name.is_empty() { kind.to_owned() } else { format!("{kind}/{}", balance.holder_name) }
}

fn note(balance: &Balance) -> Option<String> {
    let state = match balance.state() {
        State::UsedUp => "is used up",
        State::NearlyUsedUp => "is nearly used up, so it refuses larger requests",
        State::Open | State::Unset => return None,
    };
    Some(format!("`{}` {state}. {}", balance.name, balance.advice).trim_end().to_owned())
}
