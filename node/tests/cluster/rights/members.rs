//! What members and keys reach of a team's shares.

use serde_json::{Value, json};

use crate::{
    fixtures::teams::{Teams, denied, key, open_service, team, token},
    support::{
        api::soon_over,
        http::get,
        llm::{person, with},
        manifest::{inline, only, resource, rule, service},
        mcp::{self, Client, MODERN, result},
    },
};

#[tokio::test]
async fn members_and_owners_reach_the_shares_while_they_are_listed_and_a_key_can_choose_one_team() {
    let teams = Teams::start().await;
    let Teams { cluster, tokens: [ann, vic, _], .. } = &teams;
    let (sam, url) = (person(&cluster.api, "sam", &["support"]).await, teams.search.url());
    let closed = |name| service(name, &url, json!({ "authorization": null }));
    let search = team("search", json!({ "members": { "users": ["sam"] }, "sharedServices": [{ "name": "index" }] }));
    cluster.api.apply(&[closed("maps"), closed("index"), open_service("wiki", &url, json!({})), search]).await;
    let shared = json!({ "sharedServices": [{ "name": "maps" }] });
    teams.permit(with(shared.clone(), json!({ "members": { "groups": ["support"] } }))).await;
    let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let spec = json!({ "type": "API_KEY", "user": "sam", "team": "payments", "expiresAt": end.to_string() });
    cluster.api.apply(&[resource("Credential", "sams", spec)]).await;
    let chosen = token(&cluster.api, "sams").await.unwrap();
    let reached = async |token: &str| {
        let mut hosts = Vec::new();
        for host in ["maps", "index", "wiki"] {
            hosts.extend((cluster.call(&get(host, "/").token(token)).await.status == 200).then_some(host));
        }
        hosts.join(" ")
    };
    for (token, hosts) in [(&sam, "maps index wiki"), (&chosen, "maps"), (ann, "maps wiki"), (vic, "wiki")] {
        assert_eq!(reached(token).await, hosts);
    }
    denied(key(&cluster.api.with(&sam), "ci.payments", json!({})).await, "");
    denied(token(&teams.ann, "sams").await, "");

    teams.permit(shared).await;
    assert_eq!([reached(&sam).await, reached(&chosen).await], ["index wiki", ""]);
}

#[tokio::test]
async fn a_share_lists_tools_and_operations_and_warns_if_it_does_not_fit() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, tokens: [member, ..], .. } = &teams;
    let text = include_str!("../../it/openapi/orders.yaml");
    let document = with(resource("Config", "api", json!({})), json!({ "data": { "value": text } }));
    let reads =
        |field| [rule("ALLOW", &format!("'staff' in ctx.user.spec.groups && ctx.request.{field} == 'getOrder'"))];
    let described = json!({ "config": { "http": { "openapi": { "fromConfig": "api" } } } });
    let orders = service("orders", &teams.search.url(), with(only(&reads("openapi.operation")), described));
    let mut tools = mcp::service(&[], json!({ "servers": [{ "service": "orders", "prefix": "orders_" }] }));
    (tools["metadata"]["name"], tools["spec"]["authorization"]) = ("tools".into(), inline(&reads("mcp.tool")));
    cluster.api.apply(&[document, orders, tools]).await;
    let share = async |shares: Value| teams.permit(json!({ "sharedServices": shares })).await.join("\n");
    let reading = json!({ "name": "tools", "tools": ["orders_getOrder"] });
    for (shared, warning) in [
        (json!({ "name": "tools" }), "allows every request"),
        (json!({ "name": "tools", "tools": ["orders_getOrder", "orders_refundOrder"] }), "allows `orders_refundOrder`"),
        (json!({ "name": "orders", "operations": ["getOrder", "list*"] }), "allows `list*`"),
        (json!({ "name": "orders", "tools": ["getOrder"] }), "list its `operations`"),
        (reading.clone(), "`orders.default` are denied to the team until"),
    ] {
        let warnings = share(json!([shared])).await;
        assert!(warnings.contains(warning), "{shared}: {warnings}");
    }

    let callers = [key(ann, "ci.payments", json!({})).await.unwrap(), member.clone()];
    assert_eq!(share(json!([reading, { "name": "orders", "operations": ["getOrder"] }])).await, "");
    for caller in &callers {
        for (path, status) in [("/v1/orders/7", 200), ("/v1/orders", 403), ("/other", 403)] {
            assert_eq!(cluster.call(&get("orders", path).token(caller)).await.status, status, "{path}");
        }
    }
    share(json!([reading, { "name": "orders" }])).await;
    for caller in &callers {
        let client = Client::connect_to("tools", cluster.http, MODERN, Some(caller)).await;
        assert_eq!(client.names("tools").await, ["orders_getOrder"]);
        client.call("orders_listOrders", json!({})).await;
        assert_ne!(result(&client.call("orders_getOrder", json!({ "id": "7" })).await)["isError"], true);
    }
    let targets: Vec<_> = teams.search.seen().into_iter().map(|seen| seen.target).collect();
    assert_eq!(targets, ["/v1/orders/7"; 4]);
}

#[tokio::test]
async fn a_key_needs_its_makers_approvals_or_is_not_made() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, .. } = &teams;
    let (lead, refund) = ("'payments-leads' in ctx.user.spec.groups", "ctx.request.http.path == '/refund'");
    // The cluster's Service, and another team's.
    for name in ["shop", "shop.search"] {
        let shop = |condition: &str| {
            let asking = with(rule("ALLOW", condition), json!({ "approval": { "group": "search-leads" } }));
            service(name, &teams.search.url(), only(&[rule("ALLOW", "true"), asking]))
        };
        cluster.api.apply(&[shop(refund)]).await;
        teams.permit(json!({ "sharedServices": [{ "name": name }] })).await;
        let ci = key(ann, "ci.payments", json!({})).await.unwrap();
        assert_eq!(cluster.call(&get(name, "/refund").token(&ci)).await.short(), (403, "APPROVAL_REQUIRED"));
        for condition in
            [format!("{lead} && {refund}"), format!("ctx.request.http.method == 'DELETE' || {lead} && {refund}")]
        {
            cluster.api.apply(&[shop(&condition)]).await;
            denied(key(ann, "other.payments", json!({})).await, "restricts you at Service `shop.");
        }
        cluster.api.apply(&[shop(&format!("!({lead}) || {refund}"))]).await;
        key(ann, "other.payments", json!({})).await.unwrap();
    }

    cluster.api.apply(&[service("maps", &teams.search.url(), only(&[rule("DENY", lead)]))]).await;
    let warnings = teams.permit(json!({ "sharedServices": [{ "name": "maps" }] })).await;
    assert!(warnings[0].contains("restricts `ann` there, but not the key `ci.payments`"), "{warnings:?}");

    teams.permit(json!({})).await;
    let at_home = rule("DENY", &format!("{lead} && ctx.namespace.metadata.name == 'payments'"));
    cluster.api.apply(&[resource("ClusterConfig", "default", json!({ "authorization": inline(&[at_home]) }))]).await;
    denied(key(ann, "early.payments", json!({})).await, "restricts you at the team's Services");
}
