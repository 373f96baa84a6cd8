//! Each caller has a process of their own, within limits.

use std::fs;

use futures_util::{StreamExt, stream};
use serde_json::json;

use super::{connect, has_ended, process};
use crate::{
    fixtures::mcp::{
        ann, bob,
        bridge::{people::note, start, start_with},
    },
    support::{
        llm::{Gateway, exchange::Exchange, with},
        manifest::resource,
        mcp::{Client, LEGACY, MODERN, VERSIONS, config, error, notified, result, service, text},
        until,
    },
};

const CALLER: &str = "X-Octelium-Caller";

/// Calls `note` at the bridge, as a gateway does for this caller.
async fn note_as(client: &Client, caller: &str, words: &str) -> Exchange {
    let request = client.tool_request("note", json!({ "text": words }));
    client.raw(client.post(&request, &request.to_string(), &[(CALLER, caller)])).await
}

#[tokio::test]
async fn people_keep_their_own_process_on_every_node_and_in_every_version() {
    let Some(bridge) = start(&["{userDir}"]).await else { return };
    let gateway = Gateway::three().await;
    gateway.apply(&[service(&[config("own", &bridge.url())], json!({}))]).await;
    let mut directories = Vec::new();
    for version in VERSIONS {
        let (ann, bob) = (ann(&gateway, version).await, bob(&gateway, version).await);
        assert_eq!([note(&ann, "hers").await, note(&bob, "his").await], ["hers", "his"]);
        for node in &gateway.nodes {
            for (client, own) in [(ann.at(node.http), "hers"), (bob.at(node.http), "his")] {
                let listed = result(&client.ask("resources/list", json!({})).await);
                assert_eq!(listed["resources"][0]["uri"], format!("note://{own}"), "{version}");
                assert_eq!(note(&client, "").await, own, "{version}");
            }
        }
        let mut held = bob.open(&bob.tool_request("own_hold", json!({ "text": "held" }))).await;
        notified(&mut held, "notifications/progress").await;
        assert_eq!(ann.answering("own_ask", &ann.at(gateway.nodes[1].http), "Ann").await, "Hello, Ann");
        directories.push([process(&ann, "own_").await["args"].take(), process(&bob, "own_").await["args"].take()]);
    }
    directories.dedup();
    assert!(matches!(&directories[..], [[hers, his]] if hers != his), "{directories:?}");
    assert_eq!(bridge.starts(), 1 + 2 * VERSIONS.len());
}

#[tokio::test]
async fn a_caller_cannot_choose_their_name() {
    let Some(bridge) = start(&[]).await else { return };
    let (gateway, direct) = (Gateway::start().await, connect(&bridge, MODERN).await);
    let upstream = json!({ "upstream": { "url": format!("http://{}", bridge.address) } });
    let plain =
        json!({ "mode": "HTTP", "isPublic": true, "authorization": { "policies": ["allow-all"] }, "config": upstream });
    gateway.apply(&[service(&[config("own", &bridge.url())], json!({})), resource("Service", "plain", plain)]).await;
    assert_eq!(text(&note_as(&direct, "ann", "hers").await), "hers");
    for version in [MODERN, LEGACY] {
        let bob = bob(&gateway, version).await;
        let request =
            with(bob.tool_request("own_note", json!({})), json!({ "params": { "_meta": { CALLER: "ann" } } }));
        for header in [(CALLER, "ann"), ("X_Octelium_Caller", "ann"), ("Connection", "x-octelium-caller, x-request-id")]
        {
            assert_eq!(text(&bob.raw(bob.post(&request, &request.to_string(), &[header])).await), "");
        }
    }
    // A Service of mode HTTP names nobody, so only sessions work.
    let plain = async |version| Client::connect_to("plain", gateway.nodes[0].http, version, Some(&gateway.bob)).await;
    assert_eq!(error(&note_as(&plain(MODERN).await, "ann", "").await), (400, -32600));
    assert_eq!(text(&note_as(&plain(LEGACY).await, "ann", "").await), "");

    let mut legacy = Client { version: LEGACY, ..direct };
    let request = legacy.request("initialize", json!({ "protocolVersion": LEGACY }));
    let begun = legacy.raw(legacy.post(&request, &request.to_string(), &[(CALLER, "ann.1")])).await;
    legacy.session = begun.header("mcp-session-id").map(str::to_owned);
    assert_eq!(note_as(&legacy, "bob.1", "").await.status, 404);
    assert_eq!(note_as(&legacy, "ann.1", "").await.status, 200);
}

#[tokio::test]
async fn a_thousand_people_list_tools_and_those_beyond_the_limit_are_told_why_they_cannot_call() {
    let Some(bridge) = start_with(&["--max-processes", "4"], &[]).await else { return };
    let client = &connect(&bridge, MODERN).await;
    let people = stream::iter(0..1000).map(async |number| {
        let (name, list) = (format!("user-{number}"), client.request("tools/list", json!({})));
        result(&client.raw(client.post(&list, &list.to_string(), &[(CALLER, &name)])).await);
        let response = note_as(client, &name, &name).await;
        (!response.text().contains("raise the bridge's --max-processes")).then(|| (text(&response), name))
    });
    let served: Vec<_> = people.buffer_unordered(64).filter_map(async |served| served).collect().await;
    assert_eq!((served.len(), bridge.starts()), (4, 5));
    for (noted, name) in served {
        assert_eq!([noted, text(&note_as(client, &name, "").await)], [name.as_str(); 2]);
    }
}

#[tokio::test]
async fn a_user_with_many_sessions_replaces_only_their_own_processes() {
    let Some(bridge) = start_with(&["--max-processes", "4"], &[]).await else { return };
    let gateway = Gateway::start().await;
    gateway.apply(&[service(&[config("own", &bridge.url())], json!({}))]).await;
    let (ann, mut his) = (ann(&gateway, LEGACY).await, Vec::new());
    note(&ann, "hers").await;
    for _ in 0..5 {
        his.push(process(&bob(&gateway, LEGACY).await, "own_").await["id"].to_string());
    }
    for id in &his[..3] {
        has_ended(id).await;
    }
    assert_eq!(note(&ann, "").await, "hers");

    let hers = process(&ann, "own_").await;
    let _deletion = Exchange::open(ann.address, ann.bare("DELETE")).await;
    has_ended(&hers["id"].to_string()).await;
}

#[tokio::test]
async fn an_idle_process_ends_with_its_files_and_a_busy_one_stays() {
    let Some(bridge) = start_with(&["--idle-timeout", "1s"], &[]).await else { return };
    let (busy, idle) = (connect(&bridge, LEGACY).await, connect(&bridge, LEGACY).await);
    let mut held = busy.open(&busy.tool_request("hold", json!({ "text": "held" }))).await;
    notified(&mut held, "notifications/progress").await;
    let first = process(&idle, "").await;
    has_ended(&first["id"].to_string()).await;
    until("its files to go", async || fs::metadata(first["env"]["TMPDIR"].as_str().unwrap()).err()).await;
    assert_ne!(process(&idle, "").await["id"], first["id"]);
    busy.call("release", json!({})).await;
    assert_eq!(text(&held.finish().await), "held");
}
