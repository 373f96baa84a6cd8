//! Warns of a DENY rule that doesn't deny when a claim is missing.

use octelium_api::core::{
    condition::Type,
    identity_provider::{Spec, spec::post_authentication_rule::Effect},
};

const CLAIMS: &str = "ctx.assertionMap.";

pub(super) fn warnings(spec: &Spec) -> Vec<String> {
    let denials = spec.post_authentication_rules.iter().enumerate().filter(|(_, rule)| rule.effect() == Effect::Deny);
    let found = denials.filter_map(|(index, rule)| {
        let Some(Type::Match(text)) = &rule.condition.as_ref()?.r#type else { return None };
        let claim = unchecked_claim(text)?;
        Some(format!(
            "spec.postAuthenticationRules[{index}].condition: a test of the claim `{claim}` is false if that is missing, so \
             it doesn't deny; say what should happen then with `has({CLAIMS}{claim})`"
        ))
    });
    found.collect()
}

/// The first claim that a CEL expression reads without asking whether it is there. A missing `groups` is an empty list.
fn unchecked_claim(text: &str) -> Option<&str> {
    let mut claims = text.split(CLAIMS).skip(1).filter_map(|rest| {
        let end = rest.find(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_').unwrap_or(rest.len());
        let (name, after) = rest.split_at(end);
        let is_function = after.starts_with('(');
        (!name.is_empty() && !is_function).then_some(name)
    });
    claims.find(|claim| *claim != "groups" && !text.contains(&format!("has({CLAIMS}{claim}")))
}

#[cfg(test)]
mod tests {
    use octelium_api::core::{Condition, identity_provider::spec::PostAuthenticationRule};

    use super::*;

    #[test]
    fn a_deny_rule_is_warned_of_unless_it_asks_whether_its_claim_is_there() {
        for (effect, text, is_warned_of) in [
            (Effect::Deny, "ctx.assertionMap.level < 2", true),
            (Effect::Deny, "has(ctx.assertionMap.team) && ctx.assertionMap.level < 2", true),
            (Effect::Deny, "!has(ctx.assertionMap.level) || ctx.assertionMap.level < 2", false),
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
}
