//! A request that one limit refuses spends no other.

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::statuses;
use crate::support::{
    cluster::Cluster,
    http::get,
    llm::{Gateway, ask::chat, budget, with},
    manifest::service,
    upstream::Upstream,
};

/// A limit for all callers together.
fn shared(limit: u64, more: Value) -> Value {
    let limit = json!({ "limit": limit, "window": { "hours": 1 }, "key": { "eval": "'all'" } });
    json!({ "name": "all", "rateLimit": with(limit, more) })
}

fn two_for_each(name: &str, upstream: &Upstream, http: Value) -> Value {
    service(name, &upstream.url(), json!({ "rateLimit": "2/hour", "config": { "http": http } }))
}

#[tokio::test]
async fn refused_requests_take_nothing_of_a_shared_limit_in_any_mode_or_phase() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let modes = [
        ("strict", json!({})),
        ("local", json!({ "mode": "LOCAL" })),
        ("smooth", json!({ "mode": "SMOOTH", "limit": 1, "burst": 3 })),
    ];
    let mut services = Vec::new();
    for (mode, more) in modes {
        for (prefix, phase) in [("early", "PRE_AUTH"), ("late", "POST_AUTH")] {
            let plugin = with(shared(4, more.clone()), json!({ "phase": phase }));
            services.push(two_for_each(&format!("{prefix}-{mode}"), &upstream, json!({ "plugins": [plugin] })));
        }
    }
    cluster.api.apply(&services).await;
    let alice = cluster.api.caller("alice").await;
    let bob = cluster.api.caller("bob").await;
    let cem = cluster.api.caller("cem").await;

    for host in services.iter().map(|service| service["metadata"]["name"].as_str().unwrap()) {
        assert_eq!(statuses(&cluster, host, "/", &alice, 6).await, [200, 200, 429, 429, 429, 429], "{host}");
        assert_eq!(statuses(&cluster, host, "/", &bob, 2).await, [200, 200], "{host}");
        assert_eq!(statuses(&cluster, host, "/", &cem, 1).await, [429], "{host}: what was served counts");
    }
}

#[tokio::test]
async fn a_refusal_shows_its_tokens_as_given_back_but_a_stranger_gets_none_back() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let plugin = with(shared(4, json!({ "mode": "LOCAL" })), json!({ "phase": "PRE_AUTH" }));
    cluster.api.apply(&[two_for_each("api", &upstream, json!({ "plugins": [plugin] }))]).await;
    let alice = cluster.api.caller("alice").await;
    assert_eq!(statuses(&cluster, "api", "/", &alice, 2).await, [200, 200]);

    let refused = cluster.call(&get("api", "/").token(&alice)).await;
    let told = refused.headers.iter().filter(|(name, _)| name == "ratelimit");
    let told = Vec::from_iter(told.map(|(_, value)| value.split(";t=").next().unwrap()));
    assert_eq!(told, ["\"rate-limit\";r=0", "\"all\";r=2"]);
    assert_eq!(statuses(&cluster, "api", "/", "nothing", 3).await, [401, 401, 429]);
}

/// No counter has a lease yet, so all requests wait for the log at once.
#[tokio::test]
async fn a_burst_that_waits_for_leases_gets_nobody_else_refused() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let by_path = json!({ "limit": 2, "window": { "hours": 1 }, "key": { "eval": "ctx.request.http.path" } });
    let plugins = [shared(4, json!({})), json!({ "name": "each", "rateLimit": by_path })];
    let as_written = json!({ "plugins": [shared(4, json!({}))], "pluginOrder": "AS_WRITTEN" });
    let services = [
        two_for_each("by-user", &upstream, json!({ "plugins": [shared(4, json!({}))] })),
        two_for_each("as-written", &upstream, as_written),
        service("by-path", &upstream.url(), json!({ "config": { "http": { "plugins": plugins } } })),
    ];
    cluster.api.apply(&services).await;
    let alice = cluster.api.caller("alice").await;
    let bob = cluster.api.caller("bob").await;

    for host in ["by-user", "as-written", "by-path"] {
        let mut calls = Vec::from_iter((0..40).map(|_| get(host, "/alice").token(&alice)));
        calls.insert(20, get(host, "/bob").token(&bob));
        let answers = join_all(calls.iter().map(|call| cluster.call(call))).await;
        assert_eq!(answers[20].status, 200, "{host}");
        assert_eq!(answers.iter().filter(|answer| answer.status == 200).count(), 3, "{host}");
        assert_eq!(statuses(&cluster, host, "/bob", &bob, 2).await, [200, 429], "{host}");
    }
}

#[tokio::test]
async fn a_call_that_a_budget_refuses_uses_up_no_rate_limit() {
    let of_ann = json!({ "condition": { "matchAny": null, "match": "ctx.user.metadata.name == 'ann'" } });
    let spent = with(budget("tiny", json!({ "limit": 1, "estimate": "BOUND" })), of_ann);
    let gateway = Gateway::serving(json!({ "plugins": [shared(1, json!({})), spent] })).await;
    for _ in 0..3 {
        let refused = gateway.ask(&chat("gpt-ok").max(50).by(&gateway.ann)).await;
        assert_eq!(refused.short(), (429, "BUDGET_EXCEEDED"));
    }
    for code in ["", "RATE_LIMITED"] {
        assert_eq!(gateway.ask(&chat("gpt-ok").max(50).by(&gateway.bob)).await.code(), code);
    }
}
