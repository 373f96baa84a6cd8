//! Nodes whose wall clock is wrong, by libfaketime.

use crate::{
    fixtures::nodes::{Member, clocks::DAY, nodes, voters},
    support::{cluster::DOMAIN, tool, until},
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
