//! Policies, wherever they are attached, and their conditions.

use prost::Message;

use super::{Report, require, values};
use crate::{
    Kind, Object,
    core::{
        Condition, InlinePolicy,
        condition::{Type, opa},
        policy::{
            Spec,
            spec::{enforcement_rule, rule},
        },
    },
    name,
    role::Role,
    selector::Selects,
};

pub(super) const LIST_MAX: usize = 100;
const PRIORITIES: std::ops::RangeInclusive<i32> = -4..=4;
pub(super) const POLICY_BYTES_MAX: usize = 100_000;
const APPROVAL_SECONDS: std::ops::RangeInclusive<u64> = 60..=24 * 60 * 60;
const CONDITION_DEPTH_MAX: usize = 16;
pub(super) const EXPRESSION_BYTES_MAX: usize = 10_000;
pub(super) const OPA_BYTES_MAX: usize = 20_000;

/// A role is for people and programs, wherever they log in. On a key or a Service, it would be overlooked.
pub(super) fn roles(object: &Object, report: &mut Report) {
    if matches!(object.kind(), Kind::User | Kind::Group) && name::suffix(object.name()).is_none() {
        return;
    }
    for (index, policy) in object.attached_policies().iter().enumerate() {
        if Role::compiled_in(policy).is_some() {
            let path = format!("spec.authorization.policies[{index}]");
            report.add(&path, "only a Group, or a User outside teams, can have a role");
        }
    }
}

/// Policies by name and inline.
pub(super) fn authorization(path: &str, policies: &[String], inline: &[InlinePolicy], report: &mut Report) {
    if report.count(&format!("{path}.policies"), policies.len(), LIST_MAX) {
        for (index, policy) in policies.iter().enumerate() {
            if !name::is_policy(policy) && Role::compiled_in(policy).is_none() {
                report.add(
                    &format!("{path}.policies[{index}]"),
                    "not a Policy's name: up to six names separated by dots",
                );
            }
        }
    }
    if report.count(&format!("{path}.inlinePolicies"), inline.len(), LIST_MAX) {
        for (index, inline) in inline.iter().enumerate() {
            let path = format!("{path}.inlinePolicies[{index}]");
            if !inline.name.is_empty() {
                report.plain_name(&format!("{path}.name"), &inline.name);
            }
            match &inline.spec {
                Some(spec) => policy(&format!("{path}.spec"), spec, report),
                None => report.add(&format!("{path}.spec"), "missing"),
            }
        }
    }
}

pub(super) fn policy(path: &str, spec: &Spec, report: &mut Report) {
    let bytes = spec.encoded_len();
    if bytes > POLICY_BYTES_MAX {
        return report.add(path, format!("takes {bytes} bytes; at most {POLICY_BYTES_MAX}"));
    }
    if report.count(&format!("{path}.rules"), spec.rules.len(), LIST_MAX) {
        for (index, rule) in spec.rules.iter().enumerate() {
            let path = format!("{path}.rules[{index}]");
            if !rule.name.is_empty() {
                report.plain_name(&format!("{path}.name"), &rule.name);
            }
            condition(&format!("{path}.condition"), rule.condition.as_ref(), report);
            let has_duty = rule.approval.is_some() || !rule.mark.is_empty();
            if has_duty && rule.condition.as_ref().is_some_and(crate::conditions::has_selector) {
                let message =
                    "in a rule that admits, `select` misses other names; write the mark or approval in `require`";
                report.add(&format!("{path}.condition"), message);
            }
            if rule.effect == rule::Effect::Unknown as i32 {
                report.add(&format!("{path}.effect"), "missing: ALLOW or DENY");
            }
            if !PRIORITIES.contains(&rule.priority) {
                report.add(&format!("{path}.priority"), format!("{} is out of range; -4 to 4", rule.priority));
            }
            if !rule.mark.is_empty() {
                report.owned_name(&format!("{path}.mark"), &rule.mark);
                if rule.effect() == rule::Effect::Deny {
                    report.add(&format!("{path}.mark"), "belongs to an ALLOW rule: a denied request reads nothing");
                }
            }
            if let Some(block) = &rule.approval {
                approval(&format!("{path}.approval"), block, rule.effect(), report);
            }
        }
    }
    if report.count(&format!("{path}.enforcementRules"), spec.enforcement_rules.len(), LIST_MAX) {
        for (index, rule) in spec.enforcement_rules.iter().enumerate() {
            let path = format!("{path}.enforcementRules[{index}]");
            condition(&format!("{path}.condition"), rule.condition.as_ref(), report);
            if rule.effect == enforcement_rule::Effect::Unknown as i32 {
                report.add(&format!("{path}.effect"), "missing: ENFORCE or IGNORE");
            }
        }
    }
    require::list(&format!("{path}.require"), &spec.require, LIST_MAX.saturating_sub(spec.rules.len()), report);
    values::attrs(&format!("{path}.attrs"), spec.attrs.as_ref(), report);
}

pub(super) fn approval(path: &str, block: &rule::Approval, effect: rule::Effect, report: &mut Report) {
    if effect == rule::Effect::Deny {
        report.add(path, "belongs to an ALLOW rule: nobody can approve what is denied");
    }
    if !block.group.is_empty() {
        report.plain_name(&format!("{path}.group"), &block.group);
    } else if block.allow_self {
        report.add(&format!("{path}.allowSelf"), "needs `group`; without one, the caller's own person approves anyway");
    }
    let life = block.expires_in.as_ref().and_then(crate::duration::to_std);
    if life.is_some_and(|life| !APPROVAL_SECONDS.contains(&life.as_secs())) {
        report.add(&format!("{path}.expiresIn"), "is out of range; 1 minute to 24 hours");
    }
}

/// A condition that must be there and say exactly one thing. Expressions are compiled elsewhere.
pub(super) fn condition(path: &str, condition: Option<&Condition>, report: &mut Report) {
    match condition {
        Some(condition) => nested(path, condition, 1, report),
        None => report.add(path, "missing: write `matchAny: true` for always"),
    }
}

/// For a condition that chooses where a request goes. A selector would also send other names and spellings there.
pub(super) fn choice(path: &str, written: Option<&Condition>, report: &mut Report) {
    match written.is_some_and(crate::conditions::has_selector) {
        true => report.add(path, "`select` is only for policies and plugins; write CEL in `match`"),
        false => condition(path, written, report),
    }
}

fn nested(path: &str, condition: &Condition, depth: usize, report: &mut Report) {
    let (member, children) = match &condition.r#type {
        None => return report.add(path, "needs one of select, match, not, matchAny, all, any, none"),
        Some(Type::MatchAny(_)) => return,
        Some(Type::Match(text)) => return expression(&format!("{path}.match"), text, EXPRESSION_BYTES_MAX, report),
        Some(Type::Not(text)) => return expression(&format!("{path}.not"), text, EXPRESSION_BYTES_MAX, report),
        Some(Type::Select(selector)) if selector.selects_all() => {
            return report.add(&format!("{path}.select"), "needs models, tools, operations, hosts, paths or methods");
        }
        Some(Type::Select(selector)) => {
            return super::selector::check(&format!("{path}.select"), &**selector, crate::selector::NAMES_MAX, report);
        }
        Some(Type::Opa(opa)) => {
            let path = format!("{path}.opa.inline");
            return match &opa.r#type {
                Some(opa::Type::Inline(text)) => expression(&path, text, OPA_BYTES_MAX, report),
                None => report.add(&path, "missing"),
            };
        }
        Some(Type::All(all)) => ("all", &all.of),
        Some(Type::Any(any)) => ("any", &any.of),
        Some(Type::None(none)) => ("none", &none.of),
    };
    let path = format!("{path}.{member}.of");
    if children.is_empty() {
        return report.add(&path, "missing: at least one condition");
    }
    if depth >= CONDITION_DEPTH_MAX {
        return report.add(&path, format!("conditions nest deeper than {CONDITION_DEPTH_MAX} levels"));
    }
    if report.count(&path, children.len(), LIST_MAX) {
        for (index, child) in children.iter().enumerate() {
            nested(&format!("{path}[{index}]"), child, depth + 1, report);
        }
    }
}

pub(super) fn expression(path: &str, text: &str, bytes_max: usize, report: &mut Report) {
    if text.trim().is_empty() {
        report.add(path, "is blank");
    }
    report.length(path, text, bytes_max);
}
