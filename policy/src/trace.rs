//! A decision that records each rule, and that says so if it depends on something [unknown](crate::Unknown).

use std::sync::Arc;

use octelium_api::core;

use crate::{
    Budget, Condition, Context, Effect, EvalError, Policy, RuleError, RuleId, Sifted, Unknown, approvals,
    evaluate::AllowingTeams,
    policy::{EnforcedRules, SLOTS},
};

/// How [`decide`](crate::decide) gets to its decision.
#[derive(Debug)]
pub struct Trace<'p> {
    /// `None` if it depends on what is unknown.
    pub effect: Option<Effect>,
    /// The rules in the order in which they are asked, and the enforcement rules that switch some off.
    pub steps: Vec<Step<'p>>,
    /// The unknown parts for want of which a rule has no result.
    pub unknown: Vec<&'static str>,
    /// The number of the [other reading](crate::Request::other_reading) that the steps are about.
    pub reading: Option<usize>,
}

/// A rule, and what became of it.
#[derive(Debug)]
pub struct Step<'p> {
    /// The policy that has it.
    pub policy: &'p Policy,
    /// `None` for an enforcement rule.
    pub rule: Option<&'p Arc<RuleId>>,
    /// As it is written, such as `DENY`.
    pub effect: &'static str,
    /// Whether its condition holds.
    pub result: Result<bool, EvalError>,
    /// Whether the decision ends with it.
    pub is_deciding: bool,
    pub(crate) condition: &'p Condition,
    pub(crate) source: &'p core::Condition,
}

/// Decides as [`decide`](crate::decide) does before it looks for approvals. Of several readings, it traces the first that is denied, or
/// else one that may be.
pub fn trace<'p>(policies: &[&'p Policy], ctx: &Context<'_>) -> Trace<'p> {
    let policies: Vec<_> = policies.iter().map(|policy| policy.for_context(ctx)).collect();
    let mut budget = Budget::new();
    let mut trace = Tracer::run(&policies, ctx, &mut budget);
    for (number, other) in ctx.other_readings().enumerate() {
        if trace.effect == Some(Effect::Deny) {
            break;
        }
        let next = Tracer::run(&policies, &other, &mut budget);
        if trace.effect.is_some() || next.effect == Some(Effect::Deny) {
            trace = Trace { reading: Some(number), ..next };
        }
    }
    trace
}

/// Traces [`approvals`], which [`trace`] knows nothing of. With `Allow`, the steps are the rules that ask, and there may be none.
/// Otherwise they are those that fail, or may ask.
pub fn trace_approvals<'p>(policies: &[&'p Policy], ctx: &Context<'_>) -> Trace<'p> {
    let policies: Vec<_> = policies.iter().map(|policy| policy.for_context(ctx)).collect();
    let met = || ctx.unknown.map(Unknown::take_met).unwrap_or_default();
    met();
    let (found, mut unknown) = (approvals(&policies, ctx), met());
    let (effect, rules, result) = match found {
        Err(RuleError { rule, error }) => {
            ((error != EvalError::Unknown).then_some(Effect::Deny), vec![rule], Err(error))
        }
        Ok(rules) if unknown.is_empty() => (Some(Effect::Allow), rules, Ok(true)),
        Ok(rules) => {
            // A policy that may be switched off must make no difference.
            let is_sure = |policy: &&Policy| Tracer::new(ctx, &mut Budget::new()).enforced(policy) != Ok(None);
            let sure: Vec<_> = policies.iter().copied().filter(is_sure).collect();
            let is_same = approvals(&sure, ctx).is_ok_and(|others| others == rules);
            met();
            (is_same.then_some(Effect::Allow), rules, Ok(true))
        }
    };
    let step = |id: &Arc<RuleId>| {
        let mut all = policies
            .iter()
            .copied()
            .flat_map(|policy: &'p Policy| policy.all_rules().iter().map(move |rule| (policy, rule)));
        let (policy, rule) = all.find(|(_, rule)| Arc::ptr_eq(&rule.id, id))?;
        let (is_deciding, condition, source) = (effect.is_some(), &rule.condition, &*rule.source);
        Some(Step { policy, rule: Some(&rule.id), effect: "ALLOW", result, is_deciding, condition, source })
    };
    unknown.retain(|_| effect.is_none());
    Trace { effect, steps: rules.iter().filter_map(step).collect(), unknown, reading: None }
}

pub(crate) struct Tracer<'p, 'c> {
    ctx: &'c Context<'c>,
    budget: &'c mut Budget,
    steps: Vec<Step<'p>>,
    unknown: Vec<&'static str>,
    /// The effects of the rules so far that may match.
    possible: Vec<Effect>,
    /// The teams that allow, with the step of the first, and those that may.
    teams: AllowingTeams,
    allowing_step: Option<usize>,
    unsure_teams: AllowingTeams,
}

impl<'p, 'c> Tracer<'p, 'c> {
    fn new(ctx: &'c Context<'c>, budget: &'c mut Budget) -> Self {
        let (steps, unknown, possible, teams, allowing_step, unsure_teams) = Default::default();
        Self { ctx, budget, steps, unknown, possible, teams, allowing_step, unsure_teams }
    }

    fn run(policies: &[&'p Policy], ctx: &'c Context<'c>, budget: &'c mut Budget) -> Trace<'p> {
        Self::run_sifted(policies, &[], ctx, budget)
    }

    /// A policy with an entry in `sifted` has steps only for the rules that may match.
    pub(crate) fn run_sifted(
        policies: &[&'p Policy],
        sifted: &[Sifted],
        ctx: &'c Context<'c>,
        budget: &'c mut Budget,
    ) -> Trace<'p> {
        let mut tracer = Self::new(ctx, budget);
        let last = tracer.last_effect(policies, sifted);
        let effect = tracer.possible.iter().all(|effect| *effect == last).then_some(last);
        Trace { effect, steps: tracer.steps, unknown: tracer.unknown, reading: None }
    }

    /// Whether the policy is switched off, whatever is unknown.
    pub(crate) fn is_ignored(policy: &Policy, ctx: &Context<'_>) -> bool {
        Tracer::new(ctx, &mut Budget::new()).enforced(policy) == Ok(Some(EnforcedRules::None))
    }

    /// The steps of the enforcement rules that may switch the policy off.
    pub(crate) fn enforcement_steps(policy: &'p Policy, ctx: &Context<'_>) -> Vec<Step<'p>> {
        let mut budget = Budget::new();
        let mut tracer = Tracer::new(ctx, &mut budget);
        _ = tracer.enforced(policy);
        tracer.steps
    }

    /// The effect if none of the rules matches that may.
    fn last_effect(&mut self, policies: &[&'p Policy], sifted: &[Sifted]) -> Effect {
        let mut enforced = vec![None; policies.len()];
        let used = policies.iter().fold(0, |used, policy| used | policy.used_slots());
        for slot in (0..SLOTS).filter(|slot| used & (1 << slot) != 0) {
            for (at, policy) in policies.iter().enumerate().filter(|(_, policy)| policy.used_slots() & (1 << slot) != 0)
            {
                let Ok(enforced) = *enforced[at].get_or_insert_with(|| self.enforced(policy)) else {
                    return Effect::Deny;
                };
                if let Some(effect) = self.slot(policy, slot, enforced, sifted.get(at)) {
                    return effect;
                }
            }
        }
        if let Some(step) = self.allowing_step {
            self.steps[step].is_deciding = true;
            return Effect::Allow;
        }
        self.possible.extend(self.unsure_teams.any().then_some(Effect::Allow));
        Effect::Deny
    }

    /// The effect, if a rule of the slot decides.
    fn slot(
        &mut self,
        policy: &'p Policy,
        slot: usize,
        enforced: Option<EnforcedRules>,
        sifted: Option<&Sifted>,
    ) -> Option<Effect> {
        for (index, rule) in policy.slot_range(slot).zip(policy.slot(slot)) {
            let result = match sifted {
                _ if enforced.is_some_and(|sure| !sure.includes(rule.effect)) => None,
                Some(sifted) => sifted.result(policy, index, self.ctx, self.budget),
                None => Some(policy.matches(rule, self.ctx, self.budget)),
            };
            let Some(result) = result else { continue };
            let is_final = result == Err(EvalError::Budget);
            let counts = is_final || !self.teams.have(policy);
            self.note_unknown(counts && result == Err(EvalError::Unknown));
            if !counts {
                continue;
            }
            let (is_sure, effect) = match result {
                Err(EvalError::Budget) => (true, Some(Effect::Deny)),
                Err(EvalError::Unknown) => (false, Some(rule.effect)),
                Err(_) => (enforced.is_some(), Some(rule.effect).filter(|effect| *effect == Effect::Deny)),
                Ok(holds) => (enforced.is_some(), holds.then_some(rule.effect)),
            };
            let is_sure = is_sure && (is_final || effect == Some(Effect::Allow) || !self.unsure_teams.have(policy));
            let effect = match (effect, policy.team()) {
                (Some(Effect::Allow), Some(team)) => {
                    self.note_allowing(policy, team, is_sure);
                    None
                }
                _ => effect,
            };
            let is_deciding = is_sure && effect.is_some();
            let name = if rule.effect == Effect::Allow { "ALLOW" } else { "DENY" };
            let (condition, source) = (&rule.condition, &*rule.source);
            self.steps.push(Step {
                policy,
                rule: Some(&rule.id),
                effect: name,
                result,
                is_deciding,
                condition,
                source,
            });
            if is_deciding {
                return effect;
            }
            self.possible.extend(effect);
        }
        None
    }

    /// Notes that the next step allows, or may allow, for a team.
    fn note_allowing(&mut self, policy: &Policy, team: &Arc<str>, is_sure: bool) {
        if is_sure {
            self.teams.add(team);
            self.allowing_step.get_or_insert(self.steps.len());
        } else if !self.unsure_teams.have(policy) {
            self.unsure_teams.add(team);
        }
    }

    /// Which rules of the policy are enforced; `None` if that depends on what is unknown.
    fn enforced(&mut self, policy: &'p Policy) -> Result<Option<EnforcedRules>, EvalError> {
        let (ctx, mut steps) = (self.ctx, Vec::new());
        let enforced = policy.enforced_rules_by(self.budget, |rule, budget| {
            let result = policy.holds(&rule.condition, ctx, budget);
            let (effect, is_deciding) =
                (if rule.enforce { "ENFORCE" } else { "IGNORE" }, result == Err(EvalError::Budget));
            let (condition, source) = (&rule.condition, &*rule.source);
            steps.push(Step { policy, rule: None, effect, result, is_deciding, condition, source });
            result
        });
        let has = |effect, result| steps.iter().any(|step| step.effect == effect && step.result == result);
        let is_sure = match enforced {
            Ok(EnforcedRules::All) => has("ENFORCE", Ok(true)) || !has("IGNORE", Err(EvalError::Unknown)),
            _ => !has("ENFORCE", Err(EvalError::Unknown)),
        };
        self.note_unknown(!is_sure);
        if !is_sure || enforced != Ok(EnforcedRules::All) {
            self.steps.extend(steps.into_iter().filter(|step| step.effect == "ENFORCE" || step.result != Ok(false)));
        }
        enforced.map(|enforced| is_sure.then_some(enforced))
    }

    fn note_unknown(&mut self, matters: bool) {
        for part in self.ctx.unknown.map(Unknown::take_met).unwrap_or_default() {
            if matters && !self.unknown.contains(&part) {
                self.unknown.push(part);
            }
        }
    }
}
