//! What a key or task can do at most. A scope only narrows, and a key's `grants` only admit.

use std::borrow::Cow;

use crate::{
    Object,
    allow::{
        WEAKEST,
        conditions::{any, cel, literal},
    },
    compose,
    core::{
        Condition, InlinePolicy, condition,
        credential::{
            Spec,
            spec::{Scope, Type},
        },
        policy::{
            self,
            spec::{Rule, rule::Effect},
        },
        session::status::Task,
    },
    edition::Edition,
    manifest, name,
    source::{Generated, Source},
};

/// The path of a key's `grants`, and the name of its [`grant_policy`].
pub const GRANTS: &str = "spec.grants";
/// The most names in each list of a key.
pub const NAMES_MAX: usize = 256;

/// The lists of a key's or a task's scope. An empty one doesn't narrow.
#[derive(Debug, Clone, Copy, Default)]
pub struct Lists<'a> {
    /// Names of Services.
    pub services: &'a [String],
    /// Names of models, which may end with `*`.
    pub models: &'a [String],
    /// Names of tools, likewise.
    pub tools: &'a [String],
}

impl Lists<'_> {
    /// Whether nothing is narrowed.
    pub fn is_empty(self) -> bool {
        self.services.is_empty() && self.models.is_empty() && self.tools.is_empty()
    }

    /// Whether the listed models and tools are all that is open. Among several Services, those without any stay open.
    pub fn closes_the_rest(self) -> bool {
        self.services.len() <= 1 && !(self.models.is_empty() && self.tools.is_empty())
    }
}

impl<'a> From<&'a Scope> for Lists<'a> {
    fn from(Scope { services, models, tools, .. }: &'a Scope) -> Self {
        Self { services, models, tools }
    }
}

impl<'a> From<&'a Task> for Lists<'a> {
    fn from(Task { services, models, tools, .. }: &'a Task) -> Self {
        Self { services, models, tools }
    }
}

/// Whether the Sessions of a Credential have their User's roles.
pub fn may_administer(spec: &Spec, edition: Edition) -> bool {
    let by_default = spec.r#type() != Type::ApiKey || !edition.keys_administer_by_scope();
    !spec.without_roles && as_data(spec).scope.as_ref().map_or(by_default, |scope| scope.may_administer)
}

/// The policy that stands for a key's `grants`. At the last priority, it overrides no DENY rule.
pub fn grant_policy(grants: &[String]) -> Option<Generated> {
    let is_service =
        |service: &String| cel(format!("ctx.service.metadata.name == {}", literal(&name::canonical_service(service))));
    let rule = || Rule {
        name: "granted".to_owned(),
        effect: Effect::Allow.into(),
        priority: WEAKEST,
        condition: Some(any(grants.iter().map(is_service).collect())),
        ..Rule::default()
    };
    let spec = || policy::Spec { rules: vec![rule()], ..Default::default() };
    let policy = || InlinePolicy { name: GRANTS.to_owned(), spec: Some(spec()) };
    (!grants.is_empty()).then(|| Generated { policy: policy(), source: Source::Grants })
}

/// Whether `user` was made for the key with this name, and so is nobody else.
pub fn is_own_user(key: &str, user: &Object) -> bool {
    let annotation = user.metadata().and_then(|metadata| metadata.annotations.get(compose::KEY_USER));
    user.name() == key && annotation.is_some_and(|value| value == "true")
}

/// A key with its `scope` and `grants`, also if it has them as the rules that 0.5.0 generated.
pub fn as_data(spec: &Spec) -> Cow<'_, Spec> {
    let policies = spec.authorization.iter().flat_map(|block| &block.inline_policies);
    let mut generated = policies.enumerate().filter_map(|(place, policy)| Some((place, of_rules(policy)?)));
    let may_have_rules = spec.r#type() == Type::ApiKey && spec.scope.is_none();
    let (true, Some((place, scope)), None) = (may_have_rules, generated.next(), generated.next()) else {
        return Cow::Borrowed(spec);
    };

    let mut spec = spec.clone();
    spec.authorization.get_or_insert_default().inline_policies.remove(place);
    spec.authorization.take_if(|block| block.policies.is_empty() && block.inline_policies.is_empty());
    spec.grants.extend_from_slice(&scope.services);
    spec.scope = Some(scope);
    Cow::Owned(spec)
}

/// The scope for which [`compose::model_key_policy`] yields exactly this policy.
pub fn of_rules(policy: &InlinePolicy) -> Option<Scope> {
    let rules = &policy.spec.as_ref().filter(|_| policy.name == "key")?.rules;
    let service = compared_name(rules.last()?.condition.as_ref()?).filter(|name| name != name::API_SERVICE)?;
    let models = match rules.get(1)?.condition.as_ref()?.r#type.as_ref()? {
        condition::Type::None(listed) => listed.of.iter().map(compared_name).collect::<Option<_>>()?,
        _ => Vec::new(),
    };

    let is_unedited = manifest::message_to_json(policy) == compose::model_key_policy(&service, &models);
    is_unedited.then(|| Scope { services: vec![service], models, ..Scope::default() })
}

/// The name in `… == "name"`, or with a `*` that in `….startsWith("name")`.
fn compared_name(condition: &Condition) -> Option<String> {
    let Some(condition::Type::Match(text)) = &condition.r#type else { return None };
    let literal = &text[text.find('"')?..];
    match literal.strip_suffix(')') {
        Some(start) => Some(serde_json::from_str::<String>(start).ok()? + "*"),
        None => serde_json::from_str(literal).ok(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{Kind, core::Credential};

    fn key(policy: &Value) -> Spec {
        let spec = json!({ "type": "API_KEY", "authorization": { "inlinePolicies": [policy] } });
        let document = json!({ "kind": "Credential", "metadata": { "name": "ci" }, "spec": spec });
        Credential::try_from(manifest::from_json(Kind::Credential, &document).unwrap()).unwrap().spec.unwrap()
    }

    #[test]
    fn generated_rules_are_read_as_data_unless_someone_has_edited_them() {
        for models in [vec![], vec!["fast".to_owned(), "gpt-*".to_owned(), r#"a")"#.to_owned()]] {
            let mut policy = compose::model_key_policy("ai", &models);
            let read = as_data(&key(&policy)).into_owned();
            assert_eq!(read.grants, ["ai.default"]);
            assert_eq!(read.scope, Some(Scope { services: read.grants, models, ..Scope::default() }));
            assert_eq!(read.authorization, None);

            policy["spec"]["rules"][0]["priority"] = json!(1);
            assert_eq!(*as_data(&key(&policy)), key(&policy));
        }
    }
}
