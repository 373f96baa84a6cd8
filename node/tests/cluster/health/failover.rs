//! Standbys and circuit breakers.

use octelium_api::{
    control::ListEventsRequest,
    core::{Event, event::Severity},
};
use serde_json::{Value, json};

use super::{HANGS, Server, balanced, state, statuses, until_cause};
use crate::{
    fixtures::{grpc::peers::unary, telemetry::closed_port},
    support::{
        api::Api,
        cluster::Cluster,
        http::get,
        llm::with,
        manifest::service,
        shell::shell,
        until,
        upstream::{Upstream, answer},
    },
};

/// `more` is laid over its `upstream`.
fn with_standby(name: &str, primary: &str, standby: &str, more: Value) -> Value {
    let endpoints = json!([{ "url": standby, "isStandby": true, "weight": 1000 }, { "url": primary }]);
    balanced(name, &[], json!({ "upstream": with(json!({ "loadbalance": { "endpoints": endpoints } }), more) }))
}

fn with_breaker(url: &str, breaker: Value) -> Value {
    service("svc", url, json!({ "config": { "upstream": { "circuitBreaker": breaker } } }))
}

async fn callers(api: &Api) -> [String; 4] {
    [api.caller("alice").await, api.caller("bob").await, api.caller("carol").await, api.caller("dave").await]
}

async fn event(api: &Api, title: &str) -> Event {
    until(title, async || {
        let events = api.control().list_events(ListEventsRequest::default()).await.ok()?.into_inner().events;
        events.into_iter().find(|event| event.title == title)
    })
    .await
}

#[tokio::test]
async fn a_standby_serves_the_first_request_and_gives_its_callers_back() {
    let cluster = Cluster::start().await;
    let (primary, socket) = closed_port();
    let standby = Upstream::start(|_| answer("200 OK", &[], "standby")).await;
    let token = cluster.api.caller("alice").await;
    let mut calls = Vec::new();
    for (name, more) in [
        ("plain", json!({})),
        ("sticky", json!({ "loadbalance": { "stickyTo": "ctx.user.metadata.uid" } })),
        ("pinned", json!({ "affinity": {} })),
        ("guarded", json!({ "circuitBreaker": {} })),
    ] {
        cluster.api.apply(&[with_standby(name, &primary, &standby.url(), more)]).await;
        let call = get(name, "/").token(&token);
        let first = cluster.call(&call).await;
        assert_eq!(first.text(), "standby", "{name}");
        let cookie = first.header("set-cookie").and_then(|line| line.split(';').next());
        assert_eq!(cookie.is_some(), name == "pinned");
        calls.push(call.header("Cookie", cookie.unwrap_or("a=b")));
    }
    assert!(event(&cluster.api, "A standby of Service plain is serving").await.detail.contains(&standby.url()));
    if let Some(shell) = shell(&cluster).await {
        let table = shell.run(&["get", "upstreams", "plain"]).await.ok();
        assert!(table.contains("standby, serving on 1 of 1 node(s)"), "{table}");
    }

    let _primary = Upstream::at(socket.listen(64).unwrap(), |_| answer("200 OK", &[], "primary"));
    for call in &calls {
        until("the primary's return", async || (cluster.call(call).await.text() == "primary").then_some(())).await;
        for _ in 0..10 {
            assert_eq!(cluster.call(call).await.text(), "primary", "{call:?}");
        }
    }
    let shown = state(&cluster.api, "plain", &standby.url()).await;
    assert_eq!((shown.is_standby, shown.serving_nodes), (true, 0));
}

#[tokio::test]
async fn a_standby_is_checked_and_serves_while_the_primary_is_unhealthy() {
    let cluster = Cluster::start().await;
    let primary = Server::start(503, 201).await;
    let standby = Server::start(200, 202).await;
    let check = json!({ "healthCheck": { "path": "/health", "interval": { "milliseconds": 100 } } });
    cluster.api.apply(&[with_standby("svc", &primary.url(), &standby.url(), check)]).await;
    let token = cluster.api.caller("alice").await;
    until_cause(&cluster.api, "svc", &primary.url(), "status 503").await;
    assert_eq!(statuses(&cluster, "svc", &token, 5).await, [202; 5]);

    standby.set(503, 202);
    assert_eq!(until_cause(&cluster.api, "svc", &standby.url(), "status 503").await.serving_nodes, 0);
    assert_eq!(statuses(&cluster, "svc", &token, 5).await, [201; 5]);
}

#[tokio::test]
async fn one_callers_bad_requests_move_nobody_else_to_the_standby() {
    let cluster = Cluster::start().await;
    let primary = Server::start(200, 201).await;
    let standby = Server::start(200, 202).await;
    cluster.api.apply(&[with_standby("svc", &primary.url(), &standby.url(), json!({}))]).await;
    let [alice, bob, carol, dave] = callers(&cluster.api).await;
    // A stray failure of another caller adds too little.
    for token in [&alice, &alice, &alice, &alice, &alice, &bob] {
        assert_eq!(cluster.call(&get("svc", "/bad").token(token)).await.status, 500);
    }
    assert_eq!(statuses(&cluster, "svc", &alice, 1).await, [202]);
    assert_eq!(state(&cluster.api, "svc", &standby.url()).await.serving_nodes, 0);
    assert_eq!(statuses(&cluster, "svc", &bob, 5).await, [201; 5]);

    primary.set(200, 500);
    assert_eq!(statuses(&cluster, "svc", &bob, 3).await, [500; 3]);
    assert_eq!(statuses(&cluster, "svc", &carol, 3).await, [500, 500, 202]);
    assert_eq!(statuses(&cluster, "svc", &dave, 1).await, [202]);
    assert_eq!(state(&cluster.api, "svc", &standby.url()).await.serving_nodes, 1);
}

#[tokio::test]
async fn a_circuit_opens_for_the_caller_that_fails_and_then_for_all() {
    let cluster = Cluster::start().await;
    let server = Server::start(200, 200).await;
    cluster.api.apply(&[with_breaker(&server.url(), json!({ "openFor": { "minutes": 10 } }))]).await;
    let [alice, bob, carol, dave] = callers(&cluster.api).await;
    let bad = get("svc", "/bad").token(&alice);
    for round in 0..30 {
        let expected = if round < 5 { (500, "") } else { (503, "CIRCUIT_OPEN") };
        assert_eq!(cluster.call(&bad).await.short(), expected);
        assert_eq!(statuses(&cluster, "svc", &bob, 1).await, [200]);
    }
    let seconds: u32 = cluster.call(&bad).await.header("retry-after").unwrap().parse().unwrap();
    assert!((300..=600).contains(&seconds), "{seconds}");
    let shown = state(&cluster.api, "svc", &server.url()).await;
    assert_eq!((server.count("/bad"), shown.open_nodes, &*shown.cause), (5, 1, "status 500, for one caller"));

    server.set(200, 500);
    assert_eq!(statuses(&cluster, "svc", &bob, 3).await, [500; 3]);
    assert_eq!(statuses(&cluster, "svc", &carol, 3).await, [500, 500, 503]);
    assert_eq!(statuses(&cluster, "svc", &dave, 1).await, [503]);
    assert_eq!(server.count("/"), 35);
    assert_eq!(event(&cluster.api, "A circuit of Service svc is open").await.severity(), Severity::Critical);
}

#[tokio::test]
async fn a_trial_that_hangs_does_not_keep_a_circuit_open() {
    let cluster = Cluster::start().await;
    let server = Server::start(200, 500).await;
    let breaker = json!({ "failures": 2, "openFor": { "seconds": 1 }, "trialRequests": 1 });
    cluster.api.apply(&[with_breaker(&server.url(), breaker)]).await;
    let [alice, bob, ..] = callers(&cluster.api).await;
    for token in [&alice, &bob] {
        assert_eq!(statuses(&cluster, "svc", token, 1).await, [500]);
    }
    let is_half_open = async || (state(&cluster.api, "svc", &server.url()).await.half_open_nodes == 1).then_some(());
    until("the end of the pause", is_half_open).await;

    server.set(200, HANGS);
    let mut waiting = cluster.connect().await;
    waiting.send(get("svc", "/").token(&alice).bytes()).await;
    until("the trial", async || (server.count("/") == 3).then_some(())).await;
    server.set(200, 200);
    assert_eq!(statuses(&cluster, "svc", &bob, 1).await, [200]);
    let shown = state(&cluster.api, "svc", &server.url()).await;
    assert_eq!((shown.open_nodes, shown.half_open_nodes), (0, 0));
}

#[tokio::test]
async fn an_inherited_breaker_ends_retries_with_the_last_response() {
    let cluster = Cluster::start().await;
    let server = Server::start(200, 502).await;
    let (unused, _socket) = closed_port();
    let mut made = with_breaker(&unused, json!({ "failures": 2, "openFor": { "minutes": 10 } }));
    made["spec"]["config"]["http"] = json!({ "retry": { "maxRetries": 5, "initialInterval": { "seconds": 1 } } });
    made["spec"]["dynamicConfig"] = json!({
        "configs": [{ "name": "child", "parent": "default", "upstream": { "url": server.url() } }],
        "rules": [{ "condition": { "matchAny": true }, "configName": "child" }],
    });
    cluster.api.apply(&[made]).await;
    let token = cluster.api.caller("alice").await;
    assert_eq!(statuses(&cluster, "svc", &token, 2).await, [502, 503]);
    assert_eq!(server.count("/"), 2);
}

#[tokio::test]
async fn a_call_of_grpc_is_unavailable_while_the_circuit_is_open() {
    let cluster = Cluster::start().await;
    let (url, _socket) = closed_port();
    let made = with_breaker(&url, json!({ "failures": 2, "openFor": { "minutes": 10 } }));
    let anonymous = json!({ "spec": { "mode": "GRPC", "isAnonymous": true, "authorization": null } });
    cluster.api.apply(&[with(made, anonymous)]).await;
    for code in ["UPSTREAM_UNREACHABLE", "UPSTREAM_UNREACHABLE", "CIRCUIT_OPEN"] {
        assert_eq!(unary(&cluster, "svc", "/a.B/Say", &[]).await.status(), (14, code));
    }
}
