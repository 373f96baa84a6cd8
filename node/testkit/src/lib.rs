//! What the tests share: a cluster of one node, its callers, its administrators and its upstreams.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]
#![allow(missing_docs, clippy::new_without_default, clippy::should_implement_trait, reason = "only our tests use it")]

pub mod api;
pub mod batches;
pub mod bills;
pub mod browser;
pub mod calendar;
pub mod cgroup;
pub mod cluster;
pub mod collector;
pub mod dice;
pub mod disk;
pub mod fixtures;
pub mod http;
pub mod json;
pub mod llm;
pub mod manifest;
pub mod mcp;
pub mod pod;
pub mod ports;
pub mod process;
pub mod provider;
pub mod refusals;
pub mod responses;
pub mod routes;
pub mod sandbox;
pub mod shell;
#[path = "../../../.ci/skip.rs"]
pub mod skip;
#[path = "../../../.ci/tier.rs"]
mod tier;
pub mod translated;
pub mod upstream;
pub mod voice;

use std::time::{Duration, Instant};

pub use skip::{skip, tool};
pub use tier::by_tier;

/// Longer than anything here takes, on the slowest machine.
pub const PATIENCE: Duration = Duration::from_secs(20);
/// What nodes take for today when they warn of retirements. No model of the catalog ends near it.
pub const RETIREMENTS_AS_OF: &str = "2020-01-01";

/// Asks again and again until there is something; fails the test if there never is.
pub fn until<T>(what: &str, probe: impl AsyncFnMut() -> Option<T>) -> impl Future<Output = T> {
    until_within(PATIENCE, what, probe)
}

/// The same for what includes a wait of the product's own.
pub async fn until_within<T>(patience: Duration, what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        pause(what, start, patience).await;
    }
}

/// A probe often takes milliseconds of CPU time, so a wait that began at `start` probes ever more rarely.
async fn pause(what: &str, start: Instant, patience: Duration) {
    assert!(start.elapsed() < patience, "waited in vain: {what}");
    tokio::time::sleep((start.elapsed() / 8).clamp(Duration::from_millis(5), Duration::from_millis(250))).await;
}

/// Fails the test where `future` doesn't end in time.
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("waited in vain: {what}"))
}
