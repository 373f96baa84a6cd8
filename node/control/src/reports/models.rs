//! Shows how the targets of models are doing on all nodes.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use octelium_actors::{
    Views,
    router::{
        Route,
        models::{ModelRoute, Target},
    },
};
use octelium_api::{
    Kind,
    control::{ListTargetsRequest, ListTargetsResponse, TargetState},
};
use prost::Message;

use super::scope::{self, Scope};
use crate::{Inner, change::rejection::Rejection};

/// The most rows of a list, so that it fits into a message between nodes.
const ROWS_MAX: usize = 5_000;
/// Begins a question for targets; the uid of a Service follows, or nothing for all. It is as long as the id of a rate limit's counter, so that
/// the two kinds of question can't be confused.
const QUESTION: &[u8; 16] = b"targets of model";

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

/// The targets of a Service, as this node sees them.
pub(crate) fn states_of(route: &Route) -> impl Iterator<Item = TargetState> {
    targets_of(route).map(|(model, target)| {
        let (health, cooling) = (&target.health, target.health.cooling());
        TargetState {
            service: route.reference.name.clone(),
            name: model.name.to_string(),
            config: target.config.name.to_string(),
            model: target.model_for(&model.name).into_owned(),
            attempts: health.attempts.load(Relaxed),
            failures: health.failures.load(Relaxed),
            first_content_microseconds: health.first_content().as_micros() as u64,
            cooling_nodes: cooling.is_some().into(),
            cooling_milliseconds: cooling.unwrap_or_default().as_millis() as u64,
            last_failure: health.last_failure.load().as_deref().map_or("", |cause| cause.name()).to_owned(),
        }
    })
}

/// Answers another node's question for targets; `None` if it is another question.
pub(crate) fn answer(views: &Views, scope: &Scope, question: &[u8]) -> Option<Vec<u8>> {
    let uid = question.strip_prefix(QUESTION)?;
    let routes = views.routes.load_full();
    let asked =
        routes.hosts.values().filter(|route| route.llm.is_some() && (uid.is_empty() || route.uid.as_bytes() == uid));
    let asked = asked.filter(|route| scope.has(&route.reference.name));
    let by_name: BTreeMap<_, _> = asked.map(|route| (&route.reference.name, route)).collect();
    let targets = by_name.values().flat_map(|route| states_of(route)).take(ROWS_MAX).collect();
    Some(ListTargetsResponse { targets, nodes: 1, silent_nodes: 0 }.encode_to_vec())
}

/// The targets of a Service, or of all, summed over the nodes that answer.
///
/// # Errors
/// If there is no such Service, or it serves no models.
pub(crate) async fn targets(
    inner: &Inner,
    scope: &Scope,
    request: &ListTargetsRequest,
) -> Result<ListTargetsResponse, Rejection> {
    let route = (!request.service.is_empty()).then(|| find(inner, scope, &request.service)).transpose()?;
    let (uid, mut silent) = (route.as_ref().map_or("", |route| &route.uid), BTreeSet::new());
    let question = scope::limit(scope, [QUESTION, uid.as_bytes()].concat());
    let answers = inner.store.replica.inspect(&question, &mut silent).await;
    let mut all = ListTargetsResponse { silent_nodes: silent.len() as u64, ..ListTargetsResponse::default() };
    // Older nodes name no Service.
    let is_same = |one: &TargetState, other: &TargetState| {
        (route.is_some() || one.service == other.service)
            && (&one.name, &one.config, &one.model) == (&other.name, &other.config, &other.model)
    };
    for node in answers.into_iter().filter_map(|answer| ListTargetsResponse::decode(answer).ok()) {
        all.nodes += node.nodes;
        for (index, target) in node.targets.into_iter().enumerate() {
            // A node that lags behind a change has other targets.
            match all.targets.get_mut(index) {
                Some(sum) if is_same(sum, &target) => add(sum, target),
                _ => all.targets.push(target),
            }
        }
    }
    Ok(all)
}

fn add(sum: &mut TargetState, node: TargetState) {
    let weighted = |of: &TargetState| u128::from(of.first_content_microseconds) * u128::from(of.attempts);
    let attempts = sum.attempts + node.attempts;
    sum.first_content_microseconds = ((weighted(sum) + weighted(&node)) / u128::from(attempts.max(1))) as u64;
    sum.attempts = attempts;
    sum.failures += node.failures;
    sum.cooling_nodes += node.cooling_nodes;
    sum.cooling_milliseconds = sum.cooling_milliseconds.max(node.cooling_milliseconds);
    if !node.last_failure.is_empty() {
        sum.last_failure = node.last_failure;
    }
}
