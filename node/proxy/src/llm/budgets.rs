//! Reserves what a request may use, from all its budgets or from none.

pub(super) mod need;

use std::{cell::RefCell, rc::Rc, sync::Arc, time::Duration};

use octelium_actors::{
    budgets::{Claim, Hold, Refused, Unit},
    router::{
        Route,
        models::{Target, TokenLimit},
    },
};
use octelium_api::{config, core::service::spec::config::llm::plugin::token_rate_limit::Scope};
use octelium_http::Headers;
use octelium_llm::{
    Endpoint, Prompt, Usage,
    price::{Quote, Unknown},
};

use self::need::Need;
use super::{
    Call,
    meter::Meter,
    plan::{Candidate, Plan},
};
use crate::{
    Proxy,
    budgets::{self, Demand, Standing, amount, name},
    exchange::Exchange,
    observe::telemetry::timeline::Operation,
    plugins,
    respond::{Code, Rejection},
};

/// A request's part in one budget.
pub(crate) struct Held {
    pub limit: Arc<TokenLimit>,
    pub key: Rc<str>,
    /// `None` once it is settled, and for a refusal.
    pub(super) hold: Option<Hold>,
    /// With its top-ups.
    pub reserved: u64,
    pub charged: u64,
    pub is_refused: bool,
    /// See [`TokenLimit::is_hidden`].
    pub is_hidden: bool,
    standing: Standing,
}

impl Held {
    fn admitted((limit, key): &(Arc<TokenLimit>, Rc<str>), hold: Hold, is_hidden: bool) -> Self {
        let reserved = hold.amount();
        let standing = Standing::beside(&hold);
        Self {
            limit: limit.clone(),
            key: key.clone(),
            hold: Some(hold),
            reserved,
            charged: 0,
            is_refused: false,
            is_hidden,
            standing,
        }
    }

    fn refused((limit, key): &(Arc<TokenLimit>, Rc<str>), standing: Standing, is_hidden: bool) -> Self {
        Self {
            limit: limit.clone(),
            key: key.clone(),
            hold: None,
            reserved: 0,
            charged: 0,
            is_refused: true,
            is_hidden,
            standing,
        }
    }

    /// What is neither spent nor reserved, as far as this node knew when it admitted the request, with the request's own charge.
    pub(super) fn left(&self) -> u64 {
        self.standing.left
    }

    /// What a request with this usage and cost counts in this budget.
    pub(super) fn share(&self, usage: &Usage, cost: u64) -> u64 {
        match self.limit.budget.unit {
            Unit::MicroDollars => cost,
            Unit::Tokens => tokens(self.limit.scope, usage.input, usage.output),
            Unit::Requests => 1,
        }
    }

    /// Whether `onUnavailable` has admitted the request without the reservation that it needs.
    pub(super) fn is_unchecked(&self, plan: &Plan, endpoint: Endpoint) -> bool {
        self.reserved == 0 && Need::new(&self.limit, &plan.prompt, &plan.model, endpoint).most(&plan.candidates) > 0
    }

    /// Tops the reservation up, or gives a part of it back.
    pub(super) fn resize(&mut self, to: u64) {
        let Some(hold) = &mut self.hold else { return };
        if to > hold.amount() {
            hold.raise(to)
        } else {
            hold.shrink(to)
        }
        self.standing.left = self.standing.left.saturating_add(self.reserved).saturating_sub(hold.amount());
        self.reserved = hold.amount();
    }

    /// Moves the reservation into a new part. This one can still be charged, as debt.
    pub(super) fn hand_over(&mut self) -> Self {
        let empty = self.hold.as_ref().map(Hold::empty);
        let hold = std::mem::replace(&mut self.hold, empty);
        let reserved = std::mem::take(&mut self.reserved);
        Self { limit: self.limit.clone(), key: self.key.clone(), hold, reserved, ..*self }
    }

    /// Notes the charge, and returns the hold for the caller to settle.
    pub(super) fn take(&mut self, used: u64) -> Option<(Hold, u64)> {
        let hold = self.hold.take()?;
        self.standing.left = self.standing.left.saturating_add(hold.amount()).saturating_sub(used);
        self.charged = used;
        Some((hold, used))
    }

    pub(super) fn settle(&mut self, used: u64) {
        if let Some((hold, used)) = self.take(used) {
            hold.settle(used);
        }
    }

    pub(super) fn add_headers(&self, headers: &mut Headers) {
        if !self.is_hidden {
            budgets::add_headers(&self.limit, self.standing, headers);
        }
    }
}

fn tokens(scope: Scope, input: u64, output: u64) -> u64 {
    match scope {
        Scope::Unset | Scope::Total => input.saturating_add(output),
        Scope::Input => input,
        Scope::Output => output,
    }
}

impl Candidate {
    pub(super) fn quote<'a>(&'a self, prompt: &'a Prompt) -> Quote<'a> {
        let model = self.target.base_model.as_deref().unwrap_or(&self.model);
        Quote {
            prompt,
            provider: self.provider.known,
            model,
            price: self.price.as_deref(),
            facts: &self.provider.facts,
        }
    }
}

/// Why a budget can't count a request.
pub(super) struct Uncountable {
    pub rejection: Rejection,
    /// What has no price, if that is why.
    unknown: Vec<Unknown>,
}

impl Uncountable {
    fn new(code: Code, cause: String, unknown: Vec<Unknown>) -> Box<Self> {
        Box::new(Self { rejection: Rejection::new(code, cause), unknown })
    }

    /// Refuses a call, whose report is told what has no price.
    pub fn refuse(self, call: &Call) -> Rejection {
        let known = &mut call.report.borrow_mut().unknown;
        self.unknown.into_iter().for_each(|unknown| unknown.add_to(known));
        self.rejection
    }
}

/// Refuses what the budgets can't count, and gives each candidate the maximum that they, the Service and its target enforce.
pub(super) fn prepare(plan: &mut Plan, endpoint: Endpoint, output_limit: Option<u64>) -> Result<(), Box<Uncountable>> {
    let Plan { prompt, limits, candidates, .. } = plan;
    for (limit, _) in limits.iter() {
        let mut refusal = None;
        candidates.retain(|candidate| {
            check(limit, candidate, prompt).map_err(|error| _ = refusal.get_or_insert(error)).is_ok()
        });
        if let Some(refusal) = refusal.filter(|_| candidates.is_empty()) {
            return Err(refusal);
        }
    }
    let caps = limits.iter().filter(|(limit, _)| limit.is_capped && endpoint.has_output());
    for candidate in candidates {
        let caps = caps.clone().filter(|(limit, _)| candidate.coverage.has(limit));
        let cap = caps.map(|(limit, _)| limit.output_default).min();
        let limits = output_limit.into_iter().chain(candidate.target.output_max).filter(|_| endpoint.has_output());
        let max = limits.chain(candidate.output_max.or(cap)).min();
        if max != candidate.output_max {
            candidate.output_max = max.into_iter().chain(candidate.quote(prompt).accepted_output()).min();
        }
    }
    Ok(())
}

/// Refuses a request to a target if the budget can't count it.
fn check(limit: &TokenLimit, candidate: &Candidate, prompt: &Prompt) -> Result<(), Box<Uncountable>> {
    let (quote, overrides) = (candidate.quote(prompt), &candidate.target.overrides);
    let (plugin, model) = (&limit.budget.plugin, &quote.prompt.model);
    if limit.needs_cluster_prices && candidate.lacks_cluster_price && !candidate.coverage.is_exempt_from(limit) {
        let cause = format!(
            "the budget `{plugin}` counts a lent Secret at the cluster's prices, which lack `{model}`; ask the administrator to set one"
        );
        return Err(Uncountable::new(Code::Unpriced, cause, vec![quote.unknown_model()]));
    }
    if limit.is_money() && quote.is_free() || !candidate.coverage.has(limit) {
        return Ok(());
    }
    if limit.needs_bound() {
        // A translated compaction is an ordinary call, which takes a maximum.
        let applies = |part: &&str| *part != Prompt::COMPACT_ROUTE || candidate.way == octelium_translate::Way::Same;
        let of_prompt = quote.prompt.unbounded.filter(applies).map(|part| format!("and that can't be known of {part}"));
        let of_model = || Some(format!("but `{model}` {}; use another model", quote.unbounded()?));
        let of_input = || {
            let (part, why) = (quote.prompt.unsized_input?, quote.unbounded_input()?);
            Some(format!("but this one has {part}, and `{model}` {why}"))
        };
        let of_target = || {
            let name = overrides.omitted_limit.as_ref().or(overrides.costly_default.as_ref())?;
            Some(format!("but the target of `{model}` has `{name}` in `omit` or `defaults`; tell the administrator"))
        };
        if let Some(why) = of_prompt.or_else(of_model).or_else(of_input).or_else(of_target) {
            let cause = format!("the budget `{plugin}` must know the most that a request can use, {why}");
            return Err(Uncountable::new(Code::Unbounded, cause, prompt.unknown_tools.clone()));
        }
    }
    if !limit.is_money() {
        return Ok(());
    }
    let is_ceiling = limit.budget.is_ceiling;
    let price = if is_ceiling { quote.price.filter(|price| !price.is_estimate()) } else { quote.price_or_assumed() };
    if price.is_none() {
        let advice = unpriced_advice(&candidate.target, is_ceiling);
        let cause = format!("the budget `{plugin}` needs the price of `{model}`, which is unknown; {advice}");
        return Err(Uncountable::new(Code::Unpriced, cause, vec![quote.unknown_model()]));
    }
    // A translation carries no tier.
    if is_ceiling
        && candidate.way == octelium_translate::Way::Same
        && let Some(tier) = quote.unknown_tier()
    {
        let cause = format!(
            "the budget `{plugin}` must know the most that a request can cost, but `{model}` has no price in the tier `{tier}`; leave the tier out"
        );
        return Err(Uncountable::new(Code::Unbounded, cause, vec![Unknown::Tier(tier)]));
    }
    Ok(())
}

fn unpriced_advice(target: &Target, is_ceiling: bool) -> String {
    let other = match &*target.provider {
        _ if is_ceiling => "since a ceiling takes no estimate".to_owned(),
        name if name == config::DEFAULT || target.known.is_none() => "or `estimatePrices`".to_owned(),
        name => format!("or to run `octeliumctl set provider {name} --estimate-prices`"),
    };
    format!("ask the administrator to set it, {other}")
}

/// What a request is admitted by, beside its plan.
#[derive(Clone, Copy)]
pub(super) struct Admission {
    pub endpoint: Endpoint,
    /// How long it waits for the reservations of others.
    pub wait: Duration,
}

/// Reserves for the most expensive candidate. Those that don't fit what is unspent are dropped from the plan. The holds go to
/// the meter at once, which gives them back if the request is given up.
pub(super) async fn reserve(
    proxy: &Proxy,
    exchange: &Exchange,
    route: &Route,
    plan: &mut Plan,
    admission: Admission,
    meter: &RefCell<Meter>,
) -> Result<(), Rejection> {
    while let Err((index, refused)) = reserve_all(proxy, exchange, route, plan, admission, meter).await {
        let limit = plan.limits.remove(index);
        let need = Need::new(&limit.0, &plan.prompt, &plan.model, admission.endpoint);
        let needed = need.least(&plan.candidates);
        if needed == 0 {
            // A free target needs nothing of this budget.
            plan.candidates.retain(|candidate| need.least_for(candidate) == 0);
            continue;
        }
        let is_hidden = is_hidden(&limit.0, exchange, route, plan);
        let demand = Demand { limit: &limit.0, needed, is_hidden, unix_nanos: plan.unix_nanos };
        let (rejection, standing) = demand.refuse(proxy, refused, |left| exceeded(&limit.0, needed, left));
        meter.borrow_mut().budgets.extend(standing.map(|standing| Held::refused(&limit, standing, is_hidden)));
        return Err(budgets::with_advice(rejection, &limit.0, exchange.session().map(AsRef::as_ref)));
    }
    Ok(())
}

/// An error has the place of the budget that refuses.
async fn reserve_all(
    proxy: &Proxy,
    exchange: &Exchange,
    route: &Route,
    plan: &mut Plan,
    Admission { endpoint, wait }: Admission,
    meter: &RefCell<Meter>,
) -> Result<(), (usize, Refused)> {
    let (budgets, earlier) = (&proxy.views.budgets, meter.borrow().budgets.len());
    let give_back = || meter.borrow_mut().budgets.drain(earlier..).for_each(|mut held| held.settle(0));
    let claims = plan.limits.iter().map(|(limit, key)| {
        let need = Need::new(limit, &plan.prompt, &plan.model, endpoint);
        let claim = Claim {
            service_uid: &route.uid,
            service_name: &route.reference.name,
            revision: route.revision.max(limit.revision),
            key,
            unix_nanos: plan.unix_nanos,
            least: need.least(&plan.candidates),
            most: need.most(&plan.candidates),
        };
        (&limit.budget, claim)
    });
    let admitted = |(limit, hold): (&(Arc<TokenLimit>, Rc<str>), Hold)| {
        Held::admitted(limit, hold, is_hidden(&limit.0, exchange, route, plan))
    };
    let holds = claims.clone().map_while(|(budget, claim)| budgets.try_reserve(budget, &claim));
    meter.borrow_mut().budgets.extend(plan.limits.iter().zip(holds).map(admitted));
    if meter.borrow().budgets.len() < earlier + plan.limits.len() {
        // Requests that held one budget while they waited for another could block each other.
        give_back();
        let (claims, timeline) = (claims.collect::<Vec<_>>(), &exchange.request.timeline);
        let is_shadow = plan.limits.iter().all(|(limit, _)| limit.is_shadow);
        let owner = plugins::owner(route, exchange.session(), &exchange.request).of_shadow(is_shadow);
        timeline.begin(|| Operation::BudgetWait);
        let holds = Box::pin(budgets.reserve_all(&claims, wait, owner)).await;
        timeline.end(
            matches!(holds, Err((_, Refused::Unavailable | Refused::PartSpent)))
                .then_some(Code::RateLimitUnavailable)
                .into(),
        );
        meter.borrow_mut().budgets.extend(plan.limits.iter().zip(holds?).map(admitted));
    }
    let outcome = fit(plan, endpoint, &mut meter.borrow_mut().budgets[earlier..]);
    outcome.inspect_err(|_| give_back())
}

/// Holds the plan to what the budgets have granted. It fails if each candidate is too expensive for another budget.
fn fit(plan: &mut Plan, endpoint: Endpoint, granted: &mut [Held]) -> Result<(), (usize, Refused)> {
    let Plan { prompt, model, candidates, .. } = plan;
    if candidates.len() == 1 && !granted.iter().any(|held| held.limit.is_fitted) {
        return Ok(());
    }
    for (index, Held { limit, hold, reserved, .. }) in granted.iter().enumerate() {
        let Some(hold) = hold else { continue };
        let need = Need::new(limit, prompt, model, endpoint);
        // Admitted without a reservation, as nobody knows what is left.
        if *reserved == 0 && limit.budget.allows_unavailable() && hold.unspent() > 0 {
            continue;
        }
        if need.least(candidates) > *reserved {
            return Err((index, Refused::Exceeded { retry_after: hold.reset(), left: *reserved }));
        }
        candidates.retain(|candidate| need.least_for(candidate) <= *reserved);
        if limit.is_fitted {
            let amount = if limit.budget.is_ceiling { *reserved } else { hold.unspent() };
            candidates.iter_mut().for_each(|candidate| need.fit(candidate, amount));
        }
    }
    // One budget may have lowered what the others must hold.
    for held in granted {
        let most = Need::new(&held.limit, prompt, model, endpoint).most(candidates);
        held.resize(most.min(held.reserved));
    }
    Ok(())
}

/// See [`TokenLimit::is_hidden`].
pub(super) fn is_hidden(limit: &TokenLimit, exchange: &Exchange, route: &Route, plan: &Plan) -> bool {
    limit.is_hidden(exchange.session().map(AsRef::as_ref), route, &plan.prompt.model)
}

fn exceeded(limit: &TokenLimit, needed: u64, left: u64) -> String {
    let (name, budget) = (name(limit), &limit.budget);
    let [all, rest, need] = [budget.limit, left, needed].map(|each| amount(limit, each));
    let advice =
        if budget.is_ceiling && !limit.is_fitted { "send less input or allow less output" } else { "send less input" };
    match () {
        () if !limit.deny_message.is_empty() => limit.deny_message.to_string(),
        () if left == 0 && limit.is_of_task() => format!("{name} ({all}) is used up"),
        () if left == 0 => format!("{name} of {all} is used up"),
        () if needed > budget.limit => {
            format!("this request may need {need}, but {name} allows only {all} in all; {advice}")
        }
        () if budget.is_ceiling => {
            format!("{name} has {rest} of {all} left, and this request may need {need}; {advice}")
        }
        () => format!("{name} has {rest} of {all} left, which is too little for this request"),
    }
}
