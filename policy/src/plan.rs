//! Partial evaluation of policies for one caller at one Service: every rule that needs neither the request nor the time is
//! evaluated once, and a decision evaluates the rest.
//!
//! A plan gives the same decision, reason and budget use as [`decide`](crate::decide). So each decision is charged for the
//! precomputed rules too, as if it had evaluated them.

use std::{ops::Range, sync::Arc};

use crate::{
    Budget, Context, Decision, Effect, EvalError, Policy, approval,
    evaluate::{Evaluation, in_every_reading},
    policy::{EnforcedRules, SLOTS},
    tasks,
};

/// The rules that are left to evaluate, see the module. Valid for the caller and the Service it was made for, until one of them
/// changes.
#[derive(Debug)]
pub struct Plan {
    steps: Box<[Step]>,
    precomputed: Box<[Precomputed]>,
    /// The cost of what was precomputed after the last step.
    end: PrepaidCost,
    /// All policies, if one of them has a rule with `approval`.
    approving: Box<[Arc<Policy>]>,
    /// See [`Context::of_parent`].
    parent: Option<Box<Self>>,
}

/// A rule that a decision has to look at.
#[derive(Debug)]
struct Step {
    policy: Arc<Policy>,
    /// The rule's index in its policy.
    rule: usize,
    /// The rule's result, if it was precomputed.
    known: Option<Result<bool, EvalError>>,
    /// The index of the policy's [`Enforcement::PerRequest`], if it is one.
    enforcement_index: Option<usize>,
    /// The cost of what was precomputed since the previous step.
    prepaid: PrepaidCost,
}

/// A precomputed evaluation with a cost.
#[derive(Debug)]
struct Precomputed {
    policy: Arc<Policy>,
    /// The rule's index; `None` for the policy's enforcement rules.
    rule: Option<usize>,
    cost: u64,
}

/// The total cost of several precomputed items.
#[derive(Debug, Default)]
struct PrepaidCost {
    total: u64,
    /// Their range in [`Plan::precomputed`].
    items: Range<usize>,
}

impl Plan {
    /// Makes a plan for the caller and the Service in `ctx`. Its request and time are ignored.
    pub fn new<'p>(policies: impl Iterator<Item = &'p Arc<Policy>>, ctx: &Context<'_>) -> Self {
        Planner::default().plan(&policies.collect::<Vec<_>>(), ctx)
    }

    /// Decides about the request in `ctx`, whose other parts must be those the plan was made with. Allocates only if a rule does.
    #[inline]
    pub fn decide(&self, ctx: &Context<'_>) -> Decision {
        match &self.parent {
            None => self.decide_for_session(ctx),
            Some(parent) => self.decide_with(parent, ctx),
        }
    }

    #[inline(never)]
    fn decide_with(&self, parent: &Self, ctx: &Context<'_>) -> Decision {
        let session = ctx.session.and_then(|session| session.parent());
        tasks::stricter(self.decide_for_session(ctx), parent.decide(&Context { session, ..*ctx }))
    }

    fn decide_for_session(&self, ctx: &Context<'_>) -> Decision {
        let decision = in_every_reading(ctx, |ctx, budget| self.decide_one(ctx, budget));
        if self.approving.is_empty() {
            return decision;
        }
        approval::apply(decision, &self.approving.iter().map(AsRef::as_ref).collect::<Vec<_>>(), ctx)
    }

    fn decide_one(&self, ctx: &Context<'_>, budget: &mut Budget) -> Decision {
        let mut evaluation = Evaluation::new(budget);
        for step in &self.steps {
            if let Some(exceeded) = self.charge(&step.prepaid, &mut evaluation) {
                return exceeded;
            }
            let rule = step.policy.rule(step.rule);
            if let Some(index) = step.enforcement_index {
                match evaluation.enforced_rules(index, &step.policy, ctx) {
                    Ok(enforced) if enforced.includes(rule.effect) => {}
                    Ok(_) => continue,
                    Err(_) => return evaluation.budget_exceeded(&step.policy, None),
                }
            }
            let matches = step.known.unwrap_or_else(|| step.policy.matches(rule, ctx, evaluation.budget));
            if let Some(decision) = evaluation.apply(&step.policy, rule, matches) {
                return decision;
            }
        }
        self.charge(&self.end, &mut evaluation).unwrap_or_else(|| evaluation.no_match())
    }

    /// The number of rules that a decision evaluates at most.
    pub fn steps(&self) -> usize {
        self.steps.len()
    }

    /// Charges precomputed rules to the budget. Returns a denial if they don't fit.
    fn charge(&self, prepaid: &PrepaidCost, evaluation: &mut Evaluation<'_>) -> Option<Decision> {
        if evaluation.budget.spend_whole(prepaid.total) {
            return None;
        }
        let items = &self.precomputed[prepaid.items.clone()];
        let over = items.iter().find(|item| evaluation.budget.spend(item.cost).is_err())?;
        Some(evaluation.budget_exceeded(&over.policy, over.rule.map(|index| over.policy.rule(index))))
    }
}

/// Which rules of a policy are enforced.
#[derive(Clone, Copy)]
enum Enforcement {
    Known(EnforcedRules),
    /// Depends on the request. Such policies are numbered from 0.
    PerRequest(usize),
}

/// Builds a [`Plan`].
#[derive(Default)]
struct Planner {
    steps: Vec<Step>,
    precomputed: Vec<Precomputed>,
    /// The items of `precomputed` before this index belong to a step already.
    charged: usize,
    /// The number of policies with [`Enforcement::PerRequest`].
    per_request: usize,
    /// The cost of all items of `precomputed`.
    prepaid_total: u64,
    /// The cost of planning, including evaluations that turned out to need the request.
    planning_cost: u64,
}

impl Planner {
    fn plan(mut self, policies: &[&Arc<Policy>], ctx: &Context<'_>) -> Plan {
        let ctx = &Context { request: None, ..*ctx };
        let mut enforcements: Vec<Option<Enforcement>> = vec![None; policies.len()];
        'decided: for slot in 0..SLOTS {
            for (policy, enforcement) in policies.iter().zip(&mut enforcements) {
                if policy.used_slots() & (1 << slot) == 0 {
                    continue;
                }
                // Evaluated lazily, in the order of `decide`, so that both spend the budget alike.
                let enforcement = *enforcement.get_or_insert_with(|| self.enforcement(policy, ctx));
                let counts = |index: &usize| match enforcement {
                    Enforcement::Known(enforced) => enforced.includes(policy.rule(*index).effect),
                    Enforcement::PerRequest(_) => true,
                };
                for index in policy.slot_range(slot).filter(counts) {
                    // No decision gets past rules that cost more than the whole budget.
                    if self.rule(policy, index, enforcement, ctx) || self.prepaid_total > Budget::UNITS {
                        break 'decided;
                    }
                }
            }
        }
        let end = self.take_prepaid();
        let asks = policies.iter().any(|policy| policy.has_approvals());
        let approving = policies.iter().filter(|_| asks).map(|policy| Arc::clone(policy)).collect();
        let parent = ctx.of_parent(policies.iter().map(|policy| &***policy));
        let parent = parent.map(|parent| Box::new(Self::default().plan(policies, &parent)));
        Plan { steps: self.steps.into(), precomputed: self.precomputed.into(), end, parent, approving }
    }

    fn enforcement(&mut self, policy: &Arc<Policy>, ctx: &Context<'_>) -> Enforcement {
        if self.may_precompute() {
            let (enforced, cost) = policy.precompute_enforced_rules(ctx);
            self.planning_cost += cost;
            if let Some(enforced) = enforced {
                self.record(policy, None, cost);
                return Enforcement::Known(enforced);
            }
        }
        self.per_request += 1;
        Enforcement::PerRequest(self.per_request - 1)
    }

    /// Adds a step for the rule, unless it never matches. Returns true if it always decides, so that later rules don't matter.
    fn rule(&mut self, policy: &Arc<Policy>, index: usize, enforcement: Enforcement, ctx: &Context<'_>) -> bool {
        let rule = policy.rule(index);
        let enforcement_index = match enforcement {
            Enforcement::PerRequest(index) => Some(index),
            Enforcement::Known(_) => None,
        };
        // If a request may find the policy not enforced, the rule must not be charged in advance.
        let mut known = None;
        if enforcement_index.is_none() && self.may_precompute() {
            let (matches, cost) = policy.precompute_match(rule, ctx);
            self.planning_cost += cost;
            if matches.is_some() {
                self.record(policy, Some(index), cost);
            }
            known = matches;
        }
        if known == Some(Ok(false)) {
            return false;
        }
        let prepaid = self.take_prepaid();
        self.steps.push(Step { policy: Arc::clone(policy), rule: index, known, enforcement_index, prepaid });
        match known {
            // An ALLOW of a team isn't final, and a DENY may come after one.
            _ if policy.team().is_some() => false,
            Some(Ok(true)) => true,
            Some(Err(_)) => rule.effect == Effect::Deny,
            _ => false,
        }
    }

    /// Planning has the budget of one decision. What isn't precomputed by then is left to each decision.
    fn may_precompute(&self) -> bool {
        self.planning_cost <= Budget::UNITS
    }

    fn record(&mut self, policy: &Arc<Policy>, rule: Option<usize>, cost: u64) {
        self.prepaid_total = self.prepaid_total.saturating_add(cost);
        if cost > 0 {
            self.precomputed.push(Precomputed { policy: Arc::clone(policy), rule, cost });
        }
    }

    /// The cost of what was precomputed since the last call.
    fn take_prepaid(&mut self) -> PrepaidCost {
        let items = std::mem::replace(&mut self.charged, self.precomputed.len())..self.precomputed.len();
        let costs = self.precomputed[items.clone()].iter().map(|item| item.cost);
        PrepaidCost { total: costs.fold(0, u64::saturating_add), items }
    }
}
