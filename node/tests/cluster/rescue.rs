//! The way back in, on a node's own machine: whatever shut the User root out, its next token works.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use octelium_api::core::{GetClusterConfigRequest, ListUserOptions};
use serde_json::json;
use tonic::Code;

use crate::support::{
    api::{Api, by_name, deletion},
    cluster::DOMAIN,
    manifest::resource,
    process::{Exit, Process, run},
};

async fn node(directory: &tempfile::TempDir) -> Process {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    Process::start(directory.path(), &[], &[]).await.unwrap()
}

async fn rescue(data_dir: &Path, more: &[&str]) -> Exit {
    let exit = run(&[&["rescue", "--data-dir", data_dir.to_str().unwrap()], more].concat()).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    assert_eq!(exit.out.lines().count(), 1, "the token alone, for programs: {exit:?}");
    exit
}

/// A caller who logged in with this token.
async fn caller(node: &Process, token: &str) -> Api {
    Api::anonymous(node.https, &node.ca_file(), &format!("octelium-api.{DOMAIN}")).log_in(token.trim()).await
}

async fn may_list(api: &Api) -> Result<(), Code> {
    api.core().list_user(ListUserOptions::default()).await.map(drop).map_err(|status| status.code())
}

/// An administrator beside root, whom nothing here shuts out.
async fn deputy(root: &Api) -> Api {
    let full = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    root.with(&root.caller_of("deputy", full).await)
}

/// Policies for everybody that refuse root: by name, and inline by the caller's address.
#[tokio::test]
async fn policies_that_refuse_root_are_taken_off_and_told() {
    let directory = tempfile::tempdir().unwrap();
    let node = node(&directory).await;
    let mut root = node.api().await;
    let deputy = deputy(&root).await;
    let deny = |expression: &str| json!({ "rules": [{ "effect": "DENY", "condition": { "match": expression } }] });
    deputy.apply(&[resource("Policy", "deny-others", deny("ctx.user.metadata.name != \"deputy\""))]).await;
    let vpn = deny("ctx.user.metadata.name != \"deputy\" && !net.isIPInRange(ctx.request.ip, \"10.8.0.0/16\")");
    for (authorization, expected) in [
        (json!({ "policies": ["deny-others"] }), "- deny-others"),
        (json!({ "inlinePolicies": [{ "spec": vpn }] }), "10.8.0.0/16"),
    ] {
        let config = json!({ "authorization": authorization });
        deputy.apply(&[resource("ClusterConfig", "default", config)]).await;
        assert_eq!(may_list(&root).await, Err(Code::PermissionDenied), "{expected}");

        let first = rescue(&node.data_dir, &[]).await;
        assert!(first.errors.contains("policies of the ClusterConfig ("), "{first:?}");
        assert!(first.errors.contains("octelium-node rescue --detach-policies"), "{first:?}");
        assert_eq!(may_list(&caller(&node, &first.out).await).await, Err(Code::PermissionDenied), "{expected}");

        let done = rescue(&node.data_dir, &["--detach-policies"]).await;
        assert!(done.errors.contains("the policies of the ClusterConfig were taken off"), "{done:?}");
        assert!(done.errors.contains(expected), "what was taken off can be put back: {done:?}");
        root = caller(&node, &done.out).await;
        assert_eq!(may_list(&root).await, Ok(()), "{expected}");
    }
    // An ordinary change, whose origin stands in it.
    let config = root.core().get_cluster_config(GetClusterConfigRequest {}).await.unwrap().into_inner();
    assert!(config.metadata.unwrap().actor_operation.starts_with("rescue by uid "));
    let log = node.signal("TERM").await.errors;
    let line = log.lines().find(|line| line.contains("the User root was made through node.sock")).expect(&log);
    assert!(line.contains("WARN") && line.contains("by=\"uid "), "{line}");
}

/// Root's own policies, its Groups', its state and the settings of its Sessions: all that can stand in its way, at once.
#[tokio::test]
async fn a_root_that_is_disabled_denied_and_without_sessions_gets_in() {
    let directory = tempfile::tempdir().unwrap();
    let node = node(&directory).await;
    let root = node.api().await;
    let deputy = deputy(&root).await;
    let denied = json!({ "authorization": { "policies": ["deny-all"] } });
    let spec = json!({
        "type": "WORKLOAD",
        "isDisabled": true,
        "groups": ["denied", "plain"],
        "session": { "maxPerUser": 1, "defaultState": "PENDING", "clientDuration": { "seconds": 5 } },
        "authorization": { "policies": ["deny-all"] },
    });
    let groups = [resource("Group", "denied", denied), resource("Group", "plain", json!({}))];
    deputy.apply(&groups).await;
    deputy.apply(&[resource("User", "root", spec)]).await;
    assert!(may_list(&root).await.is_err());

    let done = rescue(&node.data_dir, &["--detach-policies"]).await;
    for expected in [
        "root was disabled, and is enabled",
        "policies of the User root were taken off (deny-all)",
        "has left the Group denied",
        "all the Sessions that it may have: 1 ended",
        "are active at once",
        "last a day",
    ] {
        assert!(done.errors.contains(expected), "{expected}: {done:?}");
    }
    let root = caller(&node, &done.out).await;
    assert_eq!(may_list(&root).await, Ok(()));
    let user = root.core().get_user(by_name("root")).await.unwrap().into_inner();
    assert_eq!(user.spec.unwrap().groups, ["plain"]);
    // The next one has nothing to mend but the Session that is there.
    let again = rescue(&node.data_dir, &[]).await;
    assert!(!again.errors.contains("disabled") && !again.errors.contains("also apply to root"), "{again:?}");
    assert_eq!(may_list(&caller(&node, &again.out).await).await, Ok(()));

    // Even a root that somebody deleted.
    deputy.core().delete_user(deletion("root")).await.unwrap();
    let anew = rescue(&node.data_dir, &[]).await;
    assert!(anew.errors.contains("the User root was missing, and is created again"), "{anew:?}");
    assert_eq!(may_list(&caller(&node, &anew.out).await).await, Ok(()));
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// The socket is there on every node, for its owner alone; without a node the commands say so.
#[tokio::test]
async fn the_socket_is_the_owners_and_says_when_nobody_is_there() {
    let directory = tempfile::tempdir().unwrap();
    let node = node(&directory).await;
    let (data, socket) = (node.data_dir.clone(), node.data_dir.join("node.sock"));
    assert_eq!(fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o600);
    let path = data.to_str().unwrap();
    let alone = run(&["token", "create", "--data-dir", path]).await;
    assert!(alone.code == Some(1) && alone.errors.contains("start it with clusterListen set"), "{alone:?}");
    // A second process takes neither the directory nor the socket.
    let second = Process::start(directory.path(), &[], &[]).await.map(drop).unwrap_err();
    assert!(second.errors.contains("in use by another process"), "{second:?}");
    rescue(&data, &[]).await;
    assert_eq!(node.signal("TERM").await.code, Some(0));
    assert!(!socket.exists());
    for command in [&["rescue"][..], &["status"], &["token", "create"]] {
        let exit = run(&[command, &["--data-dir", path]].concat()).await;
        assert!(exit.code == Some(1) && exit.errors.contains("no node runs with the data directory"), "{exit:?}");
    }
}
