//! What policies say of all requests of a caller at once: never, always, or under the conditions of some rules.
//!
//! It is a [`trace`](crate::trace) in which the request is unknown. To trace many callers at many Services, each policy is first
//! [sifted](Policy::sift) for the caller alone and for the Service alone, and only what both leave open is evaluated.

mod terms;

use std::ops::BitAnd;

use octelium_api::core;

use crate::{Budget, Context, Effect, EvalError, Policy, Step, access::Input, policy::Rule, trace::Tracer};

/// What is known of a policy's rules, as a bit for each.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sifted {
    /// The rules that may match, by effect. Requirements are among the denying.
    allowing: u128,
    denying: u128,
    /// Those whose condition is known to hold.
    holding: u128,
}

impl Sifted {
    /// Whether no rule can match.
    pub fn is_empty(self) -> bool {
        self.allowing | self.denying == 0
    }

    /// A bit for each rule that may.
    pub fn open_rules(self) -> u128 {
        self.allowing | self.denying
    }

    /// Whether an ALLOW rule may.
    pub fn may_allow(self) -> bool {
        self.allowing != 0
    }

    /// Without the rules of the other effect.
    #[must_use]
    pub fn only(self, effect: Effect) -> Self {
        match effect {
            Effect::Allow => Self { denying: 0, ..self },
            Effect::Deny => Self { allowing: 0, ..self },
        }
    }

    /// The result of a rule, unless it doesn't match.
    pub(crate) fn result(
        self,
        policy: &Policy,
        index: usize,
        ctx: &Context<'_>,
        budget: &mut Budget,
    ) -> Option<Result<bool, EvalError>> {
        if (self.allowing | self.denying) & 1 << index == 0 {
            None
        } else if self.holding & 1 << index != 0 && !ctx.needs_explicit_rules {
            Some(Ok(true))
        } else {
            policy.possible_result(index, ctx, budget)
        }
    }
}

impl BitAnd for Sifted {
    type Output = Self;

    /// What two siftings of one policy tell together.
    fn bitand(self, other: Self) -> Self {
        Self {
            allowing: self.allowing & other.allowing,
            denying: self.denying & other.denying,
            holding: self.holding | other.holding,
        }
    }
}

impl Policy {
    /// Evaluates its rules as far as `ctx` is known.
    pub fn sift(&self, ctx: &Context<'_>) -> Sifted {
        self.sift_among(u128::MAX, ctx)
    }

    /// The same for only [some rules](Sifted::open_rules).
    pub fn sift_among(&self, rules: u128, ctx: &Context<'_>) -> Sifted {
        let (mut sifted, mut budget) = (Sifted::default(), Budget::new());
        for index in self.indexes().filter(|index| rules & 1 << index != 0) {
            let Some(result) = self.possible_result(index, ctx, &mut budget) else { continue };
            let rule = self.rule(index);
            match rule.effect {
                Effect::Allow if !rule.id.is_requirement => sifted.allowing |= 1 << index,
                _ => sifted.denying |= 1 << index,
            }
            sifted.holding |= u128::from(result == Ok(true)) << index;
        }
        if sifted.is_empty() || Tracer::is_ignored(self, ctx) { Sifted::default() } else { sifted }
    }

    /// The conditions of its rules, as they are written.
    pub fn sources(&self) -> impl Iterator<Item = &core::Condition> {
        self.indexes().map(|index| &*self.rule(index).source)
    }

    fn indexes(&self) -> std::ops::Range<usize> {
        0..if self.is_disabled() { 0 } else { self.all_rules().len() }
    }

    fn possible_result(&self, index: usize, ctx: &Context<'_>, budget: &mut Budget) -> Option<Result<bool, EvalError>> {
        let rule = self.rule(index);
        let result = self.matches(rule, ctx, budget);
        let is_possible = match result {
            Ok(holds) => holds,
            Err(EvalError::Unknown) => self.seeing(ctx, |ctx| {
                let input = Input { ctx, attrs: Some(self.attrs()), needs_request: None };
                terms::can_hold(rule.condition.node(), input, budget)
            }),
            Err(error) => error == EvalError::Budget || rule.effect == Effect::Deny || rule.id.approval.is_some(),
        };
        is_possible.then_some(result)
    }
}

/// See the module.
#[derive(Debug)]
pub struct Outlook<'p> {
    /// That of all requests, apart from approvals. `None` if they differ.
    pub effect: Option<Effect>,
    /// The rules that may match, in the order in which they are asked, and the enforcement rules that may switch them off.
    pub steps: Vec<Step<'p>>,
    /// The rules that may ask for approval.
    pub approvals: Vec<Step<'p>>,
    /// The requirements that may set a mark.
    pub marks: Vec<Step<'p>>,
    /// If a step [is the bound](Step::is_bound): the rules of grants, of which one must match.
    pub grants: Vec<Step<'p>>,
}

impl<'p> Outlook<'p> {
    /// `sifted` has an entry for each policy.
    pub fn of(policies: &[&'p Policy], sifted: &[Sifted], ctx: &Context<'_>) -> Self {
        let trace = Tracer::run_sifted(policies, sifted, ctx, &mut Budget::new());
        // A real request may skip what has cost too much here.
        let is_cut_short = trace.steps.last().is_some_and(|step| step.result == Err(EvalError::Budget));
        let effect = trace.effect.filter(|_| !is_cut_short);
        let mut outlook =
            Self { effect, steps: trace.steps, approvals: Vec::new(), marks: Vec::new(), grants: Vec::new() };
        let is_bounded = effect.is_none() && outlook.steps.iter().any(Step::is_bound);

        let mut budget = Budget::new();
        for (&policy, sifted) in policies.iter().zip(sifted) {
            let mut step = |index| {
                let result = sifted.result(policy, index, ctx, &mut budget)?;
                let Rule { id, condition, source, .. } = policy.rule(index);
                Some(Step { policy, rule: Some(id), effect: "ALLOW", result, is_deciding: false, condition, source })
            };
            if is_bounded && policy.is_grant() {
                let allowing = policy.indexes().filter(|index| policy.rule(*index).effect == Effect::Allow);
                outlook.grants.extend(allowing.filter_map(&mut step));
            }
            if !policy.has_approvals() && !policy.reads().mark_rules {
                continue;
            }

            let exempt_above = outlook.exempting_priority(policy);
            for index in policy.indexes() {
                let rule = policy.rule(index);
                if rule.id.approval.is_some() && (rule.id.is_requirement || rule.id.priority <= exempt_above) {
                    outlook.approvals.extend(step(index));
                }
                if rule.mark.is_some() && rule.id.requirement.is_some() {
                    outlook.marks.extend(step(index));
                }
            }
            // Requirements also bind where the trace has ended before their policy.
            let has_requirements = policy.all_rules().iter().any(|rule| rule.id.is_requirement);
            if has_requirements && outlook.enforcement_of(policy).next().is_none() {
                outlook.steps.extend(Tracer::enforcement_steps(policy, ctx));
            }
        }
        outlook
    }

    /// That of the first rule of this policy's author which allows all requests.
    fn exempting_priority(&self, policy: &Policy) -> i32 {
        let exempts = |step: &&Step<'_>| {
            let is_sure = step.result == Ok(true) && self.enforcement_of(step.policy).next().is_none();
            is_sure && step.effect == "ALLOW" && step.policy.team() == policy.team()
        };
        self.steps.iter().find(exempts).and_then(|step| step.rule).map_or(i32::MAX, |rule| rule.priority)
    }

    /// The enforcement rules that may switch this policy off.
    pub fn enforcement_of(&self, policy: &Policy) -> impl Iterator<Item = &Step<'p>> {
        self.steps.iter().filter(move |step| step.rule.is_none() && std::ptr::eq(step.policy, policy))
    }

    /// Equal for outlooks with the same rules and results, for as long as their policies live.
    pub fn identity(&self) -> impl Iterator<Item = (usize, Option<bool>)> {
        self.all_steps().map(|step| (std::ptr::from_ref(step.source).addr(), step.result.ok()))
    }

    /// Those of all its lists.
    pub fn all_steps(&self) -> impl Iterator<Item = &Step<'p>> {
        [&self.steps, &self.approvals, &self.marks, &self.grants].into_iter().flatten()
    }

    /// A digest of what is known inside the written conditions that stay open. With it, `model in attrs.models` changes when the list does.
    pub fn digest(&self, ctx: &Context<'_>) -> u64 {
        let steps = self.steps.iter().filter(|_| self.effect.is_none()).chain(&self.approvals).chain(&self.marks);
        let open = steps.filter(|step| step.result == Err(EvalError::Unknown) && !step.policy.is_grant());
        let digests = open.map(|Step { policy, condition, .. }| {
            policy.seeing(ctx, |ctx| {
                terms::digest(condition.node(), Input { ctx, attrs: Some(policy.attrs()), needs_request: None })
            })
        });
        digests.fold(0, u64::wrapping_add)
    }
}

impl<'p> Step<'p> {
    /// Its condition, as it is written.
    pub fn source(&self) -> &'p core::Condition {
        self.source
    }

    /// The requirement that its rule stands for.
    pub fn written_requirement(&self) -> Option<&'p core::Requirement> {
        self.rule?.requirement.as_deref()
    }

    /// Whether it is the rule of [`octelium_api::allow::bound`].
    pub fn is_bound(&self) -> bool {
        self.effect == "DENY" && self.policy.origin().source().is_service_allow()
    }
}
