//! Conditions that pass delete nothing of the replicated state.

use octelium_actors::stored::{Origin, Record, RecordKind};
use octelium_api::core::event::Type;
use prost::Message;
use serde_json::json;

use crate::{
    fixtures::{events::expect, nodes::Member},
    support::{
        api::{by_name, deletion},
        cluster::Cluster,
        manifest::{resource, workload},
        tool, until,
        upstream::{Upstream, answer},
    },
};

#[tokio::test]
async fn results_stay_listed_while_their_provider_fails() {
    let cluster = Cluster::start().await;
    // A file's ID is the status that its provider responds with.
    let provider =
        Upstream::start(|seen| answer(&format!("{} Status", seen.target.rsplit('/').next().unwrap()), &[], "{}")).await;
    let llm = json!({ "providers": [{ "type": "OPENAI", "url": provider.url() }] });
    let service = resource("Service", "ai", json!({ "allow": {}, "config": { "llm": llm } }));
    cluster.api.apply(&[service, workload("ann"), workload("leaver")]).await;

    let owner = cluster.api.core().get_user(by_name("ann")).await.unwrap().into_inner().metadata.unwrap().uid;
    let origin = Origin { owner, service: "ai.default".into(), config: "openai".into(), ..Origin::default() };
    let name_of = |id: &str| RecordKind::File.key(&origin.owner, id);
    let ids = ["401", "403", "404", "500", "503"];
    for id in ids {
        let overdue = Record {
            origin: origin.clone(),
            id: id.into(),
            purpose: Record::OUTPUT_PURPOSE.into(),
            expires_unix: 1,
            orphaned_unix: 1,
            ..Record::default()
        };
        cluster.node.control.keep_keys(&[(&name_of(id), overdue.encode_to_vec().into())]).await.unwrap();
    }

    // Deleting a User starts a sweep, but only if that User was seen before.
    let asked = || provider.seen().iter().filter(|seen| seen.target.ends_with("/503")).count();
    until("two sweeps", async || {
        if cluster.api.core().delete_user(deletion("leaver")).await.is_err() {
            cluster.api.apply(&[workload("leaver")]).await;
        }
        (asked() >= 2).then_some(())
    })
    .await;

    let state = cluster.node.control.watch().borrow().clone();
    assert_eq!(ids.map(|id| state.key(&name_of(id)).is_some()), [true, false, false, true, true]);
}

#[tokio::test]
async fn a_jump_of_all_clocks_is_announced_before_the_cluster_trusts_it() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let Some(_) = tool("faketime/libfaketimeMT.so.1") else { return };
    let first = Member::start_with_clock("+0").await;
    let mut second = Member { directory: tempfile::tempdir().unwrap(), process: None };
    second.restart_with_clock_and("+0", &["--join", &first.invitation("10m").await]).await;

    first.set_clock("+3d");
    second.set_clock("+3d");
    let api = first.api(&first).await;
    expect(&api, Type::NodeUnhealthy, &["clocks have jumped 3 days ahead"]).await;
}
