//! The archive for a bug report.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use octelium_api::control::DiagnoseRequest;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::{llm::Ctl, teams::denied},
    support::{
        llm::{Gateway, ask::chat},
        process::run,
        until,
        upstream::{Upstream, answer},
    },
};

/// Each `CANARY` is a place where people put credentials.
const MANIFEST: &str = r#"
kind: Secret
metadata: {name: planted}
spec: {}
data: {value: CANARY}
---
kind: Config
metadata: {name: planted}
spec: {}
data: {value: CANARY}
---
kind: User
metadata: {name: eve, description: CANARY, labels: {canary: canary}}
spec: {type: HUMAN, email: canary@example.com, attrs: {canary: {name: CANARY}}}
---
kind: Service
metadata: {name: wiki}
spec:
  upstream: http://127.0.0.1:9
  allow: {users: [eve, canary-new@example.com]}
  routes: [{path: /admin, allow: {users: [canary@example.com]}}]
  require: [{when: "ctx.request.http.path == '/CANARY'", mark: private}]
---
kind: Notifier
metadata: {name: chat}
spec: {webhook: {url: "MOCK/hooks/CANARY"}}
---
kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization: {inlinePolicies: [{spec: {rules: [{effect: ALLOW, condition: {match: "ctx.user.metadata.name != 'CANARY'"}}]}}]}
  config:
    upstream: {url: "MOCK/CANARY"}
    llm:
      recordContent: true
      auth: {bearer: {fromSecret: planted}}
      header: {addRequestHeaders: [{key: X-Key, value: CANARY}]}
      plugins:
      - {name: system, condition: {matchAny: true}, prompt: {system: {content: {value: CANARY}}}}
      - name: script
        condition: {matchAny: true}
        lua: {inline: "function onRequest() log.warn('CANARY') end"}
"#;

/// The texts of the files that match, as the system's `tar` reads them.
fn unpacked(archive: &Path, pattern: &str) -> String {
    let done = Command::new("tar").arg("-xzOf").arg(archive).args(["--wildcards", pattern]).output().unwrap();
    assert!(done.status.success() && done.stderr.is_empty(), "{}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

#[tokio::test]
async fn a_diagnosis_has_no_secrets_and_needs_no_quorum() {
    let mock = Upstream::start(|_| answer("401 Unauthorized", &[], r#"{"error": {"message": "CANARY"}}"#)).await;
    let flags = format!(
        "--cluster-listen 127.0.0.1:0 --voters-max 1 --otlp-protocol http/protobuf --otlp-endpoint {}/CANARY --otlp-headers key=CANARY",
        mock.url()
    );
    let mut gateway = Gateway::with(&flags.split(' ').collect::<Vec<_>>(), &[]).await;
    for age in ["4s", "1h"] {
        gateway.join(tempfile::tempdir().unwrap(), &["--voters-max", "1", "--view-age-max", age]).await;
    }
    gateway.api.apply_text(&MANIFEST.replace("MOCK", &mock.url())).await;
    gateway.ask(&chat("gpt-ok").saying("CANARY")).await;
    let node = &gateway.nodes[0];
    until("the script's line", async || node.read("errors").contains("CANARY").then_some(())).await;
    denied(gateway.api.with(&gateway.ann).control().diagnose(DiagnoseRequest::default()).await, "policy");

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let archive = node.path("report.tar.gz");
    let command = format!("diagnose --force {}", archive.display());
    until("all nodes", async || ctl.run(&command).await.starts_with("Diagnosis of 3 nodes").then_some(())).await;
    let all = unpacked(&archive, "*");
    assert_eq!(all.lines().find(|line| line.to_lowercase().contains("canary")), None);
    assert!(!all.contains(node.read("data/root.token").trim()) && !all.contains(&gateway.ann));
    let origin = format!("\"url\":\"{}…\"", mock.url());
    for (files, text, count) in [
        ("*/node.json", concat!("\"version\": \"", env!("CARGO_PKG_VERSION")), 3),
        ("*/settings.json", "\"view-age-max\": \"1h\"", 1),
        ("*/settings.json", "\"join\": \"…\"", 2),
        ("*/metrics.txt", "# TYPE octelium_raft_term ", 3),
        ("*/log.txt", ": ready domain=octelium.test workers=1", 3),
        ("*/log.txt", "a script logs plugin=script text=…", 1),
        ("*/cluster.json", "LEADER", 1),
        ("*/Service.jsonl", "\"fromSecret\":\"planted\"", 1),
        ("*/Service.jsonl", &origin, 1),
        ("*/Service.jsonl", r#""users":["eve","…"]"#, 1),
        ("*/Service.jsonl", r#""mark":"private""#, 1),
    ] {
        let found = unpacked(&archive, files);
        assert_eq!(found.matches(text).count(), count, "{text}: {found}");
    }

    // The only voter dies. One of the others may go by its view for an hour, and the other for four seconds.
    let (api, patient) = (gateway.api_at(1).await, gateway.api_at(2).await);
    gateway.nodes[0].process.take().unwrap().kill().await;
    until("a view that is too old", async || {
        let refusal = api.control().diagnose(DiagnoseRequest::default()).await.err()?;
        (refusal.code() == Code::Unavailable && refusal.message().contains("for too long")).then_some(())
    })
    .await;
    let diagnosis = until("both nodes", async || {
        let diagnosis = patient.control().diagnose(DiagnoseRequest::default()).await.unwrap().into_inner();
        (diagnosis.nodes.len() == 2).then_some(diagnosis)
    })
    .await;
    assert_eq!(diagnosis.warnings.len(), 1, "{:?}", diagnosis.warnings);
    let (local, data) = (gateway.nodes[1].path("report.tar.gz"), gateway.nodes[1].path("data"));
    let done = run(&["diagnose", local.to_str().unwrap(), "--data-dir", data.to_str().unwrap()]).await;
    assert!(done.code == Some(0) && done.errors.contains("doesn't answer"), "{}", done.errors);
    assert_eq!(fs::metadata(&local).unwrap().permissions().mode() & 0o777, 0o600);
    let status: Value = serde_json::from_str(&unpacked(&local, "*/status.json")).unwrap();
    assert_eq!(status["hasMajority"], json!(false));
    assert!(unpacked(&local, "*/events.json").contains("NODE_LOST"));
    assert!(!unpacked(&local, "*").to_lowercase().contains("canary"));
}
