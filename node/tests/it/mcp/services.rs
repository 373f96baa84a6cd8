//! MCP together with the other features of a Service.

use serde_json::json;

use crate::{
    fixtures::mcp::{ann, bob, one_and_two, tools_of},
    support::{
        http::get,
        llm::{Gateway, with},
        manifest::{self, only, rule, secret},
        mcp::{
            LEGACY, MODERN, error, result,
            server::{Server, tool},
            service, text,
        },
        upstream::{Upstream, answer},
    },
};

#[tokio::test]
async fn an_http_service_has_an_endpoint_that_its_plain_paths_cannot_reach() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", MODERN).await);
    let rules =
        only(&[rule("ALLOW", "true"), rule("DENY", "has(ctx.request.mcp) && ctx.request.mcp.tool == 'whoami'")]);
    let http = json!({ "config": { "http": { "mcp": {}, "path": { "removePrefix": "/app", "addPrefix": "/own" } } } });
    gateway.apply(&[manifest::service("tools", &m1.url().replace("/own/mcp", ""), with(rules, http))]).await;
    for version in [MODERN, LEGACY] {
        let client = ann(&gateway, version).await;
        assert_eq!(client.text("add", one_and_two()).await, "3");
        assert_eq!(error(&client.call("whoami", json!({})).await).1, -40002);
        assert!(!client.names("tools").await.contains(&"whoami".to_owned()));
    }
    let before = m1.state().seen.len();
    for path in ["/MCP/", "/app/mcp", "/app/MCP/", "/app/%6dcp"] {
        assert_eq!(gateway.call(get("tools", path).token(&gateway.ann)).await.code(), "NOT_FOUND", "{path}");
    }
    assert_eq!(m1.state().seen.len(), before);
    gateway.call(get("tools", "/app/page").token(&gateway.ann)).await;
    assert_eq!(m1.state().seen[before].0.target, "/own/page");
}

#[tokio::test]
async fn a_servers_stream_needs_no_type() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", LEGACY).await);
    m1.state().is_untyped = true;
    gateway.apply(&[service(&[m1.config()], json!({}))]).await;
    assert_eq!(ann(&gateway, MODERN).await.text("m1_add", one_and_two()).await, "3");
}

#[tokio::test]
async fn a_legacy_session_stays_with_the_replica_that_began_it() {
    let (gateway, one, other) =
        tokio::join!(Gateway::start(), Server::start("one", LEGACY), Server::start("other", LEGACY));
    let endpoints = json!([{ "url": one.url() }, { "url": other.url() }]);
    let config = json!({ "name": "m0", "upstream": { "loadbalance": { "endpoints": endpoints } } });
    gateway.apply(&[with(service(&[config], json!({})), json!({ "spec": { "port": 80 } }))]).await;
    for version in [LEGACY, MODERN] {
        let client = ann(&gateway, version).await;
        let first = client.text("m0_whoami", json!({})).await;
        for _ in 0..10 {
            assert_eq!(client.text("m0_whoami", json!({})).await, first);
        }
    }
    assert_eq!(one.count("initialize") + other.count("initialize"), 2);
    one.assert_no_violations();
    other.assert_no_violations();
}

#[tokio::test]
async fn a_rule_of_dynamic_config_gives_some_callers_more_servers() {
    let (gateway, m0, m1) = tokio::join!(Gateway::start(), Server::start("m0", LEGACY), Server::start("m1", MODERN));
    let staff = json!({ "name": "staff", "parent": "default", "mcp": { "servers": [{ "config": "m1" }] } });
    let chosen = json!({ "condition": { "match": "'staff' in ctx.user.spec.groups" }, "configName": "staff" });
    let tools = service(&[m0.config(), m1.config(), staff], json!({ "servers": [{ "config": "m0" }] }));
    gateway.apply(&[with(tools, json!({ "spec": { "dynamicConfig": { "rules": [chosen] } } }))]).await;
    for version in [MODERN, LEGACY] {
        let (ann, bob) = (ann(&gateway, version).await, bob(&gateway, version).await);
        assert_eq!(ann.names("tools").await, tools_of(&["m0_", "m1_"]));
        assert_eq!(bob.names("tools").await, tools_of(&["m0_"]));
        assert_eq!(ann.text("m1_add", one_and_two()).await, "3");
        assert_eq!(error(&bob.call("m1_add", one_and_two()).await).1, -32602);
    }
}

#[cfg(feature = "opa")]
#[tokio::test]
async fn a_rego_module_decides_on_calls_and_lists() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", MODERN).await);
    let module = "package octelium.condition\nimport input.ctx.request.mcp\nmatch if { mcp.tool == \"add\"; mcp.arguments.a < 5 }";
    let rules = only(&[json!({ "effect": "ALLOW", "condition": { "opa": { "inline": module } } })]);
    gateway.apply(&[with(service(&[m1.config()], json!({})), json!({ "spec": rules }))]).await;
    for version in [MODERN, LEGACY] {
        let client = ann(&gateway, version).await;
        assert_eq!(client.text("m1_add", one_and_two()).await, "3");
        assert_eq!(error(&client.call("m1_add", json!({ "a": 5, "b": 1 })).await).1, -40002);
        assert_eq!(error(&client.call("m1_echo", one_and_two()).await).1, -40002);
        assert!(client.names("tools").await.contains(&"m1_add".to_owned()));
    }
}

#[tokio::test]
async fn a_plain_service_sends_each_users_secret_and_caches_them_apart() {
    let gateway = Gateway::start().await;
    let upstream = Upstream::start(|seen| {
        answer("200 OK", &[("Cache-Control", "public, max-age=60")], seen.header("authorization").unwrap_or_default())
    })
    .await;
    let cache = json!({
        "name": "cache", "condition": { "matchAny": true }, "cache": { "key": { "eval": "ctx.request.http.uri" } },
    });
    let auth = json!({ "bearer": { "fromSecretEval": "'key-' + ctx.user.metadata.name" } });
    let http = json!({ "config": { "http": { "auth": auth, "plugins": [cache] } } });
    gateway.apply(&[secret("key-ann", "of-ann"), manifest::service("svc", &upstream.url(), http)]).await;
    let call = async |token: &str| gateway.call(get("svc", "/").token(token)).await;
    assert_eq!(call(&gateway.ann).await.text(), "Bearer of-ann");
    assert_eq!(call(&gateway.bob).await.code(), "SECRET_UNAVAILABLE");
    gateway.apply(&[secret("key-bob", "of-bob")]).await;
    assert_eq!(call(&gateway.bob).await.text(), "Bearer of-bob");
    assert_eq!(call(&gateway.ann).await.text(), "Bearer of-ann");
    assert_eq!(upstream.seen().len(), 2);
}

#[tokio::test]
async fn the_cache_plugin_leaves_mcp_requests_alone() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", MODERN).await);
    let cache = json!({ "key": { "eval": "ctx.request.http.uri" }, "allowUnsafeMethods": true });
    let plugin = json!({ "name": "cache", "condition": { "matchAny": true }, "cache": cache });
    let http = json!({ "config": { "http": { "mcp": {}, "path": { "addPrefix": "/own" }, "plugins": [plugin] } } });
    gateway.apply(&[manifest::service("tools", &m1.url().replace("/own/mcp", ""), http)]).await;
    let client = ann(&gateway, MODERN).await;
    let request = client.tool_request("add", one_and_two());
    for _ in 0..2 {
        assert_eq!(text(&client.raw(client.post(&request, &request.to_string(), &[("Accept", "*/*")])).await), "3");
    }
    assert_eq!(m1.count("tools/call"), 2);
}

#[tokio::test]
async fn what_changes_with_each_request_begins_no_session_and_stays_out_of_discovery() {
    let (gateway, m0) = (Gateway::start().await, Server::start("m0", LEGACY).await);
    gateway.apply(&[service(&[m0.config()], json!({}))]).await;
    let client = ann(&gateway, MODERN).await;
    for id in ["1", "2", "3"] {
        let mut request = client.tool_request("m0_add", one_and_two());
        request["params"]["_meta"]["io.modelcontextprotocol/clientInfo"] = json!({ "name": "odd", "version": id });
        let headers = [("Idempotency-Key", id), ("X-Amzn-Trace-Id", id), ("User-Agent", "odd")];
        assert_eq!(text(&client.raw(client.post(&request, &request.to_string(), &headers)).await), "3");
    }
    assert_eq!(["server/discover", "initialize", "tools/list"].map(|method| m0.count(method)), [1; 3]);
    let (discovery, _) = m0.last("server/discover");
    assert!(discovery.header("user-agent") == Some("octelium") && !discovery.text().contains("odd"));
    assert_eq!(m0.last("tools/call").0.header("idempotency-key"), Some("3"));
}

#[tokio::test]
async fn a_call_is_decided_by_the_list_that_the_plugins_edits_get() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", MODERN).await);
    let script = "function onRequest(ctx) octelium.req.setRequestHeader('X-Tenant', 'one') end";
    let plugin = json!({ "name": "tenant", "condition": { "matchAny": true }, "lua": { "inline": script } });
    let rules = only(&[rule("ALLOW", "ctx.request.mcp.annotations.readOnlyHint")]);
    gateway.apply(&[with(service(&[m1.config()], json!({ "plugins": [plugin] })), json!({ "spec": rules }))]).await;
    let client = ann(&gateway, MODERN).await;
    assert_eq!(client.names("tools").await, ["m1_whoami"]);
    assert_eq!(error(&client.call("m1_add", one_and_two()).await), (403, -40002));
    assert_eq!(m1.count("tools/call"), 0);
}

#[tokio::test]
async fn an_unlisted_resource_does_not_get_around_a_plugin() {
    let (gateway, m1, m2) = tokio::join!(Gateway::start(), Server::start("m1", MODERN), Server::start("m2", MODERN));
    let condition = json!({ "match": "ctx.request.mcp.server == 'm2'" });
    let plugin = json!({ "name": "closed", "condition": condition, "direct": { "statusCode": 403 } });
    gateway.apply(&[service(&[m1.config(), m2.config()], json!({ "plugins": [plugin] }))]).await;
    let client = ann(&gateway, MODERN).await;
    error(&client.ask("resources/read", json!({ "uri": "test://m2/unlisted" })).await);
    assert_eq!(m2.count("resources/read"), 0);
}

#[tokio::test]
async fn a_misspelled_argument_does_not_reveal_a_hidden_tool() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", MODERN).await);
    for tool in &mut m1.state().tools {
        tool["inputSchema"]["properties"] = json!({ "a": { "type": "number" } });
    }
    let rules = only(&[rule("ALLOW", "ctx.request.mcp.tool == 'add' && !has(ctx.request.mcp.arguments.a)")]);
    gateway.apply(&[with(service(&[m1.config()], json!({})), json!({ "spec": rules }))]).await;
    let client = ann(&gateway, MODERN).await;
    for (name, refusal) in [("m1_add", (400, -32602)), ("m1_echo", (403, -40002)), ("m1_none", (403, -40002))] {
        assert_eq!(error(&client.call(name, json!({ "A": 1 })).await), refusal, "{name}");
    }
    assert_eq!(m1.count("tools/call"), 0);
}

#[tokio::test]
async fn a_listed_resource_is_read_without_asking_later_servers() {
    let (gateway, m1, m2) = tokio::join!(Gateway::start(), Server::start("m1", MODERN), Server::start("m2", MODERN));
    gateway.apply(&[service(&[m1.config(), m2.config()], json!({}))]).await;
    let read = ann(&gateway, MODERN).await.ask("resources/read", json!({ "uri": m1.uri() })).await;
    assert_eq!(result(&read)["contents"][0]["text"], "m1");
    assert_eq!(m2.state().seen.len(), 0);
}

#[tokio::test]
async fn a_stream_that_breaks_off_is_resumed() {
    let (gateway, m0) = (Gateway::start().await, Server::start("m0", LEGACY).await);
    m0.state().tools.push(tool("break", false));
    gateway.apply(&[service(&[m0.config()], json!({}))]).await;
    assert_eq!(ann(&gateway, MODERN).await.text("m0_break", json!({})).await, "resumed");

    let client = ann(&gateway, LEGACY).await;
    let broken = client.send(&client.tool_request("m0_break", json!({}))).await.text();
    let id = broken.lines().find_map(|line| line.strip_prefix("id:")).unwrap().trim();
    assert_eq!(text(&client.raw(client.bare("GET").header("Last-Event-ID", id)).await), "resumed");
}
