//! A Service with dozens of servers, all played by one mock.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::{
    fixtures::mcp::{Federation, ann, bob, one_and_two, ready, tools_of},
    support::{
        http::Connection,
        llm::{Gateway, exchange::Exchange, with},
        mcp::{
            Client, LEGACY, MODERN, config, notified, result,
            server::{Fault, Server, tool},
            service,
        },
        process::Process,
    },
};

/// As long as names can be.
fn name(number: usize) -> String {
    format!("s{number:039}")
}

fn many(server: &Server, count: usize, more: &Value) -> Value {
    let configs: Vec<_> = (0..count).map(|number| with(config(&name(number), &server.url()), more.clone())).collect();
    service(&configs, json!({}))
}

#[tokio::test]
async fn a_new_client_costs_the_servers_nothing_until_it_calls_one() {
    let (gateway, m0) = (Gateway::start().await, Server::start("m0", LEGACY).await);
    gateway.apply(&[many(&m0, 50, &json!({}))]).await;
    for version in [LEGACY, MODERN] {
        let names = ann(&gateway, version).await.names("tools").await;
        let (before, sessions) = (m0.state().seen.len(), 50 + 51 * usize::from(version == MODERN));
        let client = bob(&gateway, version).await;
        assert!(names.len() == 400 && client.names("tools").await == names);
        if version == LEGACY {
            result(&client.ask("logging/setLevel", json!({ "level": "info" })).await);
        }
        assert_eq!(m0.state().seen.len(), before);
        assert_eq!(client.text(&format!("{}_add", name(7)), one_and_two()).await, "3");
        assert_eq!([m0.count("initialize"), m0.count("logging/setLevel")], [sessions + 1, 1]);
    }
    m0.assert_no_violations();
}

#[tokio::test]
async fn a_client_hears_of_servers_before_it_has_sessions_there() {
    let (gateway, m0) = (Gateway::start().await, Server::start("m0", LEGACY).await);
    gateway.apply(&[many(&m0, 9, &json!({}))]).await;
    let client = ann(&gateway, LEGACY).await;
    assert_eq!(client.names("tools").await.len(), 9 * 8);
    let mut stream = Exchange::open(client.address, client.bare("GET")).await;
    m0.has_listeners(9).await;
    m0.state().tools.push(tool("new", false));
    m0.announce("notifications/tools/list_changed", json!({}));
    notified(&mut stream, "notifications/tools/list_changed").await;
    assert_eq!(m0.count("initialize"), 9);
    assert_eq!(client.text(&format!("{}_add", name(0)), one_and_two()).await, "3");
    m0.has_listeners(10).await;
}

#[tokio::test]
async fn nobody_sees_a_list_that_a_server_made_for_another() {
    let gateway = Gateway::start().await;
    let header = json!({ "key": "X-Person", "eval": "ctx.user.metadata.name" });
    let named = json!({ "mcp": { "header": { "addRequestHeaders": [header] } } });
    for (of_server, needs_caller, more) in
        [(LEGACY, true, json!({})), (MODERN, true, json!({})), (LEGACY, false, named), (LEGACY, false, json!({}))]
    {
        for version in [LEGACY, MODERN] {
            let server = Server::start("m0", of_server).await;
            server.state().tools = vec![tool("log-in", false)];
            server.state().needs_caller = needs_caller;
            gateway.apply(&[many(&server, 9, &more)]).await;
            let own = async |client: Client, who: &str| {
                if !needs_caller && more == json!({}) {
                    client.text(&format!("{}_log-in", name(0)), json!({ "as": who })).await;
                }
                let names = client.names("tools").await;
                names.into_iter().filter(|name| name.contains("_of-")).collect::<Vec<_>>()
            };
            let (of_ann, of_bob) = tokio::join!(async { own(ann(&gateway, version).await, "ann").await }, async {
                own(bob(&gateway, version).await, "bob").await
            });
            assert!(!of_ann.is_empty() && of_ann.len() == of_bob.len(), "{of_ann:?} {of_bob:?}");
            let later = bob(&gateway, version).await.names("tools").await;
            assert!(of_ann.iter().all(|name| !of_bob.contains(name) && !later.contains(name)), "{of_ann:?} {later:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_share_the_sessions_that_begin_later() {
    let (mut gateway, m0) = (Gateway::three().await, Server::start("m0", LEGACY).await);
    m0.state().tools.push(tool("session", true));
    gateway.apply(&[many(&m0, 64, &json!({}))]).await;
    let client = ann(&gateway, LEGACY).await;
    let session =
        async |address, number| client.at(address).text(&format!("{}_session", name(number)), json!({})).await;
    let everywhere = async |gateway: &Gateway, number| {
        let first = session(gateway.nodes[0].http, number).await;
        assert_eq!(join_all(gateway.nodes.iter().map(|node| session(node.http, number))).await, [&*first; 3]);
        first
    };
    for number in [0, 62] {
        everywhere(&gateway, number).await;
    }
    // In the end, the first node still knows its own session, which the second one has replaced.
    for node in [1, 0] {
        let lost = everywhere(&gateway, 0).await;
        m0.state().sessions.remove(&lost);
        assert_ne!(session(gateway.nodes[node].http, 0).await, lost);
    }
    let mut new = String::new();
    for number in (54..62).chain([63]) {
        join_all(gateway.nodes.iter().map(|node| session(node.http, number))).await;
        let lost = everywhere(&gateway, number).await;
        m0.state().sessions.remove(&lost);
        new = everywhere(&gateway, number).await;
        assert_ne!(new, lost);
    }

    let node = &mut gateway.nodes[2];
    node.process.take().unwrap().kill().await;
    let process = Process::start(&node.path(""), &["--cluster-listen", "127.0.0.1:0"], &[]).await.unwrap();
    let there = client.at(process.http);
    ready(&there).await;
    assert_eq!(session(there.address, 63).await, new);
    Connection::plain(there.address).await.call(&there.bare("DELETE")).await;
    assert!(!m0.state().sessions.contains(&new));
}

#[tokio::test]
async fn a_server_that_hangs_delays_only_the_first_client() {
    let all = Federation::start().await;
    all.m0.state().fault = Some(Fault::Hangs);
    all.ann(LEGACY).await;
    let began = Instant::now();
    for version in [LEGACY, MODERN, LEGACY] {
        assert_eq!(bob(&all.gateway, version).await.names("tools").await, tools_of(&["m1_", "m2_"]));
    }
    assert!(began.elapsed() < Duration::from_secs(5), "one of them has waited for it");
}
