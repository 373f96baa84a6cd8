//! The figures of all nodes, for `octeliumctl traffic` and the console's charts.

pub(crate) mod health;
mod report;

use std::{cmp::Reverse, collections::BTreeSet, time::Instant};

use octelium_actors::{
    Views,
    traffic::{RESOLUTIONS, Tally},
};
use octelium_api::{
    Kind,
    control::{Cause, Figures, GetTrafficRequest, GetTrafficResponse, ServiceFigures, ToolFigures},
    name::canonical_service,
};
use prost::Message;
use prost_types::Timestamp;

use self::report::{Question, ROWS_MAX, Report};
use crate::{
    Inner,
    change::rejection::Rejection,
    reports::{
        access_log::{SKIP_SILENT, Source},
        scope::{self, Scope},
    },
};

/// Begins the question to other nodes. It is as long as the id of a rate limit's counter.
const QUESTION: &[u8; 16] = b"traffic figures ";
const NAME_BYTES_MAX: usize = 256;
/// For so many seconds after a start, an hour's chart would be nearly empty.
const YOUNG_SECONDS: u64 = 900;

/// Answers another node's question; `None` if it is about something else.
pub(crate) fn answer(
    views: &Views,
    node: u64,
    source: Option<&dyn Source>,
    scope: &Scope,
    question: &[u8],
) -> Option<Vec<u8>> {
    let Ok(question) = Question::decode(question.strip_prefix(QUESTION)?) else { return Some(Vec::new()) };
    let mut report = Report::of_node(&views.traffic, &views.routes.load_full(), scope, &question);
    report.nodes.push(node);
    match question.is_about_health {
        true => report.problems = health::problems(views, scope, &question.services),
        false => {
            report.failing_exports = source.filter(|_| *scope == Scope::All).map(Source::warnings).unwrap_or_default()
        }
    }
    Some(report.encode_to_vec())
}

/// The figures of all nodes that answer.
///
/// # Errors
/// If it asks for too long a time, for too many Services, or for one outside the scope.
pub(crate) async fn get(
    inner: &Inner,
    scope: &Scope,
    request: &GetTrafficRequest,
) -> Result<GetTrafficResponse, Rejection> {
    let seconds = match request.since_seconds {
        0 if inner.store.views.traffic.age().as_secs() < YOUNG_SECONDS => 300,
        0 => 3600,
        seconds => seconds.into(),
    };
    let now = inner.store.now();
    let question = question(now.unix(), seconds, &request.services)?;
    let (report, missing_nodes) = ask(inner, scope, &question).await?;
    let step_seconds = question.step_seconds();
    let mut total = Tally::default();
    report.steps.iter().for_each(|step| total.add(step));
    let mut response = GetTrafficResponse {
        started_at: Some(Timestamp { seconds: question.since as i64, nanos: 0 }),
        step_seconds: step_seconds as u32,
        last_step_milliseconds: (now.unix_nanos().unsigned_abs() / 1_000_000 % (step_seconds * 1000)) as u32,
        steps: report.steps.iter().map(figures).collect(),
        total: Some(figures(&total)),
        is_partial: report.is_partial,
        nodes: report.nodes.len() as u32,
        missing_nodes,
        counted_seconds: report.counted_seconds,
        failing_exports: report.failing_exports,
        ..GetTrafficResponse::default()
    };
    for report::Sum { row, requests, .. } in report.sums {
        let (service, total) = (row.service, Some(figures(&row.tally)));
        response.causes.extend(row.causes.into_iter().map(|cause| Cause {
            service: service.clone(),
            code: cause.code,
            requests: cause.requests,
            is_error: cause.is_error,
        }));
        match row.tool.is_empty() {
            true => response.services.push(ServiceFigures { service, total, requests }),
            false => response.tools.push(ToolFigures { service, tool: row.tool, total }),
        }
    }
    response.causes.sort_by_key(|cause| Reverse(cause.requests));
    response.causes.truncate(ROWS_MAX);
    Ok(response)
}

/// The question about the `seconds` before `now`, in the shortest steps that reach so far back.
fn question(now: i64, seconds: u64, services: &[String]) -> Result<Question, Rejection> {
    if services.len() > ROWS_MAX || services.iter().any(|name| !(1..=NAME_BYTES_MAX).contains(&name.len())) {
        return Err(Rejection::at("services", format!("at most {ROWS_MAX} names of 1 to {NAME_BYTES_MAX} bytes")));
    }
    let resolution = RESOLUTIONS.iter().position(|(step, kept)| seconds <= step * *kept as u64);
    let resolution = resolution.ok_or_else(|| Rejection::at("sinceSeconds", "nodes keep figures for 24 hours"))?;
    let step = RESOLUTIONS[resolution].0;
    let steps = seconds.div_ceil(step);
    Ok(Question {
        resolution: resolution as u32,
        since: (now.unsigned_abs() / step + 1).saturating_sub(steps) * step,
        steps: steps as u32,
        services: services.iter().map(|name| canonical_service(name)).collect(),
        is_about_health: false,
    })
}

/// The sum of all answers, and the IDs of the members that gave none.
async fn ask(inner: &Inner, scope: &Scope, question: &Question) -> Result<(Report, Vec<String>), Rejection> {
    question.services.iter().try_for_each(|name| scope::require(scope, Kind::Service, name, "services"))?;
    let replica = &inner.store.replica;
    // Each question makes every node decode its steps, so they take turns.
    let _turn = inner.listings.acquire().await;
    let skipped: BTreeSet<u64> = {
        let known = inner.silent_nodes.lock().await;
        known.iter().filter(|(_, since)| since.elapsed() < SKIP_SILENT).map(|(node, _)| *node).collect()
    };
    let mut silent = skipped.clone();
    let asked = scope::limit(scope, [&QUESTION[..], &question.encode_to_vec()].concat());
    let answers = replica.inspect(&asked, &mut silent).await;
    inner.silent_nodes.lock().await.extend(silent.difference(&skipped).map(|node| (*node, Instant::now())));
    let report = Report::of_all(answers.into_iter().filter_map(|answer| Report::decode(answer).ok()), question);
    let missing = replica.known_members().into_iter().filter(|member| !report.nodes.contains(&member.id));
    let id = |id: u64| if *scope == Scope::All { format!("{id:016x}") } else { "(withheld)".to_owned() };
    let missing = missing.map(|member| id(member.id)).collect();
    Ok((report, missing))
}

fn figures(tally: &Tally) -> Figures {
    Figures {
        requests: tally.requests,
        refused: tally.refused,
        errors: tally.errors,
        p50_microseconds: tally.percentile(50),
        p95_microseconds: tally.percentile(95),
        p99_microseconds: tally.percentile(99),
    }
}
