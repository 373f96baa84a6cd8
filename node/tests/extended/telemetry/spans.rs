//! Which spans a request has, which are exported, and the opening records of streams.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use crate::{
    fixtures::{
        grpc::peers::{Server, unary},
        streams::{upgrade, websocket_echo},
        telemetry::{anonymous, limited},
    },
    support::{
        cluster::Cluster,
        collector::{Collector, assert_has},
        http::get,
        manifest::{secret, service},
        upstream::{Reply, Upstream, answer},
    },
};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

async fn start(traces: Value) -> Option<(Cluster, Collector)> {
    let (collector, cluster) = (Collector::start().await?, Cluster::start().await);
    cluster.api.apply(&collector.manifests(json!({ "traces": traces }))).await;
    Some((cluster, collector))
}

#[tokio::test]
async fn each_step_has_a_span_and_each_attempt_is_its_upstreams_parent() {
    let Some((cluster, collector)) = start(json!({})).await else { return };
    let is_up = AtomicBool::new(false);
    let upstream = Upstream::start(move |_| {
        answer(if is_up.swap(true, Ordering::Relaxed) { "200 OK" } else { "503 No" }, &[], "")
    })
    .await;
    let token = r#"{"access_token":"t","token_type":"Bearer","expires_in":3600}"#;
    let issuer = Upstream::start(move |_| answer("200 OK", &[("Content-Type", "application/json")], token)).await;
    let mut config = limited(100);
    config["http"]["retry"] = json!({});
    config["http"]["path"] = json!({ "addPrefix": "/v2" });
    config["http"]["auth"]["oauth2ClientCredentials"] =
        json!({ "clientID": "gateway", "clientSecret": { "fromSecret": "client" }, "tokenURL": issuer.url() });
    cluster.api.apply(&[secret("client", "x"), anonymous("api", &upstream.url(), config)]).await;

    let call =
        get("api", "/a?q=1").header("traceparent", &format!("00-{TRACE}-{PARENT}-01")).header("tracestate", "a=1");
    assert_eq!(cluster.call(&call).await.status, 200);
    let spans = collector.trace("/a").await;
    let names: Vec<_> = spans.iter().map(|span| span["name"].as_str().unwrap()).collect();
    let (request, plugin) = ("GET api.default", "plugin quota");
    assert_eq!(names, [request, plugin, "rate limit wait", "token fetch", request, request, plugin]);
    assert_has(&spans[0], json!({ "traceId": TRACE, "parentSpanId": PARENT, "traceState": "a=1", "status": null }));
    let time = |span: &Value, name: &str| span[name].as_str().unwrap().parse::<u64>().unwrap();
    for (index, span) in spans.iter().enumerate().skip(1) {
        let parent = &spans[usize::from(index == 2)];
        assert_eq!(span["parentSpanId"], parent["spanId"]);
        let (start, end) = ("startTimeUnixNano", "endTimeUnixNano");
        assert!([time(parent, start), time(span, start), time(span, end), time(parent, end)].is_sorted(), "{span}");
    }
    assert_has(&spans[4], json!({ "kind": 3, "status": { "code": 2 }, "attributes": { "error.type": "503" } }));
    let attributes = json!({ "url.full": upstream.url() + "/v2/a", "http.request.resend_count": 1 });
    assert_has(&spans[5], json!({ "status": null, "attributes": attributes }));
    let parents: Vec<_> = upstream.seen().iter().map(|seen| seen.header("traceparent").unwrap().to_owned()).collect();
    assert_eq!(parents, [4, 5].map(|index| format!("00-{TRACE}-{}-01", spans[index]["spanId"].as_str().unwrap())));

    cluster.call(&get("api", "/b")).await;
    assert!(collector.trace("/b").await.iter().all(|span| span["name"] != "token fetch"), "the token is known");
}

#[tokio::test]
async fn denied_failed_and_slow_requests_are_exported_whatever_the_ratio() {
    let Some((cluster, collector)) = start(json!({ "ratio": 0, "slowThreshold": { "hours": 1 } })).await else {
        return;
    };
    let upstream = Upstream::start(|seen| match seen.target.as_str() {
        "/failed" => answer("500 No", &[], ""),
        "/slow" => Reply::Hang,
        _ => answer("200 OK", &[], ""),
    })
    .await;
    cluster
        .api
        .apply(&[anonymous("api", &upstream.url(), json!({})), service("closed", &upstream.url(), json!({}))])
        .await;
    let sampled = get("api", "/sampled").header("traceparent", &format!("00-{TRACE}-{PARENT}-01"));
    for call in [get("api", "/fine"), sampled, get("api", "/failed"), get("closed", "/denied")] {
        cluster.call(&call).await;
    }
    let flags: Vec<_> =
        upstream.seen().iter().map(|seen| seen.header("traceparent").unwrap()[53..].to_owned()).collect();
    assert_eq!(flags, ["02", "01", "02"]);
    assert_eq!(collector.trace("/denied").await[0]["attributes"]["octelium.error.code"], "UNAUTHENTICATED");
    assert_eq!(collector.trace("/failed").await[0]["attributes"]["error.type"], "500");
    assert_eq!(collector.trace("/sampled").await.len(), 2);
    assert!(collector.all("Spans").iter().all(|span| span["attributes"]["url.path"] != "/fine"));

    // A caller that has closed its side is waited for longer than the threshold.
    let traces = json!({ "ratio": 0, "slowThreshold": { "milliseconds": 100 } });
    cluster.api.apply(&collector.manifests(json!({ "traces": traces }))).await;
    cluster.connect().await.send(get("api", "/slow").bytes()).await;
    assert_eq!(collector.trace("/slow").await[1]["attributes"]["error.type"], "CANCELLED");
}

#[tokio::test]
async fn streams_have_an_opening_record_in_otlp_and_one_record_in_the_file() {
    let Some((cluster, collector)) = start(json!({})).await else { return };
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n";
    let (events, server) = (Upstream::start(move |_| Reply::Bytes(head.into())).await, Server::start().await);
    let mut rpc = anonymous("rpc", &server.url, json!({}));
    rpc["spec"]["mode"] = json!("GRPC");
    let socket = anonymous("socket", &websocket_echo().await, json!({}));
    cluster.api.apply(&[rpc, socket, anonymous("events", &events.url(), json!({}))]).await;

    for (name, call) in [("socket", Some(upgrade("socket", "/"))), ("events", Some(get("events", "/"))), ("rpc", None)]
    {
        let mut connection = cluster.connect().await;
        match call {
            Some(call) => connection.send(call.bytes()).await,
            None => assert_eq!(unary(&cluster, "rpc", "/a.v1.B/FailLate", &[]).await.status().0, 9),
        }
        let is_ours = |log: &Value| log["attributes"]["octelium.service"] == format!("{name}.default");
        let opening = collector.find("Logs", |log| is_ours(log) && log["eventName"] == "octelium.access.open").await;
        assert_has(
            &opening["body"],
            json!({ "isAborted": null, "entry": { "common": { "sequence": 0, "endedAt": null } } }),
        );
        drop(connection);
        let id = opening["body"]["entry"]["common"]["connectionID"].as_str().unwrap();
        assert_has(
            &collector.record(id).await["body"]["entry"]["common"],
            json!({ "sequence": 1, "connectionID": id }),
        );
    }
    let spans = collector.trace("/a.v1.B/FailLate").await;
    let attributes = json!({ "rpc.system.name": "grpc", "rpc.method": "a.v1.B/FailLate", "rpc.response.status_code": "FAILED_PRECONDITION" });
    assert_has(&spans[0], json!({ "name": "a.v1.B/FailLate", "status": null, "attributes": attributes }));
    assert_has(&spans[1], json!({ "status": { "code": 2 }, "attributes": attributes }));
    for name in ["rpc.server.call.duration", "octelium.stream.duration"] {
        collector.find("Metrics", |metric| metric["name"] == name).await;
    }
    assert_eq!(cluster.stop().await.len(), 3);
}
