//! Tells whether a caller could be allowed to use a Service at all, before there is a request. Used to list a User's Services.

use smallvec::SmallVec;

use crate::{
    Budget, Context, Effect, EvalError, Policy,
    evaluate::AllowingTeams,
    policy::{EnforcedRules, Rule, SLOTS},
};

/// A result without a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Known {
    Yes,
    No,
    /// Depends on the request.
    Depends,
}

/// Whether `policies` could allow some request of the caller in `ctx`, which names at most its model or a
/// [`Prospect`](crate::Prospect).
///
/// `false` is certain, `true` is not: an ALLOW rule that depends on the request is taken to match, and such a DENY rule not to.
pub fn could_allow<'p>(policies: impl Iterator<Item = &'p Policy> + Clone, ctx: &Context<'_>) -> bool {
    strictest_effect(policies, ctx, false) == Some(Effect::Allow)
}

/// The same where `ctx` has a caller's input that no decision will see again. A DENY rule on texts counts unless it
/// surely doesn't match, and a spent budget denies.
pub fn could_allow_input<'p>(policies: impl Iterator<Item = &'p Policy> + Clone, ctx: &Context<'_>) -> bool {
    strictest_effect(policies, ctx, true) == Some(Effect::Allow)
}

/// Whether a DENY rule decides, whatever the unknown parts of the request in `ctx` are.
pub fn surely_denies<'p>(policies: impl Iterator<Item = &'p Policy> + Clone, ctx: &Context<'_>) -> bool {
    strictest_effect(policies, ctx, false) == Some(Effect::Deny)
}

/// The [`first_effect`] that holds for the caller and, if that is a task, for its ancestors.
fn strictest_effect<'p>(
    policies: impl Iterator<Item = &'p Policy> + Clone,
    ctx: &Context<'_>,
    has_input: bool,
) -> Option<Effect> {
    let own = first_effect(policies.clone(), ctx, has_input);
    let Some(parent) = ctx.of_parent(policies.clone()).filter(|_| own != Some(Effect::Deny)) else { return own };
    match strictest_effect(policies, &parent, has_input) {
        Some(Effect::Allow) => own,
        stricter => stricter,
    }
}

/// That of the first ALLOW rule that may match, or of the first DENY rule that surely does.
fn first_effect<'p>(
    policies: impl Iterator<Item = &'p Policy> + Clone,
    ctx: &Context<'_>,
    has_input: bool,
) -> Option<Effect> {
    let mut budget = Budget::new();
    let policies: SmallVec<&Policy, 8> = policies.map(|policy| policy.for_context(ctx)).collect();
    // Evaluated when the first rule of a policy is reached, as in `decide`, so that it costs no more.
    let mut enforced: SmallVec<Option<Option<EnforcedRules>>, 8> = policies.iter().map(|_| None).collect();
    let mut teams = AllowingTeams::default();
    let used_slots = policies.iter().fold(0, |used, policy| used | policy.used_slots());
    for slot in (0..SLOTS).filter(|slot| used_slots & (1 << slot) != 0) {
        for (policy, counts) in policies.iter().zip(&mut enforced) {
            if policy.used_slots() & (1 << slot) == 0 {
                continue;
            }
            let enforced = *counts.get_or_insert_with(|| enforced_rules(policy, ctx, &mut budget));
            for rule in policy.slot(slot) {
                let counts = match enforced.map(|enforced| enforced.includes(rule.effect)) {
                    Some(true) => Known::Yes,
                    Some(false) => Known::No,
                    None => Known::Depends,
                };
                let matches = match counts {
                    Known::No => continue,
                    _ => matches(policy, rule, ctx, &mut budget),
                };
                // The budget is spent. A decision about a real request may skip what was evaluated here, and so get further.
                if budget.left() == 0 {
                    return Some(if has_input { Effect::Deny } else { Effect::Allow });
                }
                match (matches, counts, rule.effect) {
                    (Known::No, ..) => {}
                    _ if teams.have(policy) => {}
                    (_, _, Effect::Allow) if let Some(team) = policy.team() => teams.add(team),
                    (_, _, Effect::Allow) => return Some(Effect::Allow),
                    (Known::Yes, Known::Yes, Effect::Deny) => return Some(Effect::Deny),
                    (_, _, Effect::Deny) if has_input && rule.condition.reads().texts => return Some(Effect::Deny),
                    (_, _, Effect::Deny) => {}
                }
            }
        }
    }
    teams.any().then_some(Effect::Allow)
}

/// Which rules of the policy are enforced; `None` if that depends on the request.
fn enforced_rules(policy: &Policy, ctx: &Context<'_>, budget: &mut Budget) -> Option<EnforcedRules> {
    // The only error is a spent budget, which the caller checks.
    (!policy.enforcement_reads_request()).then(|| policy.enforced_rules(ctx, budget).unwrap_or(EnforcedRules::All))
}

fn matches(policy: &Policy, rule: &Rule, ctx: &Context<'_>, budget: &mut Budget) -> Known {
    match policy.matches(rule, ctx, budget) {
        Ok(true) => Known::Yes,
        Ok(false) => Known::No,
        Err(EvalError::Unknown) => Known::Depends,
        // As in a decision: a DENY rule that fails denies, an ALLOW rule that fails doesn't match.
        Err(_) if rule.effect == Effect::Deny => Known::Yes,
        Err(_) => Known::No,
    }
}
