//! An outage that outlasts every periodic task of a node.

use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_serves_every_feature_for_ten_minutes() {
    crate::fixtures::nodes::outage::survive(Duration::from_secs(600), cfg!(feature = "lua")).await;
}
