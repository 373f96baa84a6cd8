//! What the server says about itself (RFC 7644 §4).

use http::Method;
use serde_json::{Value, json};

use super::{Directory, Fault, query};

const CORE: &str = "urn:ietf:params:scim:schemas:core:2.0:";

/// The URN of a core schema.
pub(super) fn urn(name: &str) -> String {
    format!("{CORE}{name}")
}

impl Directory {
    pub(super) fn discover(&self, method: &Method, collection: &str, id: &str) -> Result<Value, Fault> {
        let (kind, mut all) = match collection {
            "ServiceProviderConfig" => ("ServiceProviderConfig", vec![features()]),
            "ResourceTypes" => ("ResourceType", ["User", "Group"].map(resource_type).into()),
            "Schemas" => ("Schema", schemas()),
            _ => return Err(Fault::not_found("endpoint")),
        };
        if *method != Method::GET {
            return Err(Fault::wrong_method());
        }
        for one in &mut all {
            let location = self.url(collection, one["id"].as_str().unwrap_or_default());
            one["schemas"] = json!([urn(kind)]);
            one["meta"] = json!({ "resourceType": kind, "location": location });
        }
        if id.is_empty() && kind != collection {
            let total = all.len();
            return Ok(query::list(all, 0, total));
        }
        let id = id.replace("%3A", ":");
        all.into_iter().find(|one| one["id"].as_str().unwrap_or_default() == id).ok_or_else(|| Fault::not_found(kind))
    }
}

fn features() -> Value {
    let token = "The token in the Secret that the IdentityProvider's `scim.token` names";
    json!({
        "patch": { "supported": true },
        // authentik takes `maxOperations` as the size of a PATCH.
        "bulk": { "supported": false, "maxOperations": 1000, "maxPayloadSize": super::BODY_BYTES_MAX },
        "filter": { "supported": true, "maxResults": query::PAGE_MAX },
        "changePassword": { "supported": false },
        "sort": { "supported": false },
        "etag": { "supported": false },
        "authenticationSchemes": [{ "type": "oauthbearertoken", "name": "Bearer token", "description": token }],
    })
}

fn resource_type(name: &str) -> Value {
    json!({ "id": name, "name": name, "endpoint": format!("/{name}s"), "schema": urn(name) })
}

fn schemas() -> Vec<Value> {
    let text = |name| attribute(name, "string", json!({}));
    let unique = |name| attribute(name, "string", json!({ "required": true, "uniqueness": "server" }));
    let flag = |name| attribute(name, "boolean", json!({}));
    let complex = |name, is_list: bool, parts: &[Value]| {
        attribute(name, "complex", json!({ "multiValued": is_list, "subAttributes": parts }))
    };
    let user = vec![
        unique("userName"),
        complex("name", false, &[text("formatted"), text("givenName"), text("familyName")]),
        text("displayName"),
        flag("active"),
        complex("emails", true, &[text("value"), text("type"), flag("primary")]),
    ];
    let member = [
        attribute("value", "string", json!({ "mutability": "immutable", "caseExact": true })),
        attribute("$ref", "reference", json!({ "mutability": "immutable", "referenceTypes": ["User"] })),
    ];
    let group = vec![unique("displayName"), complex("members", true, &member)];
    let schema =
        |(name, attributes): (&str, Vec<Value>)| json!({ "id": urn(name), "name": name, "attributes": attributes });
    [("User", user), ("Group", group)].map(schema).into()
}

/// `more` replaces defaults.
fn attribute(name: &'static str, kind: &str, more: Value) -> Value {
    let mut attribute = json!({
        "name": name, "type": kind, "multiValued": false, "required": false, "caseExact": false,
        "mutability": "readWrite", "returned": "default", "uniqueness": "none",
    });
    for (key, value) in more.as_object().into_iter().flatten() {
        attribute[key] = value.clone();
    }
    attribute
}
