//! The models and the health of their targets, budgets, tool calls, and the table of prices.

pub mod budgets;

use std::cmp::Reverse;

use askama::Template;
use octelium_api::control::{
    ListPricesRequest, ListPricesResponse, ListTargetsRequest, ListTargetsResponse, PriceTable, TargetState,
    ToolFigures,
};

use self::budgets::{Budget, LIST_RATE_LIMITS};
use super::{Console, Outcome, api::Method, chart, forms, lists::Excerpt, overview, url};
use crate::{page, words};

const LIST_TARGETS: Method<ListTargetsRequest, ListTargetsResponse> =
    Method::new("/octelium.control.v1.ControlService/ListTargets");
pub const LIST_PRICES: Method<ListPricesRequest, ListPricesResponse> =
    Method::new("/octelium.control.v1.ControlService/ListPrices");

const TOOLS_SECONDS: u32 = 86_400;
const BUDGETS_MAX: u32 = 8;

/// A part is `None` if the User may not see it.
#[derive(Template)]
#[template(path = "console/models.html")]
struct Models {
    has_spending: bool,
    parts: chart::Html,
    /// The fullest, and how many there are.
    budgets: Option<(Vec<Budget>, String)>,
    targets: Option<Excerpt<Target>>,
    /// With the time that they cover, like `in the last 24 hours`.
    tools: Option<(Excerpt<Tool>, String)>,
    prices: Option<Prices>,
}

struct Prices {
    summary: String,
    /// Whether and when they are loaded.
    refresh: String,
    /// Every other part of a warning is code.
    warnings: Vec<Vec<String>>,
}

struct Target {
    model: String,
    target: String,
    /// The day on which its provider retires it, or nothing.
    retirement: String,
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
    // Bookmarks of the charts that are now on Spending.
    match console.parameter("by").as_str() {
        "payer" | "group" => return Ok(page::redirect("/console/spending?by=payer")),
        by @ ("key" | "end-user" | "model" | "provider") => {
            return Ok(page::redirect(&url("/console/spending", &[("by", by)])));
        }
        _ => {}
    }

    let (parts, budgets, mut targets, traffic, prices) = tokio::join!(
        forms::parts::tables::of_models(console),
        console.read(LIST_RATE_LIMITS, budgets::all(BUDGETS_MAX)),
        console.read(LIST_TARGETS, ListTargetsRequest::default()),
        overview::read_traffic(console, TOOLS_SECONDS),
        console.read(LIST_PRICES, ListPricesRequest { only_table: true, ..ListPricesRequest::default() }),
    );
    if let Some(list) = &mut targets {
        list.targets.sort_by_key(|target| Reverse((target.cooling_nodes, target.attempts)));
    }

    let models = Models {
        has_spending: console.surroundings.has("/console/spending"),
        parts,
        prices: prices.and_then(|list| list.table).map(Prices::of),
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

impl Prices {
    fn of(table: PriceTable) -> Self {
        let tried = table.refreshed_at.map(|at| format!("last tried at {at}"));
        Self {
            refresh: match table.refresh_host.as_str() {
                "" => String::new(),
                host => format!("From {host}, {}", tried.as_deref().unwrap_or("not tried yet")),
            },
            summary: table.summary,
            warnings: table.warnings.iter().map(|text| text.split('`').map(str::to_owned).collect()).collect(),
        }
    }
}

impl Target {
    fn of(target: &TargetState, nodes: u64) -> Self {
        Self {
            model: target.name.clone(),
            target: format!("{}/{}", target.config, target.model),
            retirement: target.retirement.clone(),
            service: words::service(&target.service).to_owned(),
            link: overview::service_link(&target.service),
            state: match target.cooling_nodes {
                // Attempts are counted only since each node's start.
                0 if target.attempts == 0 => ("", "Idle"),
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
