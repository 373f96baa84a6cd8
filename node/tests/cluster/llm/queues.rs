//! `maxConcurrent`, and the queue for its slots.

use octelium_api::control::ListTargetsRequest;
use serde_json::{Value, json};

use crate::support::{
    api::{Api, violations},
    llm::{
        Gateway,
        ask::{Ask, chat},
        budget,
        exchange::Exchange,
        model, with,
    },
    until,
};

/// `own` has so many slots, and its streams stall until they are released. `spill` falls back to another provider, and `other`
/// names no limit itself.
fn pool(slots: u32, more: Value) -> Value {
    let mut own = model("own", &["oai/gpt-stalled"]);
    own["targets"][0]["maxConcurrent"] = slots.into();
    let models = [own, model("spill", &["oai/gpt-ok", "ant/claude-ok"]), model("other", &["oai/gpt-ok"])];
    with(json!({ "models": models }), more)
}

fn own(text: &str) -> Ask {
    chat("own").saying(text).stream()
}

/// Waits until the cluster has so many calls that run and that wait.
async fn counted(api: &Api, expected: (u64, u64)) {
    until(&format!("{expected:?} calls"), async || {
        let request = ListTargetsRequest { service: "ai".to_owned() };
        let first = api.control().list_targets(request).await.ok()?.into_inner().targets.remove(0);
        ((first.running, first.waiting) == expected).then_some(())
    })
    .await;
}

async fn running(gateway: &Gateway, ask: &Ask) -> Exchange {
    let mut exchange = gateway.open(ask).await;
    exchange.read_until(|text| text.contains("Hello")).await;
    exchange
}

/// Lets one call end, and returns the text of the next.
async fn next(gateway: &Gateway) -> Value {
    let calls = gateway.openai.calls();
    gateway.openai.release(1);
    gateway.openai.called(calls + 1).await;
    gateway.openai.last_json()["messages"][0]["content"].take()
}

#[tokio::test]
async fn a_full_queue_refuses_or_falls_back_and_whoever_leaves_pays_nothing() {
    let settings = json!({ "queue": { "size": 1 }, "plugins": [budget("all", json!({ "limit": 1_000_000 }))] });
    let gateway = Gateway::serving(pool(1, settings)).await;
    let (mut first, mut leaving) = (running(&gateway, &own("first")).await, gateway.open(&own("leaving")).await);
    counted(&gateway.api, (1, 1)).await;

    let refused = gateway.ask(&chat("other")).await;
    assert_eq!((refused.short(), refused.header("retry-after")), ((429, "QUEUE_FULL"), Some("2")));
    assert_ne!(gateway.info(&refused).await["isUpstreamInvoked"], true);
    let spilled = gateway.ask(&chat("spill")).await;
    assert_eq!((spilled.status, spilled.header("x-octelium-model")), (200, Some("ant/claude-ok")));
    assert_eq!(gateway.info(&spilled).await["attempts"][0]["cause"], "QUEUE_FULL");

    leaving.leave();
    counted(&gateway.api, (1, 0)).await;
    assert_eq!(gateway.info(&leaving).await["cost"], Value::Null);
    let waiting = gateway.open(&chat("other")).await;
    counted(&gateway.api, (1, 1)).await;
    first.leave();
    let served = waiting.finish().await;
    assert_eq!((served.status, gateway.openai.calls()), (200, 2));
    assert!(gateway.info(&served).await["attempts"][0]["queued"].is_object());
    counted(&gateway.api, (0, 0)).await;

    gateway.apply(&[gateway.service("ai", pool(1, json!({ "queue": { "timeout": "200ms" } })))]).await;
    let _held = running(&gateway, &own("held")).await;
    assert_eq!(gateway.ask(&chat("other")).await.short(), (429, "QUEUE_TIMEOUT"));
}

#[tokio::test]
async fn a_flood_delays_another_payer_by_one_slot_and_a_higher_priority_by_none() {
    let priority = "ctx.request.llm.maxOutputTokens == 77 ? 1 : 0";
    let gateway = Gateway::serving(pool(1, json!({ "queue": { "priority": priority } }))).await;
    let mut calls = vec![running(&gateway, &own("flood")).await];
    let asks = [own("flood"), own("flood"), own("flood"), own("bob").by(&gateway.bob), own("urgent").max(77)];
    for (earlier, ask) in asks.iter().enumerate() {
        calls.push(gateway.open(ask).await);
        counted(&gateway.api, (1, earlier as u64 + 1)).await;
    }
    // The urgent call has used the turn of its payer.
    for expected in ["urgent", "bob", "flood", "flood", "flood"] {
        assert_eq!(next(&gateway).await, expected);
    }
    gateway.openai.release(1);
    for call in calls {
        assert!(call.finish().await.text().contains("[DONE]"));
    }
}

#[tokio::test]
async fn a_caller_at_its_limit_waits_and_others_pass_it() {
    let gateway = Gateway::serving(pool(0, json!({ "callers": { "maxConcurrent": 1 }, "queue": { "size": 0 } }))).await;
    let first = running(&gateway, &own("first")).await;
    assert_eq!(gateway.ask(&chat("spill")).await.short(), (429, "QUEUE_FULL"));
    assert_eq!(gateway.ask(&chat("other").by(&gateway.bob)).await.status, 200);
    gateway.openai.release(1);
    first.finish().await;
    assert_eq!((gateway.ask(&chat("other")).await.status, gateway.anthropic.calls()), (200, 0));
}

#[tokio::test]
async fn settings_that_contradict_each_other_or_do_nothing_are_refused() {
    let gateway = Gateway::start().await;
    let mut twice = pool(2, json!({}));
    twice["models"][2]["targets"][0]["maxConcurrent"] = 3.into();
    for (llm, field) in [
        (twice, "llm.models[2].targets[0].maxConcurrent"),
        (pool(0, json!({ "queue": {} })), "llm.queue"),
        (pool(1, json!({ "queue": { "priority": "'high'" } })), "llm.queue.priority"),
    ] {
        let found = violations(&gateway.api.try_apply(&gateway.service("ai", llm).to_string()).await.unwrap_err());
        assert!(found.len() == 1 && found[0].0.ends_with(field), "{found:?}");
    }
}

#[tokio::test]
async fn the_limit_holds_over_three_nodes_and_the_slots_of_a_dead_leader_return() {
    let mut gateway = Gateway::three().await;
    gateway.apply(&[gateway.service("ai", pool(2, json!({})))]).await;
    let leader = gateway.leader().await;
    let [one, other] = [1, 2].map(|step| (leader + step) % 3);
    let api = gateway.api_at(one).await;
    let _dying = running(&gateway, &own("dying").on(leader)).await;
    let surviving = running(&gateway, &own("surviving").on(one)).await;
    let mut waiting = Vec::new();
    for node in [other, one] {
        waiting.push(gateway.open(&own("waiting").on(node)).await);
    }
    counted(&api, (2, 2)).await;
    assert_eq!(gateway.openai.calls(), 2);

    gateway.nodes[leader].process.take().unwrap().kill().await;
    gateway.openai.called(3).await;
    counted(&api, (2, 1)).await;
    gateway.openai.release(3);
    for call in waiting.into_iter().chain([surviving]) {
        assert!(call.finish().await.text().contains("[DONE]"));
    }

    // Alone, a node can't know who else gets its slot.
    let cut_off = running(&gateway, &own("cut off").on(one)).await;
    gateway.nodes[other].process.take().unwrap().kill().await;
    assert!(cut_off.finish().await.text().contains("octelium_unavailable"));
    gateway.openai.cancelled(2).await;
}
