//! Checks the conditions of IdentityProviders and Authenticators.

use octelium_api::{
    Object,
    core::{
        ClusterConfig, Condition, IdentityProvider,
        identity_provider::spec::group_rule,
        login_context::{Assertion, Enforcement, Factor, Person},
    },
    validate::Violation,
};
use octelium_login::passkey;
use octelium_policy::LoginCondition;
use prost::Name;

/// What is wrong with the conditions of log-ins in a resource.
pub(super) fn check(object: &Object) -> Vec<Violation> {
    let mut found = Vec::new();
    match object {
        Object::IdentityProvider(IdentityProvider { spec: Some(spec), .. }) => {
            if let Some(Err(errors)) =
                spec.admission.as_ref().map(|it| LoginCondition::compile::<Assertion>(it, "spec.admission"))
            {
                found.extend(errors.into_iter().map(Violation::from));
            }
            let groups = spec.group_rules.iter().map(|rule| match &rule.r#type {
                Some(group_rule::Type::Condition(condition)) => Some(condition),
                _ => None,
            });
            compile::<Assertion>("spec.groupRules", groups, &mut found);
            compile::<Assertion>(
                "spec.aalRules",
                spec.aal_rules.iter().map(|rule| rule.condition.as_ref()),
                &mut found,
            );
            let last = spec.post_authentication_rules.iter().map(|rule| rule.condition.as_ref());
            compile::<Person>("spec.postAuthenticationRules", last, &mut found);
        }
        Object::ClusterConfig(ClusterConfig { spec: Some(spec), .. }) => {
            let Some(block) = &spec.authenticator else { return found };
            for (name, rules) in [
                ("registration", &block.registration_enforcement_rules),
                ("authentication", &block.authentication_enforcement_rules),
            ] {
                let path = format!("spec.authenticator.{name}EnforcementRules");
                compile::<Enforcement>(&path, rules.iter().map(|rule| rule.condition.as_ref()), &mut found);
            }
            let last = block.post_authentication_rules.iter().map(|rule| rule.condition.as_ref());
            compile::<Factor>("spec.authenticator.postAuthenticationRules", last, &mut found);
            if block.enable_passkey_login && !passkey::IS_BUILT {
                let message = "this build lacks the cargo feature `passkeys`".to_owned();
                found.push(Violation { path: "spec.authenticator.enablePasskeyLogin".to_owned(), message });
            }
        }
        _ => {}
    }
    found
}

fn compile<'c, M: Name>(
    path: &str,
    conditions: impl Iterator<Item = Option<&'c Condition>>,
    found: &mut Vec<Violation>,
) {
    for (index, condition) in conditions.enumerate() {
        let compiled = condition.map(|it| LoginCondition::compile::<M>(it, &format!("{path}[{index}].condition")));
        found.extend(compiled.and_then(Result::err).into_iter().flatten().map(Violation::from));
    }
}
