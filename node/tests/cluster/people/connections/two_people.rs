//! Two people put a secret each into everything that keeps state. Each can read their own back, and neither the other's.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{connect, employ, files, send};
use crate::{
    fixtures::people::support::{application, browser::Browser, manifests, provider::Provider},
    people::connections::drive::Drive,
    support::{
        batches::{Account, calls},
        http::{Call, get},
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
        },
        manifest::secret,
        mcp::{self, Client, LEGACY, MODERN, bridge},
        responses::Accounts,
    },
};

/// Stores a secret as this person, and returns the requests that read it back. They lack a token.
async fn store(node: SocketAddr, token: &str, secret: &str) -> Vec<Call> {
    let made = async |call: Call| {
        let answer = send(node, call, token).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.json()
    };
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    // The drive answers with the name of the connected account, and its responses are cached.
    let mut reads = vec![get("files", "/")];

    // A provider keeps the first conversation, and the gateway the second.
    for model in ["both", "claude"] {
        let ask = Format::Responses.ask(model).at("talk");
        let response = made(ask.clone().saying(secret).anonymous()).await;
        let items = response["output"].as_array().unwrap();
        let again = |item| json!({ "input": [item, { "role": "user", "content": "and?" }] });
        let mut turns = vec![
            json!({ "previous_response_id": response["id"] }),
            again(json!({ "type": "item_reference", "id": items.last().unwrap()["id"] })),
        ];
        if model == "both" {
            turns.push(again(json!({ "type": "reasoning", "encrypted_content": items[0]["encrypted_content"] })));
        }
        reads.extend(turns.into_iter().map(|turn| ask.clone().with(turn).anonymous()));
        reads.push(get("talk", &format!("/v1/responses/{}", text(&response["id"]))));
    }

    let lines = calls::lines(&[chat("gpt-ok")]).replace("r0", secret);
    let file = text(&made(calls::upload("batch", lines)).await["id"]);
    let batch = text(&made(calls::create(&file)).await["id"]);
    let output = text(&made(get("ai", &format!("/v1/batches/{batch}"))).await["output_file_id"]);
    reads.extend([&file, &output].map(|id| get("ai", &format!("/v1/files/{id}/content"))));
    let requests = json!({ "requests": [{ "custom_id": secret, "params": Format::Messages.ask("claude-ok").body() }] });
    let inline = text(&made(post_json("ai", "/v1/messages/batches", requests.to_string())).await["id"]);
    reads.push(get("ai", &format!("/v1/messages/batches/{inline}/results")));
    for (list, count) in [("/v1/files", 2), ("/v1/batches", 1), ("/v1/messages/batches", 1)] {
        assert_eq!(made(get("ai", list)).await["data"].as_array().unwrap().len(), count, "{list}");
    }

    for version in [LEGACY, MODERN] {
        let mut client = Client::connect(node, version, Some(token)).await;
        client.text("own_note", json!({ "text": secret })).await;
        client.token = None;
        for message in
            [client.tool_request("own_note", json!({ "text": "" })), client.request("resources/list", json!({}))]
        {
            reads.push(client.post(&message, &message.to_string(), &[]));
        }
    }
    reads
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_feature_that_keeps_state_shows_one_persons_secret_to_another() {
    let Some(bridge) = bridge::Bridge::start(&["python3", bridge::SERVER]).await else { return };
    let (gateway, provider, wiki, drive) =
        tokio::join!(Gateway::three(), Provider::start(), application(), Drive::start());
    let (accounts, batches) = tokio::join!(Accounts::start(), Account::start());
    let cache =
        |kind: &str, block| json!({ "plugins": [{ "name": "cache", "condition": { "matchAny": true }, kind: block }] });
    gateway.apply(&manifests(&provider, &wiki)).await;
    gateway
        .apply(&[
            secret("drive", "drive-secret"),
            files(&drive.server.url(), cache("cache", json!({}))),
            accounts.service(&gateway, "talk", cache("semanticCache", json!({ "scope": { "shared": true } }))),
            batches.serve(gateway.service("ai", json!({}))),
            mcp::service(&[mcp::config("own", &bridge.url())], json!({})),
        ])
        .await;

    let first = gateway.nodes[0].process();
    let mut people = Vec::new();
    for (name, secret) in [("amy", "secret-of-amy"), ("ben", "secret-of-ben")] {
        let browser = Browser::new(&[first.https], &first.ca_file());
        let token = employ(&gateway.api, &provider, &browser, name).await;
        let refusal = send(first.http, get("files", "/"), &token).await;
        connect(&drive, &browser, refusal.header("x-octelium-connect").unwrap(), secret).await;
        people.push((store(first.http, &token, secret).await, token, secret));
    }
    gateway.apply(&[secret("later", "all nodes have caught up")]).await;

    for node in &gateway.nodes {
        // What a model is told for someone counts as shown to them.
        let show = async |read: &Call, token: &str| {
            let before = accounts.upstream.seen().len();
            let answer = send(node.http, read.clone(), token).await;
            assert!(answer.status < 500, "{}", answer.text());
            accounts.upstream.seen()[before..].iter().fold(answer.text(), |all, seen| all + &seen.text())
        };
        for ((reads, own, secret), (_, other, others)) in people.iter().zip(people.iter().rev()) {
            for read in reads {
                let request = String::from_utf8_lossy(&read.bytes()).into_owned();
                // The owner reads first, which fills every cache.
                let shown = show(read, own).await;
                assert!(shown.contains(secret) && !shown.contains(others), "{request}\n{shown}");
                let shown = show(read, other).await;
                assert!(!shown.contains(secret), "{request}\n{shown}");
            }
        }
    }
}
