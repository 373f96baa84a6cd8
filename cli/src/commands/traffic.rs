//! `traffic`: the statistics that nodes keep for 13 months, and the health of Services.

use std::time::Duration;

use octelium_api::{
    Kind,
    control::{
        Figures, GetTrafficRequest, GetTrafficResponse, ListServiceHealthRequest, ServiceHealth, service_health::State,
    },
};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    exit::{self, Exit},
    names,
    output::{self, Format},
    period::{self, Moment},
    session::Cluster,
    table, targets, time,
};

const FIGURES: [&str; 6] = ["Requests", "Refused", "Errors", "P50", "P95", "P99"];
const DAY_SECONDS: u32 = 86_400;
/// Percentiles are estimates, so a smaller change may be none.
const CHANGE_PERCENT_MIN: u64 = 10;
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Which requests, and in which form.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Only requests to these Services
    #[arg(value_name = "SERVICE", value_parser = targets::service_name)]
    services: Vec<String>,
    /// From this time on, within 13 months: a duration such as `14d`, a date or an RFC 3339 time [default: 1h, or a day before --until]
    #[arg(long, value_name = "TIME", value_parser = period::since)]
    since: Option<Moment>,
    /// Up to this time, in the same forms. A date includes that day
    #[arg(long, value_name = "TIME", value_parser = period::until)]
    until: Option<Moment>,
    /// The length of a step: 5s, 1m, 15m, 1h, 1d or 7d. Prints a row for each [default: what suits the period]
    #[arg(long, value_name = "DURATION", value_parser = time::parse_span)]
    step: Option<Duration>,
    /// Print the result in this format, with the figures of each step of time
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Shows them.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let services: Vec<_> = arguments.services.iter().map(|name| name.to_lowercase()).collect();
    let seconds = |span: Duration| span.as_secs().max(1).try_into().unwrap_or(u32::MAX);
    let fields = |moment| match moment {
        None => (0, None),
        Some(Moment::Ago(span)) => (seconds(span), None),
        Some(Moment::At(time)) => (0, Some(Timestamp::from(time))),
    };
    let last_hour = arguments.until.is_none().then_some(Moment::Ago(Duration::from_secs(3600)));
    let (since_seconds, since) = fields(arguments.since.or(last_hour));
    let (until_seconds, until) = fields(arguments.until);
    let step_seconds = arguments.step.map_or(0, seconds);
    let request =
        GetTrafficRequest { since_seconds, services: services.clone(), since, until, until_seconds, step_seconds };
    let traffic = cluster.control(async |control| control.get_traffic(request.clone()).await).await;
    if traffic.as_ref().is_err_and(super::logs::is_unknown_field) {
        anyhow::bail!(
            "the node is too old for --until, --step and fixed times: upgrade it, or use --since with up to 24h"
        );
    }
    let traffic = traffic?;
    // A deleted Service keeps its statistics, so only a name without any is looked up.
    for name in services.iter().filter(|_| traffic.services.is_empty()) {
        if let Err(error) = names::find(cluster, Kind::Service, name).await
            && matches!(exit::of(&error), Exit::NotFound)
        {
            output::warning(&format!("{error:#}"));
        }
    }
    let request = ListServiceHealthRequest { services };
    let mut problems =
        cluster.control(async |control| control.list_service_health(request.clone()).await).await?.services;
    problems.retain(|health| health.state() >= State::Degraded);
    for node in &traffic.missing_nodes {
        output::warning(&format!("node {node} doesn't answer, or is too old: its requests are missing"));
    }
    if traffic.is_partial {
        output::warning("there are too many Services and tools to count each: the figures of quiet ones are too low");
    }
    traffic.warnings.iter().chain(&traffic.failing_exports).for_each(|warning| output::warning(warning));
    Ok(output::result(&match arguments.out {
        Some(format) => output::document(&document(&traffic, &problems), format)?,
        None => text(&traffic, &problems, arguments.step.is_some() || traffic.step_seconds >= DAY_SECONDS),
    })?)
}

fn text(traffic: &GetTrafficResponse, problems: &[ServiceHealth], lists_steps: bool) -> String {
    let name = |name: &str| if name.is_empty() { "(none)".to_owned() } else { name.to_owned() };
    let step = match traffic.step_seconds {
        DAY_SECONDS => "Day (UTC)",
        ..DAY_SECONDS => "Time",
        _ => "Week of",
    };
    let services = traffic.services.iter().map(|of| cells(&[name(&of.service)], of.total));
    let services = services.chain([cells(&["TOTAL".to_owned()], traffic.total)]).collect();
    let tools = traffic.tools.iter().map(|of| cells(&[of.tool.clone(), name(&of.service)], of.total)).collect();
    let causes = traffic.causes.iter().map(|of| vec![of.code.clone(), name(&of.service), of.requests.to_string()]);
    let problems = problems.iter().map(|of| vec![of.service.clone(), state(of), of.problems.join(" ")]);
    let tables: [(Vec<&str>, Vec<Vec<String>>); 5] = [
        ([&[step][..], &FIGURES].concat(), if lists_steps { steps(traffic) } else { Vec::new() }),
        ([&["Service"][..], &FIGURES].concat(), services),
        ([&["Tool", "Service"][..], &FIGURES].concat(), tools),
        (vec!["Cause", "Service", "Requests"], causes.collect()),
        (vec!["Service", "Health now", "Problems"], problems.collect()),
    ];
    let head = [headline(traffic), curves(&traffic.steps), comparison(traffic).unwrap_or_default()].concat();
    let tables =
        tables.into_iter().filter(|(_, rows)| !rows.is_empty()).map(|(titles, rows)| table::text(&titles, rows));
    [head].into_iter().chain(tables).collect::<Vec<_>>().join("\n")
}

/// Which period the figures cover.
fn headline(traffic: &GetTrafficResponse) -> String {
    let span = |seconds| time::span(Duration::from_secs(seconds));
    let step = u64::from(traffic.step_seconds);
    let asked = step * traffic.steps.len() as u64;
    let (covered, is_short) = match traffic.since.zip(traffic.until) {
        // Times are in whole seconds, so a node's first requests also lie in an empty period.
        Some((since, until)) if since == until && traffic.total.is_none_or(|total| total.requests == 0) => {
            return format!(
                "There are no statistics up to {until}. Counting began {} ago.\n",
                span(traffic.counted_seconds)
            );
        }
        Some((since, until)) => (period::text(since, until), traffic.since != traffic.started_at),
        None => (format!("of the last {}", span(asked.min(traffic.counted_seconds))), traffic.counted_seconds < asked),
    };
    let note =
        if is_short { format!(". Counting began {} ago.", span(traffic.counted_seconds)) } else { String::new() };
    format!("Requests {covered} on {} node(s), in steps of {}{note}\n", traffic.nodes, span(step))
}

/// The latency and the errors of the last week against the one before, if both had requests.
fn comparison(traffic: &GetTrafficResponse) -> Option<String> {
    let timed = |week: Option<Figures>| week.filter(|week| week.p50_microseconds > 0);
    let (last, before) = (timed(traffic.last_week)?, timed(traffic.week_before)?);
    let line = |name: &str, last: u64, before: u64| {
        let change = match last.abs_diff(before) * 100 / before.max(1) {
            ..CHANGE_PERCENT_MIN => "about the same".to_owned(),
            percent => format!("{percent}% {}", if last > before { "slower" } else { "faster" }),
        };
        format!("{name:9}{}, was {}: {change}\n", latency(last), latency(before))
    };
    let errors =
        |of: Figures| format!("{:.1}% of {}", of.errors as f64 * 100.0 / of.requests.max(1) as f64, of.requests);
    Some(format!(
        "\nThe last 7 days of the period, against the 7 before:\n{}{}Errors   {}, was {}\n",
        line("P50", last.p50_microseconds, before.p50_microseconds),
        line("P95", last.p95_microseconds, before.p95_microseconds),
        errors(last),
        errors(before),
    ))
}

/// A row for each step since counting began.
fn steps(traffic: &GetTrafficResponse) -> Vec<Vec<String>> {
    let [first, since] = [traffic.started_at, traffic.since].map(|time| time.unwrap_or_default().seconds);
    let step = i64::from(traffic.step_seconds);
    let name = |seconds: i64| {
        let time = Timestamp { seconds, nanos: 0 }.to_string();
        let weekday = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"]
            [(seconds / i64::from(DAY_SECONDS)).rem_euclid(7) as usize];
        if traffic.step_seconds < DAY_SECONDS { time } else { format!("{weekday} {time:.10}") }
    };
    let all = (0..).map(|index| first + index * step).zip(&traffic.steps);
    all.filter(|(start, _)| start + step > since).map(|(start, of)| cells(&[name(start)], Some(*of))).collect()
}

fn latency(micros: u64) -> String {
    if micros == 0 { "-".to_owned() } else { time::latency(Duration::from_micros(micros)) }
}

fn cells(names: &[String], figures: Option<Figures>) -> Vec<String> {
    let of = figures.unwrap_or_default();
    let counts = [of.requests, of.refused, of.errors].map(|count| count.to_string());
    [names, &counts, &[of.p50_microseconds, of.p95_microseconds, of.p99_microseconds].map(latency)].concat()
}

/// A line of blocks for each count, with its own scale.
fn curves(steps: &[Figures]) -> String {
    let counts: Vec<_> = steps.iter().map(|step| [step.requests, step.refused, step.errors]).collect();
    let curve = |column: usize| {
        let peak = counts.iter().map(|step| step[column]).max().unwrap_or_default();
        let block = |step: &[u64; 3]| BLOCKS[(step[column] * 8).div_ceil(peak.max(1)) as usize];
        format!("{:9}|{}| peak {peak}\n", FIGURES[column], counts.iter().map(block).collect::<String>())
    };
    (0..3).map(curve).collect()
}

fn state(health: &ServiceHealth) -> String {
    health.state().as_str_name().to_lowercase()
}

fn document(traffic: &GetTrafficResponse, problems: &[ServiceHealth]) -> Value {
    let figures = |figures: Option<Figures>| {
        let of = figures.unwrap_or_default();
        json!({
            "requests": of.requests, "refused": of.refused, "errors": of.errors, "p50Microseconds": of.p50_microseconds,
            "p95Microseconds": of.p95_microseconds, "p99Microseconds": of.p99_microseconds,
        })
    };
    let services = traffic
        .services
        .iter()
        .map(|of| json!({ "service": of.service, "total": figures(of.total), "requests": of.requests }));
    let tools =
        traffic.tools.iter().map(|of| json!({ "service": of.service, "tool": of.tool, "total": figures(of.total) }));
    let causes = traffic
        .causes
        .iter()
        .map(|of| json!({ "service": of.service, "code": of.code, "requests": of.requests, "isError": of.is_error }));
    let problems =
        problems.iter().map(|of| json!({ "service": of.service, "state": state(of), "problems": of.problems }));
    json!({
        "startedAt": traffic.started_at.map(|at| at.to_string()), "stepSeconds": traffic.step_seconds,
        "steps": traffic.steps.iter().map(|step| figures(Some(*step))).collect::<Value>(), "total": figures(traffic.total),
        "services": services.collect::<Value>(), "tools": tools.collect::<Value>(), "causes": causes.collect::<Value>(),
        "since": traffic.since.map(|at| at.to_string()), "until": traffic.until.map(|at| at.to_string()), "warnings": traffic.warnings,
        "lastWeek": traffic.last_week.map(Some).map(figures), "weekBefore": traffic.week_before.map(Some).map(figures),
        "unhealthy": problems.collect::<Value>(),
        "nodes": traffic.nodes, "missingNodes": traffic.missing_nodes, "isPartial": traffic.is_partial,
    })
}
