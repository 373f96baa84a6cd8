//! A team's Budget and the company's models. A call of `gpt-ok` costs $0.0006.

use octelium_api::core::ListBudgetOptions;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        history::{newest, roll_back},
        teams::{denied, invalid, key, team},
    },
    support::{
        api::{Api, by_name, deletion},
        llm::{Gateway, ask::chat, budget, model, person, with},
        manifest::{inline, resource, rule, secret},
        provider::Vendor,
    },
};

fn monthly(name: &str, subject: Value, total: &str) -> Value {
    resource("Budget", name, json!({ "every": "MONTH", "for": subject, "total": total }))
}

/// How many requests pass before a budget refuses one.
async fn admitted(gateway: &Gateway, key: &str) -> usize {
    for count in 0..10 {
        match gateway.ask(&chat("gpt-ok").max(50).by(key)).await.status {
            200 => {}
            429 => return count,
            other => panic!("{other}"),
        }
    }
    panic!("no budget refuses");
}

async fn with_team(more: Value) -> (Gateway, Api) {
    let gateway = Gateway::serving(json!({})).await;
    let lead = gateway.api.with(&person(&gateway.api, "lead", &["payments-leads"]).await);
    gateway
        .apply(&[team(
            "payments",
            with(json!({ "upstreams": [gateway.openai.url().trim_start_matches("http://")] }), more),
        )])
        .await;
    (gateway, lead)
}

#[tokio::test]
async fn a_team_divides_its_budget_and_cannot_raise_it() {
    let (gateway, lead) = with_team(json!({ "sharedServices": [{ "name": "ai", "models": ["gpt-*"] }] })).await;
    gateway.apply(&[monthly("payments", json!({ "team": "payments" }), "100")]).await;
    gateway.apply(&[monthly("payments", json!({ "team": "payments" }), "0.003")]).await;
    let lowered = newest(&gateway.api).await;
    let (small, large) = (
        key(&lead, "small.payments", json!({})).await.unwrap(),
        key(&lead, "large.payments", json!({})).await.unwrap(),
    );
    lead.apply(&[
        monthly("small.payments", json!({ "key": "small.payments" }), "0.0012"),
        monthly("large.payments", json!({ "key": "large.payments" }), "50"),
    ])
    .await;
    assert_eq!(gateway.ask(&chat("claude-ok").max(50).by(&small)).await.status, 403);
    let of_small = admitted(&gateway, &small).await;
    assert_eq!((of_small, of_small + admitted(&gateway, &large).await), (2, 5));
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50)).await.status, 200, "others aren't limited");

    denied(
        lead.try_apply(&monthly("payments", json!({ "team": "payments" }), "9").to_string()).await,
        "may not update Budget",
    );
    denied(lead.core().delete_budget(deletion("payments")).await, "may not delete");
    denied(roll_back(&lead, &lowered).await, "for Budget `payments`");
    assert_eq!(admitted(&gateway, &key(&lead, "new.payments", json!({})).await.unwrap()).await, 0);
    let status = lead.core().get_budget(by_name("payments")).await.unwrap().into_inner().status.unwrap();
    assert_eq!(status.total.unwrap().spent, "0.003");
    assert_eq!(lead.core().list_budget(ListBudgetOptions::default()).await.unwrap().into_inner().items.len(), 3);
}

#[tokio::test]
async fn a_teams_own_prices_and_counters_spend_none_of_the_companys_money() {
    let (gateway, lead) = with_team(json!({})).await;
    gateway
        .apply(&[
            resource("Budget", "company", json!({ "every": "MONTH", "total": "1" })),
            monthly("ann", json!({ "user": "ann" }), "1"),
        ])
        .await;
    gateway.apply(&[monthly("payments", json!({ "team": "payments" }), "1")]).await;
    let own = |plugins: Value| {
        let config = with(
            gateway.configs().remove(0),
            json!({ "llm": { "auth": { "bearer": { "fromSecret": "key.payments" } } } }),
        );
        let more =
            json!({ "authorization": inline(&[rule("ALLOW", "true")]), "dynamicConfig": { "configs": [config] } });
        let service =
            gateway.service("ai.payments", json!({ "models": [model("gpt-*", &["oai"])], "plugins": plugins }));
        with(with(service, json!({ "spec": { "authorization": null } })), json!({ "spec": more }))
    };
    lead.apply(&[secret("key.payments", &Vendor::OpenAi.key())]).await;
    let counter = |name| json!([budget("all", json!({ "limit": 100_000, "sharedAs": name }))]);
    invalid(&lead, &own(counter("company")), "spec.config.llm.plugins[0].tokenRateLimit.sharedAs").await;
    invalid(
        &gateway.api,
        &gateway.service("ai", json!({ "plugins": counter("all.payments") })),
        "spec.config.llm.plugins[0].tokenRateLimit.sharedAs",
    )
    .await;
    lead.apply(&[own(counter("all.payments"))]).await;
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50).at("ai.payments")).await.status, 200);
    for (name, spent) in [("company", "0"), ("ann", "0.0006"), ("payments", "0.0006")] {
        let status = gateway.api.core().get_budget(by_name(name)).await.unwrap().into_inner().status.unwrap();
        assert_eq!(status.total.unwrap().spent, spent, "{name}");
    }
}
