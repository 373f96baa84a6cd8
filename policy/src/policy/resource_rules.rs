//! Decides about a resource that changes without a call of the control API.

use std::sync::Arc;

use super::{EnforcedRules, Policy, RuleId, SLOTS};
use crate::{Budget, Context, Effect};

impl Policy {
    /// The DENY rule on `ctx.api` that decides among the cluster's `policies`, if one does. Other DENY rules are about calls, such
    /// as their address or second factor, and don't count.
    pub fn denial_of_resource<'p>(policies: &'p [Arc<Self>], ctx: &Context<'_>) -> Option<&'p RuleId> {
        let mut budget = Budget::new();
        for slot in 0..SLOTS {
            for policy in policies.iter().filter(|policy| policy.used_slots() & (1 << slot) != 0) {
                let enforced = policy.enforced_rules(ctx, &mut budget).unwrap_or(EnforcedRules::DenyOnly);
                let is_for_resources = policy.enforcement.iter().any(|rule| rule.condition.reads().api);
                for rule in policy.slot(slot).iter().filter(|rule| enforced.includes(rule.effect)) {
                    let reads_api = is_for_resources || rule.condition.reads().api;
                    match (rule.effect, policy.matches(rule, ctx, &mut budget)) {
                        (Effect::Allow, Ok(true)) if rule.id.approval.is_none() => return None,
                        (Effect::Deny, Ok(true) | Err(_)) if reads_api => return Some(&rule.id),
                        _ => {}
                    }
                }
            }
        }
        None
    }
}
