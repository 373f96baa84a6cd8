//! The CustomResourceDefinitions of the kinds that people write. `tests/crds.rs` writes them into the chart.

mod schema;

use std::sync::LazyLock;

use octelium_api::{
    Kind,
    kubernetes::{API_VERSION, GROUP, plural},
};
use serde_json::{Value, json};

use crate::Resource;
pub use schema::Describe;
pub(crate) use schema::unserved;

/// The only version of each definition.
const VERSION: &str = "v1";

/// The name of the kind's definition, e.g. `services.octelium.com`.
pub fn name(kind: Kind) -> String {
    format!("{}.{GROUP}", plural(kind))
}

/// Each kind that has a definition, with the type of its objects.
pub(crate) fn resources() -> impl Iterator<Item = (Kind, Resource)> {
    static PLURALS: LazyLock<Vec<String>> = LazyLock::new(|| Kind::WRITTEN.map(plural).into());
    Kind::WRITTEN.into_iter().zip(PLURALS.iter().map(|plural| Resource::namespaced(API_VERSION, plural)))
}

/// The definition of one of [`Kind::WRITTEN`].
pub fn definition(kind: Kind, describe: Describe) -> Value {
    let singular = kind.name().to_ascii_lowercase();
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": name(kind) },
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {
                "kind": kind.name(),
                "plural": plural(kind),
                "singular": singular,
                // To kubectl, a bare `service`, `secret` or `namespace` stays the built-in one.
                "shortNames": [format!("o{singular}")],
                "categories": ["octelium"],
            },
            "versions": [{
                "name": VERSION,
                "served": true,
                "storage": true,
                "subresources": { "status": {} },
                "additionalPrinterColumns": columns(kind),
                "schema": { "openAPIV3Schema": schema::root(kind, describe) },
            }],
        },
    })
}

/// The definition of RouteFilter. It describes no resource of the gateway, and has no status: the routes that name it do.
pub fn route_filter(describe: Describe) -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("routefilters.{GROUP}") },
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {
                "kind": "RouteFilter",
                "plural": "routefilters",
                "singular": "routefilter",
                "categories": ["octelium"],
            },
            "versions": [{
                "name": VERSION,
                "served": true,
                "storage": true,
                "additionalPrinterColumns": [
                    { "name": "Policies", "type": "string", "jsonPath": ".spec.policies" },
                    { "name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp" },
                ],
                "schema": { "openAPIV3Schema": schema::route_filter(describe) },
            }],
        },
    })
}

fn columns(kind: Kind) -> Vec<Value> {
    let own: &[_] = match kind {
        Kind::Service => &[("Mode", ".spec.mode"), ("Containers", ".status.containers")],
        Kind::User => &[("Type", ".spec.type")],
        Kind::Credential => &[("Type", ".spec.type"), ("User", ".spec.user")],
        Kind::Budget => &[("For", ".spec.for.*"), ("Every", ".spec.every"), ("Total", ".spec.total")],
        // Either `dataFrom` or `data`.
        Kind::Secret => &[("Source", ".*.kubernetesSecretRef.name")],
        _ => &[],
    };
    let ready = |member: &str| format!(".status.conditions[?(@.type==\"Ready\")].{member}");
    let own = own.iter().map(|(name, path)| json!({ "name": name, "type": "string", "jsonPath": path }));
    own.chain([
        json!({ "name": "Ready", "type": "string", "jsonPath": ready("status") }),
        json!({ "name": "Reason", "type": "string", "jsonPath": ready("reason") }),
        json!({ "name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp" }),
        json!({ "name": "Message", "type": "string", "jsonPath": ready("message"), "priority": 1 }),
    ])
    .collect()
}

/// The paths of what the API server drops from objects under the `installed` definition, and wouldn't under this
/// version's. Those that end in `*` come last and stand for unknown members.
pub fn dropped_fields(kind: Kind, installed: &Value) -> Vec<String> {
    let mut versions = installed["spec"]["versions"].as_array().into_iter().flatten();
    let version = versions.find(|version| version["name"] == VERSION).unwrap_or(&Value::Null);
    let mut dropped = Vec::new();
    compare(&schema::root(kind, |_| String::new()), &version["schema"]["openAPIV3Schema"], "", &mut dropped);
    dropped.sort_by_key(|path| path.ends_with('*'));
    dropped
}

fn compare(wanted: &Value, installed: &Value, prefix: &str, dropped: &mut Vec<String>) {
    if let Some(inner) = ["items", "additionalProperties"].into_iter().find(|inner| wanted[inner].is_object()) {
        return compare(&wanted[inner], installed.get(inner).unwrap_or(installed), prefix, dropped);
    }
    let prunes = wanted[schema::PRESERVE] == true && installed[schema::PRESERVE] != true;
    for (name, member) in wanted["properties"].as_object().into_iter().flatten() {
        match installed["properties"].get(name) {
            Some(known) => compare(member, known, &format!("{prefix}{name}."), dropped),
            None if prunes => dropped.push(format!("{prefix}{name}")),
            None => {}
        }
    }
    if prunes {
        dropped.push(format!("{prefix}*"));
    }
}
