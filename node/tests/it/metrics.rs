//! What a collector and an orchestrator read of a node, beside the request path.

use std::time::Duration;

use octelium_node::config::Settings;
use serde_json::json;

use crate::{
    fixtures::metrics::{ask, value, with_metrics},
    support::{
        cluster::Cluster,
        http::{Call, Connection, get},
        manifest::service,
        until,
        upstream::{Reply, Upstream},
    },
};

#[tokio::test]
async fn what_happens_is_counted_and_shown() {
    let cluster = with_metrics().await;
    let limit = json!({ "limit": 2, "window": { "seconds": 60 } });
    let limit = json!({ "name": "two", "condition": { "matchAny": true }, "rateLimit": limit });
    let spec = json!({
        "isAnonymous": true, "authorization": null,
        "config": { "upstream": null, "http": { "plugins": [limit], "response": { "direct": { "inline": "ok" } } } },
    });
    cluster.api.apply(&[service("limited", "", spec)]).await;
    let mut connection = cluster.connect().await;
    for expected in [200, 200, 429] {
        assert_eq!(connection.call(&get("limited", "/")).await.status, expected);
    }
    assert_eq!(cluster.call(&get("nowhere", "/")).await.status, 404);
    let mut garbage = cluster.connect().await;
    garbage.send("GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n").await;
    assert_eq!(garbage.answer().await.status, 400);

    let answer = ask(&cluster, "/metrics").await;
    assert_eq!(answer.header("content-type"), Some("application/openmetrics-text; version=1.0.0; charset=utf-8"));
    let text = answer.text();
    assert!(text.ends_with("# EOF\n"), "{text}");
    assert!(value(&text, "octelium_requests_total{class=\"2xx\"}") >= 2.0);
    assert_eq!(value(&text, "octelium_refusals_total{code=\"RATE_LIMITED\"}"), 1.0);
    assert_eq!(value(&text, "octelium_refusals_total{code=\"HOST_UNKNOWN\"}"), 1.0);
    assert_eq!(value(&text, "octelium_refusals_total{code=\"REQUEST_MALFORMED\"}"), 1.0);
    assert_eq!(value(&text, "octelium_ready"), 1.0);
    assert_eq!(value(&text, "octelium_raft_is_leader"), 1.0);
    assert_eq!(value(&text, "octelium_raft_members{role=\"voter\"}"), 1.0);
    assert!(value(&text, "octelium_raft_commit_seconds_count") >= 1.0, "the apply above");
    assert!(value(&text, "octelium_rate_limit_asks_total") >= 1.0);
    assert_eq!(value(&text, "octelium_rate_limit_counters"), 1.0);
    assert!(value(&text, "octelium_view_age_seconds") < 60.0);
    assert!(value(&text, "octelium_connections") >= 1.0, "one is kept alive");
    let applied = value(&text, "octelium_raft_applied_index");
    assert!(applied > 1.0 && value(&text, "octelium_raft_log_index") >= applied);
    drop(connection);
}

#[tokio::test]
async fn denials_are_counted_and_what_broke_off_is_not_under_way() {
    const UNDER_WAY: &str = "octelium_requests_under_way";
    let (cluster, upstream) = (with_metrics().await, Upstream::start(|_| Reply::Hang).await);
    let nobodys = service("nobodys", &upstream.url(), json!({ "authorization": null }));
    cluster.api.apply(&[nobodys, service("silent", &upstream.url(), json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    assert_eq!(cluster.call(&get("nobodys", "/").token(&token)).await.short(), (403, "DENIED"));
    let mut connection = cluster.connect().await;
    connection.send(get("silent", "/").token(&token).bytes()).await;
    until("the request at the upstream", async || (!upstream.seen().is_empty()).then_some(())).await;
    let text = ask(&cluster, "/metrics").await.text();
    assert_eq!(value(&text, "octelium_refusals_total{code=\"DENIED\"}"), 1.0);
    assert_eq!(value(&text, UNDER_WAY), 1.0);
    drop(connection);
    until("its end", async || (value(&ask(&cluster, "/metrics").await.text(), UNDER_WAY) == 0.0).then_some(())).await;
}

/// Each line is a comment, or a name with labels and a number; each name is explained once, in the docs too.
#[tokio::test]
async fn every_figure_is_explained() {
    let cluster = with_metrics().await;
    let text = ask(&cluster, "/metrics").await.text();
    let docs = crate::fixtures::documents::read("docs/src/metrics.md");
    let mut families = Vec::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let family = rest.split(' ').next().unwrap();
            assert!(docs.contains(&format!("`{family}`")), "docs/src/metrics.md says nothing of {family}");
            families.push(family);
        } else if !line.starts_with('#') {
            let (_, value) = line.rsplit_once(' ').unwrap();
            assert!(value.parse::<f64>().is_ok(), "{line}");
        }
    }
    let mut once = families.clone();
    once.sort_unstable();
    once.dedup();
    assert_eq!(once.len(), families.len(), "{families:?}");
    assert!(families.len() > 20, "{families:?}");
}

#[tokio::test]
async fn health_says_whether_callers_should_come_here() {
    let cluster = with_metrics().await;
    assert_eq!((ask(&cluster, "/livez").await.status, ask(&cluster, "/readyz").await.status), (200, 200));
    assert_eq!(ask(&cluster, "/").await.status, 404);
    let address = cluster.node.metrics.as_ref().unwrap().address;
    let post = Connection::plain(address).await.call(&Call::new("POST", "metrics", "/metrics")).await;
    assert_eq!((post.status, post.header("allow")), (405, Some("GET, HEAD")));
    // The port is for those who ask properly.
    let mut garbage = Connection::plain(address).await;
    garbage.send([0_u8; 100]).await;
    assert!(garbage.rest().await.len() < 200);
    assert_eq!(ask(&cluster, "/readyz").await.status, 200);
}

/// Load balancers learn that a node stops while it still serves.
#[tokio::test]
async fn a_node_that_stops_says_so_before_it_closes_its_doors() {
    let settings = Settings {
        metrics_listen: Some("127.0.0.1:0".to_owned()),
        drain_delay: Some("1s".to_owned()),
        ..Settings::default()
    };
    let cluster = Cluster::with(settings).await;
    let (metrics, http) = (cluster.node.metrics.as_ref().unwrap().address, cluster.http);
    let stopping = tokio::spawn(cluster.stop());
    let unready = crate::support::until("the node to say that it stops", async || {
        let answer = Connection::plain(metrics).await.call(&get("metrics", "/readyz")).await;
        (answer.status == 503).then_some(answer)
    })
    .await;
    assert_eq!(unready.text(), "stopping\n");
    assert_eq!(Connection::plain(http).await.call(&get("nowhere", "/")).await.status, 404, "it still answers");
    stopping.await.unwrap();
}

#[tokio::test]
async fn who_holds_connections_for_metrics_holds_nobody_up() {
    let cluster = with_metrics().await;
    let address = cluster.node.metrics.as_ref().unwrap().address;
    let mut idle = Vec::new();
    for _ in 0..100 {
        idle.push(Connection::plain(address).await);
    }
    // Less than they have for their heads.
    let answer = tokio::time::timeout(Duration::from_secs(4), ask(&cluster, "/livez")).await;
    assert_eq!(answer.expect("an answer before the others are gone").status, 200);
}

#[tokio::test]
async fn connections_that_are_refused_are_counted_by_the_setting() {
    let metrics_listen = Some("127.0.0.1:0".to_owned());
    let settings = Settings { metrics_listen, connections_per_address_max: Some(2), ..Settings::default() };
    let cluster = Cluster::with(settings).await;
    // Forms that never end keep both connections busy.
    let mut kept = [cluster.connect().await, cluster.connect().await];
    for connection in &mut kept {
        let head = "Host: octelium.test\r\nContent-Length: 1\r\nExpect: 100-continue";
        connection.send(format!("POST /oauth2/token HTTP/1.1\r\n{head}\r\n\r\n")).await;
        assert_eq!(connection.answer().await.status, 100);
    }
    assert!(cluster.connect().await.closed().await);
    let text = ask(&cluster, "/metrics").await.text();
    assert!(value(&text, "octelium_connections_refused_total{setting=\"connectionsPerAddressMax\"}") >= 1.0);
    assert_eq!(value(&text, "octelium_connections_refused_total{setting=\"connectionsMax\"}"), 0.0);
}
