//! `octeliumctl` and a real node, as an administrator meets them. `cargo test --workspace` builds both.

use std::fs;

use serde_json::json;

pub use crate::support::shell::shell;
use crate::support::{
    api::Api,
    cluster::{Cluster, DOMAIN},
    http::get,
    manifest::service,
    shell::MANIFEST,
    until,
    upstream::Upstream,
};

#[tokio::test]
async fn what_is_applied_is_there_and_what_is_pruned_is_gone() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let file = shell.path("all.yaml");
    let owned = ["apply", &file, "--owner", "team-x", "--prune", "--wait"];
    assert!(shell.run(&owned).await.ok().contains("4 created"));
    assert!(shell.run(&owned).await.ok().contains("no changes (4 unchanged)"));
    assert_eq!(shell.run(&["get", "svc", "api", "-o", "jsonpath={.spec.mode}"]).await.ok().trim(), "HTTP");
    assert_eq!(shell.run(&["get", "users", "-l", "team=x", "-o", "name"]).await.ok().trim(), "alice");
    assert!(shell.run(&["whoami"]).await.ok().contains("root"));

    fs::write(&file, MANIFEST.replace(", groups: [staff]", "")).unwrap();
    shell.run(&["apply", &file, "--owner", "team-x", "--prune"]).await.ok();
    let without_group = MANIFEST.replace(", groups: [staff]", "").split_once("---").unwrap().1.to_owned();
    fs::write(&file, without_group).unwrap();
    let asked = shell.run(&["apply", &file, "--owner", "team-x", "--prune"]).await;
    assert_eq!(asked.code, 2, "nobody can be asked: {asked:?}");
    assert_eq!(shell.run(&["get", "group", "staff", "-o", "name"]).await.ok().trim(), "staff");
    assert!(shell.run(&["apply", &file, "--owner", "team-x", "--prune", "--yes"]).await.ok().contains("1 deleted"));
    assert_eq!(shell.run(&["get", "group", "staff"]).await.code, 3);
}

#[tokio::test]
async fn manifests_are_compared_applied_and_deleted_as_with_kubectl() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let file = shell.path("all.yaml");
    assert_eq!(shell.run(&["diff", "-f", &file]).await.code, 1);
    shell.run(&["apply", "-f", &file]).await.ok();
    assert_eq!(shell.run(&["diff", "-f", &file]).await.ok(), "");

    let table = shell.run(&["get", "svc", "--no-headers"]).await.ok();
    assert!(table.contains(&format!("https://api.{DOMAIN}:{} ", cluster.https.port())), "{table}");
    for name in table.lines().filter_map(|row| row.split(' ').next()).chain(["octelium-api"]) {
        shell.run(&["get", "svc", name]).await.ok();
    }

    // The Group and the Secret are in use by resources that follow them in the file.
    assert_eq!(shell.run(&["delete", "-f", &file]).await.ok().lines().count(), 4);
    assert_eq!(shell.run(&["get", "group/staff"]).await.code, 3);
}

#[tokio::test]
async fn a_backup_brings_back_what_was_deleted() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    shell.run(&["apply", &shell.path("all.yaml")]).await.ok();
    let (file, environment) = (shell.path("saved"), [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")]);
    shell.run_with(&["backup", &file], &environment, "").await.ok();
    let again = shell.run_with(&["backup", &file], &environment, "").await;
    assert_ne!(again.code, 0, "it is there already: {again:?}");
    let saved = fs::read(&file).unwrap();
    assert!(!saved.windows(15).any(|part| part == b"not-for-anybody"));
    shell.run(&["delete", "service", "api"]).await.ok();
    let wrong = [("OCTELIUM_BACKUP_PASSPHRASE", "incorrect horse battery")];
    assert_ne!(shell.run_with(&["restore", &file, "--yes"], &wrong, "").await.code, 0);
    assert_eq!(shell.run(&["get", "svc", "api"]).await.code, 3);
    let restored = shell.run_with(&["restore", &file, "--yes"], &environment, "").await;
    assert_eq!((restored.code, restored.errors.as_str()), (0, ""));
    assert_eq!(shell.run(&["get", "svc", "api", "-o", "name"]).await.ok().trim(), "api.default");
    // One call with the wrong passphrase and one with the right: no dry run doubles the work.
    let (records, _) = cluster.stop_with_text().await;
    assert_eq!(records.iter().filter(|record| record.to_string().contains("/RestoreBackup")).count(), 2);
}

#[tokio::test]
async fn a_restore_into_a_new_cluster_names_the_access_tokens_that_are_lost() {
    let (old, new, upstream) = (Cluster::start().await, Cluster::start().await, Upstream::ok().await);
    let (Some(at_old), Some(at_new)) = (shell(&old).await, shell(&new).await) else { return };
    old.api.apply(&[service("svc", &upstream.url(), json!({}))]).await;
    let call = get("svc", "/").token(&old.api.caller("alice").await);
    let (file, environment) = (at_old.path("saved"), [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")]);
    at_old.run_with(&["backup", &file], &environment, "").await.ok();

    let plan = at_new.run_with(&["restore", &file, "--dry-run"], &environment, "").await.ok();
    assert!(plan.contains("Service svc.default would be created"), "{plan}");
    assert_eq!(new.call(&call).await.status, 404);
    let restored = at_new.run_with(&["restore", &file, "--yes"], &environment, "").await;
    assert!(restored.errors.contains("Credential `alice-key` isn't valid here: generate a new one"), "{restored:?}");
    assert!(["the old ca.pem", "token of root"].iter().all(|step| restored.errors.contains(step)), "{restored:?}");
    // Without a restart, callers find the CA that they know.
    until("the old CA", async || (fs::read(&new.node.ca_file).ok() == fs::read(&old.node.ca_file).ok()).then_some(()))
        .await;
    let at_new = Api::anonymous(new.https, &old.node.ca_file, &format!("octelium-api.{DOMAIN}"));
    assert!(at_new.try_log_in(old.node.root_token.as_ref().unwrap(), &[]).await.is_err());
    at_new.log_in(new.node.root_token.as_ref().unwrap()).await;
    assert_eq!(new.call(&call).await.short(), (401, "UNAUTHENTICATED"));
    assert_eq!(new.call(&get("svc", "/").token(&new.api.caller("alice").await)).await.short(), (200, ""));
}

#[tokio::test]
async fn what_is_exported_applies_unchanged() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    shell.run(&["apply", &shell.path("all.yaml")]).await.ok();
    let file = shell.path("exported.yaml");
    shell.run(&["export", "-o", &file]).await.ok();
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.contains("name: api.default") && !text.contains("not-for-anybody"), "{text}");
    let applied = shell.run(&["apply", &file]).await.ok();
    assert!(applied.contains("no changes"), "{applied}");
}

#[tokio::test]
async fn locks_edits_and_exit_codes() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    shell.run(&["apply", &shell.path("all.yaml")]).await.ok();
    shell.run(&["lock", "user", "alice"]).await.ok();
    assert!(shell.run(&["get", "user", "alice", "-o", "json"]).await.ok().contains("\"isLocked\": true"));
    shell.run(&["unlock", "user", "alice"]).await.ok();
    let editor = [("EDITOR", "sed -i s/WORKLOAD/HUMAN/")];
    shell.run_with(&["edit", "user", "alice"], &editor, "").await.ok();
    assert_eq!(shell.run(&["get", "user", "alice", "-o", "jsonpath={.spec.type}"]).await.ok().trim(), "HUMAN");

    let credential = ["create", "credential", "--user", "alice", "--type", "auth-token", "-o", "json", "hers"];
    let token: serde_json::Value = serde_json::from_str(&shell.run(&credential).await.ok()).unwrap();
    let token = token["authenticationToken"]["authenticationToken"].as_str().unwrap();
    for (arguments, environment, code) in [
        (&["get", "user", "nobody"][..], &[][..], 3),
        (&["get", "user"], &[("OCTELIUM_AUTH_TOKEN", "nonsense"), ("OCTELIUM_HOME", "mem")], 4),
        (&["get", "user"], &[("OCTELIUM_AUTH_TOKEN", token), ("OCTELIUM_HOME", "mem")], 5),
        (&["create", "namespace", "default"], &[], 6),
        (&["get", "user"], &[("OCTELIUM_ADDRESS", "127.0.0.1:1")], 7),
        (&["get", "gadget"], &[], 2),
    ] {
        let run = shell.run_with(arguments, environment, "").await;
        assert_eq!((run.code, run.out.as_str()), (code, ""), "{arguments:?}: {run:?}");
    }
}
