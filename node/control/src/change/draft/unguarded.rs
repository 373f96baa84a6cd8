//! Finds the rules in which a missing value could grant access.

use octelium_api::Object;
use octelium_policy::{Origin, Policy};
use prost::Message;

use super::{is_anonymous, sentence};
use crate::change::rules;

/// One value that such a rule doesn't test for.
pub struct Unguarded {
    /// The path of the expression.
    pub path: String,
    /// What is wrong, and how to write it.
    pub message: String,
    rule: Vec<u8>,
}

impl Unguarded {
    /// What stays the same if the rule only moves.
    pub fn identity(&self) -> (&[u8], &str) {
        (&self.rule, &self.message)
    }
}

/// Those of the rules that are in effect. It compiles the resource's policies.
pub fn of(object: &Object) -> Vec<Unguarded> {
    let mut found = Vec::new();
    for (path, spec) in rules::policies(object).into_iter().filter(|(_, spec)| !spec.is_disabled) {
        let Ok(policy) = Policy::compile(&spec, Origin::BuiltIn("a draft".to_owned()), &path) else { continue };
        let of_nobody = policy.anonymous_warnings().iter().filter(|_| is_anonymous(object));

        for error in policy.unguarded().iter().chain(of_nobody) {
            let is_at = |list: &str, index: usize| error.path.starts_with(&format!("{path}.{list}[{index}]"));
            let deciding = spec.rules.iter().enumerate().find(|(index, it)| is_at("rules", *index) && !it.is_shadow);
            let enforcing =
                spec.enforcement_rules.iter().enumerate().find(|(index, _)| is_at("enforcementRules", *index));
            let rule = deciding.map(|(_, it)| it.encode_to_vec()).or_else(|| Some(enforcing?.1.encode_to_vec()));
            found.extend(rule.map(|rule| Unguarded { path: error.path.clone(), message: sentence(error), rule }));
        }
    }
    found
}
