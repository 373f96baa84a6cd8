//! The table of limits on the cluster's page.

use askama::Template;
use octelium_api::{capacity, control::Capacity};

use super::text::{State, state};
use crate::words;

#[derive(Template)]
#[template(path = "console/capacity.html")]
pub(super) struct Table {
    rows: Vec<Row>,
}

struct Row {
    of: Capacity,
    amounts: [String; 2],
    percent: u64,
    /// Set if it needs attention.
    alert: Option<State>,
}

impl askama::filters::HtmlSafe for Table {}

impl Table {
    pub fn of(all: &[Capacity]) -> Self {
        let row = |one: &Capacity| {
            let percent = capacity::percent(one);
            let alert = match percent {
                ..capacity::LOW_PERCENT => None,
                capacity::LOW_PERCENT..100 => Some(state("warn", "Near the limit")),
                100.. => Some(state("bad", "At the limit")),
            };
            let amounts = if one.is_bytes { capacity::amounts(one) } else { [one.used, one.limit].map(words::number) };
            Row { of: one.clone(), amounts, percent, alert }
        };
        Self { rows: all.iter().map(row).collect() }
    }
}
