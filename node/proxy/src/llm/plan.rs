//! Decides which targets a request may go to, in which order, and which budgets it passes.

pub(super) mod budgets;
mod duties;
mod order;
pub(super) mod tool_models;

use std::{rc::Rc, sync::Arc};

use octelium_actors::router::{
    Route,
    models::{Cache, Funding, ModelName, ModelRoute, Resolved, Target, TokenLimit, budget::Spender},
};
use octelium_api::core::service::spec::config::llm::{Unsupported, model_route::Api};
use octelium_llm::{
    Endpoint, Prompt, Protocol, Recognized, azure,
    catalog::Feature,
    price::{Price, Purpose},
};
use octelium_plugins::RequestView;
use octelium_policy::{Budget, Expression, Value};
use octelium_translate::{Provider, Refused, Way, way};

pub(super) use self::budgets::Coverage;
use self::budgets::{Charged, Spending};
use super::{
    ModelContext,
    amend::MODEL_BYTES_MAX,
    prepared::Prepared,
    queue::{self, Place},
    stages::Admitted,
    stored::Accounts,
};
use crate::{
    Now,
    budgets::Limits,
    decision::context::RequestContext,
    exchange::Exchange,
    inbound::body,
    plugins,
    respond::{Code, Rejection},
};

/// All that expressions say about a request, so that the attempts need none of them.
#[derive(Clone)]
pub(super) struct Plan {
    pub prompt: Rc<Prompt>,
    pub model: Arc<ModelRoute>,
    /// In the order in which they are tried.
    pub candidates: Vec<Candidate>,
    pub limits: Limits,
    /// Those of the shadows among the resources of kind Budget.
    pub shadow_limits: Limits,
    /// `team:NAME`, or else the Group that pays, or empty.
    pub payer: Rc<str>,
    pub place: Place,
    /// When the request began by the cluster's clock, which decides its periods.
    pub unix_nanos: i64,
    pub caller_id: Option<String>,
    pub unsupported: Unsupported,
    pub adds_cache_marks: bool,
    /// The cache whose condition holds, and whose responses the request shares unless that can't be said.
    pub cache: Option<(Arc<Cache>, Option<String>)>,
    /// Where the references of the body lead.
    pub accounts: Option<Rc<Accounts>>,
    /// Why a target that could have served it is no candidate.
    pub obstacle: Option<Box<Rejection>>,
    pub prepared: Option<Rc<Prepared>>,
}

/// A target that a request may go to.
#[derive(Clone)]
pub(crate) struct Candidate {
    pub target: Arc<Target>,
    /// Its name of the model.
    pub model: Arc<str>,
    /// What it speaks for that model, and what is known of both.
    pub provider: Provider,
    pub price: Option<Arc<Price>>,
    /// Whether it has a lent Secret, but only the team has a price for the model.
    pub lacks_cluster_price: bool,
    /// The maximum for each choice that it is sent, if there is one.
    pub output_max: Option<u64>,
    /// Whether the target or the Service has a maximum of its own.
    pub is_output_limited: bool,
    pub way: Way,
    /// Whether it gets the betas that its provider is passed.
    pub keeps_betas: bool,
    /// Whether it has failed recently, and so comes after the others.
    pub is_cooling: bool,
    pub coverage: Coverage,
}

impl Candidate {
    /// `model` is the target's name for it.
    pub fn new(
        route: &Route,
        target: &Arc<Target>,
        model: Arc<str>,
        recognized: &Recognized,
        prompt: &Prompt,
    ) -> Result<Self, Refused> {
        let (price, mut facts) = target.describe(&model, route.llm.as_deref());
        facts.parameters.reasons_by_default |= target.overrides.adds_reasoning;
        if target.api_version.as_deref().is_some_and(azure::needs_max_tokens) && !facts.parameters.refuses_max_tokens()
        {
            facts.parameters.set(Feature::MaxCompletionTokens, false);
        }
        let media = prompt.media.as_ref();
        let variant = media.and_then(|media| target.price_of_variant(&model, media, route.llm.as_deref()?));
        let mut lacks_cluster_price = target.funding == Funding::Lent
            && price.is_some()
            && route.llm.as_ref().is_some_and(|service| target.cluster_price(&model, &service.prices).is_none());
        // Nothing counts the images or queries of an unknown route.
        let is_countable =
            |price: &Price| recognized.endpoint != Endpoint::Other || price.request > 0 || !price.is_by_unit();
        let price = variant.or(price).filter(|price| price.covers(media) && is_countable(price)).or_else(|| {
            let prices = &route.llm.as_ref()?.prices;
            let estimate = target.estimate(&model, Purpose::of(recognized.endpoint, media), prices)?;
            lacks_cluster_price = target.funding == Funding::Lent && !target.lender_estimates(&model, prices);
            Some(estimate.price)
        });
        let follows_litellm = route.llm.as_ref().is_some_and(|service| service.has_dialect);
        let keeps_messages = follows_litellm && recognized.endpoint == Endpoint::Messages && has_own_messages(target);
        let protocol = if keeps_messages { Protocol::Anthropic } else { target.api_for(&model).protocol };
        let is_vertex = target.is_vertex && protocol != Protocol::OpenAi;
        if let Some(takes) = target.takes_effort.filter(|_| recognized.endpoint == Endpoint::ChatCompletions) {
            facts.parameters.set_takes_effort(takes);
        }
        if follows_litellm && protocol == Protocol::Anthropic && !facts.parameters.is_claude {
            // Other makers' servers of Messages take a budget.
            facts.parameters.set(Feature::AdaptiveThinking, false);
        }
        let provider = Provider {
            protocol,
            is_chat_only: target.is_chat_only,
            prefers_responses: target.chosen_api == Api::Responses,
            is_vertex,
            known: target.known,
            facts,
            follows_litellm,
        };
        let way = way(recognized, provider)?;
        let price = match &prompt.storage {
            Some(storage) => {
                super::files::storage::check(storage, target, &model)?;
                storage.price(&model, price.as_deref()).map(Arc::new)
            }
            None => price,
        };
        if way == Way::Translated && target.config.is_from_caller {
            let message = "this model uses its callers' own accounts, so call it by its provider's own API".to_owned();
            return Err(Refused { param: "model".to_owned(), message });
        }
        // The body decides whether Chat becomes Responses.
        let may_translate = way == Way::Translated || recognized.endpoint == Endpoint::ChatCompletions;
        // To Anthropic, 0 asks for no output. Other servers would take it for no limit.
        let least = if may_translate && provider.may_refuse_small_maximum() {
            Provider::OUTPUT_MIN
        } else {
            u64::from(protocol != recognized.protocol)
        };
        // LiteLLM passes Responses on without a default that has Chat's name.
        let is_passed = follows_litellm && way == Way::Same && recognized.endpoint == Endpoint::Responses;
        let lacks_default = prompt.is_agent || is_passed && target.overrides.is_output_default_of_chat;
        let output_max =
            prompt.output_max.map(|max| max.max(least)).or(target.output_default.filter(|_| !lacks_default));
        let is_output_limited =
            target.output_max.or(route.llm.as_ref().and_then(|service| service.output_max())).is_some();
        if target.overrides.loses_safety(recognized.endpoint) {
            let message = "this model has safety settings that this route can't carry; use /v1/chat/completions".into();
            return Err(Refused { param: "model".into(), message });
        }
        if prompt.is_agent && is_output_limited {
            let message = "the output of this model is limited here, and an agent takes no limit; use `model`".into();
            return Err(Refused { param: "agent".into(), message });
        }
        Ok(Self {
            target: target.clone(),
            model,
            provider,
            price,
            lacks_cluster_price,
            output_max,
            is_output_limited,
            way,
            keeps_betas: false,
            is_cooling: false,
            coverage: Coverage::new(target.funding),
        })
    }

    pub fn label(&self) -> String {
        [&self.target.config.name, "/", &self.model].concat()
    }

    /// Whether both are one model at one server, which speaks several protocols.
    fn is_twin_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other]
            .map(|candidate| candidate.target.config.upstream.as_ref().map(|upstream| &upstream.authority));
        self.model == other.model && self.provider.protocol != other.provider.protocol && own.is_some() && own == others
    }
}

impl Plan {
    pub fn new(cx: ModelContext<'_>, exchange: &Exchange, admitted: &Admitted) -> Result<Self, Rejection> {
        let ModelContext { proxy, route, call, models, recognized, .. } = cx;
        let prompt = admitted.prompt.clone();
        let chosen = super::amend::model(&exchange.request);
        let name = chosen.unwrap_or(&prompt.model);
        let model = models.find(name).ok_or_else(|| super::normalize::unknown_model(exchange, name))?;
        let (request, session) = (&exchange.request, exchange.session().map(AsRef::as_ref));
        let reparsed = models.reads.body_map.then(|| body::reparse_map(request).ok().flatten()).flatten();
        let context = RequestContext::new(request, None).with_body_map(reparsed.as_ref());
        let started = Now::at(request.started).unix_nanos;
        let context = octelium_actors::context_of(route, session, Some(&context), started);
        let mut view =
            RequestView { context: &context, caller: session.map(plugins::caller), budget: Budget::default() };

        let unix_nanos = proxy.views.clock.unix_nanos(started);
        // A plugin overrules `llm.model`.
        let is_final = chosen.is_some() && models.has_own_upstream;
        let (mut candidates, obstacle) = candidates(cx, exchange, (model, name, is_final), &prompt, &mut view)?;
        super::dialect::plan(cx, &context, &mut candidates)?;

        super::own_account::select(call, model, &mut candidates, prompt.is_background)?;
        let uses_own_account = candidates.iter().any(|one| one.target.config.is_from_caller);

        let spender = Spender::of(session, route, &prompt.model);
        let spending = Spending {
            cx,
            spender,
            asked: &prompt.model,
            chosen: chosen.map(|name| &**name),
            entry: model,
            unix_nanos,
        };
        // A plugin may choose another model for each call, and an expression may make its name of a whole body.
        let may_remember = chosen.is_none() && candidates.iter().all(|one| one.model.len() <= MODEL_BYTES_MAX);
        let prepared =
            may_remember.then(|| Prepared::find(cx, exchange.session(), (name, model), unix_nanos)).flatten();
        if let Some(prepared) = &prepared {
            call.prepared.get_or_init(|| prepared.clone());
        }
        let Charged { group, payer, mut limits, shadow_limits } =
            spending.charged(&mut candidates, prepared.as_deref())?;
        for limit in models.limits.iter().filter(|_| recognized.endpoint.is_metered()) {
            select(&mut limits, limit, &mut view)?;
        }
        spending.exempt_other_models(&limits, &context, &mut candidates);

        if candidates.len() > 1 {
            let sticky = model.sticky_to.as_ref().and_then(|expression| text(expression, &mut view).ok());
            candidates.sort_by_key(|candidate| candidate.target.is_standby);
            let primaries = candidates.partition_point(|candidate| !candidate.target.is_standby);
            if primaries > 1 {
                let primaries = &mut candidates[..primaries];
                match sticky.filter(|text| !text.is_empty()) {
                    Some(text) => order::by_key(primaries, text),
                    None => {
                        let user = session.map(|session| &*session.user.reference.uid);
                        let body = models.caches_automatically.then_some(&*admitted.body);
                        order::choose(primaries, model, &prompt, body, user, &proxy.random);
                    }
                }
            }
            // Cooling targets are the last resort.
            let caller = super::caller_key(request);
            candidates.iter_mut().for_each(|one| one.is_cooling = one.target.health.is_cooling(&one.model, caller));
            candidates.sort_by_key(|candidate| (!candidate.target.standby_for.is_empty(), candidate.is_cooling));
        }
        let may_wait = models.queue.caller_max > 0 || candidates.iter().any(|one| one.target.max_concurrent > 0);
        let place = match may_wait {
            true => Place::new(&models.queue, queue::payer(session, route, &prompt.model, &group), &mut view)?,
            false => Place::unranked(&models.queue),
        };
        let user = session.filter(|_| models.has_pseudonyms).map(|session| &session.user.reference.uid);
        let caller_id = user.map(|user| super::pseudonym(&route.uid, user));
        let applies =
            |cache: &&Arc<Cache>| cache.condition.holds_for_every_reading(&context, &mut view.budget).unwrap_or(false);
        let cache = models.caches.iter().filter(|_| !uses_own_account).find(applies).map(|cache| {
            (cache.clone(), cache.scope.as_ref().map_or(Some(String::new()), |key| key.of(&cache.name, &mut view).ok()))
        });
        Ok(Self {
            model: model.clone(),
            candidates,
            limits,
            shadow_limits,
            payer,
            prompt,
            place,
            unix_nanos,
            caller_id,
            unsupported: super::dialect::unsupported(call, models.unsupported),
            adds_cache_marks: models.caches_automatically,
            cache,
            accounts: None,
            obstacle,
            prepared,
        })
    }
}

/// Whether it serves Messages below `/anthropic`, beside its usual API.
pub(super) fn has_own_messages(target: &Target) -> bool {
    target.known.is_some_and(|known| known.name == "deepseek")
        && target.api.protocol == Protocol::OpenAi
        && target.chosen_api == Api::Unset
        && !target.config.is_from_caller
        && matches!(&*target.api.base, "" | "/v1" | "/beta")
}

/// Adds a budget if its condition holds.
pub(super) fn select(
    limits: &mut Limits,
    limit: &Arc<TokenLimit>,
    view: &mut RequestView<'_>,
) -> Result<(), Rejection> {
    // A budget that is skipped by mistake is none.
    if limit.condition.holds_for_some_reading(view.context, &mut view.budget).unwrap_or(true) {
        add(limits, limit, limit.key.of(&limit.budget.plugin, view)?.into());
    }
    Ok(())
}

/// Plugins that share a budget charge it once, by the lowest of their limits.
fn add(limits: &mut Limits, limit: &Arc<TokenLimit>, key: Rc<str>) {
    let is_same = |(other, other_key): &&mut (Arc<TokenLimit>, Rc<str>)| {
        let [own, other] = [&limit.budget, &other.budget]
            .map(|budget| (&budget.shared_as, budget.unit, &budget.period, budget.is_local));
        own.0.is_some() && own == other && key == *other_key
    };
    match limits.iter_mut().find(is_same) {
        Some((other, _)) if limit.budget.limit < other.budget.limit => *other = limit.clone(),
        Some(_) => {}
        None => limits.push((limit.clone(), key)),
    }
}

fn text(expression: &Expression, view: &mut RequestView<'_>) -> Result<Arc<str>, String> {
    match expression.evaluate(view.context, None, &mut view.budget) {
        Ok(Value::String(text)) => Ok(text),
        Ok(other) => Err(format!("makes {}, not a string", other.type_of().name())),
        Err(error) => Err(error.to_string()),
    }
}

fn candidates(
    cx @ ModelContext { route, models, recognized, .. }: ModelContext<'_>,
    exchange: &Exchange,
    (model, asked, is_final): (&ModelRoute, &Arc<str>, bool),
    prompt: &Prompt,
    view: &mut RequestView<'_>,
) -> Result<(Vec<Candidate>, Option<Box<Rejection>>), Rejection> {
    let session = exchange.session().map(AsRef::as_ref);
    let (mut candidates, mut refusal) = (Vec::new(), None);
    let mut obstacle = None;
    for target in &model.targets {
        if !target
            .condition
            .as_ref()
            .is_none_or(|condition| condition.holds_for_every_reading(view.context, &mut view.budget).unwrap_or(false))
        {
            continue;
        }
        let name = match &target.model {
            _ if is_final => asked.clone(),
            ModelName::Asked => asked.clone(),
            ModelName::Fixed(name) => name.clone(),
            ModelName::Matched { .. } => target.model_for(asked).into(),
            ModelName::Eval(expression) => {
                let name = text(expression, view)
                    .map_err(|error| Rejection::new(Code::ConfigInvalid, format!("`llm.model` {error}")))?;
                if name.is_empty() { asked.clone() } else { name }
            }
        };
        // In a path, these would name no model but another route.
        if matches!(&*name, "" | "." | "..") {
            continue;
        }
        let resolved = Resolved { models, entry: model, target, sent: (*name).into() };
        if !route.may_use(&resolved, session, view.context) {
            continue;
        }
        if let Err(rejection) = duties::check(exchange, route, &prompt.model, &resolved) {
            obstacle.get_or_insert_with(|| Box::new(rejection));
            continue;
        }
        if recognized.endpoint == Endpoint::Other
            && let Err(rejection) = cx.passing(exchange).check_route(&resolved)
        {
            obstacle.get_or_insert_with(|| Box::new(rejection));
            continue;
        }
        let keeps_betas = target.config.passed.is_some() && cx.passing(exchange).keeps_betas(models, target);
        match Candidate::new(route, target, name, recognized, prompt) {
            Ok(candidate) if prompt.tool_models.is_empty() || !tool_models::reach(&candidate, recognized) => {
                candidates.push(Candidate { keeps_betas, ..candidate });
            }
            Ok(candidate) => {
                let resolved = Resolved { models, entry: model, target, sent: (*candidate.model).into() };
                match tool_models::check(exchange, route, prompt, &resolved) {
                    Ok(()) => candidates.push(Candidate { keeps_betas, ..candidate }),
                    Err(rejection) => _ = obstacle.get_or_insert_with(|| Box::new(rejection)),
                }
            }
            Err(refused) => _ = refusal.get_or_insert(refused),
        }
    }
    // Nothing is translated for a server that takes the request as it is.
    for index in (0..candidates.len()).rev() {
        let is_better = |other: &Candidate| other.way == Way::Same && other.is_twin_of(&candidates[index]);
        if candidates[index].way != Way::Same && candidates.iter().any(is_better) {
            candidates.remove(index);
        }
    }
    match (obstacle, refusal) {
        (obstacle, _) if !candidates.is_empty() => Ok((candidates, obstacle)),
        (Some(obstacle), _) => Err(*obstacle),
        (None, Some(refused)) => Err(Rejection::new(Code::TranslationUnsupported, refused.message)),
        (None, None) => Err(Rejection::new(Code::ModelUnknown, format!("no target of `{asked}` serves this request"))),
    }
}
