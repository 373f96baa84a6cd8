//! Spending, budgets, the health of targets, and tool calls.

pub mod budgets;
mod spending;

use std::{cmp::Reverse, collections::BTreeSet};

use askama::Template;
use chrono::{DateTime, NaiveDate};
use octelium_api::control::{ListTargetsRequest, ListTargetsResponse, TargetState, ToolFigures};

use self::{
    budgets::Budget,
    spending::{COLUMNS, Measure, Ranking},
};
use super::{
    Console, Outcome,
    api::Method,
    chart::{self, Html},
    overview::{self, Choice},
};
use crate::words;

const LIST_TARGETS: Method<ListTargetsRequest, ListTargetsResponse> =
    Method::new("/octelium.control.v1.ControlService/ListTargets");

/// The value of `range`, its name, and its days.
const RANGES: [(&str, &str, i64); 3] = [("7d", "7 days", 7), ("30d", "30 days", 30), ("90d", "90 days", 90)];
const ROWS_MAX: usize = 12;
const BUDGETS_MAX: u32 = 8;

/// A part is `None` if the User may not see it.
#[derive(Template)]
#[template(path = "console/models.html")]
struct Models {
    lead: &'static str,
    ranges: Vec<Choice>,
    spending: Option<Spending>,
    budgets: Option<Rows<Budget>>,
    targets: Option<Rows<Target>>,
    tools: Option<Rows<Tool>>,
}

struct Spending {
    is_empty: bool,
    /// A name, a value and a note.
    stats: [(&'static str, String, String); 4],
    measure: &'static str,
    columns: Vec<Choice>,
    plot: Html,
    rankings: Vec<Ranking>,
}

/// The first rows of a list.
struct Rows<T> {
    rows: Vec<T>,
    total: usize,
}

impl<T> Rows<T> {
    fn of<S>(all: &[S], row: impl Fn(&S) -> T) -> Self {
        Self { rows: all.iter().take(ROWS_MAX).map(row).collect(), total: all.len() }
    }

    /// Like `12 of 40`; empty if all are shown.
    fn part(&self) -> String {
        match self.total > self.rows.len() {
            true => format!("{} of {}", self.rows.len(), words::number(self.total as u64)),
            false => String::new(),
        }
    }
}

struct Target {
    model: String,
    target: String,
    service: String,
    link: String,
    /// The class of its state, and the word for it.
    state: (&'static str, &'static str),
    /// Like `3/8, 12 waiting`; empty without `maxConcurrent`.
    slots: String,
    last_failure: String,
    first_token: String,
    attempts: String,
    failures: String,
}

impl Rows<Target> {
    fn have_slots(&self) -> bool {
        self.rows.iter().any(|target| !target.slots.is_empty())
    }
}

struct Tool {
    name: String,
    service: String,
    calls: String,
    refused: String,
    errors: String,
    latency: String,
}

pub async fn show(console: &Console) -> Outcome {
    let range = console.parameter("range");
    let (.., day_count) = RANGES.into_iter().find(|(value, ..)| *value == range).unwrap_or(RANGES[0]);
    let day = |back: i64| DateTime::from_timestamp(console.now_unix() - back * 86_400, 0).map(|time| time.date_naive());
    let days: Vec<_> = (0..day_count).rev().filter_map(day).collect();
    let (spending, budgets, mut targets, traffic) = tokio::join!(
        Spending::read(console, &days),
        budgets::read(console, BUDGETS_MAX),
        console.read(LIST_TARGETS, ListTargetsRequest::default()),
        overview::read_traffic(console, 86_400),
    );
    if let Some(list) = &mut targets {
        list.targets.sort_by_key(|target| Reverse((target.cooling_nodes, target.attempts)));
    }
    let choice =
        |(value, name, days)| Choice { name, link: console.link(&[("range", value)]), is_current: days == day_count };
    let models = Models {
        lead: "Requests to language models, and calls of tools. Days are UTC.",
        ranges: RANGES.map(choice).into(),
        spending,
        budgets: budgets.map(|list| Rows { total: list.total as usize, ..Rows::of(&list.rate_limits, Budget::of) }),
        targets: targets.map(|list| Rows::of(&list.targets, |target| Target::of(target, list.nodes))),
        tools: traffic.map(|traffic| Rows::of(&traffic.tools, Tool::of)),
    };
    Ok(console.page("Models", &models))
}

impl Spending {
    async fn read(console: &Console, days: &[NaiveDate]) -> Option<Self> {
        let by = console.parameter("by");
        let place = COLUMNS.iter().position(|column| column.value == by).unwrap_or_default();
        // Three columns are ranked, and the chosen one is among them.
        let (ranked, chosen) = ([COLUMNS[0], COLUMNS[1], COLUMNS[place.max(2)]], place.min(2));
        // The first call has the nodes record their latest usage for the others.
        let by_model = spending::read(console, ranked[0], days, true).await?;
        let (second, third) = tokio::join!(
            spending::read(console, ranked[1], days, false),
            spending::read(console, ranked[2], days, false)
        );
        let total = by_model.total.clone().unwrap_or_default();
        if total.unpriced_requests > 0 {
            let count = chart::count(total.unpriced_requests);
            console.warn(format!("Spending is incomplete, because {count} of the requests had no price."));
        }
        let today = days.last()?.to_string();
        let spent_today =
            by_model.rows.iter().filter(|row| row.names.first() == Some(&today)).map(|row| row.micro_dollars);
        let spent_today = spent_today.fold(0, u64::saturating_add);
        let mut spent_note = format!("{} today", chart::dollars(spent_today));
        if total.estimated_micro_dollars > 0 {
            spent_note += &format!(", {} estimated", chart::dollars(total.estimated_micro_dollars));
        }
        let (all, measure) = ([by_model, second?, third?], Measure::of(&total));
        let warnings: BTreeSet<_> = all.iter().flat_map(|usage| &usage.warnings).collect();
        warnings.iter().for_each(|warning| console.warn(format!("Usage: {warning}.")));
        let choice = |column: spending::Column| Choice {
            name: column.name,
            link: console.link(&[("by", column.value)]),
            is_current: column.value == ranked[chosen].value,
        };
        let each = |amount: u64| amount / total.requests.max(1);
        let cached = chart::percent(total.cache_read_tokens, total.input_tokens);
        Some(Self {
            is_empty: total.requests == 0,
            stats: [
                ("Spent", chart::dollars(total.micro_dollars), spent_note),
                (
                    "Requests",
                    chart::count(total.requests),
                    format!("{} each", chart::dollars(each(total.micro_dollars))),
                ),
                ("Input tokens", chart::count(total.input_tokens), format!("{cached} were cached")),
                (
                    "Output tokens",
                    chart::count(total.output_tokens),
                    format!("{} per request", chart::count(each(total.output_tokens))),
                ),
            ],
            measure: measure.name,
            columns: COLUMNS.map(choice).into(),
            plot: spending::plot(&all[chosen], ranked[chosen], days, measure),
            rankings: all
                .iter()
                .zip(ranked)
                .map(|(usage, column)| spending::ranking(usage, column, days, measure))
                .collect(),
        })
    }
}

impl Target {
    fn of(target: &TargetState, nodes: u64) -> Self {
        Self {
            model: target.name.clone(),
            target: format!("{}/{}", target.config, target.model),
            service: words::service(&target.service).to_owned(),
            link: overview::service_link(&target.service),
            state: match target.cooling_nodes {
                0 if target.attempts == 0 => ("", "Unused"),
                0 if target.failures == target.attempts => ("bad", "Failing"),
                0 => ("good", "Ready"),
                cooling if cooling < nodes => ("warn", "Left out on some nodes"),
                _ => ("bad", "Left out"),
            },
            slots: match (target.max_concurrent, target.waiting) {
                (0, _) => String::new(),
                (slots, 0) => format!("{}/{slots}", target.running),
                (slots, waiting) => format!("{}/{slots}, {waiting} waiting", target.running),
            },
            last_failure: target.last_failure.clone(),
            first_token: chart::micros(target.first_content_microseconds),
            attempts: chart::count(target.attempts),
            failures: chart::count(target.failures),
        }
    }
}

impl Tool {
    fn of(tool: &ToolFigures) -> Self {
        let total = tool.total.unwrap_or_default();
        Self {
            name: tool.tool.clone(),
            service: words::service(&tool.service).to_owned(),
            calls: chart::count(total.requests),
            refused: chart::count(total.refused),
            errors: chart::count(total.errors),
            latency: chart::micros(total.p95_microseconds),
        }
    }
}
