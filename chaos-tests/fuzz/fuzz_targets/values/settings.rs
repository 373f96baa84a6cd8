//! Scopes and digests of keys, rates, durations, and texts with variables.

use octelium_api::{
    Kind, compose,
    core::Credential,
    duration, imported_key,
    long_form::rate_limit,
    manifest,
    response_text::{self, Part},
    scope,
};
use serde_json::json;

/// The rules that release 0.5.0 generated for a key are read as the scope that they came from.
pub fn key_rules(models: &str) {
    let models: Vec<_> = models.split(',').map(str::to_owned).collect();
    let policy = compose::model_key_policy("ai", &models);
    let spec = json!({ "type": "API_KEY", "authorization": { "inlinePolicies": [policy] } });
    let document = json!({ "kind": "Credential", "metadata": { "name": "ci" }, "spec": spec });
    let Ok(object) = manifest::from_json(Kind::Credential, &document) else { return };

    let spec = Credential::try_from(object).ok().and_then(|key| key.spec).expect("it is a key");
    assert_eq!(scope::as_data(&spec).scope.as_ref().map(|scope| &scope.models), Some(&models));
}

pub fn digest(text: &str) {
    if let Some(digest) = imported_key::parse_digest(text) {
        assert_eq!(digest.map(|byte| format!("{byte:02x}")).concat(), text.to_ascii_lowercase());
    }
}

pub fn rate(text: &str) {
    assert!(rate_limit::parse(text).ok().is_none_or(|rate| rate.limit > 0));
}

/// The text that is suggested for a duration has its length, and older nodes can read it.
pub fn duration(text: &str) {
    let Some(time) = duration::parse(text) else { return };
    let written = duration::text(time);
    assert_eq!(duration::parse(&written), Some(time));
    assert!(!duration::has_years(&written), "{written}");
}

/// Doubling each `$` makes any text stand for itself.
pub fn variables(text: &str) {
    assert!(response_text::count_variables(text) <= text.matches('$').count());

    let escaped = text.replace('$', "$$");
    let literals = response_text::parts(&escaped).map(|part| match part {
        Part::Literal(literal) => literal,
        variable => panic!("{variable:?} is left"),
    });
    assert_eq!(literals.collect::<String>(), text);
}
