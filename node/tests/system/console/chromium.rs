//! Chromium in the console of three nodes. The steps are in `console.mjs` and `places.mjs` of `node/tests/browser`.

use serde_json::{Value, json};

use crate::{
    fixtures::{
        console::support::link,
        teams::{key, team},
    },
    support::{
        browser::run_script,
        llm::{Gateway, ask::chat, person},
        manifest::resource,
        refusals, until,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_browser_opens_every_page_follows_refusals_and_revokes_a_key() {
    let gateway = Gateway::three().await;
    let refusals = refusals::ten(&gateway).await;
    gateway.ask(&chat("gpt-ok")).await;
    let all = refusals
        .all
        .iter()
        .map(|one| json!({ "id": one.id, "cause": one.cause.as_str_name(), "summary": one.summary }));
    run_script("console.mjs", gateway.nodes[0].process(), &Value::from_iter(all).to_string()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_real_browser_finds_money_keys_and_a_members_failed_call() {
    let gateway = Gateway::serving(json!({})).await;
    let lea = gateway.api.with(&person(&gateway.api, "lea", &["payments-leads"]).await);
    let dev = person(&gateway.api, "dev", &[]).await;
    let settings =
        json!({ "members": { "users": ["dev"] }, "sharedServices": [{ "name": "ai", "models": ["gpt-*"] }] });
    let budget = json!({ "every": "MONTH", "for": { "team": "payments" }, "total": "0.002" });
    gateway.apply(&[team("payments", settings), resource("Budget", "payments", budget)]).await;

    let of_shop = key(&lea, "shop.payments", json!({})).await.unwrap();
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50).by(&of_shop)).await.status, 200);
    let is_refused = async || (gateway.ask(&chat("gpt-ok").max(50).by(&dev)).await.status == 429).then_some(());
    until("the refusal", is_refused).await;
    run_script("places.mjs", gateway.nodes[0].process(), &link(&lea).await).await;
}
