//! The policies that are written in a resource, wherever they stand.

use std::borrow::Cow;

use octelium_api::{
    Object,
    core::{
        Condition,
        condition::{Opa, Type, opa},
        policy::{
            Spec,
            spec::{Rule, rule::Effect},
        },
        service,
    },
    require,
};

/// Each with its path. A Service's or route's `require` counts as a policy that has only requirements.
pub fn policies(object: &Object) -> Vec<(String, Cow<'_, Spec>)> {
    let own = if let Object::Policy(policy) = object { policy.spec.as_ref() } else { None };
    let mut all = Vec::from_iter(own.map(|spec| ("spec".to_owned(), Cow::Borrowed(spec))));

    for (index, inline) in object.inline_policies().iter().enumerate() {
        let spec = inline.spec.as_ref().map(Cow::Borrowed).unwrap_or_default();
        all.push((format!("spec.authorization.inlinePolicies[{index}].spec"), spec));
    }
    for field in service_spec(object).into_iter().flat_map(require::fields) {
        all.push((field.owner, Cow::Owned(Spec { require: field.requirements.to_vec(), ..Spec::default() })));
    }
    all
}

pub fn service_spec(object: &Object) -> Option<&service::Spec> {
    if let Object::Service(service) = object { service.spec.as_ref() } else { None }
}

/// The ALLOW rules that are in effect, each with its position.
pub fn allowing(policy: &Spec) -> impl Iterator<Item = (usize, &Rule)> {
    let all = policy.rules.iter().enumerate();
    all.filter(|(_, rule)| rule.effect() == Effect::Allow && !rule.is_shadow && !policy.is_disabled)
}

/// All the CEL and Rego of a policy.
pub fn expressions(policy: &Spec) -> impl Iterator<Item = &str> {
    let of_enforcement = policy.enforcement_rules.iter().map(|rule| &rule.condition);
    let conditions = policy.rules.iter().map(|rule| &rule.condition).chain(of_enforcement).flatten();
    conditions.flat_map(texts).chain(policy.require.iter().map(|requirement| requirement.when.as_str()))
}

/// The CEL and Rego of a condition.
pub fn texts(condition: &Condition) -> Vec<&str> {
    let parts = match &condition.r#type {
        Some(Type::Match(text) | Type::Not(text)) => return vec![text],
        Some(Type::Opa(Opa { r#type: Some(opa::Type::Inline(text)) })) => return vec![text],
        Some(Type::All(all)) => &all.of,
        Some(Type::Any(any)) => &any.of,
        Some(Type::None(none)) => &none.of,
        Some(Type::MatchAny(_) | Type::Opa(_) | Type::Select(_)) | None => return Vec::new(),
    };
    parts.iter().flat_map(texts).collect()
}
