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
    source::{Generated, Source, Subject},
};

/// Whether a record or an approval names a requirement by this name, such as `spec.require[0]`, and not a rule.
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
pub fn policies(written: &Spec) -> Vec<Generated> {
    let ignore_outside = |path| EnforcementRule {
        condition: Some(none(vec![allow::on_path(written, under_in_any_case, path)])),
        effect: Effect::Ignore.into(),
    };
    let generated = |Field { owner, under, requirements }| {
        let spec = policy::Spec {
            require: requirements.to_vec(),
            enforcement_rules: under.into_iter().map(ignore_outside).collect(),
            ..Default::default()
        };
        Generated {
            policy: InlinePolicy { name: format!("{owner}.require"), spec: Some(spec) },
            source: Source::Requirement(under.map_or(Subject::Service, |path| Subject::Route(path.into()))),
        }
    };
    fields(written).map(generated).collect()
}
