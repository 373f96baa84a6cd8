//! What the tests of Kubernetes and Podman share.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::manifest::resource;

/// Kubernetes is slower than a node, and its controllers back off after a failure.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// A probe usually starts kubectl, which is too expensive to do without a pause.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Like [`crate::support::until`], at the pace of containers.
pub async fn eventually<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        assert!(Instant::now() < deadline, "waited in vain: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// An anonymous Service whose upstream is a managed container.
pub fn managed(name: &str, container: Value) -> Value {
    let config = json!({ "upstream": { "container": container } });
    resource("Service", name, json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "config": config }))
}
