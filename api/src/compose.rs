//! The parts of manifests that the nouns share with the node and the importers.
//!
//! Names go into rules in JSON's quotes, which make a literal of CEL.

pub mod key;

use serde_json::{Value, json};

use crate::name;

/// The annotation of a WORKLOAD User that was made for a key. If it is `true`, the User is deleted with its last Credential.
pub const KEY_USER: &str = "octelium-delete-with-key";

/// The inline policy of a key that reaches only this Service, and there only these models unless there are none. A model's name
/// may end with `*`. It is for nodes that don't know scopes, and must not change: [`crate::scope::of_rules`] compares stored keys with it.
pub fn model_key_policy(service: &str, models: &[String]) -> Value {
    let service = json!(name::canonical_service(service));
    let is_service = json!({ "match": format!("ctx.service.metadata.name == {service}") });
    let is_model = |model: &String| match model.strip_suffix('*') {
        Some(start) => json!({ "match": format!("ctx.request.llm.model.startsWith({})", json!(start)) }),
        None => json!({ "match": format!("ctx.request.llm.model == {}", json!(model)) }),
    };
    // Unlike `!=`, `none` also holds for a request without a model.
    let deny = |name: &str, allowed: Vec<Value>| json!({ "name": name, "effect": "DENY", "priority": -4, "condition": { "none": { "of": allowed } } });
    let mut rules = vec![deny("other-services", vec![is_service.clone()])];
    rules.extend((!models.is_empty()).then(|| deny("other-models", models.iter().map(is_model).collect())));
    // At the last priority, it overrides no DENY rule.
    rules.push(json!({ "name": "granted", "effect": "ALLOW", "priority": 4, "condition": is_service }));
    json!({ "name": "key", "spec": { "rules": rules } })
}

/// The names by which SDKs ask for the models of this provider of the catalog, without its prefix.
pub fn own_model_names(provider: &str) -> &'static [&'static str] {
    match provider {
        "openai" => &["gpt-*", "o3*", "o4*", "text-embedding-*"],
        "anthropic" => &["claude-*"],
        "gemini" => &["gemini-*"],
        _ => &[],
    }
}
