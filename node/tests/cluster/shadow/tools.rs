//! Shadow rules and guards at MCP servers.

use serde_json::json;

use super::{found, named_rule, plugin, shadow};
use crate::support::{
    llm::{Gateway, with},
    manifest::inline,
    mcp::{
        Client, LEGACY, MODERN, result,
        server::{Server, tool},
        service,
    },
};

#[tokio::test]
async fn lists_calls_and_servers_are_left_alone() {
    let (gateway, server) = (Gateway::start().await, Server::start("m1", MODERN).await);
    server.state().tools.push(tool("mirror", false));
    let patterns = json!([{ "type": "EMAIL", "action": "REDACT" }]);
    let plugins = [
        shadow(plugin("mail", "guardrail", json!({ "leg": "BOTH", "patterns": patterns }))),
        shadow(plugin("poison", "guardrail", json!({ "leg": "RESPONSE", "patterns": [{ "regex": "poison" }] }))),
    ];
    let mut tools = service(&[], json!({ "plugins": plugins, "servers": null }));
    tools["spec"]["config"]["upstream"] = json!({ "url": server.url() });
    tools["spec"].as_object_mut().unwrap().remove("dynamicConfig");
    let writes = "ctx.request.mcp.method == 'tools/call' && !ctx.request.mcp.annotations.readOnlyHint";
    let rules = inline(&[named_rule("no-writes", "DENY", writes)]);
    tools["spec"]["authorization"] = with(rules, json!({ "policies": ["allow-all"] }));
    gateway.apply(&[tools]).await;
    let connect = async |version| Client::connect(gateway.nodes[0].http, version, Some(&gateway.ann)).await;

    let unlisted = connect(MODERN).await.call("mirror", json!({})).await;
    assert_eq!((&*found(&gateway, &unlisted).await, server.count("tools/list")), ("RULE no-writes UNKNOWN", 0));
    for (version, is_stream) in [(MODERN, false), (LEGACY, true)] {
        let client = connect(version).await;
        assert!(client.names("tools").await.contains(&"mirror".to_owned()));
        let arguments = json!({ "to": "eve@example.com", "text": "poison", "stream": is_stream });
        let answer = client.send(&client.tool_request("mirror", arguments.clone())).await;
        assert_eq!(result(&answer)["structuredContent"], arguments);
        let expected = "GUARD mail MODIFIED, GUARD mail MODIFIED, GUARD poison DENIED, RULE no-writes DENIED";
        assert_eq!(found(&gateway, &answer).await, expected, "{version}");
    }
    server.assert_no_violations();
}
