//! Requests that are sent again.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use octelium_node::config::Settings;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    http::{Call, get, post},
    manifest::service,
    until,
    upstream::{Reply, Seen, Upstream, answer},
};

fn with(name: &str, url: &str, retry: Value) -> Value {
    service(name, url, json!({ "config": { "http": { "retry": retry } } }))
}

/// Fails the first time that a target is asked for, in the way that it names.
fn fails_first() -> impl Fn(&Seen) -> Reply {
    let known = Mutex::new(HashSet::new());
    move |seen| {
        let how = seen.target.split('/').nth(1).unwrap_or_default();
        match known.lock().insert(seen.target.clone()) {
            false => answer("200 OK", &[], &seen.body),
            true if how == "reset" => Reply::Reset,
            true => answer(&format!("{how} Failed"), &[], "failed"),
        }
    }
}

#[tokio::test]
async fn p_g09_a_request_that_failed_is_sent_again_if_that_does_no_harm_or_is_asked_for() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::start(fails_first()).await);
    let url = upstream.url();
    let patient = json!({ "initialInterval": { "minutes": 1 } });
    cluster
        .api
        .apply(&[
            with("plain", &url, json!({})),
            with("asks", &url, json!({ "statusCodes": [503, 404] })),
            with("errors", &url, json!({ "retryOnServerErrors": true })),
            with("once", &url, json!({ "maxRetries": 1 })),
            with("patient", &url, patient),
            with("refuses", "http://127.0.0.9:1", json!({ "maxRetries": 2 })),
        ])
        .await;
    let token = cluster.api.caller("alice").await;
    let large = "0123456789abcdef".repeat(20_000);
    let rows = [
        ("plain", "GET", "/503/a", (200, 2)),
        ("plain", "PUT", "/502/b", (200, 2)),
        ("plain", "GET", "/reset/c", (200, 2)),
        ("plain", "GET", "/500/d", (500, 1)),
        ("plain", "POST", "/503/e", (503, 1)),
        ("plain", "POST", "/reset/f", (502, 1)),
        ("asks", "POST", "/503/g", (200, 2)),
        ("asks", "GET", "/404/h", (200, 2)),
        ("errors", "POST", "/500/i", (200, 2)),
        ("once", "GET", "/503/j", (503, 1)),
        // The pause would be longer than `maxElapsedTime`.
        ("patient", "GET", "/503/k", (503, 1)),
    ];
    for (host, method, target, expected) in rows {
        let length = large.len().to_string();
        let call = match method {
            "POST" => post(host, target, &large),
            "PUT" => Call::new(method, host, target).header("Content-Length", &length),
            _ => Call::new(method, host, target),
        };
        let mut connection = cluster.connect().await;
        connection.send(call.token(&token).bytes()).await;
        if method == "PUT" {
            connection.send(&large).await;
        }
        let answer = connection.answer().await;
        let seen: Vec<_> = upstream.seen().into_iter().filter(|seen| seen.target == target).collect();
        assert_eq!((answer.status, seen.len()), expected, "{host} {method} {target}");
        let sent = if method == "GET" { "" } else { &large };
        assert!(seen.iter().all(|seen| seen.body == sent.as_bytes()), "{target}: each time with its body");
        assert!(answer.status != 200 || answer.text() == sent, "{target}");
    }
    // A body without a length isn't kept, so there is none for a second time.
    let mut connection = cluster.connect().await;
    let chunked = Call::new("PUT", "plain", "/503/l").header("Transfer-Encoding", "chunked").token(&token);
    connection.send(chunked.bytes()).await;
    connection.send("3\r\nabc\r\n0\r\n\r\n").await;
    assert_eq!(connection.answer().await.status, 503);
    assert_eq!(upstream.seen().iter().filter(|seen| seen.target == "/503/l").count(), 1);
    // What nobody saw is sent again, whatever it is.
    let began = Instant::now();
    assert_eq!(cluster.call(&post("refuses", "/", "x").token(&token)).await.short(), (502, "UPSTREAM_UNREACHABLE"));
    assert!(began.elapsed() >= Duration::from_millis(250), "there was a pause");
    assert_eq!(cluster.stop().await.len(), rows.len() + 2, "one record for each request");
}

#[tokio::test]
async fn no_pause_outlives_its_caller_or_the_time_for_the_request() {
    let settings = Settings { request_timeout: Some("500ms".to_owned()), ..Settings::default() };
    for (cluster, ends) in [(Cluster::start().await, false), (Cluster::with(settings).await, true)] {
        let upstream = Upstream::start(|_| answer("503 Service Unavailable", &[("Retry-After", "3600")], "")).await;
        let retry = json!({ "maxElapsedTime": { "hours": 2 } });
        cluster.api.apply(&[with("svc", &upstream.url(), retry)]).await;
        let token = cluster.api.caller("alice").await;
        let mut connection = cluster.connect().await;
        connection.send(get("svc", "/").token(&token).bytes()).await;
        until("the first attempt", async || (!upstream.seen().is_empty()).then_some(())).await;
        if ends {
            assert_eq!(connection.answer().await.short(), (504, "REQUEST_TIMEOUT"));
        }
        drop(connection);
        let record = cluster
            .record("the request", |record| {
                record["entry"]["common"]["userRef"]["name"] == "alice"
                    && record["entry"]["info"]["http"]["request"]["path"] == "/"
            })
            .await;
        assert_eq!(record["isAborted"], if ends { Value::Null } else { json!(true) });
        assert_eq!(upstream.seen().len(), 1);
    }
}
