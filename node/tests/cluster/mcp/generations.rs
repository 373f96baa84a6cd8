//! The part of `it/mcp/generations.rs` that needs several nodes, a kill, a wrong clock or much time.

use serde_json::json;

use crate::{
    fixtures::mcp::Federation,
    support::{
        llm::Gateway,
        mcp::{MODERN, server::tool},
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_modern_client_answers_a_legacy_server_at_any_node() {
    let all = Federation::on(Gateway::three().await, json!({})).await;
    all.m0.state().tools.push(tool("ask-aside", false));
    let client = all.ann(MODERN).await;
    // The result needs several letters.
    let long = "n".repeat(200_000);
    for (tool, node, name) in [("m0_ask", 0, "Ann"), ("m0_ask", 1, &long), ("m0_ask-aside", 2, "Anna")] {
        let other = client.at(all.gateway.nodes[node].http);
        assert!(client.answering(tool, &other, name).await == format!("Hello, {name}"), "{tool} at {node}");
    }
    assert_eq!(all.calls(), 3, "no tool runs twice");
    assert_eq!(all.m0.last("initialize").1["params"]["capabilities"], json!({ "elicitation": {} }));
    all.assert_no_violations();
}
