//! The sessions of legacy clients, on any node.

use std::fs;

use serde_json::json;

use crate::{
    fixtures::mcp::{Federation, one_and_two, ready},
    support::{
        api::deletion,
        by_tier,
        http::Connection,
        llm::{Gateway, person},
        mcp::{Client, LEGACY, MODERN, error, notified, text},
        process::Process,
        tool, until,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn m7_all_nodes_share_a_clients_session_at_the_server() {
    let all = Federation::on(Gateway::three().await, json!({})).await;
    for _ in 0..2 {
        let (client, before) = (all.ann(LEGACY).await, all.m0.count("tools/call"));
        for turn in 0..100 {
            let sum = client.at(all.gateway.nodes[turn % 3].http).text("m0_add", json!({ "a": turn, "b": 1 })).await;
            assert_eq!(sum, (turn + 1).to_string());
        }
        let seen = all.m0.state().seen.clone();
        let calls = seen.iter().filter(|(_, message)| message["method"] == "tools/call").skip(before);
        let mut sessions: Vec<_> = calls.map(|(seen, _)| seen.header("mcp-session-id")).collect();
        sessions.dedup();
        assert_eq!(sessions.len(), 1, "{sessions:?}");
    }
    assert_eq!(all.m0.count("initialize"), 2);

    let client = all.ann(LEGACY).await;
    Connection::plain(client.address).await.call(&client.bare("DELETE")).await;
    for node in &all.gateway.nodes {
        let is_ended = async || client.at(node.http).ask("ping", json!({})).await.status == 404;
        until("the end of the session", async || is_ended().await.then_some(())).await;
    }
    all.assert_no_violations();
}

#[tokio::test]
async fn m8_a_session_is_only_its_owners() {
    let all = Federation::start().await;
    let client = all.ann(LEGACY).await;
    let id = client.session.clone().unwrap();
    let showing = |id: &str| Client { session: Some(id.to_owned()), ..client.clone() };
    let mut changed = id.clone();
    let middle = id.len() / 2;
    changed.replace_range(middle..=middle, if id.as_bytes()[middle] == b'A' { "B" } else { "A" });
    let again = person(&all.gateway.api, "ann", &["staff", "red"]).await;
    for other in [
        client.by(&all.gateway.bob),
        client.by(&again),
        showing(&changed),
        showing(&id[..middle]),
        showing("v1."),
        showing("x"),
    ] {
        assert_eq!(error(&other.call("m0_add", one_and_two()).await).0, 404, "{:?}", other.session);
    }
    assert_eq!(error(&Client { session: None, ..client.clone() }.call("m0_add", one_and_two()).await).0, 400);
    assert_eq!(all.calls(), 0);
    assert_eq!(client.text("m0_add", one_and_two()).await, "3");

    let session = all.m0.last("tools/call").0.header("mcp-session-id").unwrap().to_owned();
    let ended = Connection::plain(client.address).await.call(&client.bare("DELETE")).await;
    assert!(matches!(ended.status, 200 | 202 | 204), "{ended:?}");
    until("the server's session to end", async || (!all.m0.state().sessions.contains(&session)).then_some(())).await;
    assert_eq!(error(&client.call("m0_add", one_and_two()).await).0, 404);
}

#[tokio::test]
async fn m8_a_session_ends_after_a_day() {
    let Some(library) = tool("faketime/libfaketimeMT.so.1") else { return };
    let directory = tempfile::tempdir().unwrap();
    let (clock, new) = (directory.path().join("clock"), directory.path().join("new"));
    let set_clock = |offset: &str| fs::write(&new, offset).and_then(|()| fs::rename(&new, &clock)).unwrap();
    set_clock("+0");
    let environment = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let all = Federation::on(Gateway::with(&[], &environment).await, json!({})).await;
    let days = json!({ "days": 90 });
    let lasting = json!({ "session": { "accessTokenDuration": days, "clientlessDuration": days } });
    let token = all.gateway.api.caller_of("bot", lasting).await;
    let connect = async || Client::connect(all.gateway.nodes[0].http, LEGACY, Some(&token)).await;
    let client = connect().await;

    set_clock("+23h");
    assert_eq!(client.text("m1_add", one_and_two()).await, "3");
    set_clock("+25h");
    until("the session to end", async || (client.call("m1_add", one_and_two()).await.status == 404).then_some(()))
        .await;
    assert_eq!(connect().await.text("m1_add", one_and_two()).await, "3");
}

#[tokio::test]
async fn a_session_belongs_to_one_service() {
    let all = Federation::start().await;
    let client = all.ann(LEGACY).await;
    all.gateway.api.core().delete_service(deletion("tools.default")).await.unwrap();
    all.gateway.apply(&[all.service(json!({}))]).await;
    assert_eq!(error(&client.call("m1_add", one_and_two()).await).0, 404);
}

#[tokio::test]
async fn m9_a_client_does_not_notice_that_its_server_has_restarted() {
    let all = Federation::start().await;
    for version in [LEGACY, MODERN] {
        let client = all.ann(version).await;
        assert_eq!(client.text("m0_add", one_and_two()).await, "3");
        all.m0.state().sessions.clear();
        let before = all.m0.count("initialize");
        for _ in 0..3 {
            assert_eq!(client.text("m0_whoami", json!({})).await, "m0 whoami -");
        }
        assert_eq!(all.m0.count("initialize"), before + 1, "{version}");
    }
    all.assert_no_violations();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_makes_many_calls_while_a_node_is_killed_and_restarted() {
    let mut all = Federation::on(Gateway::three().await, json!({})).await;
    // The session begins on the node that dies, which also leads.
    let victim = all.gateway.leader().await;
    let client = Client::connect(all.gateway.nodes[victim].http, LEGACY, Some(&all.gateway.ann)).await;
    let turns = by_tier(200, 1000);
    for turn in 0..turns {
        let node = &mut all.gateway.nodes[victim];
        if turn == turns * 3 / 10 {
            let mut under_way = client.open(&client.tool_request("m0_slow", json!({}))).await;
            notified(&mut under_way, "notifications/progress").await;
            node.process.take().unwrap().kill().await;
            assert!(!under_way.finish().await.is_whole);
        } else if turn == turns * 6 / 10 {
            let process = Process::start(&node.path(""), &["--cluster-listen", "127.0.0.1:0"], &[]).await.unwrap();
            (node.http, node.process) = (process.http, Some(process));
            // Until it has heard a leader, it isn't ready, and gets nothing from a load balancer.
            ready(&client.at(node.http)).await;
        }
        // As a load balancer would, it skips the node that is down.
        let running: Vec<_> = all.gateway.nodes.iter().filter(|node| node.process.is_some()).collect();
        let (client, name) = (client.at(running[turn % running.len()].http), ["m0_add", "m1_add"][turn / 3 % 2]);
        assert_eq!(text(&client.call(name, json!({ "a": turn, "b": 1 })).await), (turn + 1).to_string());
    }
    assert_eq!(all.calls(), turns + 1);
    all.assert_no_violations();
}
