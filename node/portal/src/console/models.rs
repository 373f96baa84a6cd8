//! Spending, budgets, the health of targets, and tool calls.

pub mod budgets;

use std::{cmp::Reverse, collections::BTreeSet};

use askama::Template;
use chrono::{DateTime, NaiveDate};
use octelium_api::control::{ListTargetsRequest, ListTargetsResponse, SummarizeUsageRequest, TargetState, ToolFigures};

use self::budgets::{Budget, LIST_RATE_LIMITS};
use super::{
    Console, Outcome,
    api::Method,
    chart::{self, Html},
    lists::Excerpt,
    overview::{self, Choice},
    spending::{
        SUMMARIZE_USAGE,
        charts::{self, Breakdown, Measure, NAMES_MAX, Steps},
        columns::{Column, MODEL, PROVIDER},
    },
    url,
};
use crate::{page, words};

const LIST_TARGETS: Method<ListTargetsRequest, ListTargetsResponse> =
    Method::new("/octelium.control.v1.ControlService/ListTargets");

/// The value of `range`, its name, and its days.
const RANGES: [(&str, &str, i64); 3] = [("7d", "7 days", 7), ("30d", "30 days", 30), ("90d", "90 days", 90)];
/// Their days are kept in a small table. The page Spending has the columns with a row for each person.
const COLUMNS: [Column; 2] = [MODEL, PROVIDER];
const TOOLS_SECONDS: u32 = 86_400;
const BUDGETS_MAX: u32 = 8;

/// A part is `None` if the User may not see it.
#[derive(Template)]
#[template(path = "console/models.html")]
struct Models {
    lead: &'static str,
    ranges: Vec<Choice>,
    spending: Option<Spending>,
    /// The fullest, and how many there are.
    budgets: Option<(Vec<Budget>, String)>,
    targets: Option<Excerpt<Target>>,
    /// With the time that they cover, like `in the last 24 hours`.
    tools: Option<(Excerpt<Tool>, String)>,
}

struct Spending {
    is_empty: bool,
    figures: Html,
    title: String,
    columns: Vec<Choice>,
    plot: Html,
    rankings: Vec<(&'static str, Html)>,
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

impl Excerpt<Target> {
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

pub(crate) async fn show(console: &Console) -> Outcome {
    match console.parameter("by").as_str() {
        "payer" | "group" => return Ok(page::redirect("/console/spending?by=payer")),
        by @ ("key" | "end-user") => return Ok(page::redirect(&url("/console/spending", &[("by", by)]))),
        _ => {}
    }
    let range = console.parameter("range");
    let (.., day_count) = RANGES.into_iter().find(|(value, ..)| *value == range).unwrap_or(RANGES[0]);
    let day = |back: i64| DateTime::from_timestamp(console.now_unix() - back * 86_400, 0).map(|time| time.date_naive());
    let days: Vec<_> = (0..day_count).rev().filter_map(day).collect();
    let (spending, budgets, mut targets, traffic) = tokio::join!(
        Spending::read(console, &days),
        console.read(LIST_RATE_LIMITS, budgets::all(BUDGETS_MAX)),
        console.read(LIST_TARGETS, ListTargetsRequest::default()),
        overview::read_traffic(console, TOOLS_SECONDS),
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
        budgets: budgets.map(|list| (Budget::list(&list.rate_limits), words::number(list.total))),
        targets: targets.map(|list| {
            let text = |one: &TargetState| format!("{} {}/{} {}", one.name, one.config, one.model, one.service);
            Excerpt::of(console, ("targets-", "Search targets"), &list.targets, text, |one| Target::of(one, list.nodes))
        }),
        tools: traffic.map(|traffic| {
            let text = |one: &ToolFigures| format!("{} {}", one.tool, one.service);
            let time = match traffic.counted_seconds {
                seconds if seconds < u64::from(TOOLS_SECONDS) => {
                    format!("since counting began {} ago", words::span(seconds))
                }
                _ => "in the last 24 hours".to_owned(),
            };
            (Excerpt::of(console, ("tools-", "Search tools"), &traffic.tools, text, Tool::of), time)
        }),
    };
    Ok(console.page("Models", &models))
}

impl Spending {
    async fn read(console: &Console, days: &[NaiveDate]) -> Option<Self> {
        let request = |column: Column, skip_latest| SummarizeUsageRequest {
            by: vec!["day".to_owned(), column.value.to_owned()],
            since: days.first().map(NaiveDate::to_string).unwrap_or_default(),
            top: NAMES_MAX,
            skip_latest,
            ..SummarizeUsageRequest::default()
        };
        // The first call has the nodes record their latest usage for the second.
        let by_model = console.read(SUMMARIZE_USAGE, request(MODEL, false)).await?;
        let all = [by_model, console.read(SUMMARIZE_USAGE, request(PROVIDER, true)).await?];
        let warnings: BTreeSet<_> = all.iter().flat_map(|usage| &usage.warnings).collect();
        warnings.iter().for_each(|warning| console.warn(format!("Usage: {warning}.")));
        let (total, today) = (all[0].total.clone().unwrap_or_default(), days.last()?.to_string());
        let of_today = octelium_api::usage::sum(all[0].rows.iter().filter(|row| row.names.first() == Some(&today)));
        let (steps, measure) = (&Steps::days(days), Measure::of(&total));
        let breakdowns = [0, 1].map(|at| Breakdown { rows: &all[at].rows, column: Some(COLUMNS[at]), steps, measure });
        let chosen = usize::from(console.parameter("by") == PROVIDER.value);
        let choice = |column: Column| Choice {
            name: column.by,
            link: console.link(&[("by", column.value)]),
            is_current: column.value == COLUMNS[chosen].value,
        };
        Some(Self {
            is_empty: total.requests == 0,
            figures: charts::figures(console, &total, (of_today.micro_dollars, "today")),
            title: breakdowns[chosen].title(),
            columns: COLUMNS.map(choice).into(),
            plot: breakdowns[chosen].plot(),
            rankings: COLUMNS.iter().zip(&breakdowns).map(|(column, one)| (column.by, one.ranking())).collect(),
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
