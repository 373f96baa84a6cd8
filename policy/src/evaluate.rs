//! The decision over all policies that apply to a request.

use std::sync::Arc;

use crate::{
    Budget, Context, EvalError, Origin, Policy, RuleId, approval,
    policy::{EnforcedRules, Rule, SLOTS},
    tasks,
};

/// What a rule, or a decision, does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Let it pass.
    Allow,
    /// Refuse it.
    Deny,
}

/// Whether a request may pass, and why.
#[derive(Debug, Clone, PartialEq)]
pub struct Decision {
    /// The answer.
    pub effect: Effect,
    /// What decided.
    pub reason: Reason,
    /// The first ALLOW rule that failed and was skipped, for the log.
    pub failure: Option<RuleError>,
}

/// What decided.
#[derive(Debug, Clone, PartialEq)]
pub enum Reason {
    /// No rule matched: deny.
    NoPolicyMatch,
    /// This rule matched, or is a DENY rule that failed.
    PolicyMatch {
        /// Which rule.
        rule: Arc<RuleId>,
        /// Why the DENY rule failed, if it did.
        error: Option<EvalError>,
    },
    /// Rules allow it only after people have agreed: deny, unless they have.
    Approval {
        /// Each has an [`approval`](RuleId::approval).
        rules: Arc<[Arc<RuleId>]>,
    },
    /// The policies cost too much: deny.
    BudgetExceeded {
        /// Where the policy comes from that was being evaluated.
        origin: Arc<Origin>,
        /// The rule; `None` if it was an enforcement rule.
        rule: Option<Arc<RuleId>>,
    },
}

/// The error of a rule that could not be evaluated.
#[derive(Debug, Clone, PartialEq)]
pub struct RuleError {
    /// Which rule.
    pub rule: Arc<RuleId>,
    /// Why.
    pub error: EvalError,
}

/// Decides about the request in `ctx`.
///
/// The rules of all enforced policies are ordered by priority, −4 first, and DENY before ALLOW within a priority. The first rule
/// that matches decides. If none matches, the request is denied. The order of `policies` has no influence on the effect.
///
/// The policies of a [team](Policy::of_team) are asked first, and among themselves in the same order. Their DENY is final. Their
/// ALLOW only ends that team's turn, and decides if nothing else does.
///
/// A DENY rule that fails denies, an ALLOW rule that fails doesn't match. A missing key is no failure: the expression is false.
/// What is allowed may still need [`approvals`](crate::approvals). A task's request must be allowed for its ancestors too.
/// For several requests of one caller, [`Plan`](crate::Plan) decides the same with less work.
pub fn decide<'p>(policies: impl Iterator<Item = &'p Policy> + Clone, ctx: &Context<'_>) -> Decision {
    let own = decide_for_session(policies.clone(), ctx);
    match ctx.of_parent(policies.clone()) {
        Some(parent) => tasks::stricter(own, decide(policies, &parent)),
        None => own,
    }
}

fn decide_for_session<'p>(policies: impl Iterator<Item = &'p Policy> + Clone, ctx: &Context<'_>) -> Decision {
    let policies = policies.map(|policy| policy.for_context(ctx));
    let decision = in_every_reading(ctx, |ctx, budget| decide_one(policies.clone(), ctx, budget));
    match policies.clone().any(Policy::has_approvals) {
        true => approval::apply(decision, &policies.collect::<Vec<_>>(), ctx),
        false => decision,
    }
}

/// Decides for each reading of the request, with one budget. The request is allowed only if every reading is, since the upstream
/// may use any of them.
#[inline]
pub(crate) fn in_every_reading(
    ctx: &Context<'_>,
    mut decide: impl FnMut(&Context<'_>, &mut Budget) -> Decision,
) -> Decision {
    let mut budget = Budget::new();
    let mut decision = decide(ctx, &mut budget);
    for other in ctx.other_readings() {
        if decision.effect == Effect::Deny {
            break;
        }
        decision = decide(&other, &mut budget);
    }
    decision
}

fn decide_one<'p>(
    policies: impl Iterator<Item = &'p Policy> + Clone,
    ctx: &Context<'_>,
    budget: &mut Budget,
) -> Decision {
    let mut evaluation = Evaluation::new(budget);
    let used = policies.clone().fold(0, |used, policy| used | policy.used_slots());
    for slot in (0..SLOTS).filter(|slot| used & (1 << slot) != 0) {
        for (index, policy) in policies.clone().enumerate() {
            if policy.used_slots() & (1 << slot) == 0 {
                continue;
            }
            let Ok(enforced) = evaluation.enforced_rules(index, policy, ctx) else {
                return evaluation.budget_exceeded(policy, None);
            };
            for rule in policy.slot(slot).iter().filter(|rule| enforced.includes(rule.effect)) {
                let matches = policy.matches(rule, ctx, evaluation.budget);
                if let Some(decision) = evaluation.apply(policy, rule, matches) {
                    return decision;
                }
            }
        }
    }
    evaluation.no_match()
}

/// The state of one running decision.
pub(crate) struct Evaluation<'b> {
    pub budget: &'b mut Budget,
    enforced: EnforcementCache,
    failure: Option<RuleError>,
    teams: AllowingTeams,
    /// The first rule of a team that has allowed.
    allowed: Option<Arc<RuleId>>,
}

/// The teams whose turn has ended with an ALLOW. Two can have a say: that of the Service, and that of the caller.
#[derive(Default)]
pub(crate) struct AllowingTeams([Option<Arc<str>>; 2]);

impl AllowingTeams {
    pub(crate) fn add(&mut self, team: &Arc<str>) {
        self.0[usize::from(self.any())] = Some(Arc::clone(team));
    }

    pub(crate) fn any(&self) -> bool {
        self.0[0].is_some()
    }

    /// Whether the rules of this policy no longer count.
    pub(crate) fn have(&self, policy: &Policy) -> bool {
        self.0.iter().flatten().any(|team| Some(team) == policy.team())
    }
}

impl<'b> Evaluation<'b> {
    pub(crate) fn new(budget: &'b mut Budget) -> Self {
        Self {
            budget,
            enforced: EnforcementCache::default(),
            failure: None,
            teams: AllowingTeams::default(),
            allowed: None,
        }
    }

    /// Which rules of the policy are enforced. Evaluated once; `index` is the policy's place among all.
    pub(crate) fn enforced_rules(
        &mut self,
        index: usize,
        policy: &Policy,
        ctx: &Context<'_>,
    ) -> Result<EnforcedRules, EvalError> {
        self.enforced.get(index, || policy.enforced_rules(ctx, self.budget))
    }

    /// Applies a rule's result. Returns the decision, or `None` if the next rule is to be evaluated.
    pub(crate) fn apply(&mut self, policy: &Policy, rule: &Rule, matches: Result<bool, EvalError>) -> Option<Decision> {
        match matches {
            Ok(false) => None,
            Ok(true) if policy.team().is_none() => Some(self.decided(rule, None)),
            Err(EvalError::Budget) => Some(self.budget_exceeded(policy, Some(rule))),
            _ if self.teams.have(policy) => None,
            Ok(true) if let (Effect::Allow, Some(team)) = (rule.effect, policy.team()) => {
                self.teams.add(team);
                self.allowed.get_or_insert_with(|| Arc::clone(&rule.id));
                None
            }
            Ok(true) => Some(self.decided(rule, None)),
            Err(error) if rule.effect == Effect::Deny => Some(self.decided(rule, Some(error))),
            Err(error) => {
                self.failure.get_or_insert_with(|| RuleError { rule: Arc::clone(&rule.id), error });
                None
            }
        }
    }

    fn decided(&mut self, rule: &Rule, error: Option<EvalError>) -> Decision {
        let reason = Reason::PolicyMatch { rule: Arc::clone(&rule.id), error };
        Decision { effect: rule.effect, reason, failure: self.failure.take() }
    }

    /// The denial for a decision that costs too much.
    pub(crate) fn budget_exceeded(&mut self, policy: &Policy, rule: Option<&Rule>) -> Decision {
        let reason =
            Reason::BudgetExceeded { origin: Arc::clone(policy.origin()), rule: rule.map(|rule| Arc::clone(&rule.id)) };
        Decision { effect: Effect::Deny, reason, failure: self.failure.take() }
    }

    pub(crate) fn no_match(self) -> Decision {
        let (effect, reason) = match self.allowed {
            Some(rule) => (Effect::Allow, Reason::PolicyMatch { rule, error: None }),
            None => (Effect::Deny, Reason::NoPolicyMatch),
        };
        Decision { effect, reason, failure: self.failure }
    }
}

/// The [`EnforcedRules`] of each policy, by its index. The first 128 policies are bits; only more of them allocate.
#[derive(Default)]
struct EnforcementCache {
    /// The policies that were evaluated.
    known: u128,
    deny_only: u128,
    all: u128,
    /// The policies from the 129th on.
    overflow: Vec<Option<EnforcedRules>>,
}

impl EnforcementCache {
    fn get(
        &mut self,
        index: usize,
        find: impl FnOnce() -> Result<EnforcedRules, EvalError>,
    ) -> Result<EnforcedRules, EvalError> {
        const INLINE: usize = u128::BITS as usize;
        if index < INLINE {
            let bit = 1 << index;
            if self.known & bit == 0 {
                match find()? {
                    EnforcedRules::None => {}
                    EnforcedRules::DenyOnly => self.deny_only |= bit,
                    EnforcedRules::All => self.all |= bit,
                }
                self.known |= bit;
            }
            return Ok(match (self.all & bit, self.deny_only & bit) {
                (0, 0) => EnforcedRules::None,
                (0, _) => EnforcedRules::DenyOnly,
                _ => EnforcedRules::All,
            });
        }
        let index = index - INLINE;
        if self.overflow.len() <= index {
            self.overflow.resize(index + 1, None);
        }
        if let Some(known) = self.overflow[index] {
            return Ok(known);
        }
        let found = find()?;
        self.overflow[index] = Some(found);
        Ok(found)
    }
}
