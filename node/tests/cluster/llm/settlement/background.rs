//! Responses in the background.

use serde_json::{Value, json};

use super::{ceiling, costs, pending_until, settled, standing};
use crate::support::{
    batches::calls,
    http::Call,
    llm::{
        Gateway,
        ask::{Ask, Format},
        exchange::Exchange,
        with,
    },
    responses::{Accounts, RAW},
    upstream::{Reply, Upstream},
};

/// A ceiling reserves a little over $0.01 for it, and it costs 60 millionths.
fn ask(model: &str) -> Ask {
    Format::Responses.ask(model).max(1000).with(json!({ "background": true }))
}

async fn serve(gateway: Gateway, llm: Value) -> (Gateway, Accounts) {
    let accounts = Accounts::start().await;
    gateway.apply(&[accounts.service(&gateway, "ai", llm)]).await;
    (gateway, accounts)
}

async fn create(gateway: &Gateway, ask: &Ask) -> String {
    let response = gateway.ask(ask).await.json();
    assert_eq!(response["status"], "queued", "{response}");
    response["id"].as_str().unwrap().to_owned()
}

async fn about(gateway: &Gateway, token: &str, method: &str, id: &str, rest: &str) -> Exchange {
    let response = gateway.call(Call::new(method, "ai", &format!("/v1/responses/{id}{rest}")).token(token)).await;
    assert!(!response.text().contains(RAW));
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ceiling_holds_and_a_new_leader_charges_once_what_callers_have_left() {
    let (mut gateway, accounts) = serve(Gateway::three().await, ceiling("0.029")).await;
    let id = create(&gateway, &ask("both").on(1)).await;
    let mut stream = gateway.open(&ask("both").stream().on(2)).await;
    stream.read_until(|text| text.contains("queued")).await;
    stream.leave();
    assert_eq!(gateway.ask(&ask("both")).await.short(), (429, "BUDGET_HELD"));
    for (method, rest) in [("GET", ""), ("GET", "?stream=true&starting_after=0"), ("POST", "/cancel"), ("DELETE", "")] {
        assert_eq!(about(&gateway, &gateway.bob, method, &id, rest).await.status, 404);
    }
    assert_eq!(about(&gateway, &gateway.ann, "GET", &id, "").await.json()["status"], "queued");

    let leader = gateway.leader().await;
    let api = gateway.api_at((leader + 1) % 3).await;
    pending_until(&api, |all| all.len() == 2).await;
    gateway.nodes[leader].process.take().unwrap().kill().await;
    accounts.finish();
    assert_eq!(costs(&settled(&api, &["user", "model"]).await), ["ann both 120"]);
    assert_eq!(standing(&api, "all").await, (120, 0));
}

#[tokio::test]
async fn a_response_is_never_cached_and_is_charged_before_its_deletion() {
    let mut llm = ceiling("1");
    let cache = json!({ "name": "again", "condition": { "matchAny": true }, "semanticCache": {} });
    llm["plugins"].as_array_mut().unwrap().push(cache);
    let (gateway, accounts) = serve(Gateway::start().await, llm).await;
    let ended = create(&gateway, &ask("one").max(100)).await;
    accounts.finish();
    assert_eq!(about(&gateway, &gateway.ann, "DELETE", &ended, "").await.status, 200);
    assert_eq!(standing(&gateway.api, "all").await, (60, 0));

    let running = create(&gateway, &ask("one").max(100)).await;
    let (_, held) = standing(&gateway.api, "all").await;
    assert_eq!(about(&gateway, &gateway.ann, "DELETE", &running, "").await.status, 200);
    assert!(accounts.upstream.seen().iter().any(|seen| seen.target.ends_with("/cancel")));
    assert_eq!(standing(&gateway.api, "all").await, (60 + held, 0));
    assert_eq!(settled(&gateway.api, &["user"]).await[0].estimated_requests, 1);
}

#[tokio::test]
async fn a_failed_creation_is_not_repeated_and_is_charged_only_if_it_may_run() {
    let (gateway, mut accounts) = serve(Gateway::start().await, ceiling("1")).await;
    let unknown =
        json!({ "input": [{ "role": "user", "content": [{ "type": "input_text", "text": "hi" }], "id": "a" }] });
    assert_eq!(gateway.ask(&ask("both").with(unknown)).await.status, 404);
    assert_eq!((accounts.upstream.seen().len(), standing(&gateway.api, "all").await), (1, (0, 0)));

    accounts.upstream = Upstream::start(|_| Reply::Reset).await;
    gateway.apply(&[accounts.service(&gateway, "ai", ceiling("1"))]).await;
    assert_eq!(gateway.ask(&ask("both")).await.status, 502);
    let usage = settled(&gateway.api, &["user"]).await;
    assert_eq!((accounts.upstream.seen().len(), usage[0].estimated_requests, usage[0].output_tokens), (1, 1, 1000));
}

#[tokio::test]
async fn a_provider_that_ignores_it_is_charged_like_any_call() {
    let gateway = Gateway::serving(ceiling("1")).await;
    for is_stream in [false, true] {
        assert_eq!(gateway.ask(&ask("gpt-ok").streamed(is_stream)).await.status, 200);
    }
    let usage = settled(&gateway.api, &["user"]).await;
    let ordinary = gateway.info(&gateway.ask(&Format::Responses.ask("gpt-ok")).await).await;
    assert_eq!((usage[0].requests, usage[0].estimated_requests), (2, 0));
    assert_eq!((usage[0].micro_dollars / 2).to_string(), ordinary["cost"].to_string().trim_matches('"'));
}

#[tokio::test]
async fn what_cannot_work_is_refused_by_name() {
    let guardrail = json!({ "leg": "RESPONSE", "patterns": [{ "regex": "secret", "action": "STRIP" }] });
    let plugins =
        json!({ "plugins": [{ "name": "strip", "condition": { "matchAny": true }, "guardrail": guardrail }] });
    let (gateway, accounts) = serve(Gateway::start().await, with(plugins, json!({ "passThrough": ["BATCHES"] }))).await;
    for call in [
        ask("claude").anonymous(),
        ask("one").with(json!({ "previous_response_id": "resp_1" })).anonymous(),
        calls::upload("batch", calls::lines(&[ask("one")])),
    ] {
        let refusal = gateway.call(call.token(&gateway.ann)).await;
        assert!(refusal.status == 400 && refusal.text().contains("`background`"), "{}", refusal.text());
    }
    assert!(accounts.upstream.seen().is_empty());
    let mut stream = gateway.open(&ask("one").stream()).await;
    stream.read_until(|text| text.contains("queued")).await;
    let id = create(&gateway, &ask("one")).await;
    let resumed = about(&gateway, &gateway.ann, "GET", &id, "?stream=true&starting_after=5").await;
    assert_eq!(resumed.short(), (400, "GUARD_DENIED"));
}

#[tokio::test]
async fn it_is_no_way_around_a_local_budget() {
    let local = crate::support::llm::budget("day", json!({ "limit": 100_000, "mode": "LOCAL" }));
    let gateway = Gateway::serving(json!({ "plugins": [local] })).await;
    let answer = gateway.ask(&ask("gpt-ok")).await;
    assert!(answer.status == 400 && answer.text().contains("`LOCAL` budget"), "{}", answer.text());
    assert_eq!(gateway.openai.calls(), 0);
}
