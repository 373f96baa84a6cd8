//! The table of limits. `safeguards/memory.rs` has its event.

use octelium_api::{capacity, control::GetClusterRequest, core::event::Type};
use serde_json::json;

use crate::{
    fixtures::{
        events,
        memory::{apply, large_configs},
    },
    support::{cluster::Cluster, http::get, manifest::service, process::Process, upstream::Upstream},
};

#[tokio::test]
async fn the_table_follows_the_memory_and_the_state() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &["--memory-bytes-max", "1GiB"], &[]).await.unwrap();
    let api = node.api().await;
    let table = async || api.control().get_cluster(GetClusterRequest {}).await.unwrap().into_inner().capacity;

    let before = table().await;
    let limit = |name: &str| before.iter().find(|row| row.name == name).expect(name).limit;
    assert_eq!(limit("Resources") >> 20, 716);
    assert!(limit("Open tasks") * 8 / 10 > 50_000, "{before:?}");
    assert!(limit("Access records") > 0);
    assert!(!before.iter().any(capacity::is_low), "{before:?}");
    events::expect(&api, Type::CapacityLow, &[]).await;

    apply(&api, large_configs(0..1, "", b'a')).await.unwrap();
    assert!(table().await[0].used > before[0].used + (1 << 20));
}

#[tokio::test]
async fn the_counters_of_limits_that_are_not_strict_have_a_row() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let plugins = ["LOCAL", "SMOOTH"].map(|mode| {
        let limit = json!({ "limit": 1, "window": { "seconds": 3600 }, "mode": mode });
        json!({ "name": mode.to_lowercase(), "condition": { "matchAny": true }, "rateLimit": limit })
    });
    cluster
        .api
        .apply(&[service("web", &upstream.url(), json!({ "config": { "http": { "plugins": plugins } } }))])
        .await;
    for name in ["ann", "bob"] {
        let token = cluster.api.caller(name).await;
        assert_eq!(cluster.call(&get("web", "/").token(&token)).await.status, 200);
    }

    let table = cluster.api.control().get_cluster(GetClusterRequest {}).await.unwrap().into_inner().capacity;
    let row = table.iter().find(|row| row.name == "Counters of other limits").unwrap();
    assert_eq!(row.used, 4);
    assert!(row.limit >= 196_608, "{row:?}");
}
