//! The customers of an API call three nodes across the end of a month, through a crash, a partition and a rolling restart. Their
//! invoices must agree with the upstream's own count (`docs/src/accounting.md#requests`).

mod calendar;
mod customers;
mod invoices;
mod load;
mod network;
mod site;

use std::time::Instant;

use self::{
    customers::{BUSY, CAPPED_AT_CRASH, CAPPED_AT_PARTITION, UNCAPPED_AT_PARTITION},
    invoices::Crash,
    load::{Attempt, Load},
    site::{NODES, Site},
};
use super::clocks::has_faketime;
use crate::support::{by_tier, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invoices_and_ceilings_hold_through_faults_and_the_end_of_a_month() {
    if !has_faketime() {
        return;
    }
    let began = Instant::now();
    let mut load = Load::new(by_tier(200, 1_000));
    let mut site = Site::start(&load).await;
    load.start_modest_customers();
    load.await_service(NODES).await;

    let crash = crash_the_leader(&mut site, &mut load).await;
    cut_the_leader_off(&site, &mut load).await;
    load.await_spent_quotas(began).await;
    load.await_everyone("January", |served| served.in_january > 0).await;

    let february = end_the_month(&site, &load).await;
    for node in NODES {
        site.stop(node).await;
        site.restart(node).await;
        load.await_service(NODES).await;
    }
    load.await_spent_quotas(february).await;
    load.await_everyone("February", |served| served.in_february > 0).await;

    let (attempts, served) = load.stop().await;
    invoices::check(&site.api(0), &served, &attempts, &crash).await;
    let unfair: Vec<_> = attempts.iter().filter(|it| !it.customer.is_greedy() && !it.is_served_or_failed()).collect();
    assert!(unfair.is_empty(), "customers within their limits were refused: {unfair:?}");
    assert!(attempts.iter().any(|it| it.code == "RATE_LIMITED"), "nobody has reached the burst limit");
}

fn others(node: usize) -> impl Iterator<Item = usize> {
    NODES.filter(move |other| *other != node)
}

/// Two greedy customers are in the middle of their quotas then.
async fn crash_the_leader(site: &mut Site, load: &mut Load) -> Crash {
    let node = site.leader().await;
    load.start_greedy_customer(BUSY, NODES.chain([node; 3]));
    load.start_greedy_customer(CAPPED_AT_CRASH, NODES.chain(NODES));
    load.await_a_quarter(BUSY).await;

    let began = Instant::now();
    site.kill(node).await;
    let crash = Crash { node, time: began..Instant::now() };
    assert!(load.served(BUSY).total() < BUSY.quota(), "the crash came too late");

    load.await_service(others(node)).await;
    site.restart(node).await;
    load.await_service(NODES).await;
    crash
}

/// Two more greedy customers are in the middle of their quotas then, and go on calling both sides.
async fn cut_the_leader_off(site: &Site, load: &mut Load) {
    let node = site.leader().await;
    load.start_greedy_customer(UNCAPPED_AT_PARTITION, NODES.chain(NODES));
    load.start_greedy_customer(CAPPED_AT_PARTITION, NODES.chain(NODES));
    load.await_a_quarter(CAPPED_AT_PARTITION).await;

    site.cut_off(node);
    let lacks_quorum = |it: &Attempt| it.node == node && it.customer.is_capped() && it.code == "RATE_LIMIT_UNAVAILABLE";
    load.await_attempt("a ceiling to miss the quorum", Instant::now(), lacks_quorum).await;
    // The node that is alone still serves the customers of the default Budget.
    load.await_service(NODES).await;

    site.heal().await;
    load.await_service(NODES).await;
}

/// Returns once each node has served a customer whose quota for January is spent.
async fn end_the_month(site: &Site, load: &Load) -> Instant {
    let calendar = &load.traffic.calendar;
    site.skip_to_the_end_of_january();
    until("midnight", async || (!calendar.is_january()).then_some(())).await;

    let midnight = Instant::now();
    for node in NODES {
        let is_renewed = |it: &Attempt| it.node == node && it.customer.is_greedy() && it.status == 200;
        load.await_attempt("a quota to return", midnight, is_renewed).await;
    }

    calendar.note_february();
    Instant::now()
}
