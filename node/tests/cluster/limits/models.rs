//! What limits a model holds under each of its names. A call of `gpt-ok` costs $0.0006.

use serde_json::{Value, json};

use crate::{
    fixtures::teams::key,
    support::{
        api::by_name,
        llm::{Gateway, ask::chat, model, with},
        manifest::{inline, resource, rule},
    },
};

/// They share a node.
#[tokio::test]
async fn budgets_payers_scopes_and_rules_follow_the_model_behind_a_name() {
    let gateway = &Gateway::serving(json!({ "models": models(json!({})) })).await;
    budgets(gateway).await;
    rules(gateway).await;
    payers(gateway).await;
    scopes(gateway).await;
}

fn models(of_smart: Value) -> Value {
    json!([
        with(model("smart", &["oai/gpt-ok"]), of_smart),
        model("either", &["oai/gpt-ok", "ant/claude-ok"]),
        model("other", &["ant/claude-ok", "oai/gpt-ok"]),
        model("gpt-*", &["oai"]),
        model("openai/*", &["oai/*"]),
    ])
}

fn monthly(name: &str, more: Value) -> Value {
    resource("Budget", name, with(json!({ "every": "MONTH", "total": 1 }), more))
}

async fn expect(gateway: &Gateway, token: &str, names: &str, code: &str) {
    for name in names.split(' ') {
        let response = gateway.ask(&chat(name).max(50).by(token)).await;
        assert_eq!(response.code(), code, "{name}: {}", response.text());
    }
}

async fn spent(gateway: &Gateway, budget: &str) -> String {
    gateway.api.core().get_budget(by_name(budget)).await.unwrap().into_inner().status.unwrap().total.unwrap().spent
}

async fn budgets(gateway: &Gateway) {
    let all = [("alias", "smart"), ("own", "gpt-ok"), ("prefixed", "openai/gpt-ok"), ("wildcard", "openai/*")];
    let of_bob = |(name, model)| monthly(name, json!({ "for": { "user": "bob" }, "models": [model], "total": 0.0018 }));
    gateway.apply(&all.map(of_bob)).await;

    expect(gateway, &gateway.bob, "other smart openai/gpt-ok either", "").await;
    expect(gateway, &gateway.bob, "smart gpt-ok openai/GPT-OK openai/models/gpt-ok-2026-01-01", "BUDGET_EXCEEDED")
        .await;
    // Their other target is no model of these Budgets.
    expect(gateway, &gateway.bob, "either other", "").await;
    for (name, _) in all {
        assert_eq!(spent(gateway, name).await, "0.0018", "{name}");
    }
}

async fn rules(gateway: &Gateway) {
    let denial = inline(&[rule("DENY", "'gpt-ok' in ctx.request.llm.providerModels")]);
    let token = key(&gateway.api, "ruled", json!({ "authorization": denial })).await.unwrap();
    expect(gateway, &token, "smart other openai/GPT-OK-latest", "DENIED").await;
    expect(gateway, &token, "unknown", "MODEL_UNKNOWN").await;
}

async fn payers(gateway: &Gateway) {
    let team = json!({ "team": { "members": { "users": ["ann"] }, "sharedServices": [{ "name": "ai" }] } });
    let mut documents =
        vec![gateway.service("ai", json!({ "models": models(json!({ "allow": { "teams": ["zeta"] } })) }))];
    for name in ["alpha", "zeta"] {
        documents
            .extend([resource("Namespace", name, team.clone()), monthly(name, json!({ "for": { "team": name } }))]);
    }
    gateway.apply(&documents).await;

    expect(gateway, &gateway.ann, "smart openai/gpt-ok", "").await;
    for (team, code) in [("alpha", "DENIED"), ("zeta", "")] {
        let token = key(&gateway.api, &format!("for-{team}"), json!({ "user": "ann", "team": team })).await.unwrap();
        expect(gateway, &token, "smart", code).await;
    }
    assert_eq!([spent(gateway, "alpha").await, spent(gateway, "zeta").await], ["0", "0.0018"]);
}

async fn scopes(gateway: &Gateway) {
    let scoped = |model: &str| json!({ "user": "ann", "scope": { "models": [model] } });
    let own = key(&gateway.api, "own", scoped("gpt-ok")).await.unwrap();
    let alias = key(&gateway.api, "alias", scoped("smart")).await.unwrap();
    expect(gateway, &own, "openai/gpt-ok", "DENIED").await;

    gateway.apply(&[resource("ClusterConfig", "default", json!({ "edition": 2 }))]).await;
    expect(gateway, &own, "gpt-ok openai/gpt-ok smart", "").await;
    expect(gateway, &own, "either openai/gpt-ok-mini", "DENIED").await;
    expect(gateway, &alias, "smart", "").await;
    expect(gateway, &alias, "gpt-ok", "DENIED").await;
}
