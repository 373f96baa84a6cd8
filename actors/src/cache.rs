//! Keeps the node's response cache in step with the routes.

use std::time::Duration;

use octelium_consensus::Freshness;
pub use octelium_plugins::cache::{Store, may_cache};

use crate::Views;

const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// Frees the memory of entries that are no longer served. It runs until it is aborted.
pub async fn sweep(views: Views, freshness: Freshness, view_age_max: Duration) {
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        if views.cache.is_unused() {
            continue;
        }
        if freshness.age() > view_age_max {
            views.cache.clear();
        }
        let (store, routes) = (views.cache.clone(), views.routes.load_full());
        let sweep = move || store.sweep(routes.hosts.values().filter_map(|route| route.cache.as_ref()), routes.index);
        if let Err(error) = tokio::task::spawn_blocking(sweep).await {
            tracing::warn!(%error, "the cache wasn't swept");
        }
    }
}
