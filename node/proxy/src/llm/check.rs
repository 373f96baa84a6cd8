//! `octeliumctl check models`: sends each target a few tiny requests through the [attempts](super::attempts) that callers' requests
//! take. Policies, plugins and budgets don't apply, but the usage is recorded.

mod probe;

use std::{collections::HashSet, rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use http::{HeaderValue, header};
use octelium_actors::router::{
    Route,
    models::{ModelName, ModelRoute, Target},
};
use octelium_api::control::{CheckModelsRequest, CheckModelsResponse, TargetCheck, target_check};
use octelium_http::Headers;
use octelium_llm::{Cause, Prompt, Protocol, Recognized, model::Mode};
use tokio::time::timeout_at;

use self::probe::{Probe, Problem};
use super::{
    Call,
    attempts::{Attempts, relay::Relay},
    failed::Failed,
    list,
    meter::State,
    plan::{Candidate, Plan},
    time_limit::TimeLimit,
};
use crate::{
    Proxy, RouteContext,
    decision::closed::MarksKnown,
    exchange::{self, Caller, Exchange},
    protocol,
};

/// So many targets are checked at once, in one call.
const TARGETS_MAX: usize = 16;
const NAMES_MAX: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(45);
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Why nothing is checked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The Service can't serve requests to models, for this reason.
    #[error("{0}")]
    NotServed(String),
    /// A name leads to no target.
    #[error("it has no model `{0}`")]
    UnknownModel(String),
    /// The request has too many names.
    #[error("name at most {NAMES_MAX} models")]
    TooMany,
}

struct Checker<'a> {
    cx: RouteContext<'a>,
    cause: &'a exchange::Request,
    caller: Option<Caller>,
}

/// Checks the next targets of a Service, which `request` names by its uid. `cause` is the call of `caller` that asks.
///
/// # Errors
/// If the Service lacks the models.
pub(crate) async fn run(
    proxy: &Rc<Proxy>,
    (cause, caller): (&exchange::Request, Option<Caller>),
    request: &CheckModelsRequest,
) -> Result<CheckModelsResponse, Error> {
    // Its calls are recorded as usage.
    proxy.views.clock.known_soon().await.map_err(|doubt| Error::NotServed(doubt.to_string()))?;
    let routes = proxy.routes();
    let route = routes.hosts.values().find(|route| *route.uid == *request.service && route.llm.is_some());
    let route = route.ok_or_else(|| Error::NotServed("it serves no models".to_owned()))?;
    route.check_served().map_err(|rejection| Error::NotServed(rejection.cause.to_string()))?;
    let (models, mut seen) = (selected(route, &request.models)?, HashSet::new());
    let targets =
        models.iter().flat_map(|(name, model)| model.targets.iter().map(move |target| (*name, *model, target)));
    let mut targets = targets
        .filter(|(name, _, target)| seen.insert((&target.config.name, target.model_for(name), &target.overrides)))
        .skip(request.skip as usize);
    let checker = Checker { cx: RouteContext { proxy, route, routes: &routes }, cause, caller };
    let checks = targets.by_ref().take(TARGETS_MAX).map(|(name, model, target)| checker.check(name, model, target));
    Ok(CheckModelsResponse { targets: join_all(checks).await, has_more: targets.next().is_some() })
}

fn selected<'a>(route: &'a Route, names: &'a [String]) -> Result<Vec<(&'a str, &'a Arc<ModelRoute>)>, Error> {
    if names.len() > NAMES_MAX {
        return Err(Error::TooMany);
    }
    if names.is_empty() {
        return Ok(route.models().flat_map(|models| &models.routes).map(|model| (&*model.name, model)).collect());
    }
    let found = |name: &'a String| route.models().filter_map(|models| Some((name.as_str(), models.find(name)?)));
    match names.iter().find(|name| found(name).next().is_none()) {
        Some(name) => Err(Error::UnknownModel(name.chars().take(256).collect())),
        None => Ok(names.iter().flat_map(found).collect()),
    }
}

impl Checker<'_> {
    async fn check(&self, name: &str, model: &Arc<ModelRoute>, target: &Arc<Target>) -> TargetCheck {
        let is_open = name.ends_with('*') && !target.has_one_model;
        let example = if is_open { Box::pin(self.example(model, target)).await } else { None };
        // Even a name that doesn't exist shows whether the URL and the key are right.
        let asked = example.unwrap_or_else(|| name.replace('*', "test"));
        let mut check = TargetCheck {
            name: name.to_owned(),
            config: target.config.name.to_string(),
            model: target.model_for(&asked).into_owned(),
            ..TargetCheck::default()
        };
        check.warnings.extend(self.retirement_warning(target, &check.model));
        if target.config.is_from_caller {
            check.warnings.push("not checked, since it needs a caller's own credential".to_owned());
            return check;
        }
        if matches!(target.model, ModelName::Eval(_)) {
            check.warnings.push("the expression in `llm.model` isn't evaluated".to_owned());
        }
        let probes: &[Probe] = match self.mode(target, &check.model) {
            Mode::Unknown | Mode::Chat => &[Probe::Chat, Probe::Stream, Probe::ToolCall],
            Mode::Embedding => &[Probe::Embedding],
            Mode::Other => &[],
        };
        check.warnings.extend(probes.is_empty().then(|| "only models for chat and embeddings are checked".to_owned()));
        for probe in probes {
            let result = Box::pin(self.send(*probe, &asked, model, target, &mut check)).await;
            let is_unusable = result.is_err() && check.probes.is_empty();
            if let Some(problem) =
                result.as_ref().err().filter(|problem| is_unusable && is_open && problem.is_not_found)
            {
                let advice = "This model was a guess; name one of yours with --model";
                check.warnings.push(format!("not checked ({}). {advice}", problem.what));
                return check;
            }
            check.probes.push(outcome(*probe, result));
            if is_unusable {
                return check;
            }
        }
        if !probes.is_empty() && check.micro_dollars.is_none() {
            let warning = "it has no price, so a budget in dollars refuses it; set the target's `price` or `baseModel`, or `estimatePrices`";
            check.warnings.push(warning.to_owned());
        }
        check
    }

    fn retirement_warning(&self, target: &Target, model: &str) -> Option<String> {
        let tables = self.cx.route.llm.as_ref()?.prices.tables().ok()?;
        target.retirement(model, tables)?.warning(crate::Now::at(self.cause.started).unix)
    }

    fn mode(&self, target: &Target, model: &str) -> Mode {
        match target.describe(model, self.cx.route.llm.as_deref()).1.mode {
            Mode::Unknown if model.contains("embed") => Mode::Embedding,
            mode => mode,
        }
    }

    /// A name that a wildcard matches: if possible, that of the cheapest model for chat that the provider lists.
    async fn example(&self, model: &ModelRoute, target: &Target) -> Option<String> {
        let cause = Box::new(exchange::Request { marks_known: MarksKnown::Needless, ..self.cause.copy() });
        let list = list::provider_list(self.cx, (&cause, self.caller.as_ref()), target).await;
        let mut listed: Vec<_> = list.models.iter().map(|(name, _)| name).collect();
        listed.sort_by_cached_key(|name| matches!(self.mode(target, name), Mode::Embedding | Mode::Other));
        let known = target.current_models(self.cx.route.llm.as_deref());
        let known = known.iter().filter(|name| listed.is_empty() || listed.contains(name));
        known.chain(listed.iter().copied()).find_map(|name| target.asked_for(model, name))
    }

    /// Adds the request's cost and warnings to `check`.
    async fn send(
        &self,
        probe: Probe,
        asked: &str,
        model: &Arc<ModelRoute>,
        target: &Arc<Target>,
        check: &mut TargetCheck,
    ) -> Result<(), Problem> {
        let recognized = Recognized::of("POST", probe.path(), Protocol::OpenAi).expect("probes have routes");
        let body = Bytes::from(probe.request(asked).to_string());
        let prompt = Rc::new(Prompt::read(&recognized, &body).map_err(Problem::unsent)?);
        let mut candidate = Candidate::new(self.cx.route, target, check.model.as_str().into(), &recognized, &prompt)
            .map_err(Problem::unsent)?;
        candidate.output_max = probe.output_max();
        let call = Rc::new(Call::new(Protocol::OpenAi, Some(recognized)));
        call.prompt.get_or_init(|| prompt.clone());
        let (exchange, limit) = (self.exchange(probe, &call), TimeLimit::new(call.started, Some(TIMEOUT)));
        let plan = Plan {
            obstacle: None,
            prompt,
            model: model.clone(),
            candidates: vec![candidate],
            limits: Vec::new(),
            shadow_limits: Vec::new(),
            payer: Rc::default(),
            place: super::queue::Place::unranked(
                self.cx.route.models().next().map_or(&Default::default(), |it| &it.queue),
            ),
            unix_nanos: self.cx.proxy.views.clock.unix_nanos(crate::Now::at(exchange.request.started).unix_nanos),
            caller_id: None,
            unsupported: Default::default(),
            adds_cache_marks: false,
            cache: None,
            accounts: None,
            prepared: None,
        };
        let attempts = Attempts::new(self.cx, call.clone(), &exchange, plan, body, target.config.reads());
        let response = match Box::pin(attempts.run(limit.deadline, None)).await {
            Ok(answer) => {
                let body = Relay::pass(call.clone(), answer, limit, None).body.collect(RESPONSE_BYTES_MAX);
                Ok(timeout_at(limit.deadline, body).await.ok().and_then(Result::ok).unwrap_or_default())
            }
            Err(failed) => Err(failed),
        };
        let mut broken = None;
        super::finish(&call, &mut broken);
        let meter = call.meter.borrow();
        check.micro_dollars = check.micro_dollars.into_iter().chain(meter.cost).reduce(u64::saturating_add);
        let response = response.map_err(|failed| Problem::of(probe, &failed, &call.report.borrow().message))?;
        if let Some(rejection) = broken {
            let message = meter.reading().failure.as_ref().map_or("", |failure| &failure.message);
            let cause = meter.reading().failure.as_ref().map_or(Cause::ServerError, |failure| failure.cause);
            return Err(Problem::of(probe, &Failed::new(cause, rejection), message));
        }
        if meter.state == Some(State::Estimated) && meter.reading().is_usage_final {
            let warning =
                "the catalog lacks a part of its price, so its cost is an estimate; see `octeliumctl get prices`";
            check.warnings.extend(check.warnings.iter().all(|it| it != warning).then(|| warning.to_owned()));
        } else if meter.state != Some(State::Complete) {
            check.warnings.push(format!("the {} reports no usage, so its cost is an estimate", probe.name()));
        }
        probe.judge(&response)
    }

    fn exchange(&self, probe: Probe, call: &Rc<Call>) -> Exchange {
        let mut headers = Headers::new();
        headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        let request = exchange::Request {
            host: self.cx.route.fqdn.to_string(),
            target: probe.path().to_owned().into(),
            headers,
            protocol: protocol::Protocol::Llm(call.clone()),
            route: Some(self.cx.route.clone()),
            marks_known: MarksKnown::Needless,
            ..self.cause.copy()
        };
        Exchange::child(request, self.caller.clone())
    }
}

fn outcome(probe: Probe, result: Result<(), Problem>) -> target_check::Probe {
    let Problem { what, remedy, .. } = result.err().unwrap_or_default();
    target_check::Probe { name: probe.name().to_owned(), problem: what, remedy: remedy.to_owned() }
}
