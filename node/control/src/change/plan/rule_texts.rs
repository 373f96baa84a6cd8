//! Guesses which resources the rules of a resource name, from the quoted texts in them. It serves only for warnings.

use octelium_api::{Kind, Object, require};
use octelium_consensus::state::SERVICE_NAME_SIGNS;
use prost_types::{Struct, Value, value};

use crate::change::rules;

/// A quoted text counts as the name of a kind only in an expression that has one of these words.
const SIGNS: [(Kind, &[&str]); 6] = [
    (Kind::User, &["user.metadata", "userRef", "email"]),
    (Kind::Group, &["groups"]),
    (Kind::Service, &SERVICE_NAME_SIGNS),
    (Kind::Namespace, &["namespace", "endsWith", "endswith"]),
    (Kind::Credential, &["credentialRef"]),
    (Kind::IdentityProvider, &["identityProvider"]),
];

/// Whether rules can name resources of this kind.
pub fn can_name(kind: Kind) -> bool {
    SIGNS.iter().any(|(known, _)| *known == kind)
}

/// The texts by which a rule may name this resource.
pub fn spellings(object: &Object) -> impl Iterator<Item = &str> {
    let email = if let Object::User(user) = object { user.spec.as_ref().map(|spec| spec.email.as_str()) } else { None };
    [object.name()].into_iter().chain(email.filter(|email| !email.is_empty()))
}

/// What may be names in the conditions of its policies and requirements, and in those that choose a Service's configuration.
pub fn names(object: &Object) -> Vec<(Kind, &str)> {
    let mut found = Vec::new();
    let own = if let Object::Policy(policy) = object { policy.spec.as_ref() } else { None };
    for spec in object.inline_policies().iter().filter_map(|inline| inline.spec.as_ref()).chain(own) {
        rules::expressions(spec).for_each(|text| in_expression(text, spec.attrs.as_ref(), &mut found));
    }
    if let Some(spec) = rules::service_spec(object) {
        let choices = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules).flat_map(|rule| &rule.condition);
        let required = require::fields(spec).flat_map(|field| field.requirements).map(|it| it.when.as_str());
        choices.flat_map(rules::texts).chain(required).for_each(|text| in_expression(text, None, &mut found));
    }
    found
}

fn in_expression<'a>(text: &'a str, attrs: Option<&'a Struct>, found: &mut Vec<(Kind, &'a str)>) {
    // A namesake has another uid.
    if text.contains("metadata.uid == \"") && text.contains("&&") && !text.contains("||") {
        return;
    }
    // What stands between two literals is among these too, but is no name. A team's may follow a dot.
    let mut texts: Vec<_> = text.split(['"', '\'', '`']).map(|text| text.trim_start_matches('.')).collect();
    if let Some(attrs) = attrs.filter(|_| text.contains("attrs")) {
        attrs.fields.values().for_each(|value| in_value(value, &mut texts));
    }
    for (kind, _) in SIGNS.iter().filter(|(_, words)| words.iter().any(|word| text.contains(word))) {
        found.extend(texts.iter().map(|text| (*kind, *text)));
    }
}

fn in_value<'a>(value: &'a Value, texts: &mut Vec<&'a str>) {
    match &value.kind {
        Some(value::Kind::StringValue(text)) => texts.push(text),
        Some(value::Kind::ListValue(list)) => list.values.iter().for_each(|item| in_value(item, texts)),
        Some(value::Kind::StructValue(map)) => {
            texts.extend(map.fields.keys().map(String::as_str));
            map.fields.values().for_each(|item| in_value(item, texts));
        }
        _ => {}
    }
}
