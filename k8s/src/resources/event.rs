//! Events about objects that aren't ready. `kubectl describe` shows them, and so do the tools that watch a namespace.

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::status::{CONTAINERS_NOT_READY, TERMINATING};
use crate::{APP, Error, Release, Resource};

const EVENTS: Resource = Resource::namespaced("v1", "events");

/// Reports the status that was just written to `object`, unless that needs nobody's attention.
pub async fn report(release: &Release, object: &Value) {
    let (ready, metadata) = (&object["status"]["conditions"][0], &object["metadata"]);
    if ready["status"] != "False" || ready["reason"] == CONTAINERS_NOT_READY || ready["reason"] == TERMINATING {
        return;
    }
    let about = json!({
        "apiVersion": object["apiVersion"],
        "kind": object["kind"],
        "namespace": release.namespace,
        "name": metadata["name"],
        "uid": metadata["uid"],
    });
    let text = |member: &str| ready[member].as_str().unwrap_or_default();
    if let Err(error) = create(release, &about, "Warning", text("reason"), text("message")).await {
        tracing::warn!(name = metadata["name"].as_str(), %error, "an Event about an object can't be written");
    }
}

/// Creates an Event in the namespace of `release`. `severity` is `Warning` or `Normal`.
pub async fn create(
    release: &Release,
    about: &Value,
    severity: &str,
    reason: &str,
    message: &str,
) -> Result<(), Error> {
    let now = format!("{:.0}", Timestamp::now());
    let event = json!({
        "metadata": { "generateName": format!("{APP}-") },
        "involvedObject": about,
        "type": severity,
        "reason": reason,
        "message": message,
        "source": { "component": APP },
        "firstTimestamp": now,
        "lastTimestamp": now,
        "count": 1,
    });
    release.create(EVENTS, &event).await.map(drop)
}
