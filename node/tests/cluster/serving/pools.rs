//! Each pool shows its use and its limit, and the alerts read metrics that exist.

use std::collections::BTreeSet;

use serde_json::json;

use crate::{
    fixtures::{
        documents,
        metrics::value,
        telemetry::{anonymous, cluster_config},
    },
    support::{
        http::{Connection, get, post},
        process::Process,
        until,
        upstream::{Reply, Upstream},
    },
};

/// These have series only with what they belong to.
const OPTIONAL: [&str; 3] = ["slots", "slot_queue", "notifier_outbox"];

fn labels(pool: &str, when_full: &str) -> String {
    format!("octelium_pool=\"{pool}\",octelium_when_full=\"{when_full}\"")
}

/// The labels of the pools in the manual's table.
fn documented(manual: &str) -> BTreeSet<String> {
    let rows = manual.lines().skip_while(|line| !line.starts_with("| Area |")).take_while(|line| !line.is_empty());
    let mut all = BTreeSet::new();
    for (cell, when_full) in
        rows.skip(2).flat_map(|row| row.split('|').skip(2).zip(["refuse", "wait", "drop", "evict"]))
    {
        let pools = cell.split('`').skip(1).step_by(2).filter(|pool| !OPTIONAL.contains(pool));
        all.extend(pools.map(|pool| labels(pool, when_full)));
    }
    all
}

#[tokio::test]
async fn every_pool_shows_its_use_and_limit_in_prometheus_and_otlp() {
    let (directory, silent, collector) =
        (tempfile::tempdir().unwrap(), Upstream::start(|_| Reply::Hang).await, Upstream::ok().await);
    let flags = ["--metrics-listen", "127.0.0.1:0", "--requests-max", "77"];
    let node = Process::start(directory.path(), &flags, &[]).await.unwrap();
    let receiver = json!({ "name": "collector", "endpoint": collector.url() });
    let telemetry = json!({ "receivers": [receiver], "metrics": { "interval": { "seconds": 1 } } });
    let buffered = anonymous("buffered", &silent.url(), json!({ "http": { "enableRequestBuffering": true } }));
    node.api().await.apply(&[cluster_config(telemetry), buffered]).await;
    let page = async || Connection::plain(node.metrics.unwrap()).await.call(&get("metrics", "/metrics")).await.text();
    let gauge = |page: &str, name: &str, pool: &str| {
        value(page, &format!("octelium_pool_{name}{{{}}}", labels(pool, "refuse")))
    };

    let is_whole = |page: &String| page.contains("script_calls") && page.contains("export_bytes");
    let text = until("a worker and the exporter", async || Some(page().await).filter(is_whole)).await;
    let manual = documents::read("docs/src/metrics.md");
    for start in ["octelium_pool_used{", "octelium_pool_limit{"] {
        let series = text.lines().filter_map(|line| line.strip_prefix(start));
        let shown: BTreeSet<_> =
            series.map(|rest| rest.split([',', '}']).take(2).collect::<Vec<_>>().join(",")).collect();
        assert_eq!(&documented(&manual) ^ &shown, BTreeSet::new(), "pools that only the manual or the node has");
    }
    assert_eq!(gauge(&text, "limit", "requests"), 77.0);
    for before_matchers in documents::read("k8s/chart/files/alerts.yaml").rsplit("{job=").skip(1) {
        let name = before_matchers.rsplit([' ', '(']).next().unwrap();
        let family = name.trim_end_matches("_total").trim_end_matches("_bucket");
        assert!(manual.contains(&format!("`{family}`")), "an alert reads the unknown metric {name}");
    }

    // The last byte never comes, so the body stays in its buffer.
    let (mut caller, request) = (Connection::plain(node.http).await, post("buffered", "/", "x".repeat(50_001)).bytes());
    caller.send(&request[..request.len() - 1]).await;
    let used = async |pool: &str| gauge(&page().await, "used", pool);
    until("the buffer", async || (used("buffered_bytes").await >= 50_000.0).then_some(())).await;
    until("the request", async || (used("requests").await == 1.0).then_some(())).await;
    drop(caller);
    until("their end", async || (used("buffered_bytes").await + used("requests").await == 0.0).then_some(())).await;

    let names = ["octelium.pool.used", "octelium.pool.limit", "octelium.when_full", "buffered_bytes"];
    let has_pools = |body: &[u8]| names.iter().all(|name| String::from_utf8_lossy(body).contains(name));
    until("an export", async || collector.seen().iter().any(|seen| has_pools(&seen.body)).then_some(())).await;
}
