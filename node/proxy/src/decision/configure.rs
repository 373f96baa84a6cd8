//! Chooses the configuration: the first rule of dynamicConfig that holds, else the default one.

use std::{cell::RefCell, ptr, sync::Arc};

use octelium_actors::router::{Choice, EffectiveConfig, Route, compile};
use octelium_api::Object;
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_policy::{BoundedMap, Budget, Context, EvalError, OpenApiField};

use super::candidates;
use crate::{
    exchange::Exchange,
    respond::{Code, Rejection},
};

/// Generated configurations that one worker keeps.
const GENERATED_MAX: usize = 1024;
/// The largest value that is kept. Configurations of larger ones are compiled each time.
const KEPT_BYTES_MAX: usize = 8 << 10;

/// The configurations that expressions made, of one worker: the same value is checked and compiled once.
#[derive(Default)]
pub struct GeneratedConfigs(RefCell<BoundedMap<CacheKey, Arc<EffectiveConfig>, GENERATED_MAX>>);

/// The versions of a Service and of its Namespace, and what its expression made, as JSON.
type CacheKey = (String, String);

/// The configuration, if nothing has to be evaluated: nobody is asked for anything, no rule chooses it, and it has no expressions.
#[inline]
pub(crate) fn settled<'r>(exchange: &Exchange, route: &'r Route) -> Option<&'r Arc<EffectiveConfig>> {
    if route.asks_rules(exchange.session().map(AsRef::as_ref)) {
        return None;
    }
    let config = exchange.request.known_config(route)?;
    (config.plugins.is_empty() && !config.has_evals() && config.sticky_to().is_none()).then_some(config)
}

/// The refusal of a request without a configuration.
#[cold]
pub(crate) fn missing(route: &Route) -> Rejection {
    unselected(route, None).unwrap_or_else(|| Rejection::new(Code::UpstreamMissing, "no configuration applies"))
}

/// The refusal of a request that has no upstream only because no rule selects it. `config` is the one that it got.
///
/// Clients of models and MCP take a 404 for an unknown model or an ended session, so they never get it.
#[cold]
pub(crate) fn unselected(route: &Route, config: Option<&EffectiveConfig>) -> Option<Rejection> {
    let is_default =
        |config: Option<&EffectiveConfig>| config.map(ptr::from_ref) == route.config.as_ref().map(Arc::as_ptr);
    let has_upstream = config.is_some_and(|config| config.upstream.is_some() || config.awaits_container);
    if has_upstream || !is_default(config) || route.rules.is_empty() || route.llm.is_some() || route.mcp.is_some() {
        return None;
    }

    // If a rule leads to the default, that was meant to serve.
    let is_meant =
        route.rules.iter().any(|rule| matches!(&rule.choice, Choice::Named(named) if is_default(named.as_deref())));
    let cause = "no rule of dynamicConfig selects it, and the Service has no default upstream";
    (!is_meant).then(|| Rejection::new(Code::RouteUnknown, cause))
}

/// The configuration that applies; `None`: there is no default one.
///
/// A condition that fails counts as false. If the chosen expression fails, the request is refused: the next rule or the
/// default could lead to an upstream that the request was never meant for. The same holds for conditions that cost too
/// much: a caller could choose the default by what it sends.
///
/// # Errors
/// If the chosen expression makes no valid configuration, or finding out which applies costs too much.
pub fn choose(
    route: &Route,
    context: &Context<'_>,
    generated: &GeneratedConfigs,
) -> Result<Option<Arc<EffectiveConfig>>, Rejection> {
    if route.rules.is_empty() {
        return Ok(route.config.clone());
    }
    let mut budget = Budget::default();
    let path = context.request.map_or("", |request| request.path());
    for candidate in route.rule_index.candidates(path) {
        let Some(rule) = route.rules.get(candidate.number) else { continue };
        // The index decides conditions on the path alone. For a gRPC request they are evaluated, as rules see no path
        // there.
        let holds = if candidate.holds && context.request.is_some_and(|request| request.grpc().is_none()) {
            Ok(true)
        } else {
            rule.condition.evaluate(context, None, &mut budget)
        };
        if rule.condition.reads().operation {
            check_candidates(context, |other| {
                (rule.condition.evaluate(other, None, &mut budget) == Ok(true)) == (holds == Ok(true))
            })?;
        }
        match holds {
            Ok(true) => {}
            Ok(false) => continue,
            Err(error @ EvalError::Budget) => {
                return Err(Rejection::new(Code::ConfigInvalid, format!("a condition of dynamicConfig: {error}")));
            }
            Err(error) => {
                tracing::debug!(service = route.reference.name, %error, "a condition of dynamicConfig failed");
                continue;
            }
        }
        return match &rule.choice {
            Choice::Named(config) => Ok(config.clone()),
            Choice::Generated(expression) => {
                let invalid = |cause: String| Rejection::new(Code::ConfigInvalid, cause);
                let value =
                    expression.evaluate(context, None, &mut budget).map_err(|error| invalid(error.to_string()))?;
                if expression.reads().operation {
                    check_candidates(context, |other| {
                        expression.evaluate(other, None, &mut budget).is_ok_and(|it| it.to_json() == value.to_json())
                    })?;
                }
                generated.get(route, &value.to_json()).map(Some).map_err(invalid)
            }
        };
    }
    Ok(route.config.clone())
}

/// A request gets one configuration, so each other operation that it may be must lead to the same.
fn check_candidates(context: &Context<'_>, mut agrees: impl FnMut(&Context<'_>) -> bool) -> Result<(), Rejection> {
    let Some(request) = context.request else { return Ok(()) };
    for other in (0..).map_while(|number| request.other_reading(number)) {
        let is_another = [OpenApiField::Operation, OpenApiField::Parameters]
            .into_iter()
            .any(|field| other.openapi(field) != request.openapi(field));
        if is_another && !agrees(&Context { request: Some(other), ..*context }) {
            return Err(candidates::ambiguous());
        }
    }
    Ok(())
}

impl GeneratedConfigs {
    fn get(&self, route: &Route, value: &serde_json::Value) -> Result<Arc<EffectiveConfig>, String> {
        let key = ([&*route.reference.resource_version, &route.namespace.resource_version].concat(), value.to_string());
        if let Some(config) = self.0.borrow().get(&key) {
            return Ok(config.clone());
        }
        let Object::Service(service) = &route.service.stored().object else { return Err("not a Service".into()) };
        let namespace = route.namespace_subject.as_ref().map(|namespace| &namespace.stored().object);
        let config = Arc::new(compile::generated(service, namespace, route.confinement.as_deref(), value)?);
        if key.1.len() <= KEPT_BYTES_MAX {
            self.0.borrow_mut().insert(key, config.clone());
        }
        Ok(config)
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new("generated_configs", WhenFull::Evict, self.0.borrow().count(), GENERATED_MAX)
    }
}
