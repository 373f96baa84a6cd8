//! schemathesis calls a node with what it generates from the node's own OpenAPI document. `.ci/tools/schemathesis` installs it.

use std::{collections::BTreeSet, env, fs, process::Stdio, time::Duration};

use serde_json::json;
use tokio::process::Command;

use crate::support::{
    cluster::Cluster,
    http::{full, get},
    json::{HOST, JsonApi, core},
    manifest::{secret, service},
    skip, tool,
};

const TEST: &str = "openapi::schemathesis_finds_no_server_error_and_no_answer_outside_the_document";
/// Set for the copy of the test that runs in namespaces of its own.
const INSIDE: &str = "OCTELIUM_TEST_INSIDE";
const PATIENCE: Duration = Duration::from_secs(600);

const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance";
/// The first would replace the keys with an ID from an earlier answer, and the others wait for 30 s.
const LEFT_OUT: &str = "/(StartRotation|WaitForChange|WaitForIndex)$";

/// A shell whose only network is loopback, so that no generated URL leads anywhere. There, the API's name is 127.0.0.1.
fn isolated(script: &str) -> Command {
    let mut command = Command::new("unshare");
    let script = format!("PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && {script}");
    command.args(["--map-root-user", "--net", "--mount", "sh", "-c", &script]).stdin(Stdio::null()).kill_on_drop(true);
    command
}

#[tokio::test]
async fn schemathesis_finds_no_server_error_and_no_answer_outside_the_document() {
    let Some(schemathesis) = tool("schemathesis/bin/schemathesis") else { return };
    let home = tempfile::tempdir().unwrap();
    if env::var_os(INSIDE).is_none() {
        if !isolated("true").status().await.is_ok_and(|status| status.success()) {
            return skip("it needs `unshare`, `ip`, and root or user namespaces");
        }
        let hosts = home.path().join("hosts");
        fs::write(&hosts, format!("127.0.0.1 localhost {}\n", full(HOST))).unwrap();
        let mut copy = isolated(r#"mount --bind "$0" /etc/hosts && exec "$@""#);
        copy.arg(hosts).arg(env::current_exe().unwrap()).args(["--exact", TEST, "--nocapture"]).env(INSIDE, "1");
        let output = copy.output().await.unwrap();
        let out = String::from_utf8_lossy(&output.stdout);
        print!("{out}");
        return assert!(out.contains("1 passed"), "{}", String::from_utf8_lossy(&output.stderr));
    }

    let cluster = Cluster::start().await;
    let may = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let token = cluster.api.caller_of("schemathesis", may).await;
    // So that lists have something in them.
    cluster.api.apply(&[service("svc", "http://127.0.0.1:9", json!({})), secret("key", "dummy")]).await;
    let document = JsonApi::connect(&cluster).await.send(&get(HOST, "/openapi.json").token(&token)).await;
    fs::write(home.path().join("openapi.json"), document.body).unwrap();
    let mut run = Command::new(schemathesis);
    run.args(["run", "openapi.json", "--url", &format!("https://{}:{}", full(HOST), cluster.https.port())])
        .args(["--header", &format!("Authorization: Bearer {token}"), "--header", "allow-lockout: false"])
        .args(["--checks", CHECKS, "--exclude-path-regex", LEFT_OUT, "--generation-with-security-parameters=false"])
        .args(["--phases=fuzzing", "--max-examples=5", "--seed=1", "--no-shrink", "--generation-database=none"])
        .args(["--suppress-health-check=all", "--warnings=off", "--no-color", "--tls-verify"])
        .arg(&cluster.node.ca_file)
        .current_dir(&home)
        .env_clear()
        .env("HOME", home.path())
        .kill_on_drop(true);
    let output = tokio::time::timeout(PATIENCE, run.output()).await.expect("it ends in time").unwrap();
    print!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    // Refusals alone would conform too.
    let (status, _) = JsonApi::connect(&cluster).await.call(&core("ListUser"), &json!({}), &token).await;
    assert_eq!(status, 200, "it has locked itself out");
    let (records, _) = cluster.stop_with_text().await;
    let calls = records.iter().map(|record| &record["entry"]["info"]["http"]);
    let answered = calls.filter(|call| {
        call["response"]["code"] == 200 && call["request"]["userAgent"].to_string().contains("schemathesis")
    });
    let methods: BTreeSet<_> = answered.map(|call| call["request"]["path"].to_string()).collect();
    assert!(methods.len() >= 30, "only these have succeeded: {methods:?}");
}
