//! Shadow rate limits.

use octelium_api::control::GetTrafficRequest;
use serde_json::{Value, json};

use super::{found, plugin, shadow};
use crate::support::{
    http::{get, post},
    llm::{Gateway, exchange::Exchange, with},
    manifest::service,
    until,
    upstream::Upstream,
};

fn limit(name: &str, limit: u64, more: Value) -> Value {
    plugin(name, "rateLimit", with(json!({ "limit": limit, "window": { "hours": 1 } }), more))
}

fn limited(name: &str, upstream: &Upstream, http: Value) -> Value {
    service(name, &upstream.url(), json!({ "config": { "http": http } }))
}

#[tokio::test]
async fn a_limit_counts_as_a_real_one_in_its_place() {
    let (gateway, upstream) = (Gateway::start().await, Upstream::ok().await);
    let modes = [
        limit("strict", 2, json!({})),
        limit("local", 2, json!({ "mode": "LOCAL" })),
        limit("smooth", 1, json!({ "mode": "SMOOTH", "burst": 1 })),
        with(limit("early", 2, json!({})), json!({ "phase": "PRE_AUTH" })),
    ];
    let moved = json!({ "condition": { "matchAny": null, "match": "ctx.request.http.path == '/v2/'" } });
    let in_order = [
        shadow(limit("before", 2, json!({}))),
        plugin("move", "path", json!({ "addPrefix": "/v2" })),
        shadow(with(limit("moved", 1, json!({})), moved)),
        limit("real", 2, json!({ "mode": "LOCAL" })),
        shadow(limit("after", 2, json!({}))),
    ];
    let by_body = [shadow(limit("tenant", 1, json!({ "key": { "eval": "ctx.request.http.bodyMap.tenant" } })))];
    let services = [
        limited("modes", &upstream, json!({ "plugins": modes.map(shadow) })),
        limited("order", &upstream, json!({ "plugins": in_order, "pluginOrder": "AS_WRITTEN" })),
        limited("body", &upstream, json!({ "plugins": by_body })),
    ];
    gateway.apply(&services).await;

    let all = "RATE_LIMIT early DENIED, RATE_LIMIT local DENIED, RATE_LIMIT smooth DENIED, RATE_LIMIT strict DENIED";
    for expected in ["", "", all] {
        let answer = gateway.call(get("modes", "/").token(&gateway.ann)).await;
        assert_eq!((answer.status, &*found(&gateway, &answer).await), (200, expected));
        assert!(answer.headers.iter().all(|(name, _)| !name.starts_with("ratelimit") && name != "retry-after"));
    }
    for (status, expected) in
        [(200, ""), (200, "RATE_LIMIT moved DENIED"), (429, "RATE_LIMIT before DENIED, RATE_LIMIT moved DENIED")]
    {
        let answer = gateway.call(get("order", "/").token(&gateway.ann)).await;
        assert_eq!((answer.status, &*found(&gateway, &answer).await), (status, expected));
    }
    let figures = until("the figures", async || {
        let request = GetTrafficRequest { services: vec!["order".to_owned()], ..GetTrafficRequest::default() };
        gateway.api.control().get_traffic(request).await.ok()?.into_inner().total.filter(|total| total.requests == 3)
    })
    .await;
    assert_eq!(figures.refused, 1, "also where the record has waited for a shadow");
    for (tenant, expected) in [("a", ""), ("b", ""), ("a", "RATE_LIMIT tenant DENIED")] {
        let answer = gateway.call(post("body", "/", json!({ "tenant": tenant }).to_string()).token(&gateway.ann)).await;
        assert_eq!((answer.status, &*found(&gateway, &answer).await), (200, expected));
    }

    // It has used nothing of the limit that it becomes.
    gateway.apply(&[limited("modes", &upstream, json!({ "plugins": [limit("strict", 2, json!({}))] }))]).await;
    for status in [200, 200, 429] {
        assert_eq!(gateway.call(get("modes", "/").token(&gateway.ann)).await.status, status);
    }
}

#[tokio::test]
async fn nodes_count_together_and_no_request_waits_for_their_log() {
    let (mut gateway, upstream) = (Gateway::three().await, Upstream::ok().await);
    let plugins = [shadow(limit("by-path", 2, json!({ "key": { "eval": "ctx.request.http.path" } })))];
    let open = json!({ "isAnonymous": true, "authorization": null, "config": { "http": { "plugins": plugins } } });
    gateway.apply(&[service("api", &upstream.url(), open)]).await;
    let mut admitted = 0;
    for node in [0, 1, 2, 0, 1] {
        let answer = Exchange::open(gateway.nodes[node].http, get("api", "/")).await.finish().await;
        assert_eq!(answer.status, 200);
        admitted += usize::from(found(&gateway, &answer).await.is_empty());
    }
    assert!((1..=2).contains(&admitted), "{admitted}");

    for node in &mut gateway.nodes[1..] {
        node.process.take().unwrap().kill().await;
    }
    let answer = gateway.call(get("api", "/new")).await;
    assert_eq!((answer.status, &*found(&gateway, &answer).await), (200, "RATE_LIMIT by-path UNKNOWN"));
}
