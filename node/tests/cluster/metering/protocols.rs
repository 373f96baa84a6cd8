//! One Budget over models, tools, agents, gRPC and egress.

use serde_json::json;

use super::{ORDERS, SPENT, Site, assert_says, budget, quota, service};
use crate::{
    fixtures::{
        a2a,
        grpc::peers::{self, unary},
    },
    support::{
        http::{Call, get},
        llm::ask::chat,
        manifest::secret,
        mcp::{Client, LEGACY, MODERN, error, failure, result, server::Server},
        provider::{Provider, Vendor},
    },
};

/// A call of `gpt-ok` costs a dollar. The first target of `gpt-second` breaks off after it has used tokens.
const MODELS: &str = "
kind: Service
metadata: {name: ai}
spec:
  mode: LLM
  isPublic: true
  authorization: {policies: [allow-all]}
  config:
    llm:
      models:
      - {name: gpt-ok, targets: [{config: oai, price: {request: 1}}]}
      - {name: gpt-down, targets: [{config: oai, model: gpt-s500}]}
      - {name: gpt-second, targets: [{config: oai, model: gpt-cut}, {config: oai, model: gpt-ok}]}
  dynamicConfig:
    configs:
    - name: oai
      upstream: {url: 'PROVIDER'}
      llm: {auth: {bearer: {fromSecret: openai-key}}, translation: {upstreamProtocol: OPENAI}}
";

/// A server of each generation, and an API.
const TOOLS: &str = "
kind: Service
metadata: {name: tools}
spec:
  mode: MCP
  isPublic: true
  price: '0.5'
  authorization: {policies: [allow-all]}
  config:
    mcp: {endpoint: /mcp, servers: [{config: old}, {config: new}, {service: orders}]}
  dynamicConfig:
    configs: [{name: old, upstream: {url: 'OLD'}}, {name: new, upstream: {url: 'NEW'}}]
";

impl Site {
    async fn serve_models(&self) {
        let provider = Provider::start(Vendor::OpenAi).await;
        self.cluster.api.apply(&[secret("openai-key", &Vendor::OpenAi.key())]).await;
        self.apply(&[MODELS.replace("PROVIDER", &provider.url())]).await;
    }

    async fn serve_tools(&self) -> [Server; 2] {
        let old = Server::start("old", LEGACY).await;
        let new = Server::start("new", MODERN).await;
        let orders = service("orders", "price: '0.25', config: {http: {openapi: {fromConfig: orders-openapi}}}");
        self.apply(&[ORDERS.to_owned(), orders, TOOLS.replace("OLD", &old.url()).replace("NEW", &new.url())]).await;
        [old, new]
    }
}

#[tokio::test]
async fn dollars_cover_models_tools_and_apis_in_a_budget_and_in_a_task() {
    let site = Site::start().await;
    site.serve_models().await;
    site.serve_tools().await;
    site.apply(&[service("status", "metering: {}"), budget("agent", "for: {user: ann}, total: 2")]).await;
    let task = site.cluster.api.task(&site.bob, json!({ "name": "job", "budget": "2" })).await;

    for (token, name, renews) in
        [(&site.ann, "the budget `agent`", true), (&task.token, "the budget of task `job`", false)]
    {
        let client = Client::connect(site.cluster.http, MODERN, Some(token)).await;
        assert_eq!(site.cluster.call(&chat("gpt-ok").call(token)).await.status, 200);
        assert_eq!(client.text("new_add", json!({ "a": 1, "b": 2 })).await, "3");
        assert_eq!(site.get(token, "orders", "/orders/a").await.status, 200);

        let too_dear = client.call("new_add", json!({})).await;
        assert_eq!(error(&too_dear).0, 429);
        assert_says(&too_dear, &format!("{name} has $0.25 of $2 left, and this request costs $0.5"));
        assert_eq!(site.get(token, "orders", "/orders/a").await.status, 200);

        let refused = site.get(token, "orders", "/orders/a").await;
        assert_eq!((refused.short(), refused.header("retry-after").is_some()), (SPENT, renews));
        assert_eq!(site.cluster.call(&chat("gpt-ok").call(token)).await.short(), SPENT);
        assert_eq!(site.get(token, "status", "/").await.status, 200);
    }

    assert_eq!(site.get(&site.bob, "orders", "/orders/a").await.status, 200);
    site.assert_usage("user", &[("ann", 5, 2_000_000), ("bob", 6, 2_250_000)]).await;
}

#[tokio::test]
async fn a_call_of_mcp_counts_once_whatever_its_rounds_and_its_server() {
    let site = Site::start().await;
    let servers = site.serve_tools().await;
    site.apply(&[quota("free", "perUser: 18")]).await;

    for version in [MODERN, LEGACY] {
        let client = Client::connect(site.cluster.http, version, Some(&site.ann)).await;
        assert!(!client.names("tools").await.is_empty());
        error(&client.call("orders_nothing", json!({})).await);
        assert!(failure(&client.call("orders_getOrder", json!({ "id": "500" })).await).contains("500"));

        for server in &servers {
            let name = server.name;
            assert_eq!(client.text(&format!("{name}_add"), json!({ "a": 1 })).await, "1");
            assert_eq!(client.answering(&format!("{name}_ask"), &client, "Ann").await, "Hello, Ann");
            result(&client.ask("prompts/get", json!({ "name": format!("{name}_greet") })).await);
            result(&client.ask("resources/read", json!({ "uri": server.uri() })).await);
        }
        // The second of these is the last of the quota, and passes two Services.
        client.text("orders_getOrder", json!({ "id": "a" })).await;
    }

    let client = Client::connect(site.cluster.http, MODERN, Some(&site.ann)).await;
    assert_eq!(client.call("new_add", json!({})).await.short(), SPENT);
    assert!(!client.names("tools").await.is_empty());
    let rows = [
        ("orders.default getOrder", 2, 500_000),
        ("tools.default new_add", 2, 1_000_000),
        ("tools.default new_ask", 2, 1_000_000),
        ("tools.default old_add", 2, 1_000_000),
        ("tools.default old_ask", 2, 1_000_000),
        ("tools.default orders_getOrder", 2, 1_000_000),
        ("tools.default prompts/get", 4, 2_000_000),
        ("tools.default resources/read", 4, 2_000_000),
    ];
    site.assert_usage("service operation", &rows).await;
}

#[tokio::test]
async fn a_quota_counts_models_grpc_agents_and_egress() {
    let site = Site::start().await;
    let server = peers::Server::start().await;
    let agent = a2a::agent().await;
    site.serve_models().await;
    site.apply(&[
        service("rpc", "mode: GRPC").replace("UPSTREAM", &server.url),
        service("travel", "config: {http: {a2a: {}}}").replace("UPSTREAM", &agent.url()),
        service("code", "egress: [a.test, b.test]"),
        service("mixed", "config: {http: {llm: {}}}"),
        quota("free", "perUser: 7"),
        // Neither of these counts anything but calls to models.
        quota("end-users", "total: 3, perEndUser: 1"),
        quota("models", "total: 3, models: ['gpt-*']"),
    ])
    .await;

    let send = async |request: Call| site.cluster.call(&request.token(&site.ann)).await;
    let call = async |method: &str| {
        unary(&site.cluster, "rpc", &format!("/a.B/{method}"), &[("x-octelium-auth", site.ann.as_str())]).await
    };
    let message = a2a::call("travel", "SendMessage", a2a::message("Hello", json!({})));
    let download = get("code", "/a").header("X-Octelium-Egress", "b.test");

    for (method, status) in [("Page", 14), ("Fail", 3), ("Say", 0)] {
        assert_eq!(call(method).await.status().0, status);
    }
    for request in [message.clone(), download.clone(), get("mixed", "/docs")] {
        assert_eq!(send(request).await.status, 200);
    }
    assert!(send(chat("gpt-down").anonymous()).await.status >= 500);
    for model in ["gpt-second", "gpt-ok"] {
        assert_eq!(send(chat(model).anonymous()).await.status, 200, "{model}");
    }

    for request in [chat("gpt-ok").anonymous(), message, download] {
        let refused = send(request).await;
        assert_eq!(refused.short(), SPENT);
        assert_says(&refused, "the per-user budget `free` of 7 requests is used up");
    }
    let refused = call("Say").await;
    assert_eq!(refused.status(), (8, "BUDGET_EXCEEDED"));
    assert!(refused.trailers["grpc-message"].to_str().unwrap().contains("; it renews at 2"), "{refused:?}");
    assert!(refused.trailers.contains_key("retry-after"));
    assert_eq!(send(get("travel", "/.well-known/agent-card.json")).await.status, 200, "the card is free");

    let rows = [
        ("ai.default", 2, 1_000_000),
        ("code.default b.test", 1, 0),
        ("mixed.default", 1, 0),
        ("rpc.default /a.B/Fail", 1, 0),
        ("rpc.default /a.B/Say", 1, 0),
        ("travel.default SendMessage", 1, 0),
    ];
    site.assert_usage("service operation", &rows).await;
}
