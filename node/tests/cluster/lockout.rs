//! Nobody shuts himself out of the control API without meaning it.

use std::fs;

use octelium_api::{
    control::ApplyRequest,
    core::{self, ClusterConfig, cluster_config},
    meta::{DeleteOptions, Metadata, ObjectReference},
    status::{self, ErrorInfo},
};
use serde_json::{Value, json};
use tonic::{Code, Request, Status};

use crate::support::{
    api::Api,
    cluster::Cluster,
    manifest::{self, at, inline, read, resource, rule, text, workload},
    shell::shell,
};

fn config(authorization: Value) -> Value {
    resource("ClusterConfig", "default", json!({ "authorization": authorization }))
}

fn deny_all() -> Value {
    config(json!({ "policies": ["deny-all"] }))
}

/// Refused for the stable reason, with these words.
#[track_caller]
fn is_lockout(status: &Status, parts: &[&str]) {
    assert_eq!(status.code(), Code::PermissionDenied, "{status:?}");
    assert_eq!(status::details::<ErrorInfo>(status)[0].reason, "LOCKOUT");
    for part in [&["shut you out", "octelium-node rescue"][..], parts].concat() {
        assert!(status.message().contains(part), "{part}: {status:?}");
    }
}

async fn may_read(api: &Api) -> bool {
    api.core().get_cluster_config(core::GetClusterConfigRequest::default()).await.is_ok()
}

#[tokio::test]
async fn a_cluster_config_that_denies_its_author_is_refused() {
    let cluster = Cluster::start().await;
    let before = cluster.api.versions().await;
    let refused = cluster.api.try_apply(&text(&[deny_all()])).await.unwrap_err();
    is_lockout(&refused, &["your next Apply would be denied by the rule `main` of Policy `deny-all`"]);
    let not_from = |range: &str| {
        let condition = json!({ "not": format!("net.isIPInRange(ctx.request.ip, \"{range}\")") });
        config(
            json!({ "inlinePolicies": [{ "name": "vpn", "spec": { "rules": [{ "effect": "DENY", "condition": condition }] } }] }),
        )
    };
    let refused = cluster.api.try_apply(&text(&[not_from("10.8.0.0/16")])).await.unwrap_err();
    is_lockout(&refused, &["a rule without a name", "the inline policy `vpn` of ClusterConfig `default`"]);

    let changes = read(&text(&[deny_all()])).unwrap();
    let dry = ApplyRequest { dry_run: true, changes, ..ApplyRequest::default() };
    is_lockout(&cluster.api.control().apply(dry).await.unwrap_err(), &["deny-all"]);
    let spec = cluster_config::Spec {
        authorization: Some(cluster_config::spec::Authorization {
            policies: vec!["deny-all".to_owned()],
            ..Default::default()
        }),
        ..Default::default()
    };
    let metadata = Some(Metadata { name: "default".to_owned(), ..Metadata::default() });
    let official = ClusterConfig { metadata, spec: Some(spec), ..Default::default() };
    is_lockout(&cluster.api.core().update_cluster_config(official.clone()).await.unwrap_err(), &["deny-all"]);
    assert_eq!(cluster.api.versions().await, before);
    assert!(may_read(&cluster.api).await);

    // What lets this caller in at its address is nobody's lockout.
    cluster.api.apply(&[not_from("127.0.0.0/8")]).await;
    let mut meant = Request::new(official);
    meant.metadata_mut().insert("allow-lockout", "true".parse().unwrap());
    cluster.api.core().update_cluster_config(meant).await.unwrap();
    assert!(!may_read(&cluster.api).await, "it was meant");
}

/// The access token of an administrator by her Group.
async fn admin(cluster: &Cluster) -> String {
    let login = cluster.api.login("alice", json!({}), &[]).await;
    let group = resource("Group", "admins", json!({ "authorization": { "policies": ["all-of-it"] } }));
    let policy =
        resource("Policy", "all-of-it", json!({ "rules": [{ "effect": "ALLOW", "condition": { "matchAny": true } }] }));
    cluster.api.apply(&[policy, group, alice()]).await;
    login.access
}

fn alice() -> Value {
    resource("User", "alice", json!({ "type": "WORKLOAD", "groups": ["admins"] }))
}

#[tokio::test]
async fn every_way_to_lose_the_own_rights_is_refused() {
    let cluster = Cluster::start().await;
    let token = admin(&cluster).await;
    let alice_api = cluster.api.with(&token);
    assert!(may_read(&alice_api).await);
    let by_default = "no rule would allow it; so far it is allowed by";
    for (what, documents, part) in [
        ("her Group", vec![workload("alice")], by_default),
        ("the Group's Policy", vec![resource("Group", "admins", json!({}))], by_default),
        (
            "the Policy's rule",
            vec![resource("Policy", "all-of-it", json!({ "rules": [rule("ALLOW", "false")] }))],
            "of Policy `all-of-it`",
        ),
        (
            "a Policy of her own",
            vec![resource(
                "User",
                "alice",
                json!({ "type": "WORKLOAD", "groups": ["admins"], "authorization": inline(&[at(-2, rule("DENY", "true"))]) }),
            )],
            "of User `alice`",
        ),
        (
            "her Credential",
            vec![resource(
                "Credential",
                "alice-login",
                json!({ "type": "AUTH_TOKEN", "user": "alice", "isDisabled": true }),
            )],
            "the Credential that made the Session is disabled",
        ),
        (
            "some calls alone",
            vec![config(inline(&[at(-4, rule("DENY", r#"ctx.request.grpc.method == "Apply""#))]))],
            "your next Apply",
        ),
    ] {
        let refused = alice_api.try_apply(&text(&documents)).await.expect_err(what);
        is_lockout(&refused, &[part]);
    }
    let mut session = cluster.api.session_of(&cluster, &token).await;
    session.spec.get_or_insert_default().authorization =
        Some(core::session::spec::Authorization { policies: vec!["deny-all".to_owned()], ..Default::default() });
    is_lockout(&alice_api.core().update_session(session).await.unwrap_err(), &["Policy `deny-all`"]);
    // Others may, and what was denied before is no lockout.
    cluster.api.apply(&[workload("alice")]).await;
    assert!(!may_read(&alice_api).await);
    cluster.api.apply(&[alice(), resource("Policy", "unrelated", json!({ "rules": [rule("DENY", "true")] }))]).await;
    alice_api.apply(&[resource("Policy", "unrelated", json!({ "rules": [rule("DENY", "false")] }))]).await;
    alice_api.core().delete_policy(DeleteOptions { name: "unrelated".to_owned(), ..Default::default() }).await.unwrap();
}

#[tokio::test]
async fn a_new_token_may_cost_the_own_session() {
    let cluster = Cluster::start().await;
    let alice = cluster.api.with(&admin(&cluster).await);
    let credential_ref = Some(ObjectReference { name: "alice-login".to_owned(), ..ObjectReference::default() });
    let mut request = Request::new(core::GenerateCredentialTokenRequest { credential_ref });
    request.metadata_mut().insert("end-sessions", "true".parse().unwrap());
    alice.core().generate_credential_token(request).await.unwrap();
    assert!(!may_read(&alice).await);
}

#[tokio::test]
async fn octeliumctl_asks_before_it_shuts_somebody_out() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let file = shell.path("deny-all.yaml");
    fs::write(&file, manifest::text(&[deny_all()])).unwrap();
    for arguments in [&["apply", &file][..], &["apply", &file, "--dry-run"], &["apply", &file, "--force"]] {
        let run = shell.run(arguments).await;
        assert_eq!((run.code, run.out.as_str()), (5, ""), "{arguments:?}: {run:?}");
        assert!(run.errors.contains("shut you out") && run.errors.contains("--force"), "{run:?}");
    }
    let asked = shell.run(&["apply", &file, "--force"]).await;
    assert!(asked.errors.contains("--force needs --yes"), "{asked:?}");
    let dry = shell.run(&["apply", &file, "--force", "--dry-run"]).await;
    assert!(dry.errors.contains("shut you out") && dry.ok().contains("1 updated"));
    let editor = [("EDITOR", "sed -i 's/^spec: {}$/spec: {authorization: {policies: [deny-all]}}/'")];
    let edited = shell.run_with(&["edit", "clusterconfig"], &editor, "").await;
    assert!(edited.code == 5 && edited.errors.contains("shut you out"), "{edited:?}");
    shell.run(&["whoami"]).await.ok();

    let forced = shell.run(&["apply", &file, "--force", "--yes"]).await;
    assert!(forced.errors.contains("shut you out") && forced.ok().contains("1 updated"));
    assert_eq!(shell.run(&["get", "user"]).await.code, 5);
}

#[tokio::test]
async fn a_backup_from_before_somebodys_rights_is_not_restored_unasked() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let (file, passphrase) = (shell.path("saved"), [("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery")]);
    cluster.api.apply(&[workload("alice")]).await;
    shell.run_with(&["backup", &file], &passphrase, "").await.ok();
    let token = admin(&cluster).await;
    let alice_api = cluster.api.with(&token);
    let environment = [passphrase[0], ("OCTELIUM_ACCESS_TOKEN", token.as_str())];
    let refused = shell.run_with(&["restore", &file, "--yes"], &environment, "").await;
    assert!(refused.code == 5 && refused.errors.contains("shut you out"), "{refused:?}");
    assert!(may_read(&alice_api).await);
    shell.run_with(&["restore", &file, "--yes", "--force"], &environment, "").await.ok();
    assert!(!may_read(&alice_api).await);
}
