//! Makes an agent's card describe the gateway. One card may have the members of both versions.

use octelium_json::{
    Json, check,
    edit::{self, Change},
    resembles,
};
use serde_json::{Map, Value, json};

use crate::Fault;

/// Parsed JSON takes many times its size.
const CARD_BYTES_MAX: usize = 1 << 20;
const INTERFACES_MAX: usize = 256;
const JSON_RPC: &str = "JSONRPC";

type Object = Map<String, Value>;

/// How callers reach the agent.
#[derive(Debug, Clone, Copy)]
pub struct Gateway<'a> {
    /// The Service's URL.
    pub url: &'a str,
    /// False for an anonymous Service.
    pub needs_token: bool,
}

/// The card with the gateway's URL and log-in, and without other bindings, push notifications and signatures.
///
/// # Errors
/// If it is no card of an agent that serves JSON-RPC.
pub fn rewrite(card: &[u8], gateway: &Gateway<'_>) -> Result<Vec<u8>, Fault> {
    rewritten(card, gateway).map(String::into_bytes)
}

/// As [`rewrite`], for a response to `GetExtendedAgentCard`. The agent's error passes.
///
/// # Errors
/// If it has neither an error nor a card that [`rewrite`] accepts.
pub fn rewrite_response(body: &[u8], gateway: &Gateway<'_>) -> Result<Vec<u8>, Fault> {
    check(body).map_err(|_| invalid("the agent's response isn't valid JSON"))?;
    let response = Json::new(body);
    let [result, error] = response.pick(["result", "error"]);
    if error.is_object() && !result.is_set() {
        return Ok(body.to_vec());
    }

    let card = rewritten(result.raw(), gateway)?;
    Ok(edit::apply_exactly(response, &vec![("result", Change::Replace(card))]))
}

fn rewritten(card: &[u8], gateway: &Gateway<'_>) -> Result<String, Fault> {
    if card.len() > CARD_BYTES_MAX {
        return Err(invalid("the agent's card is larger than 1 MiB"));
    }
    let mut card: Object = serde_json::from_slice(card).map_err(|_| invalid("the agent's card isn't a JSON object"))?;

    let interfaces = take_interfaces(&mut card, gateway.url);
    let has_old_interface = take_old_interfaces(&mut card);
    if interfaces.is_empty() && !has_old_interface {
        return Err(invalid("the agent's card offers no JSON-RPC, which is the only binding that the gateway serves"));
    }

    take(&mut card, "signatures");
    remove_security(&mut card);
    if let Some(Value::Array(skills)) = card.get_mut("skills") {
        skills.iter_mut().filter_map(Value::as_object_mut).for_each(remove_security);
    }
    if let Some(Value::Object(capabilities)) = card.get_mut("capabilities") {
        take(capabilities, "pushNotifications");
        capabilities.insert("pushNotifications".into(), false.into());
    }

    let mut card = Value::Object(card);
    if !interfaces.is_empty() {
        card["supportedInterfaces"] = interfaces.into();
        if gateway.needs_token {
            card["securitySchemes"]["octelium"]["httpAuthSecurityScheme"] = json!({ "scheme": "bearer" });
            card["securityRequirements"] = json!([{ "schemes": { "octelium": {} } }]);
        }
    }
    if has_old_interface {
        card["url"] = gateway.url.into();
        card["preferredTransport"] = JSON_RPC.into();
        if gateway.needs_token {
            card["securitySchemes"]["octelium"]["type"] = "http".into();
            card["securitySchemes"]["octelium"]["scheme"] = "bearer".into();
            card["security"] = json!([{ "octelium": [] }]);
        }
    }
    Ok(card.to_string())
}

/// Removes the interfaces of 1.0, and returns those for JSON-RPC with `url`: one for each version and tenant.
fn take_interfaces(card: &mut Object, url: &str) -> Vec<Object> {
    let mut kept = Vec::new();
    let Value::Array(interfaces) = take(card, "supportedInterfaces") else { return kept };
    for interface in interfaces.into_iter().take(INTERFACES_MAX) {
        let Value::Object(mut interface) = interface else { continue };
        let binding = take(&mut interface, "protocolBinding");
        take(&mut interface, "url");
        interface.insert("url".into(), url.into());
        interface.insert("protocolBinding".into(), JSON_RPC.into());
        if is_json_rpc(&binding) && !kept.contains(&interface) {
            kept.push(interface);
        }
    }
    kept
}

/// Removes the interfaces of 0.3, and returns whether one was for JSON-RPC.
fn take_old_interfaces(card: &mut Object) -> bool {
    let url = take(card, "url");
    let preferred = take(card, "preferredTransport");
    let others = take(card, "additionalInterfaces");

    let is_preferred = url.is_string() && (preferred.is_null() || is_json_rpc(&preferred));
    is_preferred || others.as_array().into_iter().flatten().any(|other| is_json_rpc(&other["transport"]))
}

fn remove_security(object: &mut Object) {
    for name in ["security", "securityRequirements", "securitySchemes"] {
        take(object, name);
    }
}

/// Removes a member in all its spellings, and returns its value.
fn take(object: &mut Object, name: &str) -> Value {
    let mut found = Value::Null;
    object.retain(|key, value| {
        let is_named = resembles(key.as_bytes(), name);
        if is_named && found.is_null() {
            found = value.take();
        }
        !is_named
    });
    found
}

fn is_json_rpc(binding: &Value) -> bool {
    binding.as_str().is_some_and(|name| name.eq_ignore_ascii_case(JSON_RPC))
}

fn invalid(message: &'static str) -> Fault {
    Fault::new(Fault::INVALID_RESPONSE, message)
}
