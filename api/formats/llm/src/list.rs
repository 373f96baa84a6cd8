//! Lists of models, as providers send them and as callers get them.

use serde_json::{Value, json};

use crate::{Protocol, json::Json};

/// The API's version, and the rest of the path and query that ask a provider for all its models; `None` if it has no list.
pub fn target(protocol: Protocol) -> Option<(&'static str, &'static str)> {
    match protocol {
        Protocol::OpenAi => Some(("/v1", "/models")),
        Protocol::Anthropic => Some(("/v1", "/models?limit=1000")),
        Protocol::Gemini => Some(("/v1beta", "/models?pageSize=1000")),
        Protocol::Bedrock => None,
    }
}

/// The names in a provider's list, each with its entry.
pub fn read(protocol: Protocol, body: &[u8]) -> impl Iterator<Item = (String, Json<'_>)> {
    let (list, name, prefix) =
        if protocol == Protocol::Gemini { ("models", "name", "models/") } else { ("data", "id", "") };
    let entries = Json::new(body).get(list).items();
    entries.filter_map(move |entry| Some((entry.get(name).text()?.strip_prefix(prefix)?.to_owned(), entry)))
}

/// The entry of a model of which only the name is known.
pub fn entry(protocol: Protocol, name: &str) -> Value {
    match protocol {
        Protocol::OpenAi | Protocol::Bedrock => {
            json!({ "id": name, "object": "model", "created": 0, "owned_by": "octelium" })
        }
        Protocol::Anthropic => {
            json!({ "type": "model", "id": name, "display_name": name, "created_at": "1970-01-01T00:00:00Z" })
        }
        Protocol::Gemini => json!({
            "name": format!("models/{name}"), "displayName": name,
            "supportedGenerationMethods": ["generateContent", "countTokens"],
        }),
    }
}

/// The whole list, as one page.
pub fn page(protocol: Protocol, entries: &[Value]) -> Value {
    let id = |entry: Option<&Value>| entry.map(|entry| entry["id"].clone());
    match protocol {
        Protocol::OpenAi | Protocol::Bedrock => json!({ "object": "list", "data": entries }),
        Protocol::Anthropic => {
            json!({ "data": entries, "has_more": false, "first_id": id(entries.first()), "last_id": id(entries.last()) })
        }
        Protocol::Gemini => json!({ "models": entries }),
    }
}
