//! An `allow` holds by every way to its part. `book/pages/access.sh` has its names, deletions and explanations.

use serde_json::{Value, json};

use crate::support::{
    batches::{
        Account,
        calls::{lines, upload},
    },
    http::get,
    llm::{
        Gateway,
        ask::{chat, post_json},
        model, person, with,
    },
    manifest::{at, inline, resource, rule},
    mcp::{self, Client, LEGACY, MODERN, server::Server},
    upstream::{Upstream, answer},
};

/// They share a node. `ann` is in the Group `staff`, `bob` in `interns`, and `cyd` in none.
#[tokio::test]
async fn each_part_admits_only_those_listed() {
    let gateway = Gateway::start().await;
    let cyd = person(&gateway.api, "cyd", &[]).await;
    let callers = [gateway.ann.as_str(), &gateway.bob, &cyd];
    routes(&gateway, callers).await;
    models(&gateway, callers).await;
    files(&gateway, callers).await;
    servers(&gateway, callers).await;
}

fn only_for(users: &[&str], part: Value) -> Value {
    with(part, json!({ "allow": { "users": users } }))
}

fn provider(name: &str, url: &str) -> Value {
    json!({ "name": name, "type": "OPENAI_COMPATIBLE", "url": url })
}

async fn routes(gateway: &Gateway, callers: [&str; 3]) {
    let upstream = Upstream::ok().await;
    let rules = [
        at(-4, rule("ALLOW", "ctx.user.metadata.name == 'bob'")),
        at(4, rule("DENY", "ctx.request.http.path.endsWith('.bak')")),
    ];
    let shop = json!({
        "upstream": upstream.url(),
        "allow": { "groups": ["staff", "red"] },
        "authorization": inline(&rules),
        "routes": [
            { "path": "/admin", "allow": { "users": ["Cyd.O'Hara@example.com"] } },
            { "path": "/admin/help", "allow": { "teams": ["search"] } },
            { "path": "/admin/logs", "upstream": upstream.url() },
            { "path": "/closed", "allow": {} },
        ],
    });
    let team = json!({ "members": { "groups": ["interns"] }, "viewers": { "users": ["ann"] } });
    let cyd = resource("User", "cyd", json!({ "type": "HUMAN", "email": "cyd.o'hara@example.com" }));
    gateway
        .apply(&[resource("Service", "shop", shop), resource("Namespace", "search", json!({ "team": team })), cyd])
        .await;
    for (paths, statuses) in [
        ("/ /administer", [200, 200, 403]),
        ("/admin /admin/ /%61dmin/x /admin/logs /admin/helper", [403, 403, 200]),
        ("/admin/help/x /a.bak", [403, 200, 403]),
        ("/closed /ADMIN //admin /admin;x /admin/a.bak", [403; 3]),
    ] {
        for path in paths.split(' ') {
            for (index, token) in callers.into_iter().enumerate() {
                assert_eq!(
                    gateway.call(get("shop", path).token(token)).await.status,
                    statuses[index],
                    "{path} {index}"
                );
            }
        }
    }
    let record = gateway.record(&gateway.call(get("shop", "/admin/help").token(&gateway.ann)).await).await;
    assert_eq!(record["entry"]["common"]["reason"]["details"]["policyMatch"]["ruleName"], "spec.routes[1].allow");
}

async fn models(gateway: &Gateway, callers: [&str; 3]) {
    let upstream = Upstream::start(|seen| {
        let choice =
            json!({ "index": 0, "message": { "role": "assistant", "content": "Hi" }, "finish_reason": "stop" });
        let status = if seen.text().contains("\"down\"") { "500 Internal Server Error" } else { "200 OK" };
        answer(status, &[("Content-Type", "application/json")], json!({ "choices": [choice] }).to_string())
    })
    .await;
    let quoted = r#"a"||true||"\"#;
    let llm = json!({
        "passThrough": ["IMAGES"],
        "providers": [provider("open", &upstream.url()), only_for(&["ann", "cyd"], provider("own", &upstream.url()))],
        "models": [
            only_for(&["ann"], model("best", &["open/large", "open/small"])),
            only_for(&["cyd"], model(quoted, &["open/a(b"])),
            only_for(&["ann"], model("lab-*", &["open"])),
            model("lab-free", &["open"]),
            model("fast", &["open/small"]),
            model("alias", &["open/large"]),
            model("local", &["own/small"]),
            model("mixed", &["open/down", "own/small"]),
            model("x-*", &["open/*"]),
        ],
    });
    gateway.apply(&[resource("Service", "ai", only_for(&["ann", "bob"], json!({ "config": { "llm": llm } })))]).await;
    for (names, statuses) in [
        ("fast open/small open/large-mini x-small lab-free", [200, 200, 403]),
        ("best alias x-large lab-1 open/lab-1", [200, 403, 403]),
        ("open/large open/LARGE open/large-2026-01-01 open/models/large:free", [200, 403, 403]),
        ("local own/any", [200, 403, 200]),
        ("mixed", [200, 500, 403]),
        (quoted, [403, 403, 200]),
    ] {
        for name in names.split(' ') {
            for (index, token) in callers.into_iter().enumerate() {
                assert_eq!(gateway.ask(&chat(name).by(token)).await.status, statuses[index], "{name} {index}");
            }
        }
    }
    let body = json!({ "model": "open/large", "input": "a", "prompt": "a" }).to_string();
    for path in ["/v1/embeddings", "/v1/images/generations", "/v1/responses"] {
        assert_eq!(gateway.call(post_json("ai", path, &body).token(&gateway.bob)).await.status, 403, "{path}");
    }
    for (token, names) in [(callers[1], json!(["fast", "lab-free", "mixed"])), (callers[2], json!([quoted, "local"]))] {
        let list = gateway.call(get("ai", "/v1/models").token(token)).await.json();
        assert_eq!(list["data"].as_array().unwrap().iter().map(|it| it["id"].clone()).collect::<Value>(), names);
    }
}

async fn files(gateway: &Gateway, [_, bob, cyd]: [&str; 3]) {
    let (own, open) = tokio::join!(Account::start(), Account::start());
    let of = |name: &str, account: &Account| json!({ "name": name, "type": "OPENAI", "url": account.url(), "fromSecret": "openai-key" });
    let llm = json!({ "passThrough": ["BATCHES"], "providers": [only_for(&[], of("closed", &own)), of("open", &open), only_for(&["cyd"], of("own", &own))] });
    gateway.apply(&[resource("Service", "ai", only_for(&["bob"], json!({ "config": { "llm": llm } })))]).await;
    let batch = upload("batch", lines(&[chat("own/gpt-ok")]));
    assert_eq!(gateway.call(batch.clone().token(bob)).await.status, 403);
    assert_eq!(gateway.call(upload("user_data", "a").token(bob)).await.status, 200);
    assert_eq!((own.files().len(), open.files().len()), (0, 1));
    for call in [batch, upload("user_data", "a")] {
        assert_eq!(gateway.call(call.token(cyd)).await.status, 200);
    }
    assert_eq!((own.files().len(), open.files().len()), (2, 1));
}

async fn servers(gateway: &Gateway, [_, bob, cyd]: [&str; 3]) {
    let (own, open) = tokio::join!(Server::start("own", MODERN), Server::start("open", MODERN));
    let servers = json!({ "servers": [only_for(&["cyd"], json!({ "config": "own" })), { "config": "open" }] });
    let spec = only_for(&["bob"], json!({ "authorization": null }));
    gateway.apply(&[with(mcp::service(&[own.config(), open.config()], servers), json!({ "spec": spec }))]).await;
    for version in [MODERN, LEGACY] {
        for (token, allowed, denied) in [(bob, &open, &own), (cyd, &own, &open)] {
            let client = Client::connect(gateway.nodes[0].http, version, Some(token)).await;
            let tools = client.names("tools").await;
            assert!(!tools.is_empty() && tools.iter().all(|tool| tool.starts_with(allowed.name)), "{tools:?}");
            assert_eq!(client.text(&format!("{}_add", allowed.name), json!({ "a": 1, "b": 2 })).await, "3");
            for method in ["tools/call", "prompts/get"] {
                let response = client.ask(method, json!({ "name": format!("{}_add", denied.name) })).await;
                assert_eq!(mcp::error(&response).1, -40002, "{method}");
            }
            let reads = denied.count("resources/read");
            client.ask("resources/read", json!({ "uri": denied.uri() })).await;
            assert_eq!(denied.count("resources/read"), reads);
            let resources = client.ask("resources/list", json!({})).await.text();
            assert!(resources.contains(&allowed.uri()) && !resources.contains(&denied.uri()), "{resources}");
        }
    }
}
