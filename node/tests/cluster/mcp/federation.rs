//! The part of `it/mcp/federation.rs` that needs several nodes, a kill, a wrong clock or much time.

use serde_json::json;

use crate::{
    fixtures::mcp::{Federation, bob},
    support::{
        llm::Gateway,
        mcp::{LEGACY, MODERN, error, result},
        until,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn m12_a_servers_question_is_answered_at_another_node() {
    let all = Federation::on(Gateway::three().await, json!({})).await;
    let other = all.gateway.nodes[1].http;
    let (modern, legacy) = (all.ann(MODERN).await, all.ann(LEGACY).await);
    assert_eq!(modern.answering("m2_ask", &modern.at(other), "Ann").await, "Hello, Ann");
    assert_eq!(all.m2.last("tools/call").1["params"]["requestState"], "state of m2");
    assert_eq!(legacy.answering("m0_ask", &legacy.at(other), "Annie").await, "Hello, Annie");
    assert_eq!(legacy.answering("m1_ask", &legacy.at(other), "Anna").await, "Hello, Anna");

    let state = result(&modern.call("m2_ask", json!({})).await)["requestState"].take();
    let (calls, bob) = (all.calls(), modern.by(&all.gateway.bob));
    for (client, name, state) in
        [(&bob, "m2_ask", &state), (&modern, "m1_ask", &state), (&modern, "m2_ask", &json!("state of m2"))]
    {
        let params = json!({ "name": name, "arguments": {}, "requestState": state, "inputResponses": {} });
        assert_eq!(error(&client.ask("tools/call", params).await).1, -32602, "{name} with {state}");
    }
    assert_eq!(all.calls(), calls);
    all.assert_no_violations();
}

#[tokio::test]
async fn m14_a_long_list_has_pages_whose_cursor_is_its_callers_own() {
    let all =
        Federation::on(Gateway::start().await, json!({ "servers": [{ "config": "m0" }, { "config": "m1" }] })).await;
    let mut expected = Vec::new();
    for server in [&all.m0, &all.m1] {
        server.state().tools = (0..5001).map(|number| json!({ "name": format!("t{number:04}") })).collect();
        expected.extend((0..5001).map(|number| format!("{}_t{number:04}", server.name)));
    }
    let client = bob(&all.gateway, MODERN).await;
    // On a busy machine, the first attempt is cut for time.
    until("all tools", async || (client.names("tools").await == expected).then_some(())).await;
    let first = result(&client.ask("tools/list", json!({})).await);
    assert_eq!(first["tools"].as_array().unwrap().len(), 10_000);
    for cursor in [&first["nextCursor"], &json!("500")] {
        assert_eq!(error(&all.ann(MODERN).await.ask("tools/list", json!({ "cursor": cursor })).await), (400, -32602));
    }
}
