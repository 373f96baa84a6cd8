//! Judges Services by their recent requests, and by the endpoints and targets that nodes leave out. It sends no request of its own.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashSet},
};

use octelium_actors::{
    Views,
    router::{
        Route,
        balancing::{Condition, Fault, Report},
    },
    traffic::Row,
};
use octelium_api::control::{
    GetTrafficRequest, ListServiceHealthRequest, ListServiceHealthResponse, ServiceHealth, service_health::State,
};

use super::report::{Problem, Question, ROWS_MAX, Sum};
use crate::{
    Inner,
    change::rejection::Rejection,
    reports::{models, scope::Scope},
};

pub(crate) const WINDOW_SECONDS: u64 = 300;
/// A Service is degraded from this share of errors on.
const ERRORS_PERCENT: u64 = 5;
/// Fewer errors are no event.
const ERRORS_MIN: u64 = 3;
/// Of each Service, so that one with many targets leaves room for others.
const PROBLEMS_MAX: usize = 4;

/// What this node leaves out, of these Services or of all.
pub(super) fn problems(views: &Views, scope: &Scope, services: &[String]) -> Vec<Problem> {
    let (routes, mut seen) = (views.routes.load_full(), HashSet::new());
    let wanted: HashSet<&String> = services.iter().collect();
    let asked = routes
        .all()
        .filter(|route| {
            scope.has(&route.reference.name) && (wanted.is_empty() || wanted.contains(&route.reference.name))
        })
        .filter(|route| seen.insert(&route.uid));
    let all = asked.flat_map(|route| {
        let of_endpoints = route.balancing().reports().filter_map(|one| serving(&one).or_else(|| fault_of(&one)));
        let sentences: BTreeSet<_> = of_endpoints.chain(targets(views, route)).collect();
        sentences
            .into_iter()
            .take(PROBLEMS_MAX)
            .map(|sentence| Problem { service: route.reference.name.clone(), sentence })
    });
    all.take(ROWS_MAX * PROBLEMS_MAX).collect()
}

/// A sentence, if the endpoint is a standby that serves.
pub(crate) fn serving(report: &Report) -> Option<String> {
    report.is_serving.then(|| format!("The standby {} gets the requests.", report.origin))
}

/// A sentence, if the endpoint is left out.
pub(crate) fn fault_of(Report { origin, condition, .. }: &Report) -> Option<String> {
    Some(match condition {
        Condition::Ready | Condition::Recovering | Condition::HalfOpen => return None,
        Condition::Ejected(Fault::Unreachable) => format!("The endpoint {origin} can't be reached."),
        Condition::Unhealthy(fault) => format!("The endpoint {origin} fails its health check ({fault})."),
        Condition::Ejected(fault) => format!("The endpoint {origin} is ejected ({fault})."),
        Condition::EjectedForOne(fault) => format!("The endpoint {origin} is ejected for one caller ({fault})."),
        Condition::Open(fault) => format!("The circuit of {origin} is open ({fault})."),
        Condition::OpenForOne(fault) => format!("The circuit of {origin} is open for one caller ({fault})."),
    })
}

fn targets(views: &Views, route: &Route) -> impl Iterator<Item = String> {
    let cooling = models::states_of(views, route).filter(|target| target.cooling_nodes > 0);
    cooling.map(|target| format!("The target {}/{} is left out after a failure.", target.config, target.model))
}

fn question(inner: &Inner, services: &[String]) -> Result<Question, Rejection> {
    let request = GetTrafficRequest { services: services.to_vec(), ..GetTrafficRequest::default() };
    let question = super::question(inner.store.now().unix().unsigned_abs(), &request, WINDOW_SECONDS)?;
    Ok(Question { is_about_health: true, ..question })
}

/// The health of the Services that were asked for, or of those that aren't healthy.
///
/// # Errors
/// If it asks for too many, or for one outside the scope.
pub(crate) async fn list(
    inner: &Inner,
    scope: &Scope,
    request: &ListServiceHealthRequest,
) -> Result<ListServiceHealthResponse, Rejection> {
    let question = question(inner, &request.services)?;
    let (report, missing_nodes) = super::ask(inner, scope, &question).await?;
    let of_services = report.sums.iter().filter(|sum| !sum.row.service.is_empty());
    let mut all: BTreeMap<_, _> = of_services.map(|sum| (sum.row.service.clone(), judge(sum))).collect();
    let idle = |service: &String| ServiceHealth { service: service.clone(), ..ServiceHealth::default() };
    for Problem { service, sentence } in report.problems {
        let health = all.entry(service).or_insert_with_key(idle);
        health.set_state(health.state().max(State::Degraded));
        health.problems.extend((health.problems.len() <= PROBLEMS_MAX).then_some(sentence));
    }
    let services = if question.services.is_empty() {
        let mut unhealthy: Vec<_> = all.into_values().filter(|health| health.state() >= State::Degraded).collect();
        unhealthy.sort_by_key(|health| Reverse((health.state, health.errors)));
        unhealthy.truncate(ROWS_MAX);
        unhealthy
    } else {
        question.services.iter().map(|name| all.get(name).cloned().unwrap_or_else(|| idle(name))).collect()
    };
    Ok(ListServiceHealthResponse { services, missing_nodes })
}

/// What the requests of all nodes say of Services, leaving aside errors that one caller may have provoked.
#[derive(Default)]
pub(crate) struct Errors {
    pub unhealthy: Vec<ServiceHealth>,
    /// The Services that are below the threshold, but not by enough to call them recovered.
    pub borderline: Vec<String>,
    /// Whether Services with errors may have found no room.
    pub is_partial: bool,
    pub missing_nodes: Vec<String>,
}

/// See [`Errors`].
pub(crate) async fn errors(inner: &Inner) -> Result<Errors, Rejection> {
    let (report, missing_nodes) = super::ask(inner, &Scope::All, &question(inner, &[])?).await?;
    let is_partial = report.sums.get(ROWS_MAX - 1).is_some_and(|last| last.row.tally.errors >= ERRORS_MIN);
    let mut all = Errors { is_partial, missing_nodes, ..Errors::default() };
    let is_shared = |row: &Row| !row.service.is_empty() && row.failed_caller == u32::from(Row::ANYBODY);
    for health in report.sums.iter().filter(|sum| is_shared(&sum.row)).map(judge) {
        if health.state() >= State::Degraded && health.errors >= ERRORS_MIN {
            all.unhealthy.push(health);
        } else if health.errors >= ERRORS_MIN && health.errors * 200 >= health.requests * ERRORS_PERCENT {
            all.borderline.push(health.service);
        }
    }
    Ok(all)
}

fn judge(Sum { row, last_served, last_error, .. }: &Sum) -> ServiceHealth {
    let (requests, errors) = (row.tally.requests - row.tally.refused, row.tally.errors);
    let state = match requests {
        0 => State::Idle,
        _ if errors * 100 < requests * ERRORS_PERCENT => State::Healthy,
        _ if last_error > last_served => State::Failing,
        _ => State::Degraded,
    };
    let cause = row.causes.iter().filter(|cause| cause.is_error).max_by_key(|cause| cause.requests);
    let problem = (state >= State::Degraded).then(|| {
        let cause = cause.map(|cause| format!(", mostly with {}", cause.code)).unwrap_or_default();
        format!("{errors} of {requests} requests failed in the last five minutes{cause}.")
    });
    ServiceHealth {
        service: row.service.clone(),
        state: state.into(),
        problems: problem.into_iter().collect(),
        requests,
        errors,
    }
}
