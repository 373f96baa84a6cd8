//! What has no price is charged at an estimate and marked, or refused with the reason.

use octelium_api::control::{ListPricesRequest, ModelPrice};
use serde_json::{Value, json};

use crate::{
    fixtures::llm::{assert_refused, count, usage::report},
    support::{
        collector::assert_has,
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
            budget, with,
        },
    },
};

/// No table will ever list it.
const NEW: &str = "anthropic/claude-opus-99";

/// Anthropic estimates prices, and OpenAI doesn't unless `llm` says so.
async fn serving(llm: Value) -> Gateway {
    let gateway = Gateway::start().await;
    gateway.openai.behave("ok");
    gateway.anthropic.behave("ok");
    let url = format!("{}/v1", gateway.openai.url().trim_end_matches("/v1"));
    let providers = json!([
        { "type": "OPENAI", "url": url, "fromSecret": "openai-key" },
        { "type": "ANTHROPIC", "url": gateway.anthropic.url(), "fromSecret": "anthropic-key", "estimatePrices": true },
    ]);
    gateway.apply(&[gateway.service("ai", with(llm, json!({ "providers": providers })))]).await;
    gateway
}

fn daily(estimate: &str) -> Value {
    json!({ "plugins": [budget("day", json!({ "budget": "100", "estimate": estimate }))] })
}

async fn price_of(gateway: &Gateway, model: &str) -> Vec<ModelPrice> {
    let request = ListPricesRequest { service: "ai.default".to_owned(), model: model.to_owned(), only_table: false };
    gateway.api.control().list_prices(request).await.unwrap().into_inner().prices
}

fn completion(model: &str, more: Value) -> Value {
    let choice = json!({ "message": { "role": "assistant", "content": "Hello" }, "finish_reason": "stop" });
    let usage = json!({ "prompt_tokens": 100, "completion_tokens": 10 });
    with(json!({ "id": "1", "model": model, "choices": [choice], "usage": usage }), more)
}

#[tokio::test]
async fn a_new_model_costs_what_its_dearest_relative_does() {
    let gateway = serving(daily("TYPICAL")).await;
    let rows = price_of(&gateway, "claude-opus-99").await;
    let row = rows.iter().find(|row| row.provider == "anthropic").unwrap();
    let relative = row.source.strip_prefix("estimate, as ").unwrap();
    assert!(relative.starts_with("claude-opus-"), "{row:?}");

    let listed = gateway.ask(&Format::Messages.ask(&format!("anthropic/{relative}"))).await;
    assert_eq!(listed.header("x-octelium-estimated"), None);
    let cost = count(&gateway.info(&listed).await["cost"]);
    let whole = gateway.ask(&Format::Messages.ask(NEW)).await;
    assert_eq!(whole.header("x-octelium-estimated"), Some("true"));
    let streamed = gateway.ask(&Format::Messages.ask(NEW).stream()).await;
    let translated = gateway.ask(&Format::Responses.ask(NEW).with(json!({ "max_output_tokens": null }))).await;
    assert!(count(&gateway.anthropic.last_json()["max_tokens"]) > 4096);
    for answer in [whole, streamed, translated] {
        let info = gateway.info(&answer).await;
        assert_has(&info, json!({ "cost": cost, "usage": { "state": "ESTIMATED" } }));
        assert_eq!(info["budgets"][0]["charged"], cost);
    }

    let total = report(&gateway, &["model"], 4).await.total.unwrap();
    assert_eq!((total.estimated_requests, total.estimated_micro_dollars, total.unpriced_requests), (3, 3 * cost, 0));
    let refused = gateway.ask(&chat("openai/gpt-99")).await;
    assert_refused(&refused, 400, "octelium_unpriced");
    assert!(refused.text().contains("`octeliumctl set provider openai --estimate-prices`"), "{}", refused.text());
}

#[tokio::test]
async fn without_the_setting_or_a_budget_a_new_model_is_unpriced() {
    let gateway = serving(json!({})).await;
    let answer = gateway.ask(&chat("openai/gpt-99")).await;
    assert_eq!((answer.status, answer.header("x-octelium-cost")), (200, None));
    let total = report(&gateway, &["model"], 1).await.total.unwrap();
    assert_eq!((total.estimated_requests, total.unpriced_requests), (0, 1));
    assert!(price_of(&gateway, "gpt-99").await.iter().all(|row| row.provider != "openai"));
}

#[tokio::test]
async fn providers_and_targets_inherit_the_setting_for_all_routes() {
    let models = json!([{ "name": "own", "targets": [{ "config": "oai", "model": "unheard-of" }] }]);
    let llm = json!({ "estimatePrices": true, "models": models, "passThrough": ["AUDIO", "IMAGES", "RERANK"] });
    let gateway = serving(with(daily("TYPICAL"), llm)).await;
    for model in ["openai/gpt-99", "own"] {
        for (path, body) in [
            ("/v1/chat/completions", json!({ "messages": [{ "role": "user", "content": "a" }] })),
            ("/v1/embeddings", json!({ "input": "a" })),
            ("/v1/audio/speech", json!({ "input": "Hello" })),
            ("/v1/images/generations", json!({ "prompt": "a" })),
            ("/v1/rerank", json!({ "query": "a" })),
        ] {
            let call = post_json("ai", path, with(body, json!({ "model": model })).to_string());
            let answer = gateway.call(call.token(&gateway.ann)).await;
            assert_eq!(answer.status, 200, "{model} {path}: {}", answer.text());
            let info = gateway.info(&answer).await;
            assert!(count(&info["cost"]) > 0 && info["usage"]["state"] == "ESTIMATED", "{model} {path}: {info}");
        }
    }
}

#[tokio::test]
async fn a_ceiling_takes_no_estimate() {
    let gateway = serving(daily("BOUND")).await;
    let in_tier = |tier: &str| chat("openai/gpt-5-mini").max(50).with(json!({ "service_tier": tier }));
    let with_tool = Format::Responses.ask("openai/gpt-5-mini").with(json!({ "tools": [{ "type": "teleport" }] }));
    for (ask, code, reason) in [
        (chat(NEW), "octelium_unpriced", "a ceiling takes no estimate"),
        (in_tier("warp"), "octelium_unbounded", "no price in the tier `warp`"),
        (with_tool, "octelium_unbounded", "a tool that the provider runs"),
    ] {
        let answer = gateway.ask(&ask).await;
        assert_refused(&answer, 400, code);
        assert!(answer.text().contains(reason), "{}", answer.text());
    }
    assert_eq!(gateway.calls(), 0);
    assert_eq!(gateway.ask(&in_tier("priority")).await.status, 200);
}

#[tokio::test]
async fn unknown_tiers_and_usage_are_estimated_without_the_setting() {
    let gateway = serving(daily("TYPICAL")).await;
    let info = async |more: Value| {
        gateway.openai.say(completion("gpt-5-mini", more));
        gateway.info(&gateway.ask(&chat("openai/gpt-5-mini")).await).await
    };
    let plain = info(json!({})).await;
    assert_eq!(plain["usage"]["state"], "COMPLETE");
    let usage = json!({ "prompt_tokens": 100, "completion_tokens": 10, "dream_tokens": 50 });
    let spoken = json!({ "usage": { "completion_tokens_details": { "audio_tokens": 10 } } });
    for more in [json!({ "service_tier": "warp" }), json!({ "usage": usage }), json!({ "model": "gpt-99" }), spoken] {
        let info = info(more).await;
        assert!(count(&info["cost"]) > count(&plain["cost"]) && info["usage"]["state"] == "ESTIMATED", "{info}");
    }
}

#[tokio::test]
async fn an_own_price_for_a_new_model_keeps_the_discount_on_cached_input() {
    let target = json!({ "config": "anthropic", "model": "claude-opus-99", "price": { "input": "4", "output": "20" } });
    let gateway = serving(json!({ "models": [{ "name": "new", "targets": [target] }] })).await;
    let info = async |cached: u64| {
        let usage =
            json!({ "input_tokens": 100_000 - cached, "cache_read_input_tokens": cached, "output_tokens": 500 });
        gateway.anthropic.say(json!({ "type": "message", "content": [], "stop_reason": "end_turn", "usage": usage }));
        gateway.info(&gateway.ask(&Format::Messages.ask("new")).await).await
    };
    assert_has(&info(0).await, json!({ "cost": 410_000, "usage": { "state": "COMPLETE" } }));
    // `claude-opus-5-5` has these rates, and asks a twentieth for cached input.
    assert_has(&info(98_000).await, json!({ "cost": 37_600, "usage": { "state": "ESTIMATED" } }));
}
