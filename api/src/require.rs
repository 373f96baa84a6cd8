//! A Service's or route's `require` is a [short form](crate::long_form) of an inline policy that has only requirements, and is named by
//! the field's path.

use crate::{
    allow::{self, conditions::none},
    core::{
        InlinePolicy, Requirement,
        policy::{
            self,
            spec::{EnforcementRule, enforcement_rule::Effect},
        },
        service::Spec,
    },
    long_form::routes::under_in_any_case,
};

/// Whether a policy of this name stands for a `require`. A written name has no dot.
pub fn is_field(name: &str) -> bool {
    name.starts_with("spec.") && name.ends_with(".require")
}

/// What records and explanations call a requirement of the policy with this name, such as `spec.require[0]`.
pub fn rule_name(policy: &str, index: usize) -> String {
    format!("{}[{index}]", if is_field(policy) { policy } else { "require" })
}

/// Whether it is a [`rule_name`].
pub fn is_rule_name(name: &str) -> bool {
    name.contains("require[")
}

/// One `require` of a Service as it is written.
pub struct Field<'s> {
    /// The path of what has it: `spec`, or like `spec.routes[0]`.
    pub owner: String,
    /// The route's `path`.
    pub under: Option<&'s str>,
    /// Never empty.
    pub requirements: &'s [Requirement],
}

/// All that a Service has.
pub fn fields(spec: &Spec) -> impl Iterator<Item = Field<'_>> {
    let own = Field { owner: "spec".to_owned(), under: None, requirements: &spec.require };
    let of_routes = spec.routes.iter().enumerate().map(|(index, route)| Field {
        owner: format!("spec.routes[{index}]"),
        under: Some(&route.path),
        requirements: &route.require,
    });
    [own].into_iter().chain(of_routes).filter(|field| !field.requirements.is_empty())
}

/// The policies that stand for them.
pub fn policies(written: &Spec) -> Vec<InlinePolicy> {
    let ignore_outside = |path| EnforcementRule {
        condition: Some(none(vec![allow::on_path(written, under_in_any_case, path)])),
        effect: Effect::Ignore.into(),
    };
    let policy = |Field { owner, under, requirements }| InlinePolicy {
        name: format!("{owner}.require"),
        spec: Some(policy::Spec {
            require: requirements.to_vec(),
            enforcement_rules: under.into_iter().map(ignore_outside).collect(),
            ..Default::default()
        }),
    };
    fields(written).map(policy).collect()
}
