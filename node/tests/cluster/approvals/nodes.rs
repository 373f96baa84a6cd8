//! An approval is used at most once over the whole cluster, also when nodes die.

use std::{collections::BTreeSet, net::SocketAddr};

use futures_util::future::join_all;
use serde_json::json;

use super::{REFUND, approve, asked, id_in, orders, refund};
use crate::support::{
    llm::{Gateway, exchange::Exchange},
    until,
    upstream::Upstream,
};

/// `bob` asks, and `ann` of the Group `staff` approves.
async fn serve(gateway: &Gateway) -> Upstream {
    let upstream = Upstream::ok().await;
    gateway.apply(&[orders(&upstream, json!({ "group": "staff" }))]).await;
    upstream
}

async fn send(address: SocketAddr, token: &str) -> Exchange {
    Exchange::open(address, refund(token, REFUND)).await.finish().await
}

async fn fifty(addresses: &[SocketAddr], token: &str) -> Vec<Exchange> {
    join_all(addresses.iter().cycle().take(50).map(|address| send(*address, token))).await
}

#[tokio::test]
async fn fifty_repeats_on_three_nodes_pass_once_and_at_most_once_while_the_leader_dies() {
    let mut gateway = Gateway::three().await;
    let (upstream, ann, bob) = (serve(&gateway).await, gateway.api.with(&gateway.ann), gateway.bob.clone());
    let mut addresses: Vec<_> = gateway.nodes.iter().map(|node| node.http).collect();
    let mut ids: BTreeSet<_> = fifty(&addresses, &bob).await.iter().map(|answer| asked(answer)).collect();
    for round in 1..=3 {
        assert_eq!(ids.len(), 1, "{ids:?}");
        let id = ids.pop_first().unwrap();
        approve(&ann, &id).await.unwrap();
        let (passed, others): (Vec<_>, Vec<_>) =
            fifty(&addresses, &bob).await.into_iter().partition(|it| it.status == 200);
        assert_eq!((passed.len(), upstream.seen().len()), (1, round));
        ids = others.iter().map(|answer| asked(answer)).collect();
        assert!(!ids.contains(&id));
    }

    let id = ids.pop_first().unwrap();
    approve(&ann, &id).await.unwrap();
    let leader = gateway.leader().await;
    let process = gateway.nodes[leader].process.take().unwrap();
    let opened = join_all(addresses.iter().cycle().take(50).map(|at| Exchange::open(*at, refund(&bob, REFUND)))).await;
    process.kill().await;
    let answers = join_all(opened.into_iter().map(Exchange::finish)).await;
    assert!(answers.iter().all(|answer| [0, 200, 403, 503].contains(&answer.status)));
    addresses.remove(leader);
    fifty(&addresses, &bob).await;
    gateway.nodes[leader].restart().await;
    for node in &gateway.nodes {
        let again =
            until("a new approval", async || Some(send(node.http, &bob).await).filter(|it| it.status == 403)).await;
        assert_ne!(id_in(&again.text()), id);
    }
    assert!(upstream.seen().len() <= 4, "{}", upstream.seen().len());
}

#[tokio::test]
async fn an_approval_and_its_use_survive_a_crash() {
    let mut gateway = Gateway::start().await;
    let upstream = serve(&gateway).await;
    let id = asked(&*send(gateway.nodes[0].http, &gateway.bob).await);
    approve(&gateway.api.with(&gateway.ann), &id).await.unwrap();
    for status in [200, 403] {
        gateway.nodes[0].process.take().unwrap().kill().await;
        gateway.nodes[0].restart().await;
        assert_eq!(send(gateway.nodes[0].http, &gateway.bob).await.status, status);
    }
    upstream.only();
}
