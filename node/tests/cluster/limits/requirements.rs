//! A requirement binds whoever gets in, and admits nobody.

use serde_json::{Value, json};

use crate::{
    fixtures::{marks::servers, teams::key},
    support::{
        batches::calls::upload,
        http::{Call, get, post},
        llm::{Gateway, ask::chat, model, with},
        manifest::{at, inline, resource, rule},
        mcp::{self, Client, LEGACY, MODERN},
        upstream::Upstream,
    },
};

const ASKS: &str = "APPROVAL_REQUIRED";

/// They share a node. `ann` is in the Group `staff`, and `bob` in `interns`.
#[tokio::test]
async fn requirements_bind_every_caller_and_admit_none() {
    let gateway = &Gateway::start().await;
    let upstream = Upstream::ok().await;
    routes(gateway, &upstream.url()).await;
    tools(gateway).await;
    stored_objects(gateway).await;
    of_a_policy(gateway, &upstream.url()).await;
    edition_2(gateway, &upstream.url()).await;
}

async fn expect(gateway: &Gateway, token: &str, rows: Vec<(Call, &str)>) {
    for (index, (call, code)) in rows.into_iter().enumerate() {
        let response = gateway.call(call.token(token)).await;
        assert_eq!(response.code(), code, "row {index}: {}", response.text());
    }
}

async fn routes(gateway: &Gateway, url: &str) {
    let shop = json!({
        "upstream": url,
        "allow": { "groups": ["staff"] },
        "authorization": inline(&[at(-4, rule("ALLOW", "ctx.user.metadata.name == 'ann'"))]),
        "routes": [
            { "path": "/books", "require": [{ "readOnly": true }] },
            { "path": "/books/open", "allow": { "users": ["bob"] } },
            { "path": "/refund", "require": [{ "when": "int(ctx.request.http.queryParams.amount) > 100", "approval": {} }] },
        ],
    });
    let site = json!({ "upstream": url, "isAnonymous": true, "require": [{ "readOnly": true }] });
    gateway.apply(&[resource("Service", "shop", shop), resource("Service", "site", site)]).await;

    let of_ann = vec![
        (post("shop", "/", ""), ""),
        (get("shop", "/books/1"), ""),
        (post("shop", "/books/1", ""), "DENIED"),
        (post("shop", "//BOOKS", ""), "DENIED"),
        (get("shop", "/books?_method=DELETE"), "DENIED"),
        (get("shop", "/books").header("X-HTTP-Method-Override", "PUT"), "DENIED"),
        (get("shop", "/books").header("Connection", "upgrade").header("Upgrade", "websocket"), "DENIED"),
        (post("shop", "/refund?amount=5", ""), ""),
        (post("shop", "/refund?amount=500", ""), ASKS),
        (post("shop", "/refund?amount=many", ""), ASKS),
        (post("shop", "/refund", ""), ASKS),
    ];
    expect(gateway, &gateway.ann, of_ann).await;
    let of_bob = vec![
        (get("shop", "/books/1"), "DENIED"),
        (post("shop", "/refund", ""), "DENIED"),
        (get("shop", "/books/open"), ""),
        (post("shop", "/books/open", ""), "DENIED"),
    ];
    expect(gateway, &gateway.bob, of_bob).await;
    assert_eq!(gateway.call(get("site", "/")).await.status, 200);
    assert_eq!(gateway.call(post("site", "/", "")).await.status, 403);
}

async fn tools(gateway: &Gateway) {
    let servers = servers().await;
    let spec = json!({
        "authorization": null,
        "allow": { "groups": ["staff"] },
        "require": [
            { "when": "ctx.request.mcp.server == 'crm'", "mark": "private" },
            { "when": "ctx.request.mcp.server == 'mail'", "marked": ["private"], "approval": { "group": "interns" } },
            { "when": "ctx.request.mcp.server == 'web'", "readOnly": true },
        ],
    });
    let service = mcp::service(&servers.each_ref().map(|server| server.config()), json!({}));
    gateway.apply(&[with(service, json!({ "spec": spec }))]).await;
    let added_later = key(&gateway.api, "bot", json!({ "grants": ["tools"] })).await.unwrap();

    for (token, version) in [(&gateway.ann, MODERN), (&added_later, LEGACY)] {
        let client = Client::connect(gateway.nodes[0].http, version, Some(token)).await;
        let mut listed = client.names("tools").await;
        listed.retain(|tool| tool.starts_with("web_"));
        assert_eq!(listed, ["web_add"]);
        for (tool, code) in [("web_add", ""), ("web_echo", "DENIED"), ("mail_send", ""), ("crm_echo", "")] {
            assert_eq!(client.call(tool, json!({ "a": 1, "b": 2 })).await.code(), code, "{tool}");
        }
        let modern = Client::connect(gateway.nodes[0].http, MODERN, Some(token)).await;
        assert_eq!(modern.call("mail_send", json!({})).await.code(), ASKS);
        assert_eq!(modern.by(&gateway.bob).call("crm_echo", json!({})).await.code(), "DENIED");
    }
    assert_eq!(servers[2].count("tools/call"), 2);
}

/// Only a model's `allow` admits the caller, so no rule allows a request about files.
async fn stored_objects(gateway: &Gateway) {
    let models = [with(model("gpt-ok", &["oai"]), json!({ "allow": { "users": ["ann"] } }))];
    let requiring = |requirement: Value| {
        let spec = json!({ "authorization": null, "require": [requirement] });
        with(gateway.service("ai", json!({ "passThrough": ["BATCHES"], "models": models })), json!({ "spec": spec }))
    };

    gateway.apply(&[requiring(json!({ "approval": {} }))]).await;
    let listed = gateway.call(get("ai", "/v1/files").token(&gateway.ann)).await;
    assert_eq!(gateway.record(&listed).await["entry"]["common"]["reason"]["type"], ASKS);

    gateway.apply(&[requiring(json!({ "readOnly": true }))]).await;
    let rows =
        vec![(chat("gpt-ok").anonymous(), ""), (get("ai", "/v1/files"), ""), (upload("user_data", "a"), "DENIED")];
    expect(gateway, &gateway.ann, rows).await;
}

async fn of_a_policy(gateway: &Gateway, url: &str) {
    let require = json!([
        { "when": "ctx.request.mcp.arguments.amount > 100", "approval": {} },
        { "when": "ctx.request.llm.model == 'a' || ctx.request.http.method == 'DELETE'", "approval": {} },
    ]);
    let documents = [
        resource("Policy", "careful", json!({ "require": require })),
        resource("Group", "interns", json!({ "authorization": { "policies": ["careful"] } })),
        resource("Service", "wiki", json!({ "upstream": url, "allow": { "users": ["bob"] } })),
    ];
    gateway.apply(&documents).await;

    let rows = vec![
        (post("wiki", "/", ""), ""),
        (Call::new("DELETE", "wiki", "/"), ASKS),
        (Call::new("DELETE", "shop", "/"), "DENIED"),
    ];
    expect(gateway, &gateway.bob, rows).await;
    gateway.api.task(&gateway.bob, json!({})).await;
}

/// The bound of a Service's `allow` leaves the callers of its parts their way in.
async fn edition_2(gateway: &Gateway, url: &str) {
    let servers = servers().await;
    let listed = json!({ "servers": [{ "config": "web", "allow": { "users": ["bob"] } }, { "config": "crm" }] });
    let tools = mcp::service(&[servers[0].config(), servers[1].config()], listed);
    let reading = json!({ "upstream": url, "allow": { "groups": ["staff"] }, "authorization": { "policies": ["http-read-only"] } });
    let documents = [
        resource("Group", "interns", json!({})),
        resource("Service", "wiki", reading),
        with(tools, json!({ "spec": { "allow": {} } })),
    ];
    gateway.apply(&documents).await;
    expect(gateway, &gateway.bob, vec![(get("wiki", "/"), "")]).await;

    gateway.apply(&[resource("ClusterConfig", "default", json!({ "edition": 2 }))]).await;
    expect(gateway, &gateway.bob, vec![(get("wiki", "/"), "DENIED"), (get("shop", "/books/open"), "")]).await;
    expect(gateway, &gateway.ann, vec![(get("wiki", "/"), ""), (post("wiki", "/", ""), "DENIED")]).await;
    let client = Client::connect(gateway.nodes[0].http, LEGACY, Some(&gateway.bob)).await;
    assert_eq!(client.text("web_add", json!({ "a": 1, "b": 2 })).await, "3");
    assert_eq!(client.call("crm_echo", json!({})).await.code(), "DENIED");
}
