//! Nodes whose wall clock is wrong, by libfaketime.

use crate::{
    fixtures::nodes::{Member, budgets::Caller, clocks::DAY, nodes, three_with, voters},
    ports::free,
    support::{
        cluster::DOMAIN,
        llm::{ask::chat, exchange::Exchange},
        tool, until,
    },
};

pub fn has_faketime() -> bool {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    tool("faketime/libfaketimeMT.so.1").is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_whose_clock_is_wrong_is_named() {
    if !has_faketime() {
        return;
    }
    let leader = Member::start_with_clock("+0").await;
    let other = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let _third = Member::start(&["--join", &leader.invitation("10m").await]).await;
    let api = other.api(&leader).await;
    voters(&api, 3).await;
    for (offset, days, text) in
        [("+100d", 100.0, "differs from those of the other nodes"), ("+0", 0.0, "the clock is right again")]
    {
        leader.set_clock(offset);
        leader.measures_skew(days).await;
        tokio::join!(leader.logs(text), other.logs(text));
        until("the skew of each node", async || {
            let is_right = |node: &octelium_api::control::Node| {
                let expected = if node.id == leader.id() { days } else { 0.0 };
                node.clock_skew_milliseconds.is_some_and(|skew| (skew as f64 / 1_000.0 / DAY - expected).abs() < 0.1)
            };
            nodes(&api).await.nodes.iter().all(is_right).then_some(())
        })
        .await;
        let titles: &[&str] = if days > 0.0 { &["has a wrong clock"] } else { &[] };
        crate::fixtures::events::expect(&api, octelium_api::core::event::Type::NodeUnhealthy, titles).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_of_a_node_that_started_with_a_wrong_clock_work_once_it_is_right() {
    if !has_faketime() {
        return;
    }
    for (offset, days) in [("+400d", 400.0), ("-400d", -400.0)] {
        let mut node = Member::start_with_clock("+0").await;
        node.restart_with_clock(offset).await;
        node.measures_skew(days).await;
        node.logs("differs from cluster time").await;
        // The handshake makes the certificate for callers.
        let api = crate::support::api::Api::anonymous(
            node.process().https,
            &node.process().ca_file(),
            &format!("octelium-api.{}", DOMAIN),
        );
        assert_eq!(api.try_log_in("wrong", &[]).await.unwrap_err().code(), tonic::Code::Unauthenticated);
        node.set_clock("+0");
        node.measures_skew(0.0).await;
        let _other = Member::start(&["--join", &node.invitation("10m").await]).await;
        assert_eq!(nodes(&node.api(&node).await).await.nodes.len(), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_is_dated_before_the_clocks_are_compared() {
    if !has_faketime() {
        return;
    }
    let places = [free(), free(), free()].map(|place| place.to_string());
    let settings = places.each_ref().map(|place| ["--cluster-listen", place, "--view-age-max", "1h"]);
    let mut members = three_with(settings.each_ref().map(|all| &all[..])).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    // Its one call a day is all that it has.
    let caller = Caller::new(&api, 1).await;
    assert_eq!(caller.status(&members[0]).await, 200);
    for member in &mut members {
        member.process.take().unwrap().signal("TERM").await;
    }

    members[0].restart_with_clock_and("+10d", &settings[0]).await;
    let alone = Exchange::open(members[0].process().http, chat("ok").call(&caller.key)).await.finish().await;
    assert_eq!(alone.short(), (503, "CONTROL_UNAVAILABLE"));
    assert!(alone.text().contains("no other node has confirmed the date"), "{}", alone.text());

    members[1].restart_with_clock_and("+10d", &settings[1]).await;
    assert_eq!(caller.status(&members[0]).await, 200);
    assert_eq!(caller.status(&members[0]).await, 429);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_dates_calls_without_its_learner() {
    if !has_faketime() {
        return;
    }
    let mut voter = Member::start(&[]).await;
    let caller = Caller::new(&voter.api(&voter).await, 1).await;
    assert_eq!(caller.status(&voter).await, 200);
    let mut learner = Member::start(&["--join", &voter.invitation("10m").await]).await;
    learner.process.take().unwrap().kill().await;
    voter.process.take().unwrap().signal("TERM").await;

    voter.restart_with_clock("+10d").await;
    assert_eq!(caller.status(&voter).await, 200);
}
