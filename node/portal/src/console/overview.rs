//! The first page: what needs attention, this month's money, and the traffic of a period.

pub mod attention;
pub mod first_steps;
mod money;

use askama::Template;
use chrono::DateTime;
use octelium_api::control::{Cause, Figures, GetTrafficRequest, GetTrafficResponse, ServiceFigures};

use self::{attention::Attention, money::Money};
use super::{
    Console, Outcome, Response,
    api::Method,
    chart::{self, Html},
    url,
};
use crate::words;

pub const GET_TRAFFIC: Method<GetTrafficRequest, GetTrafficResponse> =
    Method::new("/octelium.control.v1.ControlService/GetTraffic");

const DAY: u32 = 86_400;
/// The value of `range`, its name, and its seconds.
const RANGES: [(&str, &str, u32); 8] = [
    ("5m", "5 min", 300),
    ("1h", "1 hour", 3600),
    ("6h", "6 hours", 21_600),
    ("24h", "24 hours", DAY),
    ("7d", "7 days", 7 * DAY),
    ("30d", "30 days", 30 * DAY),
    ("90d", "90 days", 90 * DAY),
    ("399d", "13 months", 399 * DAY),
];
const ROWS_MAX: usize = 8;

/// One of several links to the same page.
pub struct Choice {
    pub name: &'static str,
    pub link: String,
    pub is_current: bool,
}

#[derive(Template)]
#[template(path = "console/overview.html")]
struct Overview {
    attention: Attention,
    money: Money,
    /// `None` if the User may not see it.
    charts: Option<Charts>,
    services: Vec<Service>,
    causes: Vec<CauseRow>,
}

#[derive(Template)]
#[template(path = "console/charts.html")]
struct Charts {
    lead: String,
    ranges: Vec<Choice>,
    /// The last week against the one before; may be empty.
    comparison: String,
    is_empty: bool,
    stats: [Stat; 4],
    per_step: String,
    requests: Html,
    latency: Html,
}

impl askama::filters::HtmlSafe for Charts {}

struct Stat {
    name: &'static str,
    color: &'static str,
    value: String,
    note: String,
    curve: Html,
}

struct Service {
    name: String,
    link: String,
    curve: Html,
    requests: String,
    refused: String,
    errors: String,
    has_errors: bool,
    latency: String,
}

struct CauseRow {
    code: String,
    service: String,
    link: String,
    requests: String,
    bar: Html,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let (traffic, attention, money) = tokio::join!(
        read_traffic(console, range_seconds(console)),
        Attention::gather(console),
        Box::pin(Money::read(console))
    );
    let services = traffic.iter().flat_map(|traffic| &traffic.services).filter(|of| !of.service.is_empty());
    let causes = traffic.as_ref().map_or(&[][..], |traffic| &traffic.causes);
    let most = causes.first().map_or(0, |cause| cause.requests);
    // The list of records offers fewer periods.
    let period = Some(console.parameter("range"))
        .filter(|range| ["1h", "24h", "7d", "30d"].contains(&range.as_str()))
        .unwrap_or_default();
    let overview = Overview {
        attention,
        money,
        charts: traffic.as_ref().map(|traffic| Charts::of(console, traffic)),
        services: services.take(ROWS_MAX).map(Service::of).collect(),
        causes: causes.iter().take(ROWS_MAX).map(|cause| CauseRow::of(cause, most, &period)).collect(),
    };
    Ok(page(console, "Overview", &overview))
}

/// A page with charts. Those of days hardly change, and take more work, so they don't update themselves.
pub(super) fn page(console: &Console, title: &str, content: &impl Template) -> Response {
    if range_seconds(console) > DAY { console.page_every(0, title, content) } else { console.page(title, content) }
}

fn range_seconds(console: &Console) -> u32 {
    let range = console.parameter("range");
    RANGES.iter().find(|(value, ..)| *value == range).map_or(0, |(.., seconds)| *seconds)
}

/// The figures and charts of one Service. They are empty if the User may not see them.
pub(crate) async fn of_service(console: &Console, name: &str) -> Html {
    read(console, range_seconds(console), vec![name.to_owned()])
        .await
        .map(|traffic| Html::of(&Charts::of(console, &traffic)))
        .unwrap_or_default()
}

/// The figures of all Services.
pub(crate) async fn read_traffic(console: &Console, since_seconds: u32) -> Option<GetTrafficResponse> {
    read(console, since_seconds, Vec::new()).await
}

/// Reads figures, and warns of what they lack.
async fn read(console: &Console, since_seconds: u32, services: Vec<String>) -> Option<GetTrafficResponse> {
    // Unlike a terminal, a plot has room for the hours of a week.
    let step_seconds = if since_seconds == 7 * DAY { 3600 } else { 0 };
    let request = GetTrafficRequest { since_seconds, services, step_seconds, ..GetTrafficRequest::default() };
    let traffic = console.read(GET_TRAFFIC, request).await?;
    traffic.warnings.iter().for_each(|warning| console.warn(warning.clone()));
    if !traffic.missing_nodes.is_empty() {
        console.warn(format!("The figures lack the requests of these nodes: {}.", traffic.missing_nodes.join(", ")));
    }
    Some(traffic)
}

pub fn service_link(name: &str) -> String {
    url("/console/services", &[("name", name)])
}

impl Charts {
    fn of(console: &Console, traffic: &GetTrafficResponse) -> Self {
        let (total, span) = (traffic.total.unwrap_or_default(), traffic.step_seconds * traffic.steps.len() as u32);
        let choice = |(value, name, seconds)| Choice {
            name,
            link: console.link(&[("range", value)]),
            is_current: seconds == span,
        };
        let stat = |name, color, pick: fn(&Figures) -> u64, value, note| {
            // A step without requests has no latency, which isn't a low one.
            let values: Vec<_> = traffic.steps.iter().map(pick).filter(|value| *value > 0 || color != "p50").collect();
            Stat { name, color, value, note, curve: chart::sparkline(&values, &format!("{name} over time")) }
        };
        let part = |count| format!("{} of requests", chart::percent(count, total.requests));
        let passed = f64::from(span - traffic.step_seconds) + f64::from(traffic.last_step_milliseconds) / 1000.0;
        let rate = rate(total.requests as f64 / passed.min(traffic.counted_seconds as f64).max(1.0));
        let tail = format!("99% within {}", chart::micros(total.p99_microseconds));
        Self {
            lead: lead(traffic),
            comparison: comparison(traffic).unwrap_or_default(),
            ranges: RANGES.map(choice).into(),
            is_empty: total.requests == 0,
            stats: [
                stat("Requests", "served", |of| of.requests, chart::count(total.requests), rate),
                stat("Refused", "refused", |of| of.refused, chart::count(total.refused), part(total.refused)),
                stat("Errors", "errors", |of| of.errors, chart::count(total.errors), part(total.errors)),
                stat("Median latency", "p50", |of| of.p50_microseconds, chart::micros(total.p50_microseconds), tail),
            ],
            per_step: chart::per_step(traffic),
            requests: chart::requests(traffic),
            latency: chart::latency(traffic),
        }
    }
}

fn comparison(traffic: &GetTrafficResponse) -> Option<String> {
    let text = |week: Option<Figures>| {
        let of = week.filter(|of| of.p50_microseconds > 0)?;
        let [median, tail] = [of.p50_microseconds, of.p95_microseconds].map(chart::micros);
        Some(format!("median {median}, p95 {tail}, {} errors", chart::percent(of.errors, of.requests)))
    };
    Some(format!("The last 7 days: {}. The 7 before: {}.", text(traffic.last_week)?, text(traffic.week_before)?))
}

fn lead(traffic: &GetTrafficResponse) -> String {
    let nodes = if traffic.nodes == 1 { "1 node".to_owned() } else { format!("{} nodes", traffic.nodes) };
    let since = DateTime::from_timestamp(traffic.since.unwrap_or_default().seconds, 0).unwrap_or_default();
    let since = since.format(if traffic.step_seconds < DAY { "%Y-%m-%d %H:%M UTC" } else { "%-d %b %Y" });
    let mut lead = format!("Traffic on {nodes} since {since}.");
    if traffic.step_seconds >= 3600 {
        lead += " Days are UTC.";
    }
    if traffic.since != traffic.started_at {
        lead += &format!(" Counting began {} ago.", words::span(traffic.counted_seconds));
    }
    if traffic.is_partial {
        lead += " Quiet Services may have had more requests than shown.";
    }
    lead
}

fn rate(per_second: f64) -> String {
    let (rate, unit) = match per_second {
        1.0.. => (per_second, "second"),
        _ if per_second * 60.0 >= 1.0 => (per_second * 60.0, "minute"),
        _ if per_second * 3600.0 >= 1.0 => (per_second * 3600.0, "hour"),
        _ => (per_second * f64::from(DAY), "day"),
    };
    match rate {
        ..100.0 => format!("{} per {unit}", (rate * 10.0).round() / 10.0),
        _ => format!("{} per {unit}", chart::count(rate.round() as u64)),
    }
}

impl Service {
    fn of(figures: &ServiceFigures) -> Self {
        let (name, total) = (words::service(&figures.service), figures.total.unwrap_or_default());
        let part = |count| if count == 0 { "–".to_owned() } else { chart::percent(count, total.requests) };
        Self {
            name: name.to_owned(),
            link: service_link(&figures.service),
            curve: chart::sparkline(&figures.requests, &format!("Requests to {name} over time")),
            requests: chart::count(total.requests),
            refused: part(total.refused),
            errors: part(total.errors),
            has_errors: total.errors > 0,
            latency: chart::micros(total.p95_microseconds),
        }
    }
}

impl CauseRow {
    fn of(cause: &Cause, most: u64, period: &str) -> Self {
        let (color, label) = if cause.is_error { ("errors", "Errors") } else { ("refused", "Refusals") };
        // Records are searched by their error code, which a status isn't.
        let selection = if cause.code.contains(' ') {
            ("outcome", if cause.is_error { "failed" } else { "" })
        } else {
            ("q", &*cause.code)
        };
        Self {
            code: cause.code.clone(),
            service: if cause.service.is_empty() { "no Service" } else { words::service(&cause.service) }.to_owned(),
            link: url("/console/traffic", &[("service", &cause.service), selection, ("period", period)]),
            requests: chart::count(cause.requests),
            bar: chart::bar(cause.requests, most, color, &format!("{label}, beside the most frequent cause")),
        }
    }
}
