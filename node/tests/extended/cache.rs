//! The public test suite for HTTP caches (npm `http-cache-tests`), against a node.

use std::{collections::BTreeMap, process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    process::Command,
};

use crate::support::{cluster::Cluster, http::full, manifest::service, soon, tool};

/// The suite pauses to let responses age.
const SUITE_WITHIN: Duration = Duration::from_secs(200);

#[tokio::test]
async fn the_public_suite_passes_but_for_the_listed_exceptions() {
    let Some(package) = tool("cache/node_modules/http-cache-tests") else { return };
    let mut node = Command::new("node");
    node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/extended/cache/suite.mjs"))
        .arg(package.canonicalize().unwrap());
    let mut suite = node.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(suite.stdout.take().unwrap()).lines();
    let port = soon("the origin's port", lines.next_line()).await.unwrap().unwrap();

    let cluster = Cluster::start().await;
    let plugin = json!({ "name": "cache", "condition": { "matchAny": true }, "cache": { "ttl": { "days": 30 } } });
    let more = json!({ "isAnonymous": true, "authorization": null, "config": { "http": { "plugins": [plugin] } } });
    cluster.api.apply(&[service("svc", &format!("http://127.0.0.1:{port}"), more)]).await;
    let url = format!("http://{}:{}\n", full("svc"), cluster.http.port());
    suite.stdin.take().unwrap().write_all(url.as_bytes()).await.unwrap();
    let results = tokio::time::timeout(SUITE_WITHIN, lines.next_line()).await.unwrap().unwrap().unwrap();
    let mut failed: BTreeMap<String, Value> = serde_json::from_str(&results).unwrap();
    let count = failed.len();
    assert!(count > 200, "only {count} tests ran");
    failed.retain(|_, result| *result != true);
    println!("{} of {count} tests pass", count - failed.len());

    let listed = include_str!("cache/exceptions.txt").lines().filter(|line| !line.starts_with('#'));
    let needless: Vec<_> = listed.flat_map(str::split_whitespace).filter(|id| failed.remove(*id).is_none()).collect();
    let failed: Vec<_> = failed.iter().map(|(id, result)| format!("{id}: {result}")).collect();
    assert!(
        failed.is_empty() && needless.is_empty(),
        "failed:\n{}\nlisted, but passed: {needless:?}",
        failed.join("\n")
    );
}
