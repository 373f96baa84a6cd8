//! Tasks at full size, beside an older node, and with an OAuth library of others.

use octelium_api::Kind;
use serde_json::json;
use tokio::process::Command;

use crate::{
    RELEASE_0_4,
    fixtures::{
        nodes::{Member, three, voters},
        tasks::leave_no_state,
    },
    nodes::levels::{empty, start_old},
    support::{
        cluster::Cluster,
        http::{Connection, get},
        manifest::service,
        tool,
        upstream::Upstream,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_ended_tasks_leave_no_state() {
    leave_no_state(10_000).await;
}

#[tokio::test]
async fn a_start_takes_one_log_entry() {
    let cluster = Cluster::start().await;
    let (key, mut indexes) = (cluster.api.caller("alice").await, Vec::new());
    for _ in 0..20 {
        let task = cluster.api.task(&key, json!({ "budget": "1" })).await;
        indexes.push(cluster.node.control.watch().borrow().get(Kind::Session, &task.id).unwrap().created_index);
    }
    // The node's upkeep may come between some.
    assert!(indexes.windows(2).any(|pair| pair[1] == pair[0] + 1), "{indexes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_task_works_at_once_on_every_node() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (members, upstream) = (three(&[]).await, Upstream::ok().await);
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    crate::fixtures::nodes::everywhere(&api, &api.apply(&[service("svc", &upstream.url(), json!({}))]).await).await;
    let key = api.caller("alice").await;
    for member in members.iter().cycle().take(60) {
        let mut connection = Connection::plain(member.process().http).await;
        let task = api.task(&key, json!({})).await;
        assert_eq!(connection.call(&get("svc", "/").token(&task.token)).await.status, 200);
    }
}

/// It would drop the field, and take the task for a plain Session.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_task_starts_beside_an_older_node() {
    let Some(release) = tool(RELEASE_0_4) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut old = empty();
    start_old(&release, &mut old, &[]).await.unwrap();
    old.process().api().await;
    let new = Member::start(&["--join", &old.invitation("10m").await]).await;
    let api = new.api(&old).await;
    let refusal = api.try_task(&api.caller("alice").await, json!({})).await.unwrap_err();
    assert!(refusal.message().contains("upgrade all nodes"), "{refusal:?}");
}

#[tokio::test]
async fn googles_client_exchanges_and_revokes_tokens() {
    let Some(python) = tool("llm/current/bin/python") else { return };
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[service("svc", &upstream.url(), json!({}))]).await;
    let (subject, (id, secret)) = (cluster.api.caller("alice").await, cluster.api.oauth2_client("agent").await);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/extended/task_exchange.py");
    let (home, mut command) = (tempfile::tempdir().unwrap(), Command::new(python));
    command.env_clear().env("HOME", home.path()).arg(script).args([cluster.http.to_string(), subject, id, secret]);
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(upstream.seen().len(), 1);
}
