//! Rules, limits, budgets and guards with `isShadow` change nothing, and record what they would have done.

mod limits;
mod models;
mod rules;
mod tools;

use serde_json::{Value, json};

use crate::support::{
    llm::{Gateway, exchange::Exchange, with},
    until,
};

fn shadow(rule_or_plugin: Value) -> Value {
    with(rule_or_plugin, json!({ "isShadow": true }))
}

fn named_rule(name: &str, effect: &str, expression: &str) -> Value {
    shadow(json!({ "name": name, "effect": effect, "condition": { "match": expression } }))
}

fn plugin(name: &str, kind: &str, block: Value) -> Value {
    json!({ "name": name, "condition": { "matchAny": true }, kind: block })
}

/// The list `shadow` of a request's record, at whichever node.
async fn findings(gateway: &Gateway, exchange: &Exchange) -> Vec<Value> {
    let find = async || gateway.nodes.iter().find_map(|node| node.records(&exchange.agent).pop());
    until("the record", find).await["shadow"].as_array().cloned().unwrap_or_default()
}

/// The same in short, like `GUARD cards MODIFIED`, sorted and joined.
async fn found(gateway: &Gateway, exchange: &Exchange) -> String {
    let short = |finding: &Value| ["type", "name", "result"].map(|member| finding[member].as_str().unwrap()).join(" ");
    let mut all: Vec<_> = findings(gateway, exchange).await.iter().map(short).collect();
    all.sort();
    all.join(", ")
}
