//! Budgets without a quorum.

use futures_util::future::join_all;
use octelium_api::control::SummarizeUsageRequest;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        llm::counters,
        nodes::{budgets::DOLLAR, voters},
    },
    ports::free,
    support::{
        llm::{Gateway, ask::chat, budget, exchange::Exchange, with},
        manifest::resource,
        until,
    },
};

/// These need a quorum.
const STRICT: [&str; 3] = ["ceiling", "strict", "deny"];

/// Each call costs a dollar. At `ai`, each User has nine.
async fn three() -> Gateway {
    let places = [free(), free(), free()].map(|place| place.to_string());
    let mut gateway = Gateway::with(&["--view-age-max", "1h", "--cluster-listen", &places[0]], &[]).await;
    for place in &places[1..] {
        gateway.join_at(place, tempfile::tempdir().unwrap(), &["--view-age-max", "1h"]).await;
    }
    voters(&gateway.api, 3).await;
    let models = json!([{ "name": "ok", "targets": [{ "config": "oai", "price": { "request": 1 } }] }]);
    let service = |name: &str, more: Value| {
        gateway
            .service(name, json!({ "models": models, "plugins": [budget(name, with(json!({ "budget": 900 }), more))] }))
    };
    let all = [
        resource("Budget", "people", json!({ "every": "MONTH", "perUser": 9, "services": ["ai"] })),
        service("ai", json!({})),
        service("local", json!({ "mode": "STRICT", "onUnavailable": "LOCAL" })),
        service("ceiling", json!({ "estimate": "BOUND" })),
        service("strict", json!({ "mode": "STRICT" })),
        service("deny", json!({ "onUnavailable": "DENY" })),
    ];
    gateway.apply(&all).await;
    gateway
}

async fn ask(gateway: &Gateway, service: &str, token: &str) -> Exchange {
    gateway.ask(&chat("ok").at(service).by(token).on(2)).await
}

async fn spend(gateway: &Gateway, token: &str, dollars: u64) {
    for _ in 0..dollars {
        let answer = ask(gateway, "ai", token).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
    }
}

async fn assert_part_is_spent(gateway: &Gateway, token: &str) {
    let answer = ask(gateway, "ai", token).await;
    assert_eq!(answer.short(), (503, "RATE_LIMIT_UNAVAILABLE"));
    assert!(answer.text().contains("its part of the per-user budget `people`"), "{}", answer.text());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_spends_its_part_once_and_all_is_charged_afterwards() {
    let mut gateway = three().await;
    let (ann, bob) = (gateway.ann.clone(), gateway.bob.clone());
    for node in &mut gateway.nodes[..2] {
        node.process.take().unwrap().kill().await;
    }
    let refusals = join_all(STRICT.map(|service| ask(&gateway, service, &ann)));
    let (refusals, local, ()) = tokio::join!(refusals, ask(&gateway, "local", &ann), spend(&gateway, &ann, 1));
    assert_eq!(local.status, 200, "{}", local.text());
    for (name, refusal) in STRICT.iter().zip(refusals) {
        assert_eq!(refusal.short(), (503, "RATE_LIMIT_UNAVAILABLE"));
        assert!(refusal.text().contains(&format!("the budget `{name}`")), "{}", refusal.text());
    }
    spend(&gateway, &bob, 3).await;
    for signal in ["KILL", "TERM"] {
        // The holder writes the journal between two decisions.
        for _ in 0..2 {
            assert_part_is_spent(&gateway, &bob).await;
        }
        gateway.nodes[2].process.take().unwrap().signal(signal).await;
        gateway.nodes[2].restart().await;
        spend(&gateway, &ann, 1).await;
    }
    assert_part_is_spent(&gateway, &ann).await;

    gateway.nodes[0].restart().await;
    until("the rest of the budget", async || (ask(&gateway, "ai", &ann).await.status == 200).then_some(())).await;
    let api = gateway.api_at(2).await;
    let total = until("the usage", async || {
        let found = api.control().summarize_usage(SummarizeUsageRequest::default()).await.ok()?;
        found.into_inner().total.filter(|total| total.requests >= 8)
    })
    .await;
    assert_eq!((total.requests, total.micro_dollars, gateway.calls()), (8, 8 * DOLLAR, 8));
    until("the accounts", async || {
        let mut used: Vec<_> =
            counters(&api).await.iter().map(|one| one.used / DOLLAR).filter(|used| *used > 0).collect();
        used.sort_unstable();
        (used == [1, 3, 4, 7]).then_some(())
    })
    .await;
}
