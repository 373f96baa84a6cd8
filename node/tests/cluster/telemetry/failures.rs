//! Receivers that fail cost their own records, and nothing else.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use crate::{
    fixtures::{
        metrics::with_metrics,
        telemetry::{anonymous, closed_port, cluster_config, failures::until_sum, page, sum},
    },
    support::{
        api::violations,
        cluster::Cluster,
        http::{get, post},
        manifest::{merge, secret, text},
        until,
        upstream::{Reply, Upstream, answer},
    },
};

fn receiver(name: &str, endpoint: &str) -> Value {
    json!({ "name": name, "endpoint": endpoint, "signals": ["LOGS"] })
}

#[tokio::test]
async fn failing_receivers_lose_only_their_own_records_and_their_queues_stay_bounded() {
    const REQUESTS: u32 = 400;
    let (cluster, upstream) = (with_metrics().await, Upstream::ok().await);
    // It takes all, but in smaller batches than it is offered after an outage.
    let good =
        Upstream::start(|seen| answer(if seen.body.len() > 600_000 { "413 No" } else { "200 OK" }, &[], "")).await;
    let (away, _port) = closed_port();
    let mut receivers = vec![receiver("good", &good.url()), receiver("away", &away)];
    let replies: [(_, fn() -> Reply); 5] = [
        ("hangs", || Reply::Hang),
        ("resets", || Reply::Reset),
        ("babbles", || Reply::Last(b"\0\0nonsense\r\n\r\n".into())),
        ("throttles", || answer("429 Wait", &[("Retry-After", "99999999999")], "")),
        ("refuses", || answer("400 No", &[], "")),
    ];
    for (name, reply) in replies {
        receivers.push(receiver(name, &Upstream::start(move |_| reply()).await.url()));
    }
    let deaf = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    receivers.push(receiver("deaf", &format!("http://{}", deaf.local_addr().unwrap())));
    merge(&mut receivers[7], json!({ "protocol": "GRPC", "timeout": { "milliseconds": 200 } }));
    cluster.api.apply(&[cluster_config(json!({ "receivers": receivers }))]).await;
    let with_bodies = json!({ "http": { "visibility": { "enableRequestBody": true } } });
    cluster.api.apply(&[anonymous("api", &upstream.url(), with_bodies)]).await;

    let call = post("api", "/", [b'x'; 32 << 10]).header("User-Agent", &"x".repeat(2000));
    let mut connection = cluster.connect().await;
    for number in 1..=REQUESTS {
        assert_eq!(connection.call(&call).await.status, 200);
        if number % 100 == 0 {
            until_sum(&cluster, &["\"good\"", "\"sent\""], |sent| sent >= number.into()).await;
        }
    }
    until_sum(&cluster, &["refuses", "rejected"], |rejected| rejected > 0.0).await;
    let page = page(&cluster).await;
    assert_eq!(sum(&page, &["\"good\"", "queue_full"]), 0.0);
    for name in ["away", "hangs", "resets", "babbles", "throttles", "deaf"] {
        assert!(sum(&page, &[name, "queue_full"]) > 100.0 && sum(&page, &[name, "\"sent\""]) == 0.0, "{name}: {page}");
        assert!(sum(&page, &[name, "queue_size"]) <= f64::from(12 << 20), "{name}");
    }

    // What has waited goes to the corrected address.
    receivers[1]["endpoint"] = json!(good.url());
    cluster.api.apply(&[cluster_config(json!({ "receivers": receivers }))]).await;
    until_sum(&cluster, &["away", "\"sent\""], |sent| sent > 200.0).await;
    drop(connection);
    assert_eq!(cluster.stop().await.len(), REQUESTS as usize);
}

#[tokio::test]
async fn a_batch_is_repeated_until_it_is_taken_and_headers_follow_their_secret() {
    let (cluster, exports) = (with_metrics().await, AtomicUsize::new(0));
    let vendor = Upstream::start(move |seen| {
        match seen.text().contains("nowhere").then(|| exports.fetch_add(1, Ordering::Relaxed)) {
            Some(0) => answer("503 Later", &[], ""),
            // A partial success with one rejected record.
            Some(1) => answer("200 OK", &[], [0x0a, 2, 0x08, 1]),
            _ => answer("200 OK", &[], ""),
        }
    })
    .await;
    let mut receiver = receiver("vendor", &(vendor.url() + "/otlp/"));
    receiver["headers"] = json!([{ "key": "Api-Key", "fromSecret": "key" }, { "key": "X-Tenant", "value": "a" }]);
    cluster.api.apply(&[secret("key", "first\r\n"), cluster_config(json!({ "receivers": [receiver] }))]).await;
    until_sum(&cluster, &["octelium_exporter_up"], |up| up == 1.0).await;
    let id = cluster.call(&get("nowhere", "/")).await.decision().to_owned();
    until_sum(&cluster, &["vendor", "rejected"], |rejected| rejected == 1.0).await;
    let second = vendor.seen().into_iter().filter(|seen| seen.text().contains(&id)).nth(1).unwrap();
    assert_eq!(
        (&*second.target, second.header("api-key"), second.header("x-tenant")),
        ("/otlp/v1/logs", Some("first"), Some("a"))
    );

    cluster.api.apply(&[secret("key", "second")]).await;
    until("the new key", async || vendor.seen().into_iter().find(|seen| seen.header("api-key") == Some("second")))
        .await;
}

#[tokio::test]
async fn series_are_bounded_and_name_no_user_unless_asked() {
    let (cluster, upstream) = (with_metrics().await, Upstream::ok().await);
    cluster.api.apply(&[cluster_config(json!({ "metrics": { "maxSeries": 3 } }))]).await;
    let names = ["aa", "bb", "cc", "dd", "ee"];
    cluster.api.apply(&names.map(|name| anonymous(name, &upstream.url(), json!({})))).await;
    for name in names {
        cluster.call(&get(name, "/")).await;
    }
    until_sum(&cluster, &["octelium_upstream_attempts_total"], |all| all == 5.0).await;
    let page = page(&cluster).await;
    assert_eq!(sum(&page, &["octelium_upstream_attempts_total{otel_metric_overflow=\"true\"}"]), 2.0);
    assert!(!page.contains("user_name"));
}

#[tokio::test]
async fn mistakes_are_refused_where_they_stand() {
    let cluster = Cluster::start().await;
    let with = |patch: Value| {
        let mut receiver = receiver("main", "http://127.0.0.1:4318");
        merge(&mut receiver, patch);
        json!({ "receivers": [receiver] })
    };
    for (telemetry, member, expected) in [
        (with(json!({ "endpoint": "collector:4318" })), "endpoint", "needs a scheme"),
        (with(json!({ "endpoint": "http://collector/v1/traces" })), "endpoint", "leave out"),
        (with(json!({ "endpoint": "http://collector:4317/otlp" })), "endpoint", "no path"),
        (with(json!({ "endpoint": "https://a:b@collector" })), "endpoint", "Authorization"),
        (with(json!({ "tls": { "insecureSkipVerify": true } })), "tls", "https://"),
        (with(json!({ "name": "node" })), "name", "node's settings"),
        (with(json!({ "headers": [{ "key": "Host", "value": "a" }] })), "key", "itself"),
        (with(json!({ "headers": [{ "key": "a", "value": "a\r\nb: c" }] })), "value", "ASCII"),
        (with(json!({ "headers": [{ "key": "a", "fromSecret": "absent" }] })), "fromSecret", "absent"),
        (json!({ "traces": { "ratio": 10 } }), "ratio", "0 to 1"),
        (json!({ "metrics": { "interval": { "milliseconds": 1 } } }), "interval", "1s to"),
    ] {
        let found = violations(&cluster.api.try_apply(&text(&[cluster_config(telemetry)])).await.unwrap_err());
        assert!(matches!(&found[..], [(path, text)] if path.ends_with(member) && text.contains(expected)), "{found:?}");
    }
}
