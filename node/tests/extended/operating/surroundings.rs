//! The part of `cluster/operating/surroundings.rs` that needs a program that only `.ci/run full` installs.

use octelium_api::control::SummarizeAccessLogRequest;
use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    collector::{Collector, assert_has},
    http::{Connection, get},
    manifest::service,
    until,
    upstream::{Upstream, answer},
};

#[tokio::test]
async fn deltas_count_each_request_once_across_an_outage_with_its_status() {
    let Some(mut collector) = Collector::start().await else { return };
    let (cluster, upstream) = (Cluster::start().await, Upstream::start(|_| answer("503 Busy", &[], "")).await);
    let [key, mut config] = collector.manifests(json!({}));
    let receiver = &mut config["spec"]["telemetry"]["receivers"][0];
    (receiver["temporality"], receiver["signals"]) = (json!("DELTA"), json!(["METRICS"]));
    let open = json!({ "isAnonymous": true, "authorization": null });
    cluster.api.apply(&[key, config, service("api", &upstream.url(), open)]).await;
    collector.find("Metrics", |_| true).await;
    let counted = |collector: &Collector| {
        let all =
            collector.all("Metrics").into_iter().filter(|metric| metric["name"] == "http.server.request.duration");
        let mut counts = (0, 0);
        for histogram in all.map(|mut metric| metric["exponentialHistogram"].take()) {
            assert_eq!(histogram["aggregationTemporality"], 1);
            let points = histogram["dataPoints"].as_array().unwrap().iter();
            for point in points.filter(|point| point["attributes"]["octelium.service"] == "api.default") {
                assert_has(&point["attributes"], json!({ "http.response.status_code": 503, "error.type": "503" }));
                let number = |digits: &Value| digits.as_str().unwrap().parse::<u64>().unwrap();
                counts.0 += number(&point["count"]);
                counts.1 += point["positive"]["bucketCounts"].as_array().unwrap().iter().map(number).sum::<u64>();
            }
        }
        counts
    };
    let call = async || assert_eq!(Connection::plain(cluster.http).await.call(&get("api", "/")).await.status, 503);
    call().await;
    until("the first request", async || (counted(&collector) == (1, 1)).then_some(())).await;
    // A later export shows that this one was acknowledged.
    let exports = || collector.all("Metrics").iter().filter(|metric| metric["name"] == "octelium.ready").count();
    let before = exports();
    until("another export", async || (exports() > before).then_some(())).await;

    collector.kill().await;
    call().await;
    until("a failed export", async || {
        let summary = cluster.api.control().summarize_access_log(SummarizeAccessLogRequest::default()).await.unwrap();
        summary.into_inner().warnings.pop()
    })
    .await;
    call().await;
    // It begins with an empty file.
    collector.run().await;
    until("the other two", async || (counted(&collector) == (2, 2)).then_some(())).await;
}
