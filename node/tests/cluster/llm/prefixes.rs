//! Conversations stay with one endpoint of a target, unless it has far more to do than the others.

use std::collections::BTreeSet;

use serde_json::json;

use crate::support::{
    llm::{
        Gateway,
        ask::{Ask, chat},
        exchange::Exchange,
        model,
    },
    provider::{Provider, Vendor},
    until,
};

async fn serve(gateway: &Gateway) -> [Provider; 2] {
    let servers = [Provider::start(Vendor::Own).await, Provider::start(Vendor::Own).await];
    let endpoints = servers.each_ref().map(|server| json!({ "url": server.url() }));
    let mut service = gateway.service("ai", json!({ "models": [model("own", &["gpus/gpt-ok"])] }));
    service["spec"]["dynamicConfig"]["configs"] =
        json!([{ "name": "gpus", "upstream": { "loadbalance": { "endpoints": endpoints } } }]);
    service["spec"]["port"] = 80.into();
    gateway.apply(&[service]).await;
    servers
}

fn turn(conversation: usize, turns: usize) -> Ask {
    let mut messages = vec![json!({ "role": "system", "content": "Be brief." })];
    messages.push(json!({ "role": "user", "content": format!("Question {conversation}") }));
    for _ in 0..turns {
        messages.extend(["assistant", "user"].map(|role| json!({ "role": role, "content": "And so on" })));
    }
    chat("own").with(json!({ "messages": messages }))
}

/// The server that answers.
async fn served_by(gateway: &Gateway, servers: &[Provider; 2], ask: &Ask) -> usize {
    let before = servers[1].calls();
    assert_eq!(gateway.ask(ask).await.status, 200);
    servers[1].calls() - before
}

#[tokio::test]
async fn all_nodes_agree_on_a_conversation_until_the_load_of_one_node_moves_it() {
    let gateway = Gateway::three().await;
    let (servers, mut homes) = (serve(&gateway).await, Vec::new());
    for conversation in 0..24 {
        let mut used = BTreeSet::new();
        for node in 0..3 {
            used.insert(served_by(&gateway, &servers, &turn(conversation, node).on(node)).await);
        }
        assert_eq!(used.len(), 1, "conversation {conversation}");
        homes.extend(used);
    }
    let at = |server: usize| (0..24).filter(|conversation| homes[*conversation] == server).collect::<Vec<_>>();
    let (busy, conversations) = (0..2).map(|server| (server, at(server))).max_by_key(|(_, all)| all.len()).unwrap();
    assert!(conversations.len() < 24);

    servers[busy].behave("stalled");
    let mut stalled = Vec::new();
    for conversation in &conversations[..5] {
        // The fifth call is just within the limit, so it moves while another node's last call still counts.
        let stall = async || {
            let calls = servers[busy].calls();
            let mut exchange = gateway.open(&turn(*conversation, 3).stream()).await;
            exchange.read_until(|text| text.contains("Hello")).await;
            if servers[busy].calls() > calls {
                return Some(exchange);
            }
            exchange.finish().await;
            None
        };
        stalled.push(until("a call at its own server", stall).await);
    }
    servers[busy].behave("ok");
    let ask = turn(conversations[5], 3).on(1);
    until("the move", async || (served_by(&gateway, &servers, &ask).await != busy).then_some(())).await;
    servers[busy].release(5);
    until("the return", async || (served_by(&gateway, &servers, &ask).await == busy).then_some(())).await;
}

#[tokio::test]
async fn a_prefix_that_everybody_shares_uses_all_endpoints() {
    let gateway = Gateway::start().await;
    let (servers, mut stalled) = (serve(&gateway).await, Vec::new());
    servers.iter().for_each(|server| server.behave("stalled"));
    for _ in 0..8 {
        let mut exchange = gateway.open(&turn(0, 0).stream()).await;
        exchange.read_until(|text| text.contains("Hello")).await;
        stalled.push(exchange);
    }
    assert_eq!(servers.each_ref().map(Provider::calls), [4, 4]);

    // From the second turn on, each of these conversations has its own endpoint.
    for server in &servers {
        server.behave("ok");
        server.release(4);
    }
    futures_util::future::join_all(stalled.into_iter().map(Exchange::finish)).await;
    let mut homes = BTreeSet::new();
    for conversation in 0..24 {
        let mut used = BTreeSet::new();
        for turns in 1..3 {
            let mut body = turn(0, turns).body();
            body["messages"][3]["content"] = format!("Topic {conversation}").into();
            used.insert(served_by(&gateway, &servers, &chat("own").with(body)).await);
        }
        assert_eq!(used.len(), 1, "conversation {conversation}");
        homes.extend(used);
    }
    assert_eq!(homes.len(), 2);
}
