//! Modern clients at legacy servers.

use serde_json::{Value, json};

use crate::{
    fixtures::mcp::{Federation, ann, one_and_two},
    support::{
        llm::person,
        mcp::{CAPABILITIES, Client, LEGACY, MODERN, VERSIONS, error, notified, result, server::tool, text},
        until,
    },
};

/// The `params` that repeat a call of `tool` with an answer to the question in `asked`.
fn answered(tool: &str, asked: &Value) -> Value {
    let key = asked["inputRequests"].as_object().unwrap().keys().next().unwrap();
    let answers = json!({ key: { "action": "accept", "content": { "name": "Ann" } } });
    json!({ "name": tool, "arguments": {}, "requestState": asked["requestState"], "inputResponses": answers })
}

#[tokio::test]
async fn only_a_client_that_can_fall_back_is_offered_legacy_versions_alone() {
    let all = Federation::start().await;
    let offered = async |agent: &str| {
        let client = all.ann(MODERN).await;
        let request = client.request("server/discover", json!({}));
        let answer = client.raw(client.post(&request, &request.to_string(), &[("User-Agent", agent)])).await;
        result(&answer)["supportedVersions"].take()
    };
    assert_eq!(offered("python-httpx2/2.18.2").await, json!(VERSIONS[1..]));
    assert_eq!(all.m0.count("initialize"), 0);
    assert_eq!(offered("node").await, json!(VERSIONS));
    all.gateway.apply(&[all.service(json!({ "protocol": { "versions": [MODERN] } }))]).await;
    assert_eq!(offered("python-httpx2/2.18.2").await, json!([MODERN]));
    all.gateway.apply(&[all.service(json!({ "servers": [{ "config": "m1" }] }))]).await;
    assert_eq!(offered("python-httpx2/2.18.2").await, json!(VERSIONS));
}

#[tokio::test]
async fn agents_of_one_user_with_other_names_or_sessions_share_no_session_at_a_server() {
    let all = Federation::start().await;
    let session = async |client: &Client, name: &str| {
        let mut request = client.tool_request("m0_add", one_and_two());
        request["params"]["_meta"]["io.modelcontextprotocol/clientInfo"] = json!({ "name": name, "version": "1" });
        assert_eq!(text(&client.send(&request).await), "3");
        all.m0.last("tools/call").0.header("mcp-session-id").unwrap().to_owned()
    };
    let (client, again) = (all.ann(MODERN).await, person(&all.gateway.api, "ann", &["staff", "red"]).await);
    let first = session(&client, "editor").await;
    assert_ne!(session(&client, "terminal").await, first);
    assert_ne!(session(&client.by(&again), "editor").await, first);
    assert_eq!(session(&client, "editor").await, first);
}

#[tokio::test]
async fn a_suspended_call_is_only_its_own_requests_and_ends_with_its_client() {
    let all = Federation::start().await;
    all.m0.state().tools.push(tool("ask-slow", false));
    let client = all.ann(MODERN).await;
    let asked = result(&client.call("m0_ask", json!({})).await);
    let (own, mut changed) = (answered("m0_ask", &asked), answered("m0_ask", &asked));
    changed["arguments"] = one_and_two();
    for (client, params) in
        [(&client.by(&all.gateway.bob), own.clone()), (&client, answered("m0_add", &asked)), (&client, changed)]
    {
        assert_eq!(error(&client.ask("tools/call", params).await), (400, -32602));
    }
    assert_eq!(text(&client.ask("tools/call", own.clone()).await), "Hello, Ann");
    assert_eq!(error(&client.ask("tools/call", own).await), (400, -32602));
    assert_eq!(all.calls(), 1);

    let mut params = answered("m0_ask-slow", &result(&client.call("m0_ask-slow", json!({})).await));
    params["_meta"]["progressToken"] = "second".into();
    let mut call = client.open(&client.request("tools/call", params)).await;
    all.m0.release();
    assert_eq!(notified(&mut call, "notifications/progress").await["params"]["progressToken"], "second");
    call.leave();
    until("the cancellation", async || (all.m0.state().cancelled == 1).then_some(())).await;

    let mut request = client.tool_request("m0_ask", json!({}));
    request["params"]["_meta"][CAPABILITIES] = json!({});
    let answer = client.send(&request).await;
    assert!(error(&answer).1 == -32603 && answer.text().contains("asks the client"), "{}", answer.text());
}

#[tokio::test]
async fn a_lost_session_is_recognized_in_each_servers_words() {
    let all = Federation::start().await;
    let unread = json!({ "jsonrpc": "2.0", "id": null, "error": { "code": -32000, "message": "Bad Request: Server not initialized" } });
    for refusal in [
        (400, json!("Bad Request: No valid session ID provided")),
        (400, json!({ "error": "Invalid session" })),
        (400, unread),
        (410, Value::Null),
    ] {
        all.m0.state().unknown_session = Some(refusal);
        for version in [MODERN, LEGACY] {
            let client = ann(&all.gateway, version).await;
            assert_eq!(client.text("m0_add", one_and_two()).await, "3");
            all.m0.state().sessions.clear();
            assert_eq!(client.text("m0_add", one_and_two()).await, "3");
        }
    }
}
