//! Who changed what, and undoing it.

mod refusals;

use std::fs;

use octelium_api::control::{GetRevisionRequest, ListRevisionsRequest, RollbackRequest};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::history::{all, change, group, list, newest, roll_back, story},
    support::{
        cluster::Cluster,
        http::get,
        manifest::{only, resource, rule, secret, service, text},
        shell::shell,
        upstream::Upstream,
    },
};

#[track_caller]
fn has_all(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "no `{part}` in\n{text}"));
}

#[tokio::test]
async fn a_bad_change_is_found_and_rolled_back_on_the_command_line() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    let empty = shell.run(&["history"]).await;
    assert_eq!((empty.code, empty.out.as_str()), (0, ""), "a log-in is no change: {empty:?}");
    let token = cluster.api.caller("ci").await;
    let status = async || cluster.call(&get("orders", "/").token(&token)).await.status;
    let orders = |effect| service("orders", &upstream.url(), only(&[rule(effect, "ctx.user.metadata.name == 'ci'")]));
    cluster.api.apply(&[orders("ALLOW")]).await;
    fs::write(shell.path("bad.yaml"), text(&[orders("DENY"), group("new", "x")])).unwrap();
    shell.run(&["apply", "-f", &shell.path("bad.yaml")]).await.ok();
    assert_eq!(status().await, 403);

    let table = shell.run(&["history"]).await.ok();
    let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0], ["REVISION", "AGE", "WHO", "WHAT"]);
    assert_eq!(rows[1][2..].join(" "), "root Service orders.default updated, Group new created");
    let id = rows[1][0];
    let of_service = shell.run(&["history", "svc", "orders"]).await.ok();
    has_all(&of_service, &[id, "by root (Apply)", "effect: DENY\n", "Service orders.default created"]);
    assert!(!of_service.contains("Group"), "{of_service}");
    has_all(&shell.run(&["history", id]).await.ok(), &["Group new created\n", "  +    team: x\n"]);

    let planned = shell.run(&["rollback", id, "--dry-run"]).await.ok();
    has_all(
        &planned,
        &["Group new would be deleted", "Service orders.default would be updated", "nothing was changed"],
    );
    assert_eq!((status().await, newest(&cluster.api).await.as_str()), (403, id));
    let done = shell.run(&["rollback", id]).await.ok();
    let undoing = newest(&cluster.api).await;
    assert!(done.ends_with(&format!("rolled back {id} as revision {undoing}\n")), "{done}");
    assert_eq!(status().await, 200);
    let listed: Value =
        serde_json::from_str(&shell.run(&["history", "--limit", "1", "-o", "json"]).await.ok()).unwrap();
    assert_eq!((&listed["revisions"][0]["rollbackOf"], &listed["revisions"][1]), (&json!(id), &Value::Null));

    let again = shell.run(&["rollback", id]).await;
    has_all(
        &again.errors,
        &[&format!("Service `orders.default` was changed since, by root in revision {undoing}"), "has undone this one"],
    );
    shell.run(&["rollback", &undoing, "service/orders"]).await.ok();
    assert_eq!(status().await, 403, "a rollback is undone like any change");

    let mut codes = vec![again.code];
    for wrong in [&["rollback", "00000000"][..], &["rollback", "7"], &["history", "colour"]] {
        codes.push(shell.run(wrong).await.code);
    }
    assert_eq!(codes, [6, 3, 2, 2]);
}

#[tokio::test]
async fn nobody_sees_or_undoes_more_than_their_policies_allow() {
    let cluster = Cluster::start().await;
    let root = &cluster.api;
    let allowed = async |name: &str, methods: &[&str]| {
        let methods = [methods, &["ListRevisions", "GetRevision", "Rollback"]].concat();
        let only = only(&[rule("ALLOW", &format!("ctx.request.grpc.method in {methods:?}"))]);
        root.with(&root.caller_of(name, only).await)
    };
    let (blind, reader) = (allowed("blind", &[]).await, allowed("reader", &["ListGroup"]).await);
    let writer = allowed("writer", &["ListGroup", "UpdateGroup", "ListUser"]).await;
    root.apply(&[group("ops", "a")]).await;
    let mixed = change(root, &[group("ops", "b"), resource("Namespace", "hidden", json!({}))]).await;

    assert!(all(&blind).await.is_empty());
    let by_id = blind.control().get_revision(GetRevisionRequest { id: mixed.clone() }).await;
    assert_eq!(by_id.unwrap_err().code(), Code::NotFound);
    assert_eq!(roll_back(&blind, &mixed).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(story(&reader).await, ["root: Group ops created", "root: Group ops updated"]);
    assert!(!format!("{:?}", all(&reader).await).contains("Namespace"), "not even counts");
    let of_kind = list(&reader, ListRevisionsRequest { kind: "Namespace".into(), ..Default::default() }).await;
    assert_eq!(of_kind.unwrap_err().code(), Code::PermissionDenied);

    let groups = RollbackRequest { id: mixed.clone(), kind: "Group".into(), ..Default::default() };
    refusals::says(reader.control().rollback(groups.clone()).await, Code::PermissionDenied, "Apply or UpdateGroup");
    refusals::says(roll_back(&writer, &mixed).await, Code::PermissionDenied, "what you may not read");
    writer.control().rollback(groups).await.unwrap();
    assert_eq!(story(root).await.pop().unwrap(), format!("writer: rollback of {mixed}: Group ops updated"));
    let lock = refusals::lock(root, "blind").await;
    refusals::says(roll_back(&writer, &lock).await, Code::PermissionDenied, "SetLock");
}

#[tokio::test]
async fn it_has_no_secret_data_and_only_the_names_of_a_large_change() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let config = json!({ "kind": "Config", "metadata": { "name": "prices" }, "spec": {}, "data": { "attrs": { "a": "hunter2" } } });
    api.apply(&[secret("key", "hunter2"), config]).await;
    api.apply(&[secret("key", "hunter2")]).await;
    api.apply(&[secret("key", "hunter2, too")]).await;
    assert_eq!(
        story(api).await,
        ["root: Secret key created, Config prices created", "root: Secret key updated (new data)"]
    );
    let state = cluster.node.control.watch().borrow().clone();
    let kept: Vec<_> = state.key_names("history/").map(|name| cluster.node.control.open_key(name).unwrap()).collect();
    assert!(kept.len() >= 2 && kept.iter().all(|bytes| !String::from_utf8_lossy(bytes).contains("hunter2")));

    let large = |number| {
        let mut secret = secret(&format!("large-{number}"), "x");
        secret["spec"] = json!({ "data": { "value": "x".repeat(100_000) } });
        secret
    };
    let id = change(api, &(0..12).map(large).collect::<Vec<_>>()).await;
    let one = ListRevisionsRequest {
        kind: "Secret".into(),
        name: "large-11".into(),
        with_manifests: true,
        ..Default::default()
    };
    let found = list(api, one).await.unwrap().remove(0);
    assert!(found.is_abridged && found.changes[0].after.is_empty(), "{}", found.id);
    assert_eq!((found.summary(), &found.id), ("Secret large-11 created".to_owned(), &id));
    refusals::says(roll_back(api, &id).await, Code::FailedPrecondition, "too large");

    let (mut page_token, mut summaries) = (String::new(), Vec::new());
    for _ in 0..3 {
        let request = ListRevisionsRequest { limit: 1, page_token, ..Default::default() };
        let page = api.control().list_revisions(request).await.unwrap().into_inner();
        summaries.push(page.revisions[0].summary());
        page_token = page.next_page_token;
    }
    assert_eq!(
        (&summaries[..2], page_token.as_str()),
        (&["12 Secrets created", "Secret key updated (new data)"].map(String::from)[..], "")
    );
}
