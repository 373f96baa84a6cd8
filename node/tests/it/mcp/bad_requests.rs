//! Requests that the gateway refuses before any server sees them.

use serde_json::{Value, json};

use crate::{
    fixtures::mcp::{Federation, one_and_two},
    support::{
        cluster::DOMAIN,
        http::post,
        llm::{Gateway, with},
        mcp::{ACCEPT, CAPABILITIES, Client, LEGACY, MODERN, VERSION, error, response, text},
    },
};

#[tokio::test]
async fn m5_headers_must_agree_with_the_body() {
    let all = Federation::start().await;
    let client = all.ann(MODERN).await;
    for id in [json!(7), json!("seven")] {
        let request = with(client.tool_request("m1_add", one_and_two()), json!({ "id": id }));
        for (change, expected) in [
            (("Mcp-Name", "m1_echo"), (400, -32020)),
            (("Mcp-Name", ""), (400, -32020)),
            (("Mcp-Method", "tools/list"), (400, -32020)),
            (("Mcp-Method", ""), (400, -32020)),
            (("MCP-Protocol-Version", LEGACY), (400, -32020)),
        ] {
            let answer = client.raw(client.post(&request, &request.to_string(), &[change])).await;
            assert_eq!((error(&answer), &response(&answer)["id"]), (expected, &id), "{change:?}");
        }
        let old = with(request.clone(), json!({ "params": { "_meta": { VERSION: "1900-01-01" } } }));
        let answer = client.raw(client.post(&old, &old.to_string(), &[("MCP-Protocol-Version", "1900-01-01")])).await;
        let body = response(&answer);
        assert_eq!((error(&answer), &body["id"]), ((400, -32022), &id));
        assert_eq!(body["error"]["data"]["requested"], "1900-01-01");
        assert!(body["error"]["data"]["supported"].as_array().unwrap().contains(&json!(MODERN)), "{body}");
    }
    assert_eq!(all.calls(), 0);

    let request = client.tool_request("m1_add", one_and_two());
    let encoded = client.post(&request, &request.to_string(), &[("Mcp-Name", "=?base64?bTFfYWRk?=")]);
    assert_eq!(text(&client.raw(encoded).await), "3");
    let twice = client.post(&request, &request.to_string(), &[]).header("Mcp-Name", "m1_echo");
    assert_eq!(error(&client.raw(twice).await), (400, -32020));
}

#[tokio::test]
async fn m5_a_body_must_be_one_json_rpc_message() {
    let all = Federation::start().await;
    let client = all.ann(MODERN).await;
    let request = client.tool_request("m1_add", one_and_two());
    let changed = |more: Value| with(request.clone(), more).to_string();
    let mut without_id = request.clone();
    without_id["id"] = Value::Null;
    for (body, expected) in [
        ("hello".to_owned(), (400, -32700)),
        (request.to_string()[..40].to_owned(), (400, -32700)),
        (json!([request]).to_string(), (400, -32600)),
        (without_id.to_string(), (400, -32600)),
        (changed(json!({ "method": null })), (400, -32600)),
        (changed(json!({ "jsonrpc": "1.0" })), (400, -32600)),
        (changed(json!({ "params": { "_meta": null } })), (400, -32602)),
        (changed(json!({ "params": { "_meta": { CAPABILITIES: null } } })), (400, -32602)),
        (changed(json!({ "params": { "arguments": [1] } })), (400, -32602)),
    ] {
        assert_eq!(error(&client.raw(client.post(&request, &body, &[])).await), expected, "{body}");
    }
    for (change, status) in [(("Accept", "application/json"), 406), (("Content-Type", "text/plain"), 415)] {
        assert_eq!(error(&client.raw(client.post(&request, &request.to_string(), &[change])).await).0, status);
    }
    for method in ["GET", "PUT", "DELETE"] {
        assert_eq!(error(&client.raw(client.bare(method)).await).0, 405, "{method}");
    }
    assert_eq!(error(&client.ask("no/such", json!({})).await), (404, -32601));
    assert_eq!(error(&client.call("m1_never", json!({})).await).1, -32602);
    let elsewhere = post("tools", "/other", request.to_string()).header("Accept", ACCEPT).token(&all.gateway.ann);
    assert_eq!(error(&client.raw(elsewhere.header("Content-Type", "application/json")).await), (404, -40003));
    assert_eq!(all.calls(), 0);
}

#[tokio::test]
async fn a_body_above_the_limit_is_refused() {
    let all = Federation::on(Gateway::start().await, json!({ "limits": { "maxRequestBytes": 2000 } })).await;
    let client = all.ann(MODERN).await;
    let answer = client.send(&client.tool_request("m1_echo", json!({ "text": "x".repeat(2000) }))).await;
    assert_eq!((error(&answer).0, all.calls()), (413, 0));
}

#[tokio::test]
async fn without_a_token_the_reason_is_json_rpc() {
    let all = Federation::start().await;
    for token in [None, Some("wrong".to_owned())] {
        let client = Client { token, ..all.ann(MODERN).await };
        let answer = client.send(&client.request("tools/list", json!({}))).await;
        assert_eq!((error(&answer), answer.header("www-authenticate").is_some()), ((401, -40001), true));
    }
    assert!(all.servers().iter().all(|server| server.state().seen.is_empty()));
}

#[tokio::test]
async fn m15_a_foreign_origin_is_refused_before_the_token_is_read() {
    let all = Federation::start().await;
    let ann = all.ann(MODERN).await;
    let (request, own) = (ann.tool_request("m1_add", one_and_two()), format!("http://tools.{DOMAIN}"));
    for client in [ann.clone(), Client { token: None, ..ann.clone() }] {
        for origin in
            ["https://evil.example", "null", &format!("{own}.evil.example"), &format!("http://other.{DOMAIN}")]
        {
            let answer = client.raw(client.post(&request, &request.to_string(), &[("Origin", origin)])).await;
            assert_eq!(error(&answer), (403, -40004), "{origin}");
        }
    }
    assert_eq!(all.calls(), 0);
    assert_eq!(text(&ann.raw(ann.post(&request, &request.to_string(), &[("Origin", &own)])).await), "3");
}

#[tokio::test]
async fn m15_a_rebound_name_is_refused_on_a_listener_for_any_host() {
    let address = crate::ports::free();
    let gateway = Gateway::with(&["--listen", &format!("http://{address}?service=tools.default")], &[]).await;
    let all = Federation::on(gateway, json!({})).await;
    let client = all.ann(MODERN).await.at(address);
    let body = client.request("tools/list", json!({})).to_string();
    let from = |name: &str| {
        let host = format!("{name}:{}", address.port());
        let call = post(&host, "/mcp", &body).header("Origin", &format!("http://{host}")).header("Accept", ACCEPT);
        call.header("Content-Type", "application/json")
            .header("MCP-Protocol-Version", MODERN)
            .header("Mcp-Method", "tools/list")
    };
    assert_eq!(error(&client.raw(from("evil.example")).await), (403, -40004));
    assert_eq!(client.raw(from("127.0.0.1").token(&all.gateway.ann)).await.status, 200);
}
