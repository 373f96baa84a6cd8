//! Adds up what the lines of a batch need of each budget.

use std::{
    collections::{HashMap, HashSet},
    rc::Rc,
    sync::Arc,
};

use octelium_actors::{
    router::models::{OUTPUT_DEFAULT, TokenLimit},
    sessions::SessionEntry,
    stored::Part,
    usage::Sums,
};
use octelium_api::usage::TEAM_PAYER;
use octelium_consensus::state::usage::{BATCH_ROWS_MAX, OTHER};
use octelium_llm::{Endpoint, Recognized};

use super::results::hash;
use crate::{
    exchange::Exchange,
    llm::{
        ModelContext,
        budgets::{is_hidden, need::Need},
        plan::{Candidate, Plan},
        shadow,
    },
    respond::{Code, Rejection},
};

/// The most parts of a batch, and the most accounts that it counts in.
const PARTS_MAX: usize = BATCH_ROWS_MAX;
/// From so many on, new ones have no end user and no shadow budget, which mustn't get a batch refused.
const DETAILED_MAX: usize = PARTS_MAX / 4;

/// What a batch needs of one account.
pub(super) struct Demand {
    pub limit: Arc<TokenLimit>,
    pub key: Rc<str>,
    pub amount: u64,
    /// See [`TokenLimit::is_hidden`].
    pub is_hidden: bool,
    /// Whose batch it is.
    pub session: Option<Arc<SessionEntry>>,
    /// The places of the parts that count in it.
    pub parts: Vec<u32>,
}

#[derive(PartialEq, Eq, Hash)]
struct PartKey {
    model: Arc<str>,
    target_model: Arc<str>,
    end_user: String,
    demands: Vec<usize>,
}

/// The lines of a batch so far.
pub(in crate::llm) struct Estimate {
    pub(super) number: u64,
    /// The plan, the route and the path of the first.
    pub(super) first: Option<(Plan, Recognized, String)>,
    pub(super) demands: Vec<Demand>,
    pub(super) parts: Vec<Part>,
    places: HashMap<PartKey, usize>,
    /// Those of all parts. A result is priced by its `custom_id`, so no two lines may share one.
    hashes: HashSet<u64>,
}

impl Default for Estimate {
    fn default() -> Self {
        let number = getrandom::u64().expect("the system has random numbers");
        Self {
            number,
            first: None,
            demands: Vec::new(),
            parts: Vec::new(),
            places: HashMap::new(),
            hashes: HashSet::new(),
        }
    }
}

impl Estimate {
    /// Adds a line that goes to the first candidate of a plan that the budgets have prepared.
    pub fn add(
        &mut self,
        cx: ModelContext<'_>,
        line: &Exchange,
        plan: &Plan,
        custom_id: &str,
    ) -> Result<(), Rejection> {
        let ModelContext { route, call, models, recognized, .. } = cx;
        let hash = hash(self.number, custom_id);
        if custom_id.is_empty() || !self.hashes.insert(hash) {
            return Err(Rejection::new(Code::PromptInvalid, "`custom_id` must be a unique string that isn't empty"));
        }
        let (first, ..) =
            self.first.get_or_insert_with(|| (plan.clone(), recognized.clone(), line.request.path().to_owned()));
        if first.payer.strip_prefix(TEAM_PAYER) != plan.payer.strip_prefix(TEAM_PAYER) {
            let (one, other) = (&first.prompt.model, &plan.prompt.model);
            let cause =
                format!("a batch has one payer, but a team pays for only one of `{one}` and `{other}`; split it");
            return Err(Rejection::new(Code::PromptInvalid, cause));
        }
        let (endpoint, mut candidate) = (recognized.endpoint, plan.candidates[0].clone());
        if !plan.prompt.is_background {
            candidate.price = candidate.price.take().map(|price| Arc::new(price.in_batch(candidate.provider.known)));
        }
        // One of the betas is a larger context window.
        if candidate.provider.facts.parameters.is_claude && line.request.headers.contains_key("anthropic-beta") {
            candidate.provider.facts = candidate.provider.facts.with_long_context();
        }
        let mut shadows = plan.shadow_limits.clone();
        if !models.shadow_limits.is_empty() && endpoint.is_metered() {
            shadow::add_plugins(line, route, &models.shadow_limits, &mut shadows, |_, _| {});
        }
        let mut demands = Vec::new();
        for (limit, key) in plan.limits.iter().chain(&shadows).filter(|(limit, _)| candidate.coverage.has(limit)) {
            let Some(place) = self.demand(limit, key, line.session()) else { continue };
            // With a maximum, a default budget reserves the usual output, which many requests together come close to.
            let output_max = candidate.output_max.or(Some(limit.output_default));
            let need = Need::new(limit, &plan.prompt, &plan.model, endpoint);
            let most = need.most(&[Candidate { output_max, ..candidate.clone() }]);
            self.demands[place].amount = self.demands[place].amount.saturating_add(most);
            self.demands[place].is_hidden = is_hidden(limit, line, route, plan);
            demands.push(place);
        }
        let end_user = call.end_user().to_owned();
        // Its target, and so its price, is found again by this name.
        let model = crate::llm::amend::model(&line.request).unwrap_or(&plan.prompt.model);
        let (model, target_model) = (model.clone(), candidate.model.clone());
        let part = self.part(PartKey { model, target_model, end_user, demands });
        self.parts[part].estimate.add(&unread(plan, &candidate, endpoint));
        self.parts[part].hashes.push(hash);
        if self.parts.len().max(self.demands.len()) > PARTS_MAX {
            let cause = format!("the batch has over {PARTS_MAX} combinations of models and budgets; split it");
            return Err(Rejection::new(Code::PromptInvalid, cause));
        }
        Ok(())
    }

    fn demand(&mut self, limit: &Arc<TokenLimit>, key: &Rc<str>, session: Option<&Arc<SessionEntry>>) -> Option<usize> {
        let known = self.demands.iter().position(|demand| demand.limit.is_same(limit) && demand.key == *key);
        if known.is_some() || limit.is_shadow && (limit.budget.is_local || self.demands.len() >= DETAILED_MAX) {
            return known;
        }
        self.demands.push(Demand {
            limit: limit.clone(),
            key: key.clone(),
            amount: 0,
            is_hidden: false,
            session: session.cloned(),
            parts: Vec::new(),
        });
        Some(self.demands.len() - 1)
    }

    fn part(&mut self, mut key: PartKey) -> usize {
        if self.parts.len() >= DETAILED_MAX && !key.end_user.is_empty() && !self.places.contains_key(&key) {
            OTHER.clone_into(&mut key.end_user);
        }
        *self.places.entry(key).or_insert_with_key(|key| {
            let (place, model, target_model) = (self.parts.len(), key.model.to_string(), key.target_model.to_string());
            key.demands.iter().for_each(|demand| self.demands[*demand].parts.push(place as u32));
            self.parts.push(Part { model, target_model, end_user: key.end_user.clone(), ..Part::default() });
            place
        })
    }
}

/// What a line is charged if its result can't be read: the worst case under a ceiling, and else the usual one.
fn unread(plan: &Plan, candidate: &Candidate, endpoint: Endpoint) -> Sums {
    let (prompt, averages, quote) = (&plan.prompt, &plan.model.averages, candidate.quote(&plan.prompt));
    let maximum = candidate.output_max.unwrap_or(OUTPUT_DEFAULT);
    let (input_tokens, each, options) = match plan.limits.iter().any(|(limit, _)| limit.needs_bound()) {
        true => (quote.input_bound(), quote.output_bound(maximum), prompt.options.dearest()),
        false => (averages.input(prompt.estimate), averages.output().min(maximum), prompt.options),
    };
    let output_tokens = if endpoint.has_output() { each.saturating_mul(prompt.choices) } else { 0 };
    let cost = quote.bound(input_tokens, output_tokens, options);
    Sums {
        requests: 1,
        input_tokens,
        output_tokens,
        micro_dollars: cost.unwrap_or(0),
        unpriced_requests: Some(cost.is_none().into()),
        ..Sums::default()
    }
}
