//! What the tests of Kubernetes and Podman share.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::manifest::resource;

/// Kubernetes is slower than a node, and its controllers back off after a failure.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Pauses a wait that began at `start`. A probe usually starts kubectl, which is expensive, so the pauses grow.
pub async fn pause(start: Instant) {
    tokio::time::sleep((start.elapsed() / 8).clamp(Duration::from_millis(250), Duration::from_secs(1))).await;
}

/// Like [`crate::support::until`], at the pace of containers.
pub async fn eventually<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        assert!(start.elapsed() < PATIENCE, "waited in vain: {what}");
        pause(start).await;
    }
}

/// An anonymous Service whose upstream is a managed container.
pub fn managed(name: &str, container: Value) -> Value {
    let config = json!({ "upstream": { "container": container } });
    resource("Service", name, json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "config": config }))
}
