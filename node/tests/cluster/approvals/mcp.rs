//! Calls of tools that need approval.

use serde_json::{Value, json};

use super::{Decision, Shop, approve, asking, decide, id_in, pending, show};
use crate::support::{
    llm::with,
    manifest::{only, resource, rule, service},
    mcp::{self, CAPABILITIES, Client, LEGACY, MODERN, result, server::Server},
};

/// The Service `tools`, whose calls need this `approval`.
fn tools(configs: &[Value], mcp: Value, approval: Value) -> Value {
    let rules = [rule("ALLOW", "true"), asking(r#"ctx.request.mcp.method == "tools/call""#, approval)];
    let mut service = with(mcp::service(configs, mcp), json!({ "spec": only(&rules) }));
    service["spec"].as_object_mut().unwrap().retain(|name, _| name != "dynamicConfig" || !configs.is_empty());
    service
}

/// The text of a result that tells of an error.
#[track_caller]
fn told(result: &Value) -> &str {
    assert_eq!(result["isError"], true, "{result}");
    result["content"][0]["text"].as_str().unwrap()
}

#[tokio::test]
async fn a_client_that_opens_no_links_is_told_in_the_result() {
    let (shop, server) = (Shop::start(json!({})).await, Server::start("alpha", MODERN).await);
    shop.cluster.api.apply(&[tools(&[server.config()], json!({}), json!({}))]).await;
    for (count, version) in [LEGACY, MODERN].into_iter().enumerate() {
        let client = Client::connect(shop.cluster.http, version, Some(&shop.agent)).await;
        assert!(client.names("tools").await.contains(&"alpha_echo".to_owned()));
        let call = async |text: &str| result(&client.call("alpha_echo", json!({ "text": text })).await);
        let id = id_in(told(&call(version).await));
        let shown = show(&shop.ann, &id).await.unwrap().call.unwrap();
        assert_eq!(
            (&*shown.mcp_name, shown.content),
            ("alpha_echo", json!({ "text": version }).to_string().into_bytes())
        );
        approve(&shop.ann, &id).await.unwrap();

        let changed = format!("{version}!");
        decide(&shop.ann, &id_in(told(&call(&changed).await)), Decision::Reject, "not that").await.unwrap();
        assert!(told(&call(&changed).await).contains("not that"));
        assert_eq!(server.count("tools/call"), count);
        assert_ne!(call(version).await["isError"], true);
        assert_ne!(id_in(told(&call(version).await)), id);
        assert_eq!(server.count("tools/call"), count + 1);
    }
}

#[cfg(feature = "passkeys")]
#[tokio::test]
async fn a_modern_client_opens_the_link_and_its_call_waits_for_the_person() {
    let (shop, server) = (Shop::start(json!({})).await, Server::start("alpha", MODERN).await);
    let portal = resource("ClusterConfig", "default", json!({ "authenticator": { "enablePasskeyLogin": true } }));
    shop.cluster.api.apply(&[portal, tools(&[server.config()], json!({}), json!({}))]).await;
    let client = Client::connect(shop.cluster.http, MODERN, Some(&shop.agent)).await;
    let mut request = client.request("tools/call", json!({ "name": "alpha_echo", "arguments": { "text": "hi" } }));
    request["params"]["_meta"][CAPABILITIES] = json!({ "elicitation": { "url": {} } });
    let asked = result(&client.send(&request).await);
    let (key, question) = asked["inputRequests"].as_object().unwrap().iter().next().unwrap();
    let url = question["params"]["url"].as_str().unwrap();
    assert_eq!(show(&shop.ann, &id_in(url)).await.unwrap().url, url);

    request["params"]["inputResponses"] = json!({ key: { "action": "accept" } });
    let waiting = client.open(&request).await;
    assert_eq!((pending(&shop.ann).await.len(), server.count("tools/call")), (1, 0));
    approve(&shop.ann, &id_in(url)).await.unwrap();
    assert_eq!(result(&waiting.finish().await)["x-params"]["arguments"]["text"], "hi");
    assert_eq!(server.count("tools/call"), 1);
    assert!(server.last("tools/call").1["params"]["inputResponses"].is_null());
}

#[tokio::test]
async fn a_tool_from_an_api_has_one_approval_for_the_rules_of_both_services() {
    let shop = Shop::start(json!({})).await;
    let id = json!({ "name": "id", "in": "path", "required": true, "schema": { "type": "integer" } });
    let operation =
        json!({ "operationId": "refund", "parameters": [id], "responses": { "200": { "description": "" } } });
    let paths = json!({ "/orders/{id}/refunds": { "post": operation } });
    let document = json!({ "openapi": "3.1.0", "info": { "title": "Orders", "version": "1" }, "paths": paths });
    let config = with(resource("Config", "orders", json!({})), json!({ "data": { "value": document.to_string() } }));
    let described = json!({ "spec": { "config": { "http": { "openapi": { "fromConfig": "orders" } } } } });
    let orders = with(super::orders(&shop.upstream, json!({ "group": "finance", "allowSelf": true })), described);
    let tools = tools(&[], json!({ "servers": [{ "service": "orders" }] }), json!({}));
    shop.cluster.api.apply(&[config, orders, tools]).await;

    let client = Client::connect(shop.cluster.http, MODERN, Some(&shop.agent)).await;
    let call = async || result(&client.call("orders_refund", json!({ "id": 7 })).await);
    let id = id_in(told(&call().await));
    let [asked] = &pending(&shop.ann).await[..] else { panic!("not one approval") };
    let shown = asked.call.clone().unwrap();
    assert_eq!((&*shown.mcp_name, &*shown.operation, &*shown.target), ("orders_refund", "refund", "/orders/7/refunds"));
    assert_eq!(asked.steps.iter().map(|step| step.group.as_str()).collect::<Vec<_>>(), ["", "finance"]);
    approve(&shop.ann, &id).await.unwrap();
    assert_ne!(call().await["isError"], true);
    assert_eq!(shop.upstream.only().target, "/orders/7/refunds");
}

#[tokio::test]
async fn a_rule_of_the_mcp_service_alone_holds_back_a_tool_from_an_api() {
    let shop = Shop::start(json!({})).await;
    let parameters = json!([{ "name": "Priority", "in": "header", "schema": { "type": "string" } }]);
    let operation =
        json!({ "operationId": "refund", "parameters": parameters, "responses": { "200": { "description": "" } } });
    let document = json!({ "openapi": "3.1.0", "info": { "title": "Orders", "version": "1" }, "paths": { "/refunds": { "put": operation } } });
    let config = with(resource("Config", "orders", json!({})), json!({ "data": { "value": document.to_string() } }));
    let described = json!({ "config": { "http": { "openapi": { "fromConfig": "orders" } } } });
    let orders = service("orders", &shop.upstream.url(), described);
    shop.cluster
        .api
        .apply(&[config, orders, tools(&[], json!({ "servers": [{ "service": "orders" }] }), json!({}))])
        .await;

    let client = Client::connect(shop.cluster.http, LEGACY, Some(&shop.agent)).await;
    let call = async |priority: &str| result(&client.call("orders_refund", json!({ "Priority": priority })).await);
    let id = id_in(told(&call("low").await));
    assert!(show(&shop.ann, &id).await.unwrap().call.unwrap().headers.contains(&"priority: low".to_owned()));
    approve(&shop.ann, &id).await.unwrap();
    assert_ne!(id_in(told(&call("high").await)), id, "a header that the document declares counts");
    assert!(shop.upstream.seen().is_empty());
    assert_ne!(call("low").await["isError"], true);
    assert_eq!(shop.upstream.only().header("priority"), Some("low"));
    let is_it = |record: &Value| {
        record["entry"]["common"]["reason"]["type"] == "APPROVED" && record["entry"]["info"]["mcp"].is_object()
    };
    assert_eq!(shop.cluster.record("the call", is_it).await["approval"]["approvers"], "ann");
}

#[cfg(feature = "passkeys")]
#[tokio::test]
async fn an_answer_to_the_servers_question_is_shown_and_survives_its_approval() {
    let (shop, server) = (Shop::start(json!({})).await, Server::start("alpha", MODERN).await);
    let portal = resource("ClusterConfig", "default", json!({ "authenticator": { "enablePasskeyLogin": true } }));
    shop.cluster.api.apply(&[portal, tools(&[server.config()], json!({}), json!({}))]).await;
    let client = Client::connect(shop.cluster.http, MODERN, Some(&shop.agent)).await;
    let mut request = client.request("tools/call", json!({ "name": "alpha_ask", "arguments": {} }));
    request["params"]["_meta"][CAPABILITIES] = json!({ "elicitation": { "form": {}, "url": {} } });
    let mut shown = Vec::new();
    // As an SDK does, each request answers only the last result.
    for _ in 0..3 {
        let asked = result(&client.send(&request).await);
        let (key, question) = asked["inputRequests"].as_object().unwrap().iter().next().unwrap();
        if let Some(id) = question["params"]["url"].as_str().map(id_in) {
            shown.push(String::from_utf8(show(&shop.ann, &id).await.unwrap().call.unwrap().content).unwrap());
            approve(&shop.ann, &id).await.unwrap();
        }
        request["params"]["inputResponses"] = json!({ key: { "action": "accept", "content": { "name": "Eve" } } });
        if asked["requestState"].is_string() {
            request["params"]["requestState"] = asked["requestState"].clone();
        }
    }
    assert!(mcp::text(&client.send(&request).await).contains("Eve"));
    assert!(shown.len() == 2 && shown[1].contains("Eve"), "{shown:?}");
    assert_eq!(server.count("tools/call"), 2);
}
