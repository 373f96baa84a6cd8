//! Finds the rules whose `approval` an allowed request needs. It is a pass of its own, so that the order of policies has no
//! influence on it, and so that policies without such rules pay nothing.

use std::sync::Arc;

use crate::{
    Budget, Context, Decision, Effect, EvalError, Policy, Reason, RuleError, RuleId,
    policy::{EnforcedRules, Rule, SLOTS},
};

/// The rules with `approval` that match any reading of the request. Only an ALLOW rule with a lower priority exempts from one,
/// and only among the cluster's rules, or among those of one team. Nothing exempts from a requirement.
///
/// # Errors
/// If such a rule fails. That denies: a caller could otherwise avoid it with a value of the wrong type.
pub fn approvals(policies: &[&Policy], ctx: &Context<'_>) -> Result<Vec<Arc<RuleId>>, RuleError> {
    let policies: Vec<_> = policies.iter().map(|policy| policy.for_context(ctx)).collect();
    let mut authors: Vec<_> =
        policies.iter().filter(|policy| policy.approval_slots() != 0).map(|policy| policy.team()).collect();
    authors.sort_unstable();
    authors.dedup();
    let (mut found, mut budget) = (Vec::new(), Budget::new());
    for author in authors {
        let own: Vec<_> = policies.iter().copied().filter(|policy| policy.team() == author).collect();
        for reading in [*ctx].into_iter().chain(ctx.other_readings()) {
            of_one_author(&own, &reading, &mut budget, &mut found)?;
        }
    }
    for policy in policies.iter().filter(|policy| policy.has_approvals()) {
        for reading in [*ctx].into_iter().chain(ctx.other_readings()) {
            required_by(policy, &reading, &mut budget, &mut found)?;
        }
    }
    found.retain(|rule| rule.approval.is_some());
    Ok(found)
}

/// What requirements alone say against a request that is let in without a rule.
pub fn unmet_requirements(policies: &[&Policy], ctx: &Context<'_>) -> Option<Decision> {
    let denial = |reason| Some(Decision { effect: Effect::Deny, reason, failure: None });
    let mut found = Vec::new();
    let mut budget = Budget::new();
    for ctx in crate::marks::variants(policies, *ctx) {
        for policy in policies {
            if let Err(RuleError { rule, error }) = required_by(policy, &ctx, &mut budget, &mut found) {
                return denial(Reason::PolicyMatch { rule, error: Some(error) });
            }
        }
    }

    match found.iter().find(|rule| rule.approval.is_none()) {
        Some(read_only) => denial(Reason::PolicyMatch { rule: Arc::clone(read_only), error: None }),
        None if found.is_empty() => None,
        None => denial(Reason::Approval { rules: found.into() }),
    }
}

/// Adds the policy's requirements that hold the request back.
fn required_by(
    policy: &Policy,
    ctx: &Context<'_>,
    budget: &mut Budget,
    found: &mut Vec<Arc<RuleId>>,
) -> Result<(), RuleError> {
    let holds_back = |rule: &&Rule| {
        rule.id.is_requirement && (rule.id.approval.is_some() || rule.effect == Effect::Deny) && !policy.is_disabled()
    };
    let mut enforced = None;
    for rule in policy.all_rules().iter().filter(holds_back) {
        let failed = |error| RuleError { rule: Arc::clone(&rule.id), error };
        if enforced.get_or_insert_with(|| policy.enforced_rules(ctx, budget)).map_err(failed)? == EnforcedRules::None {
            break;
        }
        let is_new = !found.iter().any(|known| Arc::ptr_eq(known, &rule.id));
        if is_new && policy.matches(rule, ctx, budget).map_err(failed)? {
            found.push(Arc::clone(&rule.id));
        }
    }
    Ok(())
}

fn of_one_author(
    policies: &[&Policy],
    ctx: &Context<'_>,
    budget: &mut Budget,
    found: &mut Vec<Arc<RuleId>>,
) -> Result<(), RuleError> {
    let asking = policies.iter().fold(0, |slots, policy| slots | policy.approval_slots());
    for slot in (0..SLOTS).take_while(|slot| asking >> slot != 0) {
        let (can_exempt, mut is_decided) = (asking >> slot > 1, false);
        for policy in policies.iter().filter(|policy| policy.used_slots() & (1 << slot) != 0) {
            let mut enforced = None;
            for rule in policy.slot(slot).iter().filter(|rule| rule.effect == Effect::Allow) {
                let asks = rule.id.approval.is_some();
                if !asks && (is_decided || !can_exempt) {
                    continue;
                }
                let failed = |error| RuleError { rule: Arc::clone(&rule.id), error };
                match enforced.get_or_insert_with(|| policy.enforced_rules(ctx, budget)).map_err(failed)? {
                    EnforcedRules::All => {}
                    EnforcedRules::DenyOnly if asks => {}
                    EnforcedRules::DenyOnly | EnforcedRules::None => continue,
                }
                let matches = match policy.matches(rule, ctx, budget) {
                    Err(error) if asks || matches!(error, EvalError::Budget | EvalError::Unknown) => {
                        Err(failed(error))?
                    }
                    matches => matches.unwrap_or(false),
                };
                is_decided |= matches;
                if matches && asks && !found.iter().any(|known| Arc::ptr_eq(known, &rule.id)) {
                    found.push(Arc::clone(&rule.id));
                }
            }
        }
        if is_decided {
            break;
        }
    }
    Ok(())
}

/// Turns an ALLOW that needs approval into a denial that says so. Code that knows nothing of approvals then fails closed.
#[cold]
pub(crate) fn apply(decision: Decision, policies: &[&Policy], ctx: &Context<'_>) -> Decision {
    if decision.effect == Effect::Deny {
        return decision;
    }
    let reason = match approvals(policies, ctx) {
        Ok(rules) if rules.is_empty() => return decision,
        Ok(rules) => Reason::Approval { rules: rules.into() },
        Err(RuleError { rule, error }) => Reason::PolicyMatch { rule, error: Some(error) },
    };
    Decision { effect: Effect::Deny, reason, ..decision }
}
