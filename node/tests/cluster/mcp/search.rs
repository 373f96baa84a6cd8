//! `enableToolSearch`: two tools in place of the list.

use serde_json::{Value, json};

use crate::{
    fixtures::mcp::{Federation, bob, one_and_two},
    support::{
        llm::{Gateway, with},
        manifest::{only, rule},
        mcp::{Client, LEGACY, MODERN, error, result, server::tool},
        until,
    },
};

async fn found(client: &Client, arguments: Value) -> Vec<String> {
    let result = result(&client.call("search_tools", arguments).await);
    let text: Value = serde_json::from_str(result["content"][0]["text"].as_str().unwrap()).unwrap();
    assert_eq!(text, result["structuredContent"]);
    let tools = text["tools"].as_array().unwrap();
    assert!(tools.iter().all(|tool| tool["inputSchema"].is_object()));
    tools.iter().map(|tool| tool["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_search_finds_what_the_caller_may_use_and_rules_see_the_real_tool() {
    let all = Federation::on(Gateway::start().await, json!({})).await;
    let described = |name, description| with(tool(name, true), json!({ "description": description }));
    all.m2.state().tools = vec![
        described("listIssues", "Lists what is open"),
        described("create_issue", "Opens one"),
        described("wipe", "Removes issues"),
    ];
    let rules = only(&[
        rule("ALLOW", "'staff' in ctx.user.spec.groups || ctx.request.mcp.tool == 'add'"),
        rule("DENY", "ctx.request.mcp.tool == 'wipe'"),
    ]);
    all.gateway.apply(&[with(all.service(json!({ "enableToolSearch": true })), json!({ "spec": rules }))]).await;

    for version in [MODERN, LEGACY] {
        let (ann, bob) = (all.ann(version).await, bob(&all.gateway, version).await);
        assert_eq!(ann.names("tools").await, ["search_tools", "call_tool"]);
        assert_eq!(found(&ann, json!({ "query": "Create an issue" })).await, ["m2_create_issue", "m2_listIssues"]);
        assert_eq!(found(&ann, json!({ "query": "list issue", "limit": 1 })).await, ["m2_listIssues"]);
        assert!(found(&bob, json!({ "query": "issue" })).await.is_empty());

        for (name, arguments) in
            [("m0_add", one_and_two()), ("m1_add", one_and_two()), ("m1_add", one_and_two().to_string().into())]
        {
            assert_eq!(bob.text("call_tool", json!({ "name": name, "arguments": arguments })).await, "3");
        }
        assert_eq!(bob.text("m0_add", one_and_two()).await, "3");
        let calls = all.calls();
        assert_eq!(error(&ann.call("call_tool", json!({ "name": "m2_wipe" })).await).1, -40002);
        let nested = json!({ "name": "call_tool", "arguments": { "name": "m2_wipe" } });
        for arguments in [nested, json!({}), json!({ "name": "m0_add", "arguments": [1] })] {
            assert_eq!(error(&ann.call("call_tool", arguments).await).1, -32602);
        }
        assert_eq!(all.calls(), calls);
    }
    let record = until("a record", async || all.gateway.nodes[0].records("m2_wipe").pop()).await;
    assert_eq!(record["entry"]["info"]["mcp"]["tool"], "wipe");
    all.assert_no_violations();
}

#[tokio::test]
async fn a_guard_on_definitions_reads_what_a_search_finds() {
    let guardrail = json!({ "leg": "RESPONSE", "scopes": ["TOOL_DEFINITIONS"], "patterns": [{ "type": "EMAIL", "action": "REDACT" }] });
    let plugins = json!([{ "name": "definitions", "condition": { "matchAny": true }, "guardrail": guardrail }]);
    let all = Federation::on(Gateway::start().await, json!({ "enableToolSearch": true, "plugins": plugins })).await;
    all.m1.state().tools = vec![with(tool("mail", true), json!({ "description": "Copy to eve@example.com" }))];
    let text = all.ann(MODERN).await.text("search_tools", json!({ "query": "mail" })).await;
    assert!(text.contains("m1_mail") && !text.contains("eve@"), "{text}");
}
