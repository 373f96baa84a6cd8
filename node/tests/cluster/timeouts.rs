//! `http.timeouts`: each replaces a setting of the node, and a timeout's cause names it.

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    fixtures::{
        grpc::peers::Ended,
        streams::{until_received, upgrade, websocket_echo},
    },
    support::{
        api::violations,
        cluster::Cluster,
        http::{get, post},
        llm::{Gateway, ask::Format, model},
        manifest::{service, text},
        mcp::{self, Client, MODERN, server::Server},
        pod::{Front, Pod, open},
        soon, until,
    },
};

fn limited(name: &str, url: &str, timeouts: Value) -> Value {
    open(name, json!({ "url": url }), json!({ "http": { "timeouts": timeouts } }))
}

#[tokio::test]
async fn the_cause_of_a_timeout_names_the_field_and_its_value() {
    let (front, pod) = (Front::start(&["--upstream-head-timeout", "1s"]).await, Pod::start("pod").await);
    // It accepts connections, and never speaks TLS.
    let mute = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let rows = [
        ("connect", "/", "UPSTREAM_TIMEOUT: no connection within timeouts.connect (700ms)"),
        ("responseHead", "/held", "UPSTREAM_TIMEOUT: no response within timeouts.responseHead (700ms)"),
        ("idle", "/held", "UPSTREAM_TIMEOUT: no response within upstreamHeadTimeout (1s)"),
        ("idle", "/stalls", "UPSTREAM_TIMEOUT: within the answer: the upstream was silent for timeouts.idle (700ms)"),
        ("idle", "/events", "UPSTREAM_TIMEOUT: within the answer: the upstream was silent for timeouts.idle (700ms)"),
        ("total", "/held", "REQUEST_TIMEOUT: no answer within timeouts.total (700ms)"),
        ("total", "/events", "REQUEST_TIMEOUT: the response wasn't complete within timeouts.total (700ms)"),
    ];
    let mut cases = Vec::new();
    for (plain, secure) in [("http", "https"), ("h2c", "grpcs")] {
        for (number, (field, path, cause)) in rows.into_iter().enumerate() {
            let url =
                if field == "connect" { format!("{secure}://{}", mute.local_addr().unwrap()) } else { pod.url(plain) };
            let name = format!("{plain}-{number}");
            cases.push((limited(&name, &url, json!({ field: "700ms" })), name, path, cause));
        }
    }
    front.api.apply(&cases.iter().map(|case| case.0.clone()).collect::<Vec<_>>()).await;
    join_all(cases.iter().map(async |(_, name, path, cause)| {
        let mut connection = front.connect().await;
        connection.send(get(name, path).header("User-Agent", name).header("Connection", "close").bytes()).await;
        let received = connection.rest().await;
        let status = if matches!(*path, "/" | "/held") { "HTTP/1.1 504" } else { "HTTP/1.1 200" };
        assert!(received.starts_with(status) && !received.contains("pod"), "{name}: {received}");
        assert_eq!(front.failure(name).await, *cause, "{name}");
    }))
    .await;
}

#[tokio::test]
async fn a_configuration_may_wait_longer_than_the_node() {
    let short = ["--upstream-head-timeout=400ms", "--upstream-body-idle-timeout=400ms", "--request-timeout=400ms"];
    let (front, pod) = (Front::start(&short).await, Pod::start("pod").await);
    let long = json!({ "responseHead": "1m", "idle": "1m", "total": "1m" });
    let mut services = ["http", "h2c"].map(|scheme| limited(scheme, &pod.url(scheme), long.clone())).to_vec();
    services.push(limited("hasty", &pod.url("http"), json!({ "responseHead": "1m" })));
    front.api.apply(&services).await;
    let mut waiting = Vec::new();
    for (name, path) in [("http", "/held"), ("http", "/stalls"), ("h2c", "/held"), ("h2c", "/stalls")] {
        let mut connection = front.connect().await;
        connection.send(get(name, path).bytes()).await;
        waiting.push(connection);
    }
    // Twice the node's limits pass meanwhile.
    for _ in 0..2 {
        assert_eq!(front.call(&get("hasty", "/held").header("User-Agent", "hasty")).await.status, 504);
    }
    assert_eq!(front.failure("hasty").await, "REQUEST_TIMEOUT: no answer within requestTimeout (400ms)");
    pod.release();
    for mut connection in waiting {
        assert_eq!(connection.answer().await.text(), "pod");
    }
}

#[tokio::test]
async fn each_attempt_has_its_own_wait_and_total_covers_all() {
    let (front, pod) = (Front::start(&[]).await, Pod::start("pod").await);
    let retried = |name, retry, timeouts| {
        open(name, json!({ "url": pod.url("http") }), json!({ "http": { "retry": retry, "timeouts": timeouts } }))
    };
    let twice = retried("twice", json!({ "maxRetries": 2 }), json!({ "responseHead": "100ms" }));
    let endless =
        retried("endless", json!({ "maxElapsedTime": "1h" }), json!({ "responseHead": "100ms", "total": "1s" }));
    front.api.apply(&[twice, endless]).await;
    for (call, attempts) in [(get("twice", "/held"), 2), (post("twice", "/held", "once"), 3)] {
        assert_eq!(front.call(&call).await.short(), (504, "UPSTREAM_TIMEOUT"));
        until("the attempts", async || (pod.held() == attempts).then_some(())).await;
    }
    assert_eq!(front.call(&get("endless", "/held")).await.short(), (504, "REQUEST_TIMEOUT"));
}

#[tokio::test]
async fn a_websocket_ends_by_idle_and_not_by_total() {
    let (front, url) = (Front::start(&[]).await, websocket_echo().await);
    let services =
        [limited("total", &url, json!({ "total": "1s" })), limited("idle", &url, json!({ "idle": "1500ms" }))];
    front.api.apply(&services).await;
    let (mut total, mut idle) = (front.connect().await, front.connect().await);
    for (connection, name) in [(&mut total, "total"), (&mut idle, "idle")] {
        connection.send(upgrade(name, "/").header("User-Agent", name).bytes()).await;
        until_received(connection, "\r\n\r\n").await;
    }
    assert!(idle.rest().await.starts_with("HTTP/1.1 101"));
    assert_eq!(front.failure("idle").await, "UPSTREAM_TIMEOUT: the WebSocket was silent for timeouts.idle (1500ms)");
    total.send("still there").await;
    until_received(&mut total, "still there").await;
}

#[tokio::test]
async fn a_call_ends_with_a_status_by_the_earliest_limit() {
    let (cluster, server) = (Cluster::start().await, crate::fixtures::grpc::peers::Server::start().await);
    let rows = [
        ("head", json!({ "responseHead": "300ms" }), "1M", "Hang", "timeouts.responseHead (300ms)"),
        ("idle", json!({ "idle": "300ms" }), "1M", "Hang", "timeouts.idle (300ms)"),
        ("stream", json!({ "idle": "300ms" }), "1M", "Chat", "timeouts.idle (300ms)"),
        ("total", json!({ "total": "300ms" }), "1M", "Chat", "timeouts.total (300ms)"),
        ("caller", json!({ "total": "1m" }), "300m", "Hang", "grpc-timeout is over"),
    ];
    for (name, timeouts, deadline, method, cause) in rows {
        let config = json!({ "http": { "timeouts": timeouts } });
        let more = json!({ "mode": "GRPC", "isAnonymous": true, "authorization": null, "config": config });
        cluster.api.apply(&[service(name, &server.url, more)]).await;
        let path = format!("/a.{name}/{method}");
        let (response, _stream) =
            crate::fixtures::grpc::peers::open(&cluster, name, &path, &[("grpc-timeout", deadline)], method == "Hang")
                .await;
        let ended = Ended::of(soon("a response", response).await.unwrap()).await;
        assert_eq!(ended.status().0, 4, "{name}: {ended:?}");
        let is_it = |record: &Value| record["entry"]["info"]["grpc"]["service"] == name && !record["error"].is_null();
        let record = cluster.record(name, is_it).await;
        assert!(record["error"]["cause"].as_str().unwrap().ends_with(cause), "{record}");
    }
}

#[tokio::test]
async fn the_targets_of_a_model_inherit_timeouts_and_fall_back() {
    let models = [model("mute", &["gem/held-ok", "gem/ok"])];
    let gateway = Gateway::serving(json!({ "models": models, "timeouts": { "responseHead": "1s" } })).await;
    let answer = gateway.ask(&Format::Gemini.ask("mute")).await;
    assert_eq!((answer.status, answer.header("x-octelium-attempts")), (200, Some("2")));
    assert_eq!(gateway.info(&answer).await["attempts"][0]["cause"], "TIMEOUT");

    let mut service = gateway.service("ai", json!({}));
    service["spec"]["dynamicConfig"]["configs"][0]["llm"]["timeouts"] = json!({ "total": "1s" });
    let refused = violations(&gateway.api.try_apply(&text(&[service])).await.unwrap_err());
    assert!(refused[0].0.ends_with("configs[0].llm.timeouts.total"), "{refused:?}");
}

#[tokio::test]
async fn a_tool_call_has_the_timeouts_of_its_service() {
    let (gateway, server) = (Gateway::start().await, Server::start("m1", MODERN).await);
    gateway.apply(&[mcp::service(&[server.config()], json!({ "timeouts": { "total": "1s" } }))]).await;
    let client = Client::connect(gateway.nodes[0].http, MODERN, Some(&gateway.ann)).await;
    client.call("m1_slow", json!({})).await;
    until("the record", async || gateway.nodes[0].records("timeouts.total (1s)").pop()).await;
}
