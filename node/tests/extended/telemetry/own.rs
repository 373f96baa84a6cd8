//! The node's own log and the spans of its control plane. They need the subscriber of the real binary.

use std::fs;

use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::{
    cluster::DOMAIN,
    collector::{Collector, assert_has},
    process::{Process, client_program},
    shell::MANIFEST,
    soon,
};

const APPLY: &str = "octelium.control.v1.ControlService/Apply";

/// Runs `octeliumctl apply` as a CI job does: it logs in, applies, waits and logs out.
async fn apply(node: &Process, environment: &[(&str, &str)]) -> Option<()> {
    let file = node.data_dir.with_file_name("all.yaml");
    fs::write(&file, MANIFEST).unwrap();
    let mut command = Command::new(client_program("octeliumctl")?);
    command.arg("apply").arg(file).arg("--wait").env_clear().envs(environment.iter().copied());
    command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", "mem").env("OCTELIUM_CA_FILE", node.ca_file());
    command.env("OCTELIUM_ADDRESS", node.https.to_string());
    command.env("OCTELIUM_AUTH_TOKEN", fs::read_to_string(node.data_dir.join("root.token")).unwrap());
    let output = soon("the end of octeliumctl", command.output()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(())
}

/// A node that exports to the collector from its start.
async fn start(collector: &Collector, directory: &tempfile::TempDir, flags: &[&str]) -> Process {
    let files = ["ca.pem", "cert.pem", "key.pem"].map(|name| collector.path(name));
    let environment = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.http),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", &files[0]),
        ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &files[1]),
        ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &files[2]),
    ];
    Process::start(directory.path(), flags, &environment).await.unwrap()
}

#[tokio::test]
async fn one_apply_is_one_trace() {
    let Some(collector) = Collector::start().await else { return };
    let directory = tempfile::tempdir().unwrap();
    let node = start(&collector, &directory, &[]).await;
    let Some(()) = apply(&node, &[]).await else { return };
    let exit = node.signal("TERM").await;
    assert!(!exit.errors.contains("raft commit"), "spans don't show in the log: {}", exit.errors);

    let call = collector.find("Spans", |span| span["name"] == APPLY).await;
    assert_has(&call["attributes"], json!({ "user.name": "root", "rpc.response.status_code": "OK" }));
    collector
        .find("Spans", |span| span["attributes"]["url.path"].as_str().is_some_and(|path| path.ends_with("/Logout")))
        .await;
    let spans = collector.all("Spans");
    let requests: Vec<_> = spans.iter().filter(|span| span["attributes"]["url.path"].is_string()).collect();
    assert!(requests.len() >= 4, "log-in, apply, wait and log-out: {requests:?}");
    assert!(requests.iter().all(|span| span["traceId"] == call["traceId"]), "{requests:?}");
    assert!(requests.iter().any(|span| span["spanId"] == call["parentSpanId"]));
    let children: Vec<_> = spans.iter().filter(|span| span["parentSpanId"] == call["spanId"]).collect();
    assert_eq!(children.iter().map(|span| &span["name"]).collect::<Vec<_>>(), ["raft commit", "reconcile views"]);
    assert!(children[0]["attributes"]["octelium.raft.index"].as_u64() > Some(1), "{}", children[0]);
    assert!(
        collector.all("Logs").iter().all(|log| log["eventName"] != "octelium.node"),
        "nobody asked for the node's log"
    );
}

#[tokio::test]
async fn an_apply_continues_the_trace_of_its_job_and_obeys_its_flag() {
    let Some(collector) = Collector::start().await else { return };
    let directory = tempfile::tempdir().unwrap();
    let node = start(&collector, &directory, &[]).await;
    let (unsampled, sampled) = ("1".repeat(32), "2".repeat(32));
    for (trace, flags) in [(&unsampled, "00"), (&sampled, "01")] {
        let Some(()) = apply(&node, &[("TRACEPARENT", &format!("00-{trace}-00f067aa0ba902b7-{flags}"))]).await else {
            return;
        };
    }
    assert_eq!(collector.find("Spans", |span| span["name"] == APPLY).await["traceId"], sampled);
    assert!(collector.all("Spans").iter().all(|span| span["traceId"] != unsampled));
}

#[tokio::test]
async fn the_nodes_log_reaches_the_receivers_that_ask_for_it() {
    let Some(collector) = Collector::start().await else { return };
    let says = |text: &'static str| move |log: &Value| log["body"] == text;
    let directory = tempfile::tempdir().unwrap();
    let node = start(&collector, &directory, &["--otlp-node-logs", "true"]).await;
    let expected = json!({ "eventName": "octelium.node", "severityText": "INFO", "attributes": { "domain": DOMAIN } });
    assert_has(&collector.find("Logs", says("ready")).await, expected);
    node.kill().await;

    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let mut manifests = collector.manifests(json!({}));
    manifests[1]["spec"]["telemetry"]["receivers"][0]["signals"] = json!(["NODE_LOGS", "METRICS"]);
    node.api().await.apply(&manifests).await;
    collector
        .find("Metrics", |metric| ["node_logs", "\"main\""].iter().all(|label| metric.to_string().contains(label)))
        .await;
    node.signal("TERM").await;
    collector.find("Logs", says("draining")).await;
}
