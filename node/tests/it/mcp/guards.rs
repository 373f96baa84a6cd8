//! Guards on arguments and results.

use serde_json::{Value, json};

use crate::{
    fixtures::mcp::Federation,
    support::{
        llm::Gateway,
        mcp::{LEGACY, MODERN, error, messages, result, server::tool},
        until,
    },
};

fn guard(name: &str, guardrail: Value) -> Value {
    json!({ "name": name, "condition": { "match": "!has(ctx.request.mcp.arguments.free)" }, "guardrail": guardrail })
}

#[tokio::test]
async fn m13_arguments_and_results_are_guarded_in_both_generations() {
    let results = json!([{ "type": "EMAIL", "action": "REDACT" }, { "regex": "poison" }]);
    let plugins = [
        guard("results", json!({ "leg": "RESPONSE", "scopes": ["TOOL_RESULTS"], "patterns": results })),
        guard("arguments", json!({ "patterns": [{ "type": "US_SSN", "action": "REDACT" }, { "type": "IBAN" }] })),
    ];
    let mcp = json!({ "plugins": plugins, "visibility": { "includeAllRequestHeaders": true } });
    let federation = Federation::on(Gateway::start().await, mcp).await;
    federation.servers().iter().for_each(|server| server.state().tools.push(tool("mirror", true)));

    for (version, server) in
        [MODERN, LEGACY].into_iter().flat_map(|version| [(version, &federation.m0), (version, &federation.m1)])
    {
        let (client, name) = (federation.ann(version).await, format!("{}_mirror", server.name));
        for is_stream in [false, true] {
            let arguments = |mail: &str, number: &str| json!({ "id": mail, "number": number, "stream": is_stream });
            let request = client.tool_request(&name, arguments("eve@example.com", "536-90-4399"));
            let answer =
                client.raw(client.post(&request, &request.to_string(), &[("Mcp-Param-Number", "536-90-4399")])).await;
            let (seen, sent) = server.last("tools/call");
            assert_eq!(sent["params"]["arguments"], arguments("eve@example.com", "[REDACTED:us-ssn]"));
            assert_eq!(seen.header("mcp-param-number"), None);
            let (got, expected) = (result(&answer), arguments("[REDACTED:email]", "[REDACTED:us-ssn]"));
            assert_eq!(
                (&got["structuredContent"], &got["content"][0]["text"]),
                (&expected, &json!(expected.to_string()))
            );
            assert_eq!(
                (messages(&answer.text()).len(), answer.text().contains("eve@")),
                (1 + usize::from(is_stream), false)
            );

            let is_last = |record: &Value| record["entry"]["info"]["mcp"]["type"] != "STREAM_START";
            let node = &federation.gateway.nodes[0];
            let record = until("the record", async || node.records(&answer.agent).into_iter().find(is_last)).await;
            let results: Vec<_> = record["entry"]["info"]["mcp"]["guardrails"]
                .as_array()
                .unwrap()
                .iter()
                .map(|one| &one["result"])
                .collect();
            assert_eq!(results, ["MODIFIED", "MODIFIED"]);
            let text = record.to_string();
            assert!(
                text.contains("[REDACTED:us-ssn]") && !text.contains("536-90") && !text.contains("argumentsHash"),
                "{text}"
            );

            let withheld =
                client.send(&client.tool_request(&name, json!({ "a": "poison", "stream": is_stream }))).await;
            assert!(error(&withheld).1 == -40002 && !withheld.text().contains("poison"), "{}", withheld.text());
        }
        let calls = federation.calls();
        let refused = client.call(&name, json!({ "to": ["GB82WEST12345698765432"] })).await;
        assert_eq!((error(&refused), federation.calls()), ((client.status(400), -40002), calls));
        assert_eq!(client.text(&name, json!({ "a": "poison", "free": true })).await, r#"{"a":"poison","free":true}"#);
    }
    federation.assert_no_violations();
}
