//! The part of `cluster/nodes.rs` that is quick.

use std::fs;

use octelium_api::{
    control::{Cluster as Nodes, RemoveNodeRequest, SetNodeDrainedRequest, node::Role},
    core::event::Type::NodeLost,
};

use crate::{
    fixtures::nodes::{Member, everywhere, has, nodes, three, voters},
    support::{api::Api, cluster::DOMAIN, manifest::workload, until},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_are_one_cluster_and_survive_the_loss_of_any() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    assert!(!members[1].data().join("root.token").exists(), "the administrator's token stays where it was made");
    let mut apis = Vec::new();
    for member in &members {
        apis.push(member.api(&members[0]).await);
    }
    let all = voters(&apis[2], 3).await;
    assert_eq!(all.nodes.iter().filter(|node| node.role() == Role::Leader).count(), 1, "{all:?}");
    assert!(all.nodes.iter().all(|node| node.version == env!("CARGO_PKG_VERSION")), "{all:?}");

    // A Session of one node is one of the cluster.
    let token = fs::read_to_string(members[0].data().join("root.token")).unwrap();
    let at = |member: &Member| {
        Api::anonymous(member.process().https, &member.process().ca_file(), &format!("octelium-api.{DOMAIN}"))
    };
    let session = at(&members[0]).try_log_in(&token, &[]).await.unwrap();
    let elsewhere = at(&members[2]).with(&session.access_token);
    until("the Session at another node", async || {
        elsewhere.core().list_user(octelium_api::core::ListUserOptions::default()).await.ok()
    })
    .await;

    // What one took, all have once it is acknowledged and waited for.
    let applied = apis[1].apply(&[workload("by-1")]).await;
    everywhere(&apis[1], &applied).await;
    for api in &apis {
        assert!(has(api, "by-1").await);
    }

    // Each in turn is killed, the others go on, and it comes back at another address.
    for index in 0..3 {
        members[index].process.take().unwrap().kill().await;
        let other = apis[(index + 1) % 3].clone();
        let name = format!("without-{index}");
        until("a change without it", async || other.try_apply(&workload(&name).to_string()).await.ok()).await;
        if index == 0 {
            crate::fixtures::events::expect(&other, NodeLost, &[&format!("Node {} doesn't answer", members[0].id())])
                .await;
        }
        members[index].restart(&[]).await;
        apis[index] = members[index].api(&members[0]).await;
        assert!(has(&apis[index], &name).await, "who comes back has what it missed before it serves");
        voters(&other, 3).await;
    }
    crate::fixtures::events::expect(&apis[0], NodeLost, &[]).await;

    // An orderly stop hands over first; one that left for good is forgotten.
    let leader = |nodes: &Nodes| nodes.nodes.iter().find(|node| node.role() == Role::Leader).cloned();
    let first = until("a leader", async || leader(&nodes(&apis[0]).await)).await;
    let stays = members.iter().position(|member| member.id() != first.id).unwrap();
    let api = &apis[stays];
    api.control().set_node_drained(SetNodeDrainedRequest { id: first.id.clone(), is_drained: true }).await.unwrap();
    until("another leader", async || leader(&nodes(api).await).filter(|leader| leader.id != first.id)).await;
    api.control().remove_node(RemoveNodeRequest { id: first.id.clone(), force: false }).await.unwrap();
    let rest = voters(api, 1).await;
    assert_eq!(rest.nodes.len(), 2, "{rest:?}");
    let gateways = api.core().list_gateway(octelium_api::core::ListGatewayOptions::default()).await.unwrap();
    assert_eq!(gateways.into_inner().items.len(), 2, "its Gateway went with it");
    let unknown = api.control().remove_node(RemoveNodeRequest { id: first.id, force: false }).await.unwrap_err();
    assert!(unknown.message().contains("there is no node"), "{unknown:?}");
}
