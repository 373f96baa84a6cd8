//! The part of `cluster/nodes/budgets.rs` that needs a program that only `.ci/run full` installs.

use serde_json::json;
use tonic::Code;

use super::levels::{empty, start_old};
use crate::{
    RELEASE_0_3,
    fixtures::nodes::{
        Member,
        budgets::{Caller, DOLLAR, counted, release, remove, rotate},
        everywhere, voters,
    },
    support::{api::deletion, manifest::workload, tool, until},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_count_of_release_0_3_survives_the_upgrade_and_every_change() {
    let Some(program) = tool(RELEASE_0_3) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut old = empty();
    // One of two nodes must keep its address, since there is no majority to record another.
    let address = crate::ports::free().to_string();
    start_old(&program, &mut old, &["--cluster-listen", &address]).await.unwrap();
    old.process().api().await;
    let new = Member::start(&["--join", &old.invitation("10m").await]).await;
    let third = Member::start(&["--join", &old.invitation("10m").await]).await;
    let api = new.api(&old).await;
    voters(&api, 3).await;
    let mut caller = Caller::new(&api, 3).await;
    let call = caller.in_flight(&old).await;
    assert_eq!(api.control().release_rate_limits(release("day")).await.unwrap_err().code(), Code::FailedPrecondition);
    caller.provider.release(1);
    assert_eq!(call.finish().await.status, 200);
    assert_eq!(caller.status(&third).await, 200);
    remove(&api, &third).await;
    assert_eq!(counted(&api).await, [(2, 0)]);
    let mut other = caller.service.clone();
    other["metadata"]["name"] = json!("other");
    everywhere(&api, &api.apply(&[other]).await).await;

    assert_eq!(old.process.take().unwrap().signal("TERM").await.code, Some(0));
    old.restart(&["--cluster-listen", &address]).await;
    until("a leader", async || api.try_apply(&workload("bob").to_string()).await.ok()).await;
    caller.key = rotate(&api).await;
    api.core().delete_service(deletion("ai")).await.unwrap();
    caller.apply(&api).await;
    caller.service["spec"]["config"]["llm"]["plugins"][0]["tokenRateLimit"]["sharedAs"] = json!("team");
    caller.apply(&api).await;
    // Below level 7, a share doesn't name its node, so the removed one has left its spare behind.
    let freed = api.control().release_rate_limits(release("team")).await.unwrap().into_inner().micro_dollars;
    assert!((1..=3 * DOLLAR / 128).contains(&freed), "{freed}");
    assert_eq!([caller.status(&old).await, caller.status(&new).await], [200, 429]);
    assert_eq!(counted(&api).await, [(3, 0)]);
}
