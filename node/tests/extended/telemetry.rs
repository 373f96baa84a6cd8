//! Logs, metrics and traces as the real OpenTelemetry Collector receives them.

mod own;
mod prometheus;
mod spans;

use serde_json::{Value, json};

use crate::{
    fixtures::metrics::with_metrics,
    support::{
        collector::{Collector, assert_has},
        http::{Connection, get, post},
        manifest::{only, rule, service},
        process::Process,
        upstream::Upstream,
    },
};

/// The newest data point of a metric for allowed requests to the Service `api`.
async fn point(collector: &Collector, name: &str, kind: &str) -> Value {
    let find = |metric: &Value| {
        let mut points = metric[kind]["dataPoints"].as_array().into_iter().flatten();
        let is_ours = |of: &Value| of["octelium.service"] == "api.default" && of["octelium.decision"] == "ALLOWED";
        points.find(|point| metric["name"] == name && is_ours(&point["attributes"])).cloned()
    };
    find(&collector.find("Metrics", |metric| find(metric).is_some()).await).unwrap()
}

#[tokio::test]
async fn three_signals_arrive_over_mutual_tls_and_wait_for_a_killed_collector() {
    let Some(mut collector) = Collector::start().await else { return };
    let (cluster, upstream) = (with_metrics().await, Upstream::echo().await);
    let telemetry = json!({ "metrics": { "byUser": true }, "resourceAttributes": { "team": "edge" } });
    cluster.api.apply(&collector.manifests(telemetry)).await;
    let mut spec = only(&[rule("ALLOW", "ctx.request.http.path != '/admin'")]);
    spec["config"]["http"]["visibility"] = json!({ "enableRequestBodyMap": true, "enableResponseBody": true });
    cluster.api.apply(&[service("api", &upstream.url(), spec)]).await;
    let token = cluster.api.caller("alice").await;

    let body = json!({ "list": [1, -2, 0.5, true, null, {}], "text": "ä".repeat(10_000) }).to_string();
    let call = post("api", "/first?key=hidden", &body).token(&token).header("User-Agent", "a \"test\"");
    let answer = cluster.call(&call).await;
    let id = answer.header("x-request-id").unwrap();
    let (log, line) = (collector.record(id).await, cluster.record(id, |record| record["requestId"] == id).await);
    assert_eq!(log["body"], line);
    assert_has(&line["entry"]["common"], json!({ "regionRef": { "name": "default" } }));
    assert_has(
        &log,
        json!({
            "eventName": "octelium.access", "severityNumber": 9, "traceId": line["traceId"], "spanId": line["spanId"],
            "attributes": { "octelium.service": "api.default", "user.name": "alice", "octelium.decision": "ALLOWED" },
            "resource": { "service.name": "octelium", "team": "edge" },
        }),
    );
    assert_has(
        &collector.trace("/first").await[0],
        json!({
            "name": "POST api.default", "kind": 2, "spanId": line["spanId"], "status": null,
            "attributes": { "user.name": "alice", "octelium.decision.reason": "POLICY_MATCH", "octelium.record.id": id },
        }),
    );
    let duration = point(&collector, "http.server.request.duration", "exponentialHistogram").await;
    let bucket = (duration["sum"].as_f64().unwrap().log2() * 8.0).floor() as i64;
    assert_has(&duration, json!({ "count": "1", "scale": 3, "positive": { "bucketCounts": ["1"] } }));
    assert_has(&duration["attributes"], json!({ "http.response.status_code": 200, "error.type": null }));
    assert_eq!(duration["positive"]["offset"].as_i64().unwrap_or(0), bucket);
    for bytes in ["octelium.service.received", "octelium.service.sent"] {
        assert_eq!(point(&collector, bytes, "sum").await["asInt"], body.len().to_string());
    }
    let received = collector.read("out.json");
    assert!(!received.contains(&token) && !received.contains("hidden"));

    collector.kill().await;
    let denied = cluster.call(&get("api", "/admin").token(&token)).await;
    let mut malformed = cluster.connect().await;
    malformed.send("GET / HTTP/1.1\r\n\r\n").await;
    assert_eq!((denied.status, malformed.answer().await.status), (403, 400));
    for signal in ["\"logs\"", "\"metrics\"", "\"traces\""] {
        crate::fixtures::telemetry::failures::until_sum(&cluster, &["octelium_exporter_up", signal], |up| up == 0.0)
            .await;
    }
    collector.run().await;
    assert_eq!(collector.record(denied.decision()).await["attributes"]["octelium.decision"], "DENIED");
    collector.find("Logs", |log| log["body"]["error"]["code"] == "REQUEST_MALFORMED").await;
    assert_eq!(collector.trace("/admin").await[0]["attributes"]["octelium.error.code"], "DENIED");
    let by_user = point(&collector, "octelium.user.requests", "sum").await;
    assert_has(&by_user, json!({ "asInt": "1", "attributes": { "user.name": "alice" } }));
}

#[tokio::test]
async fn the_standard_variables_are_enough_and_a_stop_exports_the_rest() {
    let Some(collector) = Collector::start().await else { return };
    let directory = tempfile::tempdir().unwrap();
    // As an editor on Windows saves it.
    std::fs::write(collector.path("saved.pem"), format!("\u{feff}{}", collector.read("ca.pem").replace('\n', "\r\n")))
        .unwrap();
    let environment = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.http),
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", &collector.grpc),
        ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &collector.path("saved.pem")),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &collector.path("cert.pem")),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &collector.path("key.pem")),
        ("OTEL_SERVICE_NAME", "edge"),
        ("OTEL_RESOURCE_ATTRIBUTES", "site=new%20york"),
    ];
    let node = Process::start(directory.path(), &[], &environment).await.unwrap();
    let mut connection = Connection::plain(node.http).await;
    connection.send(b"BREW /last HTTP/1.1\r\nHost: nowhere\r\nUser-Agent: \xff\r\n\r\n").await;
    let answer = connection.answer().await;
    let exit = node.signal("TERM").await;
    assert!(exit.code == Some(0) && !exit.errors.contains("telemetry"), "{exit:?}");
    let resource = json!({ "service.name": "edge", "site": "new york" });
    assert_has(&collector.record(answer.decision()).await["resource"], resource);
    let attributes = json!({ "http.request.method": "_OTHER", "user_agent.original": "\u{fffd}" });
    assert_has(&collector.trace("/last").await[0], json!({ "name": "HTTP", "attributes": attributes }));
    collector.find("Metrics", |metric| metric["name"] == "octelium.service.errors").await;
}

#[tokio::test]
async fn long_values_are_truncated_in_records_and_spans() {
    let Some(collector) = Collector::start().await else { return };
    let files = ["ca.pem", "cert.pem", "key.pem"].map(|name| collector.path(name));
    for (path, limit, span_chars, decision) in [("/a", "", 682, "DENIED"), ("/b", "3", 3, "DEN")] {
        let directory = tempfile::tempdir().unwrap();
        let environment = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.http),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", &files[0]),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &files[1]),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &files[2]),
            ("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", limit),
        ];
        let node = Process::start(directory.path(), &[], &environment).await.unwrap();
        let call = get("nowhere", path).header("User-Agent", &"€".repeat(20_000));
        let answer = Connection::plain(node.http).await.call(&call).await;
        node.signal("TERM").await;
        let log = collector.record(answer.decision()).await;
        assert_eq!(log["body"]["entry"]["info"]["http"]["request"]["userAgent"], "€".repeat(682));
        assert_eq!(log["attributes"]["octelium.decision"], decision);
        assert_eq!(collector.trace(path).await[0]["attributes"]["user_agent.original"], "€".repeat(span_chars));
    }
}
