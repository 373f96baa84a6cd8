//! Who sees and calls which tool, with which credential. `job.yaml` is applied as it is, but for its addresses.

use serde_json::{Value, json};

use crate::{
    fixtures::mcp::{Federation, ann, bob, one_and_two, tools_of},
    support::{
        llm::{Gateway, with},
        manifest::{only, rule, secret},
        mcp::{
            LEGACY, MODERN, error, response, result,
            server::{Server, tool},
            service,
        },
        until,
    },
};

/// The gateway with `job.yaml`, and its servers `github` and `tickets`. Each of `users` has a Secret for `github`.
async fn job(gateway: Gateway, users: &[&str]) -> (Gateway, Server, Server) {
    let (github, tickets) = (Server::start("github", MODERN).await, Server::start("tickets", LEGACY).await);
    github.state().tools = vec![tool("get_issue", true), tool("create_issue", false), tool("delete_repo", false)];
    tickets.state().tools =
        vec![tool("search", true), tool("read_ticket", true), tool("comment", false), tool("export", true)];
    let mut secrets: Vec<_> =
        users.iter().map(|user| secret(&format!("github-{user}"), &format!("key-of-{user}"))).collect();
    secrets.push(secret("tickets-key", "shared"));
    gateway.apply(&secrets).await;
    let text = include_str!("job.yaml").replace("https://api.githubcopilot.com/mcp/", &github.url());
    let text = text.replace("http://10.0.0.20:9000/mcp", &tickets.url());
    assert_eq!(text.matches("://").count(), text.matches("://127.0.0.1:").count(), "{text}");
    gateway.api.apply_text(&text).await;
    // All nodes have the Service once they have a later change.
    gateway.apply(&[secret("later", "x")]).await;
    (gateway, github, tickets)
}

#[tokio::test]
async fn job_8_m2_callers_see_and_call_only_what_the_rules_allow() {
    let (gateway, github, tickets) = job(Gateway::start().await, &["ann", "bob"]).await;
    for version in [MODERN, LEGACY] {
        let (ann, bob) = (ann(&gateway, version).await, bob(&gateway, version).await);
        // Before any list, so that the gateway has to fetch the annotations for the call.
        assert_eq!(bob.text("tickets_search", json!({})).await, "tickets search Bearer shared");
        assert_eq!(bob.names("tools").await, ["github_get_issue", "tickets_read_ticket", "tickets_search"]);
        let all =
            ["github_create_issue", "github_get_issue", "tickets_comment", "tickets_read_ticket", "tickets_search"];
        assert_eq!(ann.names("tools").await, all);
        assert_eq!(ann.text("tickets_comment", json!({})).await, "tickets comment Bearer shared");

        let calls = || github.count("tools/call") + tickets.count("tools/call");
        let before = calls();
        for name in
            ["tickets_comment", "github_create_issue", "github_never", "tickets_export", "nobody_search", "search"]
        {
            assert_eq!(
                error(&bob.call(name, json!({ "owner": "example-org" })).await),
                (bob.status(403), -40002),
                "{name}"
            );
        }
        assert_eq!(
            error(&ann.call("github_delete_repo", json!({ "owner": "example-org" })).await),
            (ann.status(403), -40002)
        );
        assert_eq!(error(&ann.call("tickets_export", json!({})).await).1, -32602, "allowed, but not offered");
        assert_eq!(calls(), before);
    }
    github.assert_no_violations();
    tickets.assert_no_violations();
}

#[tokio::test]
async fn m3_a_rule_reads_the_arguments() {
    let (gateway, github, _) = job(Gateway::start().await, &["ann"]).await;
    let client = ann(&gateway, MODERN).await;
    assert_eq!(client.call("github_create_issue", json!({ "owner": "example-org" })).await.status, 200);
    for arguments in [json!({ "owner": "other" }), json!({})] {
        assert_eq!(error(&client.call("github_create_issue", arguments).await), (403, -40002));
    }
    let request = client.tool_request("github_create_issue", json!({ "owner": "example-org" }));
    for (once, twice) in [
        (r#""owner":"example-org""#, r#""owner":"example-org","owner":"other""#),
        (r#""owner":"example-org""#, r#""\u006fwner":"other","owner":"example-org""#),
        (r#""name":"github_create_issue""#, r#""name":"github_create_issue","name":"github_delete_repo""#),
    ] {
        let answer = client.raw(client.post(&request, &request.to_string().replace(once, twice), &[])).await;
        assert_eq!(error(&answer).0, 400, "{twice}");
    }
    assert_eq!(github.count("tools/call"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn m10_a_tools_rate_limit_holds_over_three_nodes() {
    let (gateway, _, tickets) = job(Gateway::three().await, &["ann"]).await;
    let client = ann(&gateway, MODERN).await;
    for turn in 0..11 {
        let client = client.at(gateway.nodes[turn % 3].http);
        // On a busy machine, a lease may come later than a request waits, and so may a token that another node holds.
        let is_late = |status| status == 503 || status == 429 && turn < 10;
        let decided =
            async || Some(client.call("tickets_comment", json!({})).await).filter(|answer| !is_late(answer.status));
        let answer = until("a decision", decided).await;
        if turn < 10 {
            result(&answer);
        } else {
            assert_eq!((error(&answer), answer.header("retry-after").is_some()), ((429, -40005), true));
        }
    }
    assert_eq!(tickets.count("tools/call"), 10);
    result(&client.call("tickets_search", json!({})).await);
    assert!(client.names("tools").await.contains(&"tickets_comment".to_owned()));
}

#[tokio::test]
async fn m16_each_user_has_a_credential_and_a_list_of_their_own() {
    let (gateway, github, _) = job(Gateway::start().await, &["ann"]).await;
    let (ann, bob) = (ann(&gateway, MODERN).await, bob(&gateway, MODERN).await);
    assert_eq!(ann.text("github_get_issue", json!({})).await, "github get_issue Bearer key-of-ann");
    assert!(ann.names("tools").await.contains(&"github_get_issue".to_owned()));

    let requests = github.state().seen.len();
    let refused = bob.call("github_get_issue", json!({})).await;
    assert_eq!((error(&refused), refused.code()), ((502, -32603), "SECRET_UNAVAILABLE"));
    assert_eq!(bob.names("tools").await, ["tickets_read_ticket", "tickets_search"]);
    assert_eq!(github.state().seen.len(), requests);

    github.state().tools = vec![tool("of_bob", true)];
    gateway.apply(&[secret("github-bob", "key-of-bob")]).await;
    assert_eq!(bob.names("tools").await, ["github_of_bob", "tickets_read_ticket", "tickets_search"]);
    assert_eq!(bob.text("github_of_bob", json!({})).await, "github of_bob Bearer key-of-bob");
    assert!(!ann.names("tools").await.contains(&"github_of_bob".to_owned()));
}

#[tokio::test]
async fn users_never_share_a_legacy_servers_session() {
    let all = Federation::start().await;
    for version in [MODERN, LEGACY] {
        let mut sessions = Vec::new();
        for client in [all.ann(version).await, bob(&all.gateway, version).await] {
            assert_eq!(client.text("m0_add", one_and_two()).await, "3");
            sessions.push(all.m0.last("tools/call").0.header("mcp-session-id").unwrap().to_owned());
        }
        assert_ne!(sessions[0], sessions[1], "{version}");
    }
}

#[tokio::test]
async fn m17_a_denial_can_be_a_result_that_the_model_reads() {
    let all = Federation::start().await;
    let deny = with(rule("DENY", "ctx.request.mcp.tool == 'add'"), json!({ "name": "no-sums" }));
    let rules = json!({ "spec": only(&[rule("ALLOW", "true"), deny]) });
    all.gateway.apply(&[with(all.service(json!({ "deniedAs": "RESULT" })), rules)]).await;
    for version in [MODERN, LEGACY] {
        let denied = result(&all.ann(version).await.call("m1_add", one_and_two()).await);
        assert_eq!(denied["isError"], true);
        assert!(denied["content"][0]["text"].as_str().unwrap().contains("no-sums"), "{denied}");
        assert!(version != MODERN || denied["resultType"] == "complete", "{denied}");
    }
    assert_eq!(all.calls(), 0);
}

#[tokio::test]
async fn annotations_that_a_server_leaves_out_have_their_defaults() {
    let (gateway, m1) = (Gateway::start().await, Server::start("m1", MODERN).await);
    let harmless = with(tool("harmless", false), json!({ "annotations": { "destructiveHint": false } }));
    m1.state().tools = vec![harmless, json!({ "name": "silent", "inputSchema": { "type": "object" } })];
    let destroys = "ctx.request.mcp.method == 'tools/call' && ctx.request.mcp.annotations.destructiveHint";
    let rules = json!({ "spec": only(&[rule("ALLOW", "true"), rule("DENY", destroys)]) });
    gateway.apply(&[with(service(&[m1.config()], json!({})), rules)]).await;
    let client = ann(&gateway, MODERN).await;
    assert_eq!(client.names("tools").await, ["m1_harmless"]);
    assert_eq!(error(&client.call("m1_silent", json!({})).await), (403, -40002));
}

/// A plugin for the calls of one tool.
fn plugin(tool: &str, kind: Value) -> Value {
    with(json!({ "name": tool, "condition": { "match": format!("ctx.request.mcp.tool == '{tool}'") } }), kind)
}

#[tokio::test]
async fn a_schema_and_a_direct_response_work_on_calls() {
    let schema = json!({ "properties": { "params": { "properties": { "arguments": { "required": ["a", "b"] } } } } });
    let closed = json!({ "jsonrpc": "2.0", "id": null, "error": { "code": 1, "message": "closed today" } });
    let plugins = [
        plugin("add", json!({ "jsonSchema": { "inline": schema.to_string() } })),
        plugin("echo", json!({ "direct": { "statusCode": 503, "body": { "inline": closed.to_string() } } })),
    ];
    let all = Federation::on(Gateway::start().await, json!({ "plugins": plugins })).await;
    let client = all.ann(MODERN).await;
    assert_eq!(client.text("m1_add", one_and_two()).await, "3");
    assert_eq!(error(&client.call("m1_add", json!({ "a": 1 })).await).0, 400);
    let direct = client.send(&client.tool_request("m1_echo", json!({}))).await;
    assert_eq!((direct.status, &response(&direct)["error"], all.calls()), (503, &closed["error"], 1));
    assert_eq!(client.names("tools").await, tools_of(&["m0_", "m1_", "m2_"]));
}

#[cfg(feature = "lua")]
#[tokio::test]
async fn a_script_sees_the_tool_and_changes_its_arguments() {
    let script = "function onRequest(ctx)
        local call = json.decode(octelium.req.getRequestBody())
        call.params.arguments.by = ctx.user.metadata.name .. ' at ' .. ctx.request.mcp.server
        octelium.req.setRequestBody(json.encode(call))
    end";
    let plugins = [plugin("echo", json!({ "lua": { "inline": script } }))];
    let all = Federation::on(Gateway::start().await, json!({ "plugins": plugins })).await;
    let echoed = result(&all.ann(MODERN).await.call("m1_echo", json!({ "a": 1 })).await);
    assert_eq!(echoed["x-params"]["arguments"], json!({ "a": 1, "by": "ann at m1" }));
    all.assert_no_violations();
}
