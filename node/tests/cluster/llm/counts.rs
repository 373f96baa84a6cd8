//! The count of a `tokenRateLimit` survives changes, or `apply` warns.

use octelium_api::control::ApplyRequest;
use serde_json::{Value, json};

use crate::{
    fixtures::llm::{Ctl, counters},
    support::{
        api::deletion,
        llm::{Gateway, ask::chat, budget, with},
        manifest,
    },
};

/// Every request costs a dollar, and a week has four.
fn service(gateway: &Gateway, name: &str, more: Value) -> Value {
    let models = json!([{ "name": "*", "targets": [{ "config": "oai", "price": { "request": 1 } }] }]);
    let calendar = json!({ "every": "WEEK", "zone": "Europe/Berlin" });
    let week = budget("week", json!({ "budget": 4, "window": null, "calendar": calendar, "estimate": "BOUND" }));
    gateway.service(name, json!({ "models": models, "plugins": [with(week, json!({ "tokenRateLimit": more }))] }))
}

async fn used(gateway: &Gateway) -> Vec<u64> {
    counters(&gateway.api).await.iter().map(|counter| counter.used / 1_000_000).collect()
}

async fn warnings(gateway: &Gateway, document: &Value, dry_run: bool) -> String {
    let changes = manifest::read(&document.to_string()).unwrap();
    let request = ApplyRequest { changes, dry_run, ..ApplyRequest::default() };
    gateway.api.control().apply(request).await.unwrap().into_inner().results[0].warnings.join("\n")
}

#[tokio::test]
async fn all_tokens_of_a_key_spend_one_budget() {
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    gateway.apply(&[service(&gateway, "ai", json!({ "key": null }))]).await;
    let key = async |flags: &str| ctl.run(&format!("create key agent {flags}")).await;
    let status = async |key: &str| gateway.ask(&chat("gpt-ok").by(key.trim())).await.status;
    let first = key("--user ann --expire-in 30d").await;
    assert_eq!(status(&first).await, 200);
    let second = key("--rotate --overlap 1h").await;
    assert_eq!([status(&first).await, status(&second).await], [200; 2]);
    let third = key("--rotate").await;
    assert_eq!([status(&third).await, status(&third).await, status(&gateway.ann).await], [200, 429, 200]);

    let shown = counters(&gateway.api).await.remove(0).key;
    assert!(shown.starts_with("session:ann-"), "{shown}");
    assert_eq!(ctl.run(&format!("ratelimit reset --key {shown}")).await, "1 counter reset\n");
}

#[tokio::test]
async fn a_service_that_is_deleted_and_applied_keeps_its_count() {
    let gateway = Gateway::start().await;
    let ai = service(&gateway, "ai", json!({ "budget": 2, "calendar": null, "window": "1h" }));
    for status in [200, 200, 429] {
        assert_eq!(warnings(&gateway, &ai, false).await, "");
        assert_eq!(gateway.ask(&chat("gpt-ok")).await.status, status);
        gateway.api.core().delete_service(deletion("ai")).await.unwrap();
    }
    assert_eq!(used(&gateway).await, [2]);
    let weekly = warnings(&gateway, &service(&gateway, "ai", json!({})), true).await;
    assert!(weekly.contains("restarts the count of `week`"), "{weekly}");
}

#[tokio::test]
async fn sharing_adds_up_the_counts_and_the_calls_in_flight() {
    let gateway = Gateway::start().await;
    let both = |shared_as: &str| ["ai", "ml"].map(|name| service(&gateway, name, json!({ "sharedAs": shared_as })));
    let status = async |name| gateway.ask(&chat("gpt-ok").at(name)).await.status;
    gateway.apply(&both("")).await;
    assert_eq!([status("ai").await, status("ml").await], [200; 2]);
    let in_flight = gateway.open(&chat("gpt-held-ok")).await;
    gateway.openai.called(3).await;

    for one in both("team") {
        assert_eq!(warnings(&gateway, &one, false).await, "");
    }
    gateway.apply(&both("renamed")).await;
    assert_eq!([status("ml").await, status("ml").await], [200, 429]);
    gateway.openai.release(1);
    assert_eq!(in_flight.finish().await.status, 200);
    assert_eq!((used(&gateway).await, status("ai").await), (vec![4], 429));

    let [ai, ml] = both("");
    assert!(warnings(&gateway, &ai, false).await.contains("that of `renamed` can't be divided"));
    assert_eq!(warnings(&gateway, &ml, false).await, "");
    assert_eq!([status("ai").await, status("ml").await], [200, 429]);
    assert_eq!(used(&gateway).await, [4, 1]);
}

#[tokio::test]
async fn apply_warns_of_restarts_and_of_unlikely_amounts() {
    let gateway = Gateway::start().await;
    let limited = |more| service(&gateway, "ai", more);
    let changed = |pointer: &str, more| {
        let mut ai = limited(json!({}));
        manifest::merge(ai["spec"]["config"]["llm"].pointer_mut(pointer).unwrap(), more);
        ai
    };
    let priced = |more| changed("/models/0/targets/0/price", more);
    gateway.apply(&[limited(json!({}))]).await;
    for (document, expected) in [
        (limited(json!({ "budget": 2000.5 })), ""),
        (limited(json!({ "calendar": { "every": "DAY" } })), "plugins[0]: this restarts the count of `week`"),
        (limited(json!({ "calendar": { "zone": "UTC" } })), "its period changes"),
        (limited(json!({ "budget": null, "limit": "2M" })), "its unit changes"),
        (limited(json!({ "key": { "eval": "'other'" } })), "its `key` changes"),
        (limited(json!({ "mode": "LOCAL" })), "its `mode` changes"),
        (changed("/plugins/0", json!({ "isShadow": true })), "`isShadow` changes"),
        (changed("/plugins/0", json!({ "name": "weekly" })), "if it replaces `week`"),
        (limited(json!({ "key": null })), "has no `key`"),
        (priced(json!({ "input": 0.000_003, "output": 15 })), "if $0.000003 is for one, write 3"),
        (priced(json!({ "input": 0.25 })), "price.output: missing"),
        (priced(json!({ "input": 0.25, "output": 0 })), ""),
        (priced(json!({ "input": 0 })), ""),
    ] {
        let found = warnings(&gateway, &document, true).await;
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{expected}: {found}");
    }
}
