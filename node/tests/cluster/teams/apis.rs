//! A team's API as tools, and approvals in a team.

use serde_json::{Value, json};

use crate::{
    fixtures::teams::{Teams, invalid, open_service},
    support::{
        http::get,
        llm::with,
        manifest::{at, inline, only, resource, rule},
        mcp::{self, Client, MODERN, result},
    },
};

fn document(name: &str) -> Value {
    let text = include_str!("../../it/openapi/orders.yaml");
    json!({ "kind": "Config", "metadata": { "name": name }, "spec": {}, "data": { "value": text } })
}

fn described(config: &str) -> Value {
    json!({ "config": { "http": { "openapi": { "fromConfig": config } } } })
}

fn tools(name: &str, api: &str) -> Value {
    let mut tools = mcp::service(&[], json!({ "servers": [{ "service": api, "prefix": "orders_" }] }));
    tools["metadata"]["name"] = name.into();
    tools["spec"]["authorization"] = inline(&[rule("ALLOW", "true")]);
    tools
}

fn asking(group: &str) -> Value {
    with(rule("ALLOW", "true"), json!({ "approval": { "group": group } }))
}

#[tokio::test]
async fn only_a_team_serves_its_api_as_tools_and_it_serves_no_other() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, tokens: [_, vic, _], .. } = &teams;
    ann.apply(&[document("api.payments"), teams.orders(described("api.payments"))]).await;
    cluster.api.apply(&[document("api"), open_service("wiki", &teams.search.url(), described("api"))]).await;

    let field = "spec.config.mcp.servers[0].service";
    invalid(bea, &tools("tools.search", "orders.payments"), field).await;
    invalid(&cluster.api, &tools("tools", "orders.payments"), field).await;
    invalid(ann, &tools("tools.payments", "wiki"), field).await;
    invalid(ann, &teams.orders(described("api")), "spec.config.http.openapi.fromConfig").await;

    ann.apply(&[tools("tools.payments", "orders.payments")]).await;
    let client = Client::connect_to("tools.payments", cluster.http, MODERN, Some(vic)).await;
    assert_ne!(result(&client.call("orders_getOrder", json!({ "id": "7" })).await)["isError"], true);
    assert_eq!(teams.payments.only().target, "/v1/orders/7");
}

#[tokio::test]
async fn a_team_needs_permission_for_public_documentation() {
    let teams = Teams::start().await;
    let public = json!({ "config": { "http": { "openapi": { "isPublic": true } } } });
    let orders = teams.orders(with(described("api.payments"), public));
    teams.ann.apply(&[document("api.payments")]).await;
    assert!(invalid(&teams.ann, &orders, "spec.config.http.openapi.isPublic").await.contains("allowAnonymous"));

    teams.permit(json!({ "allowAnonymous": true })).await;
    teams.ann.apply(&[orders]).await;
}

#[tokio::test]
async fn a_team_asks_only_its_own_people_and_no_allow_of_the_other_side_exempts() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, tokens: [_, vic, _], .. } = &teams;
    let field = "spec.authorization.inlinePolicies[0].spec.rules[0].approval.group";
    invalid(ann, &teams.orders(only(&[asking("search-leads")])), field).await;

    let everything = at(-4, rule("ALLOW", "ctx.service.metadata.name == 'orders.payments'"));
    let of_orders = with(asking("search-leads"), json!({ "condition": everything["condition"] }));
    for (of_cluster, of_team) in [(everything.clone(), asking("payments-leads")), (of_orders, everything)] {
        cluster
            .api
            .apply(&[resource("ClusterConfig", "default", json!({ "authorization": inline(&[of_cluster]) }))])
            .await;
        ann.apply(&[teams.orders(only(&[of_team]))]).await;
        assert_eq!(cluster.call(&get("orders.payments", "/").token(vic)).await.short(), (403, "APPROVAL_REQUIRED"));
    }
    assert!(teams.payments.seen().is_empty());
}
