//! Nodes that are far from each other: each is reached by a relay that takes its time.

use std::{fs, net::SocketAddr, time::Duration};

use octelium_api::control::{GetClusterRequest, WaitForIndexRequest};
use relay::Relay;
use serde_json::json;

use crate::{
    fixtures::nodes::{Member, voters},
    support::{
        http::{Connection, get},
        manifest::{service, workload},
        until,
    },
};

#[path = "../../../chaos-tests/src/real/relay.rs"]
mod relay;

/// A place that is free now, and a way to it.
async fn far(milliseconds: u64) -> (String, Relay) {
    let place = crate::ports::free();
    let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let relay = Relay::start(anywhere, place, Duration::from_millis(milliseconds), 1).await.unwrap();
    (place.to_string(), relay)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_far_from_each_other_elect_take_changes_and_survive_the_loss_of_their_leader() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let ways = [far(120).await, far(200).await, far(300).await];
    let settings = ways.each_ref().map(|(place, way)| {
        ["--cluster-listen".to_owned(), place.clone(), "--cluster-address".to_owned(), way.address.to_string()]
    });
    let settings = settings.each_ref().map(|of_node| of_node.each_ref().map(String::as_str));
    let mut members = vec![Member::start(&settings[0]).await];
    for of_node in &settings[1..] {
        let invitation = members[0].invitation("10m").await;
        members.push(Member::start(&[&of_node[..], &["--join", &invitation]].concat()).await);
    }
    let mut apis = Vec::new();
    for member in &members {
        apis.push(member.api(&members[0]).await);
    }
    voters(&apis[0], 3).await;
    // The window is over nearly as soon as the cluster has answered, and no first request fails for that.
    let limit = json!({ "name": "many", "condition": { "matchAny": true }, "rateLimit": { "limit": 100, "window": { "seconds": 1 } } });
    let spec = json!({
        "isAnonymous": true, "authorization": null,
        "config": { "upstream": null, "http": { "plugins": [limit], "response": { "direct": { "inline": "ok" } } } }
    });
    let applied = apis[1].apply(&[workload("from-afar"), service("limited", "", spec)]).await;
    let wait = WaitForIndexRequest { index: applied.index, timeout_milliseconds: 20_000 };
    assert!(apis[1].control().wait_for_index(wait).await.unwrap().into_inner().reached);
    for member in &members {
        let answer = Connection::plain(member.process().http).await.call(&get("limited", "/")).await;
        assert_eq!(answer.status, 200, "{:?}", answer.short());
    }

    until("the others to be heard and ready", async || {
        let nodes = apis[2].control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
        (nodes.iter().filter(|node| node.is_heard == Some(true) && node.is_ready).count() == 2).then_some(())
    })
    .await;

    let leader = voters(&apis[0], 3).await.nodes.into_iter().find(|node| node.role == 1).unwrap().id;
    let lost = members.iter().position(|member| member.id() == leader).unwrap();
    let other = &apis[(lost + 1) % 3];
    let log = members[(lost + 1) % 3].process().data_dir.with_file_name("errors");
    let says = |what: &str| fs::read_to_string(&log).unwrap().matches(what).count();
    // On a slow machine one that joined may have been late.
    let (warning, word) = ("a node of the cluster can't be reached", "the node is reachable again");
    let (warnings, words) = (says(warning), says(word));
    members[lost].process.take().unwrap().kill().await;
    until("a change without it", async || other.try_apply(&workload("without-it").to_string()).await.ok()).await;
    let reason = until("the reason why it isn't reached", async || {
        let nodes = other.control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
        let node = nodes.into_iter().find(|node| node.id == leader).unwrap();
        Some(node.unreachable_reason).filter(|reason| !reason.is_empty())
    })
    .await;
    assert!(!reason.contains(&leader), "the table says whom it is about: {reason}");
    until("a warning", async || (says(warning) > warnings).then_some(())).await;

    // It comes back, though connecting to it takes longer than most requests have.
    members[lost].restart(&settings[lost]).await;
    voters(other, 3).await;
    until("word of its return", async || (says(word) > words).then_some(())).await;
    assert_eq!(says(warning), warnings + 1, "it is said once");
}
