//! The figures of all nodes, for `octeliumctl traffic` and the console's charts.

pub(crate) mod health;
mod period;
mod report;
pub(crate) mod statistics;

use std::{cmp::Reverse, collections::BTreeSet, time::Instant};

use octelium_actors::traffic::Tally;
use octelium_api::{
    Kind,
    control::{Cause, Figures, GetTrafficRequest, GetTrafficResponse, ServiceFigures, ToolFigures},
    name::canonical_service,
};
use octelium_consensus::question::{self, Reply, Unanswered};
use prost::Message;
use prost_types::Timestamp;

use self::report::{Question, ROWS_MAX, Report};
use crate::{
    Inner,
    change::rejection::Rejection,
    reports::{
        access_log::{SKIP_SILENT, Source},
        crashes,
        scope::{self, Scope},
    },
};

const NAME_BYTES_MAX: usize = 256;
/// For so many seconds after the first start, an hour's chart would be nearly empty.
const YOUNG_SECONDS: u64 = 900;
const DAY_SECONDS: u64 = 86_400;

/// This node's [`Report`].
pub(crate) fn answer(inner: &Inner, scope: &Scope, body: &[u8]) -> Reply {
    let question = Question::decode(body).map_err(|_| Unanswered::Failed)?;
    let views = &inner.store.views;
    let source = inner.recent_records();

    // Health is judged all the time, and must not depend on a disk.
    let statistics = inner.hooks.statistics.as_deref().filter(|_| !question.is_about_health);
    let mut report = Report::of_node(&views.traffic, statistics, &views.routes.load_full(), scope, &question);
    report.nodes.push(inner.store.replica.node_id());
    match question.is_about_health {
        true => report.problems = health::problems(views, scope, &question.services),
        false => {
            report.failing_exports = source.filter(|_| *scope == Scope::All).map(Source::warnings).unwrap_or_default();
            report.warnings.extend(crash_warning(inner, scope, &question));
        }
    }
    Ok(report.encode_to_vec())
}

fn crash_warning(inner: &Inner, scope: &Scope, question: &Question) -> Option<String> {
    let nanos = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000_000_000);
    let period = question.period();
    let service = if let [only] = &question.services[..] { only.as_str() } else { "" };
    crashes::warning(inner, scope, service, &(nanos(period.start)..nanos(period.end)))
}

/// The figures of all nodes that answer.
///
/// # Errors
/// If it asks for a period that isn't kept, for too many Services, or for one outside the scope.
pub(crate) async fn get(
    inner: &Inner,
    scope: &Scope,
    request: &GetTrafficRequest,
) -> Result<GetTrafficResponse, Rejection> {
    let now_millis = inner.store.now().unix_nanos().unsigned_abs() / 1_000_000;
    let now = now_millis / 1000;
    let is_young =
        inner.hooks.statistics.as_ref().is_none_or(|statistics| now.saturating_sub(statistics.began()) < YOUNG_SECONDS);
    let default_seconds = match request.until.is_some() || request.until_seconds > 0 {
        true => DAY_SECONDS,
        false if is_young => 300,
        false => 3600,
    };
    let question = question(now, request, default_seconds)?;
    let (report, missing_nodes) = ask(inner, scope, &question).await?;
    let (step_seconds, period) = (question.step_seconds(), question.period());
    let (began, ended) = (began(&report, &question, now), period.end.min(now));
    let timestamp = |seconds: u64| Some(Timestamp { seconds: seconds as i64, nanos: 0 });
    let mut weeks = report.steps.rchunks_exact(7).filter(|_| step_seconds == DAY_SECONDS).map(sum);
    let (last_week, week_before) = weeks.next().zip(weeks.next()).unzip();
    let mut response = GetTrafficResponse {
        started_at: timestamp(period.start),
        since: timestamp(began.max(period.start).min(ended)),
        until: timestamp(ended),
        step_seconds: step_seconds as u32,
        last_step_milliseconds: (step_seconds * 1000).saturating_sub((period.end * 1000).saturating_sub(now_millis))
            as u32,
        steps: report.steps.iter().map(figures).collect(),
        total: Some(sum(&report.steps)),
        last_week,
        week_before,
        warnings: report.warnings,
        is_partial: report.is_partial,
        nodes: report.nodes.len() as u32,
        missing_nodes,
        counted_seconds: now.saturating_sub(began),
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

/// When the first of the nodes began to count.
fn began(report: &Report, question: &Question, now: u64) -> u64 {
    let noted = report.began.unwrap_or(now).min(now.saturating_sub(report.counted_seconds));
    // The note may be from a wrong clock, or replace a lost one.
    let first = report.steps.iter().position(|step| step.requests > 0);
    let first = first.map(|index| question.since + index as u64 * question.step_seconds());
    first.filter(|start| start + question.step_seconds() <= noted).unwrap_or(noted)
}

fn question(now: u64, request: &GetTrafficRequest, default_seconds: u64) -> Result<Question, Rejection> {
    let services = &request.services;
    if services.len() > ROWS_MAX || services.iter().any(|name| !(1..=NAME_BYTES_MAX).contains(&name.len())) {
        return Err(Rejection::at("services", format!("at most {ROWS_MAX} names of 1 to {NAME_BYTES_MAX} bytes")));
    }
    let services = services.iter().map(|name| canonical_service(name)).collect();
    Ok(Question { services, ..period::question(now, request, default_seconds)? })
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
    let body = question.encode_to_vec();
    let request = scope::limit(scope, question::Question::Traffic, &body);
    let outcomes = replica.ask_unless_silent(&request, &mut silent).await;
    inner.silent_nodes.lock().await.extend(silent.difference(&skipped).map(|node| (*node, Instant::now())));
    let id = |id: u64| if *scope == Scope::All { format!("{id:016x}") } else { "(withheld)".to_owned() };
    let age = inner.store.now().unix().unsigned_abs().saturating_sub(question.since);
    let read = |answer| {
        // A node that doesn't know such steps answers with none.
        let mut report = Report::decode(answer).ok().filter(|report| report.steps.len() == question.step_count())?;
        let is_past = age > question.step_seconds() * (u64::from(question.steps) + 1);
        if report.began.is_none() && (is_past || report.counted_seconds < age) {
            report
                .warnings
                .push("keeps statistics only in memory, and may lack a part of this period: upgrade it".to_owned());
        }
        let node = id(*report.nodes.first()?);
        report.warnings.iter_mut().for_each(|warning| *warning = format!("node {node} {warning}"));
        Some(report)
    };
    let report = Report::of_all(outcomes.into_iter().filter_map(|(_, outcome)| read(outcome.ok()?)), question);
    let missing = replica.known_members().into_iter().filter(|member| !report.nodes.contains(&member.id));
    let missing = missing.map(|member| id(member.id)).collect();
    Ok((report, missing))
}

fn sum(steps: &[Tally]) -> Figures {
    let mut total = Tally::default();
    steps.iter().for_each(|step| total.add(step));
    figures(&total)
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
