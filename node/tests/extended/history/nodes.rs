//! The history and the audit trail on three nodes.

use octelium_api::control::{SetNodeDrainedRequest, node::Role};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::{
    fixtures::{
        history::{all, change, group, roll_back, story},
        nodes::{three, voters},
    },
    support::{
        collector::{Collector, assert_has},
        process::run,
        until,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leaders_changes_stay_and_reach_the_collector_once() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let Some(collector) = Collector::start().await else { return };
    let mut members = three(&[]).await;
    let mut apis = Vec::new();
    for member in &members {
        apis.push(member.api(&members[0]).await);
    }
    let nodes = voters(&apis[0], 3).await.nodes;
    let leader = &nodes.iter().find(|node| node.role() == Role::Leader).unwrap().id;
    let leader = members.iter().position(|member| member.id() == *leader).unwrap();
    let other = apis[(leader + 1) % 3].clone();

    let mut writers = JoinSet::new();
    for (node, api) in apis.iter().cloned().enumerate() {
        writers.spawn(async move {
            for round in 0..4 {
                api.apply(&[group(&format!("of-{node}"), &format!("t{round}"))]).await;
            }
        });
    }
    writers.join_all().await;
    let rescue = run(&["rescue", "--data-dir", members[leader].data().to_str().unwrap()]).await;
    assert_eq!(rescue.code, Some(0), "{rescue:?}");
    let last = change(&apis[leader], &[group("of-0", "bad")]).await;
    members[leader].process.take().unwrap().kill().await;

    until("a new leader", async || other.try_apply(&group("later", "a").to_string()).await.ok()).await;
    let undone = roll_back(&other, &last).await.unwrap().revision.unwrap();
    other.apply(&collector.manifests(json!({}))).await;
    let record = collector.find("Logs", |log| log["body"]["revision"] == undone.id.as_str()).await;
    let body = json!({ "source": "API", "author": "root", "method": "Rollback", "rollbackOf": last, "kind": "Group", "name": "of-0", "operation": "updated" });
    assert_has(&record, json!({ "eventName": "octelium.change", "attributes": { "user.name": "root" }, "body": body }));

    let drain = SetNodeDrainedRequest { id: members[leader].id(), is_drained: true };
    other.control().set_node_drained(drain).await.unwrap();
    collector.find("Logs", |log| log["body"]["note"] == "drained").await;
    let history = all(&other).await;
    let mut kept: Vec<_> =
        history.iter().flat_map(|it| it.changes.iter().map(|change| format!("{} {}", it.id, change.name))).collect();
    let line = |body: &Value| Some(format!("{} {}", body["revision"].as_str()?, body["name"].as_str()?));
    let mut sent: Vec<_> = collector.all("Logs").iter().filter_map(|log| line(&log["body"])).collect();
    kept.sort();
    sent.sort();
    assert_eq!(sent, kept);
    let story = story(&other).await;
    assert_eq!(story.len(), 12 + 6, "{story:#?}");
    assert!(story[12].starts_with("rescue by uid "), "{story:#?}");

    members[leader].restart(&[]).await;
    apis[leader] = members[leader].api(&members[0]).await;
    for api in &apis {
        assert_eq!(all(api).await, history);
    }
}
