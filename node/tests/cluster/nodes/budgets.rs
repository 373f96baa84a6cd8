//! Budgets while nodes are lost, upgraded, or have a wrong clock.

use octelium_api::control::{ListRevisionsRequest, SummarizeUsageRequest};
use tonic::Code;

use super::clocks::has_faketime;
use crate::{
    fixtures::nodes::{
        Member,
        budgets::{Caller, DOLLAR, counted, release, remove},
        nodes, three, voters,
    },
    support::process::run,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_frees_the_share_of_a_dead_node_and_keeps_what_was_spent() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let caller = Caller::new(&api, 3).await;
    assert_eq!(caller.status(&members[0]).await, 200);
    let _calls = [caller.in_flight(&members[1]).await, caller.in_flight(&members[2]).await];
    members[2].process.take().unwrap().kill().await;
    assert_eq!(counted(&api).await, [(1, 2)]);

    assert_eq!(api.control().release_rate_limits(release("")).await.unwrap_err().code(), Code::InvalidArgument);
    for (plugin, count) in [("other", 0), ("day", 1)] {
        let done = api.control().release_rate_limits(release(plugin)).await.unwrap().into_inner();
        assert_eq!((done.count, done.micro_dollars / DOLLAR), (count, count), "{plugin}");
    }
    assert_eq!(counted(&api).await, [(1, 1)], "the live node's call stays held");
    assert_eq!(caller.status(&members[0]).await, 200);
    let history = api.control().list_revisions(ListRevisionsRequest::default()).await.unwrap().into_inner().revisions;
    assert_eq!(history.iter().flat_map(|one| &one.changes).filter(|change| change.note == "released").count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removal_and_recovery_free_the_shares_of_the_nodes_that_leave() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let caller = Caller::new(&api, 3).await;
    let _calls = [caller.in_flight(&members[1]).await, caller.in_flight(&members[2]).await];
    assert_eq!(caller.status(&members[2]).await, 200);
    // A node that removes itself can propose nothing afterwards.
    remove(&members[2].api(&members[0]).await, &members[2]).await;
    assert_eq!(counted(&api).await, [(1, 1)]);

    for member in &mut members {
        member.process.take().unwrap().kill().await;
    }
    let done = run(&["recover", "--data-dir", members[0].data().to_str().unwrap(), "--others-are-gone"]).await;
    assert_eq!(done.code, Some(0), "{done:?}");
    members[0].restart(&[]).await;
    assert_eq!(counted(&members[0].api(&members[0]).await).await, [(1, 0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_a_day_ahead_spends_the_money_of_today() {
    if !has_faketime() {
        return;
    }
    let leader = Member::start_with_clock("+0").await;
    let right = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let mut follower = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let api = right.api(&leader).await;
    voters(&api, 3).await;
    let caller = Caller::new(&api, 3).await;
    assert_eq!(caller.status(&right).await, 200);
    // This makes the leader compare the clocks, which it otherwise does within 2 s of a join.
    nodes(&leader.api(&leader).await).await;
    leader.set_clock("+1d");
    assert_eq!(caller.status(&leader).await, 200);
    leader.set_clock("+0");
    follower.restart_with_clock("+1d").await;
    assert_eq!([caller.status(&follower).await, caller.status(&follower).await], [200, 429]);
    assert_eq!(counted(&api).await, [(3, 0)]);
    let by_day = SummarizeUsageRequest { by: vec!["day".to_owned()], ..SummarizeUsageRequest::default() };
    let rows = api.control().summarize_usage(by_day).await.unwrap().into_inner().rows;
    assert_eq!(rows.iter().map(|row| row.micro_dollars).collect::<Vec<_>>(), [3 * DOLLAR]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_that_was_stopped_for_a_week_begins_a_new_day() {
    if !has_faketime() {
        return;
    }
    let mut node = Member::start_with_clock("+0").await;
    let caller = Caller::new(&node.api(&node).await, 1).await;
    assert_eq!([caller.status(&node).await, caller.status(&node).await], [200, 429]);
    node.restart_with_clock("+7d").await;
    assert_eq!([caller.status(&node).await, caller.status(&node).await], [200, 429]);
}
