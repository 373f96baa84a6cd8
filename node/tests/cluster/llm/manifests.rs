//! What `apply` refuses, and where prices come from.

use octelium_api::control::ListPricesRequest;
use serde_json::json;

use crate::{
    fixtures::llm::{Ctl, assert_refused, manifests::refusal},
    support::{
        llm::{Gateway, ask::chat, budget, model, with},
        manifest,
    },
};

#[tokio::test]
async fn what_is_not_built_or_cannot_work_is_refused_by_name() {
    let gateway = Gateway::start().await;
    let plugin = |more| json!({ "plugins": [with(json!({ "name": "one", "condition": { "matchAny": true } }), more)] });
    let limit = |more| json!({ "plugins": [budget("one", more)] });
    let route = |more| json!({ "models": [with(model("fast", &["oai/ok"]), more)] });
    let priced = |price: &str| route(json!({ "targets": [{ "config": "oai", "price": { "input": price } }] }));
    let calendar = json!({ "every": "DAY", "zone": "Mars/Olympus" });
    for (llm, field) in [
        (plugin(json!({ "guardrail": { "leg": "REQUEST" } })), "plugins[0].guardrail"),
        (plugin(json!({ "semanticCache": { "minSimilarity": 0.9 } })), "plugins[0].semanticCache.minSimilarity"),
        (plugin(json!({ "semanticRouter": { "minSimilarity": 0.5 } })), "plugins[0].semanticRouter"),
        (
            plugin(json!({ "prompt": { "system": { "content": { "eval": "1" } } } })),
            "plugins[0].prompt.system.content.eval",
        ),
        (plugin(json!({ "tools": { "tools": [{ "value": "[]" }] } })), "plugins[0].tools.tools[0].value"),
        (plugin(json!({ "model": { "eval": "ctx.(" } })), "plugins[0].model.eval"),
        (json!({ "reasoning": { "eval": "ctx.(" } }), "reasoning.eval"),
        (json!({ "embedding": { "model": "m" } }), "embedding"),
        (json!({ "passThrough": ["REALTIME"], "protocol": "ANTHROPIC" }), "passThrough"),
        (json!({ "passThrough": ["BATCHES"], "protocol": "GEMINI" }), "passThrough"),
        (json!({ "passThrough": ["CACHES"], "protocol": "OPENAI" }), "passThrough"),
        (json!({ "model": { "value": "m" } }), "model"),
        (json!({ "limits": { "maxRequestBytes": 65 << 20 } }), "limits.maxRequestBytes"),
        (json!({ "prices": { "fromConfig": "absent" } }), "prices.fromConfig"),
        (json!({ "models": [model("fast", &["oai"]), model("fast", &["ant"])] }), "models[1]"),
        (json!({ "models": [model("fast", &["absent"])] }), "models[0].targets[0].config"),
        (route(json!({ "name": "a*b" })), "models[0].name"),
        (route(json!({ "targets": [] })), "models[0].targets"),
        (route(json!({ "maxAttempts": 9 })), "models[0].maxAttempts"),
        (route(json!({ "stickyTo": "ctx.(" })), "models[0].stickyTo"),
        (
            route(json!({ "targets": [{ "config": "oai", "condition": { "match": "ctx.(" } }] })),
            "models[0].targets[0].condition",
        ),
        (priced("-1"), "models[0].targets[0].price.input"),
        (priced("1e3x"), "models[0].targets[0].price.input"),
        (limit(json!({})), "plugins[0].tokenRateLimit"),
        (limit(json!({ "budget": "1", "limit": 1 })), "plugins[0].tokenRateLimit"),
        (limit(json!({ "budget": "1", "calendar": { "every": "DAY" } })), "plugins[0].tokenRateLimit"),
        (limit(json!({ "budget": "1,5" })), "plugins[0].tokenRateLimit.budget"),
        (
            limit(json!({ "budget": "1", "window": null, "calendar": calendar })),
            "plugins[0].tokenRateLimit.calendar.zone",
        ),
        (limit(json!({ "budget": "1", "mode": "SMOOTH" })), "plugins[0].tokenRateLimit.mode"),
        (limit(json!({ "budget": "1", "warnAt": [101] })), "plugins[0].tokenRateLimit.warnAt"),
    ] {
        let why = refusal(&gateway, &gateway.service("ai", llm)).await;
        assert!(why.contains(&format!("spec.config.llm.{field}")), "{field}: {why}");
    }
    let auth = json!({ "config": { "http": { "llm": { "auth": { "bearer": { "fromSecret": "openai-key" } } } } } });
    let why = refusal(&gateway, &manifest::service("ai", &gateway.openai.url(), auth)).await;
    assert!(why.contains("spec.config.http.llm.auth"), "{why}");
}

#[tokio::test]
async fn b10_x2_a_budget_needs_a_price_which_is_built_in_for_the_providers_own_hosts() {
    let gateway = Gateway::start().await;
    let unpriced = |name: &str, model: &str| {
        let models = json!([{ "name": name, "targets": [{ "config": "oai", "model": model }] }]);
        gateway.service("ai", json!({ "models": models, "plugins": [budget("day", json!({ "budget": "1" }))] }))
    };
    let why = refusal(&gateway, &unpriced("fast", "gpt-5-mini")).await;
    assert!(why.contains("spec.config.llm.models[0]") && why.contains("price"), "{why}");
    gateway.apply(&[unpriced("gpt-*", "")]).await;
    assert_refused(&*gateway.ask(&chat("gpt-5-mini")).await, 400, "octelium_unpriced");
    assert_eq!(gateway.calls(), 0);

    // No request is sent to this Service.
    let mut real = unpriced("fast", "gpt-5-mini");
    real["spec"]["dynamicConfig"]["configs"][0]["upstream"]["url"] = json!("https://api.openai.com");
    gateway.apply(&[real]).await;
    let request = ListPricesRequest { service: "ai.default".to_owned(), ..Default::default() };
    let prices = gateway.api.control().list_prices(request).await.unwrap().into_inner().prices;
    let [price] = &prices[..] else { panic!("{prices:?}") };
    assert!(price.source.starts_with("built in") && price.output.parse::<f64>().unwrap() > 0.0, "{price:?}");
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    for line in ["price get --service ai", "price get gpt-5-mini"] {
        let table = ctl.run(line).await;
        assert!(
            table.contains("gpt-5-mini") && table.contains(&price.source) && table.contains(&price.input),
            "{table}"
        );
    }
}

#[tokio::test]
async fn a_config_has_the_prices_of_targets_without_their_own() {
    let gateway = Gateway::start().await;
    let table = |input: f64| {
        let prices = json!({ "ok": { "input_cost_per_token": input, "output_cost_per_token": 4e-6, "mode": "chat" } });
        json!({ "kind": "Config", "metadata": { "name": "prices" }, "spec": {}, "data": { "value": prices.to_string() } })
    };
    let models =
        json!([{ "name": "listed", "targets": [{ "config": "oai", "model": "ok" }] }, model("own", &["oai/ok"])]);
    let llm = json!({ "models": models, "prices": { "fromConfig": "prices" }, "plugins": [budget("day", json!({ "budget": "1" }))] });
    gateway.apply(&[table(2e-6), gateway.service("ai", llm)]).await;
    let cost = async |name| gateway.info(&gateway.ask(&chat(name)).await).await["cost"].take();
    assert_eq!([cost("listed").await, cost("own").await], [400, 600]);
    gateway.apply(&[table(3e-6)]).await;
    assert_eq!(cost("listed").await, 500);
}
