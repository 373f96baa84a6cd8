//! Warns of a DENY rule that doesn't deny when a claim is missing.

use octelium_api::core::{
    Condition,
    condition::{All, Any, Type},
    identity_provider::{Spec, spec::post_authentication_rule::Effect},
};

const CLAIMS: &str = "ctx.assertionMap";

pub(super) fn warnings(spec: &Spec) -> Vec<String> {
    let denials = spec.post_authentication_rules.iter().enumerate().filter(|(_, rule)| rule.effect() == Effect::Deny);
    let found = denials.filter_map(|(index, rule)| {
        let condition = rule.condition.as_ref()?;
        let [tests, whole] = [false, true].map(|with_negated| expressions(condition, with_negated));
        let claim = claims(&tests).find(|claim| !is_checked(claim, &whole))?;
        let check = match claim.chars().all(is_in_name) {
            true => format!("has({CLAIMS}.{claim})"),
            false => format!("'{claim}' in {CLAIMS}"),
        };
        Some(format!(
            "spec.postAuthenticationRules[{index}].condition: a test of the claim `{claim}` is false if that is missing, so \
             it doesn't deny; say what should happen then with `{check}`"
        ))
    });
    found.collect()
}

/// A condition's CEL, with one kind of quotation mark.
fn expressions(condition: &Condition, with_negated: bool) -> String {
    let join = |of: &[Condition]| of.iter().map(|inner| expressions(inner, with_negated) + "\n").collect::<String>();
    match &condition.r#type {
        Some(Type::Match(text)) => text.replace('"', "'"),
        Some(Type::Not(text)) if with_negated => text.replace('"', "'"),
        Some(Type::All(All { of }) | Type::Any(Any { of })) => join(of),
        Some(Type::None(none)) if with_negated => join(&none.of),
        _ => String::new(),
    }
}

fn is_in_name(sign: char) -> bool {
    sign.is_ascii_alphanumeric() || sign == '_'
}

/// The claims that the expressions read.
fn claims(text: &str) -> impl Iterator<Item = &str> {
    text.split(CLAIMS).skip(1).filter_map(|rest| {
        if let Some(quoted) = rest.strip_prefix("['") {
            return quoted.split_once("']").map(|(name, _)| name);
        }
        let rest = rest.strip_prefix('.')?;
        let (name, after) = rest.split_at(rest.find(|sign| !is_in_name(sign)).unwrap_or(rest.len()));
        let is_function = after.starts_with('(');
        (!name.is_empty() && !is_function).then_some(name)
    })
}

/// Whether the expressions ask if the claim is there. A missing `groups` is an empty list.
fn is_checked(claim: &str, text: &str) -> bool {
    let checks = [format!("has({CLAIMS}.{claim})"), format!("has({CLAIMS}.{claim}."), format!("'{claim}' in {CLAIMS}")];
    claim == "groups" || checks.iter().any(|check| text.contains(check))
}

#[cfg(test)]
mod tests {
    use octelium_api::core::identity_provider::spec::PostAuthenticationRule;

    use super::*;

    #[test]
    fn a_deny_rule_is_warned_of_unless_it_asks_whether_its_claim_is_there() {
        for (effect, text, is_warned_of) in [
            (Effect::Deny, "ctx.assertionMap.level < 2", true),
            (Effect::Deny, "has(ctx.assertionMap.team) && ctx.assertionMap.level < 2", true),
            (Effect::Deny, "!has(ctx.assertionMap.level) || ctx.assertionMap.level < 2", false),
            (Effect::Deny, "!has(ctx.assertionMap.level_known) || ctx.assertionMap.level < 2", true),
            (Effect::Deny, r#"ctx.assertionMap["level"] < 2"#, true),
            (Effect::Deny, "!('level' in ctx.assertionMap) || ctx.assertionMap['level'] < 2", false),
            (Effect::Deny, "'guests' in ctx.assertionMap.groups", false),
            (Effect::Deny, "ctx.assertionMap.size() < 2", false),
            (Effect::Allow, "ctx.assertionMap.level > 2", false),
        ] {
            let condition = Some(Condition { r#type: Some(Type::Match(text.to_owned())) });
            let rule = PostAuthenticationRule { condition, effect: effect.into() };
            let found = warnings(&Spec { post_authentication_rules: vec![rule], ..Spec::default() });
            assert_eq!(found.iter().any(|warning| warning.contains("`level`")), is_warned_of, "{text}");
            assert_eq!(found.len(), usize::from(is_warned_of), "{text}");
        }
    }

    #[test]
    fn nested_conditions_count_together() {
        let warned = |types: &[Type]| {
            let of = types.iter().map(|one| Condition { r#type: Some(one.clone()) }).collect();
            let condition = Some(Condition { r#type: Some(Type::Any(Any { of })) });
            let rule = PostAuthenticationRule { condition, effect: Effect::Deny.into() };
            warnings(&Spec { post_authentication_rules: vec![rule], ..Spec::default() }).concat()
        };
        let check = "'acme/level' in ctx.assertionMap";
        let both = [Type::Match("ctx.assertionMap['acme/level'] < 2".to_owned()), Type::Not(check.to_owned())];
        assert!(warned(&both[..1]).contains(check));
        assert_eq!(warned(&both), "");
    }
}
