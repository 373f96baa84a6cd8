//! Shows how endpoints and the targets of models are doing on all nodes.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use octelium_actors::{
    Views,
    router::{
        Route,
        balancing::{Condition, Report},
        models::{ModelRoute, Target},
    },
    slots,
};
use octelium_api::{
    Kind,
    control::{EndpointState, ListTargetsRequest, ListTargetsResponse, TargetState},
};
use octelium_consensus::question::Question;
use octelium_llm::model::Tables;
use prost::Message;

use super::scope::{self, Scope};
use crate::{Inner, change::rejection::Rejection};

/// The most rows of a list, so that it fits into a message between nodes.
const ROWS_MAX: usize = 5_000;

fn route_of(views: &Views, uid: &[u8]) -> Option<Arc<Route>> {
    views.routes.load().hosts.values().find(|route| route.uid.as_bytes() == uid && route.llm.is_some()).cloned()
}

pub(crate) fn find(inner: &Inner, scope: &Scope, name: &str) -> Result<Arc<Route>, Rejection> {
    let state = inner.store.state();
    let service = scope::find(&state, scope, Kind::Service, name, "service")?;
    let route = route_of(&inner.store.views, service.uid().as_bytes());
    route.ok_or_else(|| Rejection::at("service", format!("`{}` serves no models", service.name())))
}

/// Each target once, although several rules may choose its configuration.
pub(crate) fn targets_of(route: &Route) -> impl Iterator<Item = (&ModelRoute, &Target)> {
    let mut seen = HashSet::new();
    let models =
        route.models().filter(move |models| seen.insert(Arc::as_ptr(models))).flat_map(|models| &models.routes);
    models.flat_map(|model| model.targets.iter().map(move |target| (&**model, &**target))).take(ROWS_MAX)
}

/// The day on which a target's provider retires a model, or nothing.
pub(super) fn retirement_day(target: &Target, model: &str, tables: Tables<'_>) -> String {
    target.retirement(model, tables).map(|retirement| retirement.day.to_string()).unwrap_or_default()
}

/// The targets of a Service, as this node sees them.
pub(crate) fn states_of(views: &Views, route: &Route) -> impl Iterator<Item = TargetState> {
    let tables = route.llm.as_ref().and_then(|service| service.prices.tables().ok());
    targets_of(route).map(move |(model, target)| {
        let (health, cooling) = (&target.health, target.health.cooling());
        let (running, waiting) = views.slots.count(slots::pool(&route.uid, &target.config.name));
        let sent = target.model_for(&model.name);
        TargetState {
            service: route.reference.name.clone(),
            name: model.name.to_string(),
            config: target.config.name.to_string(),
            retirement: tables.map(|tables| retirement_day(target, &sent, tables)).unwrap_or_default(),
            model: sent.into_owned(),
            attempts: health.attempts.load(Relaxed),
            failures: health.failures.load(Relaxed),
            first_content_microseconds: health.measured_first_content().as_micros() as u64,
            cooling_nodes: cooling.is_some().into(),
            cooling_milliseconds: cooling.unwrap_or_default().as_millis() as u64,
            last_failure: health.last_failure.load().as_deref().map_or("", |cause| cause.name()).to_owned(),
            max_concurrent: target.max_concurrent.into(),
            running,
            waiting,
        }
    })
}

fn endpoint_state(Report { config, origin, condition, is_standby, is_serving }: Report) -> EndpointState {
    EndpointState {
        config: config.to_string(),
        origin,
        unhealthy_nodes: matches!(condition, Condition::Unhealthy(_)).into(),
        ejected_nodes: matches!(condition, Condition::Ejected(_) | Condition::EjectedForOne(_)).into(),
        recovering_nodes: (condition == Condition::Recovering).into(),
        open_nodes: matches!(condition, Condition::Open(_) | Condition::OpenForOne(_)).into(),
        half_open_nodes: (condition == Condition::HalfOpen).into(),
        is_standby,
        serving_nodes: is_serving.into(),
        cause: match condition {
            Condition::EjectedForOne(fault) | Condition::OpenForOne(fault) => format!("{fault}, for one caller"),
            _ => condition.fault().map(|fault| fault.to_string()).unwrap_or_default(),
        },
    }
}

/// This node's targets of one Service, or of all if `uid` is empty.
pub(crate) fn answer(views: &Views, scope: &Scope, uid: &[u8]) -> Vec<u8> {
    let routes = views.routes.load_full();
    let asked =
        routes.hosts.values().filter(|route| uid.is_empty() && route.llm.is_some() || route.uid.as_bytes() == uid);
    let asked = asked.filter(|route| scope.has(&route.reference.name));
    let by_name: BTreeMap<_, _> = asked.map(|route| (&route.reference.name, route)).collect();
    let targets = by_name.values().flat_map(|route| states_of(views, route)).take(ROWS_MAX).collect();
    let reports = by_name.values().filter(|_| !uid.is_empty()).flat_map(|route| route.balancing().reports());
    let endpoints = reports.take(ROWS_MAX).map(endpoint_state).collect();
    ListTargetsResponse { targets, endpoints, nodes: 1, silent_nodes: 0 }.encode_to_vec()
}

/// The targets and endpoints of a Service, or the targets of all, summed over the nodes that answer.
///
/// # Errors
/// If there is no such Service.
pub(crate) async fn targets(
    inner: &Inner,
    scope: &Scope,
    request: &ListTargetsRequest,
) -> Result<ListTargetsResponse, Rejection> {
    let uid = match &*request.service {
        "" => String::new(),
        name => scope::find(&inner.store.state(), scope, Kind::Service, name, "service")?.uid().to_owned(),
    };
    let outcomes = inner.store.replica.ask_all(&scope::limit(scope, Question::Targets, uid.as_bytes())).await;
    let mut all = ListTargetsResponse::default();
    let mut endpoints = BTreeMap::new();
    // Older nodes name no Service.
    let is_same = |one: &TargetState, other: &TargetState| {
        (!uid.is_empty() || one.service == other.service)
            && (&one.name, &one.config, &one.model) == (&other.name, &other.config, &other.model)
    };
    for (_, outcome) in outcomes {
        let Ok(Ok(node)) = outcome.map(ListTargetsResponse::decode) else {
            all.silent_nodes += 1;
            continue;
        };
        all.nodes += node.nodes;
        for (index, target) in node.targets.into_iter().enumerate() {
            // A node that lags behind a change has other targets.
            match all.targets.get_mut(index) {
                Some(sum) if is_same(sum, &target) => add(sum, target),
                _ => all.targets.push(target),
            }
        }
        // An endpoint may be listed twice.
        let own: BTreeMap<_, _> =
            node.endpoints.into_iter().map(|one| ((one.config.clone(), one.origin.clone()), one)).collect();
        for (key, endpoint) in own {
            endpoints.entry(key).and_modify(|sum| add_endpoint(sum, &endpoint)).or_insert(endpoint);
        }
    }
    all.endpoints = endpoints.into_values().take(ROWS_MAX).collect();
    Ok(all)
}

fn add_endpoint(sum: &mut EndpointState, node: &EndpointState) {
    sum.unhealthy_nodes += node.unhealthy_nodes;
    sum.ejected_nodes += node.ejected_nodes;
    sum.recovering_nodes += node.recovering_nodes;
    sum.open_nodes += node.open_nodes;
    sum.half_open_nodes += node.half_open_nodes;
    sum.serving_nodes += node.serving_nodes;
    if sum.cause.is_empty() {
        sum.cause.clone_from(&node.cause);
    }
}

fn add(sum: &mut TargetState, node: TargetState) {
    // A node that has had no content has no time to add.
    let weight = |of: &TargetState| if of.first_content_microseconds == 0 { 0 } else { u128::from(of.attempts) };
    let weighted = |of: &TargetState| u128::from(of.first_content_microseconds) * weight(of);
    sum.first_content_microseconds = ((weighted(sum) + weighted(&node)) / (weight(sum) + weight(&node)).max(1)) as u64;
    sum.attempts += node.attempts;
    sum.failures += node.failures;
    sum.running += node.running;
    sum.waiting += node.waiting;
    sum.cooling_nodes += node.cooling_nodes;
    sum.cooling_milliseconds = sum.cooling_milliseconds.max(node.cooling_milliseconds);
    if sum.retirement.is_empty() {
        sum.retirement = node.retirement;
    }
    if !node.last_failure.is_empty() {
        sum.last_failure = node.last_failure;
    }
}
