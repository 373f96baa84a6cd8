//! Reads the manifests of a translation. They hold what people wrote into RouteFilters, so they may be unreadable.

use octelium_api::{Kind, Object, manifest, route::ERROR_BYTES_MAX};
use serde_json::{Value, json};

/// The resources. If one is unreadable: the routes among them in their closed form, and the reason.
pub fn read(manifests: &[Value]) -> (Vec<Object>, Option<String>) {
    match manifests.iter().map(read_one).collect() {
        Ok(resources) => (resources, None),
        Err(mut reason) => {
            reason.truncate(reason.floor_char_boundary(ERROR_BYTES_MAX));
            let closed = manifests.iter().filter_map(|manifest| read_one(&closed(manifest, &reason)?).ok()).collect();
            (closed, Some(reason))
        }
    }
}

fn read_one(manifest: &Value) -> Result<Object, String> {
    let kind = if manifest["kind"] == "Secret" { Kind::Secret } else { Kind::Service };
    manifest::from_json(kind, manifest).map_err(|errors| {
        let sentence = |error: manifest::Error| match error.path.as_str() {
            "" => error.message,
            path => format!("{path}: {}", error.message),
        };
        errors.into_iter().map(sentence).collect::<Vec<_>>().join("; ")
    })
}

/// It keeps its matches, so that its requests don't fall to a more open route.
fn closed(manifest: &Value, reason: &str) -> Option<Value> {
    let mut route = manifest["spec"].get("route")?.clone();
    for rule in route.get_mut("rules").and_then(Value::as_array_mut).into_iter().flatten() {
        rule.as_object_mut()?.remove("backends");
    }
    route["error"] = json!(reason);
    let spec = json!({ "mode": manifest["spec"]["mode"], "isPublic": true, "isAnonymous": true, "route": route });
    Some(json!({ "kind": "Service", "metadata": manifest["metadata"], "spec": spec }))
}
