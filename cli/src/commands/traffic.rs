//! `traffic`: the figures that nodes keep for 24 hours, and the health of Services.

use std::time::Duration;

use octelium_api::control::{
    Figures, GetTrafficRequest, GetTrafficResponse, ListServiceHealthRequest, ServiceHealth, service_health::State,
};
use serde_json::{Value, json};

use crate::{
    output::{self, Format},
    session::Cluster,
    table, targets, time,
};

const FIGURES: [&str; 6] = ["Requests", "Refused", "Errors", "P50", "P95", "P99"];
const BLOCKS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Which requests, and in which form.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Only requests to these Services
    #[arg(value_name = "SERVICE", value_parser = targets::service_name)]
    services: Vec<String>,
    /// How far to look back, at most `24h`
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = time::parse_span)]
    since: Duration,
    /// Print the result in this format, with the figures of each step of time
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Shows them.
///
/// # Errors
/// If the server refuses.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let services: Vec<_> = arguments.services.iter().map(|name| name.to_lowercase()).collect();
    let since_seconds = arguments.since.as_secs().max(1).try_into().unwrap_or(u32::MAX);
    let request = GetTrafficRequest { since_seconds, services: services.clone() };
    let traffic = cluster.control(async |control| control.get_traffic(request.clone()).await).await?;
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
    traffic.failing_exports.iter().for_each(|warning| output::warning(warning));
    Ok(output::result(&match arguments.out {
        Some(format) => output::document(&document(&traffic, &problems), format)?,
        None => text(&traffic, &problems),
    })?)
}

fn text(traffic: &GetTrafficResponse, problems: &[ServiceHealth]) -> String {
    let name = |name: &str| if name.is_empty() { "(none)".to_owned() } else { name.to_owned() };
    let step = Duration::from_secs(traffic.step_seconds.into());
    let (span, step) = (time::span(step * traffic.steps.len() as u32), time::span(step));
    let services = traffic.services.iter().map(|of| cells(&[name(&of.service)], of.total));
    let services = services.chain([cells(&["TOTAL".to_owned()], traffic.total)]).collect();
    let tools = traffic.tools.iter().map(|of| cells(&[of.tool.clone(), name(&of.service)], of.total)).collect();
    let causes = traffic.causes.iter().map(|of| vec![of.code.clone(), name(&of.service), of.requests.to_string()]);
    let problems = problems.iter().map(|of| vec![of.service.clone(), state(of), of.problems.join(" ")]);
    let tables: [(Vec<&str>, Vec<Vec<String>>); 4] = [
        ([&["Service"][..], &FIGURES].concat(), services),
        ([&["Tool", "Service"][..], &FIGURES].concat(), tools),
        (vec!["Cause", "Service", "Requests"], causes.collect()),
        (vec!["Service", "Health", "Problems"], problems.collect()),
    ];
    let head = format!("The last {span} on {} node(s), in steps of {step}\n{}", traffic.nodes, curves(&traffic.steps));
    let tables =
        tables.into_iter().filter(|(_, rows)| !rows.is_empty()).map(|(titles, rows)| table::text(&titles, rows));
    [head].into_iter().chain(tables).collect::<Vec<_>>().join("\n")
}

fn cells(names: &[String], figures: Option<Figures>) -> Vec<String> {
    let of = figures.unwrap_or_default();
    let latency = |micros| if micros == 0 { "-".to_owned() } else { time::latency(Duration::from_micros(micros)) };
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
        "unhealthy": problems.collect::<Value>(),
        "nodes": traffic.nodes, "missingNodes": traffic.missing_nodes, "isPartial": traffic.is_partial,
    })
}
