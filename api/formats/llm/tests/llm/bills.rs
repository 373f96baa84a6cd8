//! What responses cost, and what is reserved for them. A token of input costs 1, and one of output 10.

use std::sync::Arc;

use octelium_llm::{
    Framing, Prompt, Reading,
    catalog::Provider,
    json::Json,
    model::{Facts, Site, Table, Tables},
    price::{Kind, Price, Quote},
};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::support::{CHAT, GEMINI, INVOKE, MESSAGES, RESPONSES, read, relay, route, seeded, sse};

/// 2026-12-28T00:00:00Z.
const MONDAY: i64 = 1_798_416_000;

fn with(mut object: Value, more: Value) -> Value {
    object.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

fn entry(entry: &Value) -> Price {
    Price::read(Json::new(entry.to_string().as_bytes())).unwrap().unwrap()
}

fn price(more: Value) -> Price {
    entry(&with(json!({ "input_cost_per_token": 1e-6, "output_cost_per_token": 1e-5 }), more))
}

/// A response that costs 200 by its plain tokens.
fn chat(more: Value) -> Value {
    json!({ "usage": with(json!({ "prompt_tokens": 100, "completion_tokens": 10 }), more) })
}

/// The same in Messages and Responses.
fn message(more: Value) -> Value {
    json!({ "usage": with(json!({ "input_tokens": 100, "output_tokens": 10 }), more) })
}

fn gemini(more: Value) -> Value {
    json!({ "usageMetadata": with(json!({ "promptTokenCount": 100, "candidatesTokenCount": 10 }), more) })
}

fn cost_at(provider: &str, price: Option<&Price>, path: &str, request: Value, response: &Value) -> Option<u64> {
    let prompt = &read(path, request).unwrap();
    let reading = Reading::of_whole(route(path).endpoint, response.to_string().as_bytes());
    let quote = Quote { prompt, provider: Provider::named(provider), model: "m", price, facts: &Facts::default() };
    let price_of = |model: &str, _| match model {
        "served" => Some(Arc::new(self::price(json!({ "output_cost_per_image_token": 1e-4 })))),
        "low/1024-x-1536/served" => {
            Some(Arc::new(entry(&json!({ "mode": "image_generation", "input_cost_per_image": 0.016 }))))
        }
        _ => None,
    };
    quote.cost(&reading.usage.unwrap_or_default(), &reading, prompt.options, MONDAY, price_of).amount
}

#[track_caller]
fn assert_costs<const N: usize>(price: &Price, cases: [(&str, Value, u64); N]) {
    for (path, response, cost) in cases {
        assert_eq!(cost_at("", Some(price), path, json!({}), &response), Some(cost), "{response}");
    }
}

#[test]
fn a_default_discount_for_cached_tokens_yields_to_their_own_rate() {
    let response = chat(json!({ "prompt_tokens_details": { "cached_tokens": 100 } }));
    let half = json!({ "default_cache_read_cost_factor": 0.5 });
    assert_costs(&price(half.clone()), [(CHAT, response.clone(), 150)]);
    assert_costs(&price(with(half, json!({ "cache_read_input_token_cost": 1e-7 }))), [(CHAT, response, 110)]);
}

#[test]
fn the_total_has_the_last_word() {
    let reasoned = |more| chat(with(json!({ "completion_tokens_details": { "reasoning_tokens": 30 } }), more));
    assert_costs(
        &price(json!({})),
        [
            (CHAT, reasoned(json!({ "total_tokens": 140 })), 500),
            (CHAT, reasoned(json!({ "total_tokens": 110 })), 200),
            (CHAT, reasoned(json!({ "total_tokens": 110, "market_cost": 1 })), 500),
            (CHAT, chat(json!({ "total_tokens": 140 })), 500),
            (CHAT, chat(json!({ "total_tokens": 140, "cache_read_input_tokens": 30 })), 230),
            (CHAT, chat(json!({ "total_tokens": 1e12 })), 200),
            (CHAT, json!({ "x_groq": chat(json!({})) }), 200),
            ("/v1/embeddings", json!({ "usage": { "total_tokens": 7 } }), 7),
            (
                "/v1beta/models/m:predict",
                json!({ "predictions": [{ "embeddings": { "statistics": { "token_count": 7 } } }] }),
                7,
            ),
            (GEMINI, gemini(json!({ "thoughtsTokenCount": 4, "totalTokenCount": 110 })), 200),
        ],
    );
}

#[test]
fn each_kind_of_token_has_its_rate() {
    let price = price(json!({
        "input_cost_per_token_cache_hit": 1e-7, "cache_creation_input_token_cost_above_12hr": 2e-6,
        "explicit_cache_read_input_token_cost": 0, "output_cost_per_image_token": 1e-4,
        "output_cost_per_reasoning_token": 1e-5, "output_cost_per_token_flex": 5e-6,
        "provider_specific_entry": { "fast": 2, "us": 1.1 },
    }));
    let written = json!({ "cache_write_tokens": 50, "cache_write_tokens_details": { "ttl_12h_tokens": 20 } });
    assert_costs(
        &price,
        [
            (CHAT, chat(json!({ "prompt_cache_hit_tokens": 50 })), 155),
            (CHAT, chat(json!({ "prompt_tokens_details": { "cached_tokens": 50, "cache_type": "ephemeral" } })), 150),
            (RESPONSES, message(json!({ "input_tokens_details": written })), 220),
            (MESSAGES, message(json!({ "speed": "fast", "inference_geo": "us" })), 440),
            (MESSAGES, message(json!({ "speed": "standard", "inference_geo": "not_available" })), 200),
            (GEMINI, gemini(json!({ "candidatesTokensDetails": [{ "modality": "IMAGE", "tokenCount": 8 }] })), 920),
            (GEMINI, gemini(json!({ "thoughtsTokenCount": 10, "trafficType": "ON_DEMAND_FLEX" })), 200),
            ("/v1/images/generations", message(json!({})), 1100),
        ],
    );
}

#[test]
fn a_container_is_charged_to_the_response_that_starts_it() {
    let response = |container, id| {
        let call = json!({ "type": "code_interpreter_call", "container_id": id });
        let tools = json!([{ "type": "code_interpreter", "container": container }]);
        with(message(json!({})), json!({ "created_at": 0x6900_0100, "output": [call, call], "tools": tools }))
    };
    let new = response(json!({ "type": "auto" }), "cntr_69000101aa");
    assert_costs(
        &price(json!({})),
        [
            (RESPONSES, new.clone(), 30_200),
            (RESPONSES, response(json!({ "type": "auto", "memory_limit": "4g" }), "cntr_other"), 120_200),
            (RESPONSES, response(json!({ "type": "auto" }), "cntr_69000000aa"), 200),
            (RESPONSES, response(json!("cntr_69000100aa"), "cntr_69000100aa"), 200),
        ],
    );
    assert_costs(&price(json!({ "code_interpreter_cost_per_session": 0.033 })), [(RESPONSES, new, 33_200)]);
}

#[test]
fn tools_have_fees() {
    let fees = json!({ "search_context_cost_per_query": { "search_context_size_medium": 0.005, "search_context_size_high": 0.008 } });
    let action = |kind| json!({ "type": "web_search_call", "action": { "type": kind } });
    let output = |items| {
        with(
            message(json!({})),
            json!({ "output": items, "tools": [{ "type": "image_generation", "model": "served" }] }),
        )
    };
    let drawn = output(json!([{ "type": "image_generation_call", "quality": "low", "size": "1024x1536" }]));
    let candidates = json!({ "candidates": [{ "groundingMetadata": { "webSearchQueries": ["a", "b", "a", ""] } }] });
    let grounded = with(gemini(json!({ "toolUsePromptTokenCount": 900 })), candidates);
    let browsed = json!({ "executed_tools": [{ "name": "browser.search", "output": "" }, { "name": "browser.open", "output": "" }] });
    assert_costs(
        &price(fees.clone()),
        [
            (MESSAGES, message(json!({ "server_tool_use": { "web_search_requests": 3 } })), 15_200),
            (MESSAGES, message(json!({ "server_tool_use": { "web_search_requests": 1e9 } })), 200),
            (RESPONSES, output(json!([action("search"), action("open_page"), { "type": "file_search_call" }])), 7700),
            (RESPONSES, drawn.clone(), 16_200),
            (RESPONSES, with(drawn, json!({ "tool_usage": { "image_gen": { "output_tokens": 30 } } })), 3200),
            (GEMINI, grounded.clone(), 10_200),
            (CHAT, with(chat(json!({})), json!({ "x_groq": {}, "choices": [{ "message": browsed }] })), 6200),
        ],
    );
    let by = |unit| price(with(fees.clone(), json!({ "web_search_billing_unit": unit })));
    assert_costs(&by("per_prompt"), [(GEMINI, grounded, 5200), (GEMINI, gemini(json!({})), 200)]);
    assert_costs(&by("per_request"), [(CHAT, chat(json!({ "search_context_size": "high" })), 8200)]);
}

#[test]
fn some_models_are_sold_by_other_units() {
    for (path, mode, key, response, cost) in [
        (
            "/v1/rerank",
            "rerank",
            "input_cost_per_query",
            json!({ "meta": { "billed_units": { "search_units": 2 } } }),
            2000,
        ),
        ("/v1/rerank", "rerank", "input_cost_per_query", json!({ "usage": { "total_tokens": 9 } }), 1000),
        ("/v1/images/generations", "image_generation", "output_cost_per_image", json!({ "data": [{}, {}, {}] }), 3000),
        (INVOKE, "image_generation", "output_cost_per_image", json!({ "images": ["", ""] }), 2000),
        ("/v1/audio/speech", "audio_speech", "input_cost_per_character", json!({}), 4000),
        ("/v1/audio/transcriptions", "audio_transcription", "input_cost_per_second", json!({ "duration": 1.5 }), 1500),
    ] {
        let price = entry(&json!({ "mode": mode, key: 0.001 }));
        assert_eq!(cost_at("", Some(&price), path, json!({ "input": "café" }), &response), Some(cost), "{path}");
    }
}

#[test]
fn a_stated_cost_is_used_unless_it_is_absurd() {
    let (table, written) = (price(json!({})), Price::flat([(Kind::Input, 3_000_000)], 0));
    let cost = |provider, price, usage: &Value| cost_at(provider, price, CHAT, json!({}), &chat(usage.clone()));
    for usage in [
        json!({ "cost": 0.007 }),
        json!({ "cost": { "total_cost": 0.007 } }),
        json!({ "estimated_cost": "0.007" }),
        json!({ "cost_in_usd_ticks": 69_990_001 }),
        json!({ "cost": 0.001, "is_byok": true, "cost_details": { "upstream_inference_cost": 0.006 } }),
    ] {
        let costs = [None, Some(&table), Some(&written)].map(|price| cost("openrouter", price, &usage));
        assert_eq!(costs, [7000, 7000, 300].map(Some), "{usage}");
    }
    for stated in
        [json!(-1), json!(2), json!(1e308), json!("NaN"), json!([]), json!({ "total_cost": 0.1, "currency": "CNY" })]
    {
        let costs = [None, Some(&table)].map(|price| cost("openrouter", price, &json!({ "cost": stated })));
        assert_eq!(costs, [None, Some(200)], "{stated}");
    }
    assert_eq!(
        ["openrouter", "perplexity"].map(|at| cost(at, Some(&table), &json!({ "cost": 0 }))),
        [Some(0), Some(200)]
    );
    let searching = json!({ "plugins": [{ "id": "web" }] });
    assert_eq!(cost_at("openrouter", None, CHAT, searching, &chat(json!({ "cost": 2 }))), Some(2_000_000));
}

#[test]
fn the_model_that_answers_prices_a_deployment_or_a_router() {
    let response = with(chat(json!({})), json!({ "model": "served" }));
    let router = entry(&json!({ "input_cost_per_token": 1e-7, "cost_is_surcharge": true }));
    assert_eq!(
        [None, Some(&router)].map(|price| cost_at("azure", price, CHAT, json!({}), &response)),
        [Some(200), Some(210)]
    );
}

#[test]
fn anthropic_bills_few_refusals_without_output() {
    for (category, cost) in [("cyber", 0), ("bio", 100)] {
        let stop = json!({ "stop_reason": "refusal", "stop_details": { "category": category } });
        let response = with(message(json!({ "output_tokens": 0 })), stop);
        assert_eq!(cost_at("anthropic", Some(&price(json!({}))), MESSAGES, json!({}), &response), Some(cost));
    }
}

#[test]
fn rates_depend_on_the_range_and_the_time() {
    let windows = json!([{ "hours_utc": "00:00-00:00", "weekdays": [7] }]);
    let price = price(json!({
        "tiered_pricing": [{ "range": [1000.0, 9000], "input_cost_per_token": 3e-6 }],
        "off_peak_pricing": { "hours_utc": ["22:00-01:30"], "windows": windows, "input_cost_per_token": 0 },
        "scheduled_pricing": [{ "effective_at": "2027-01-01T08:00:00Z", "input_cost_per_token": 2e-6 }],
    }));
    let options = Prompt::default().options;
    let rate = |hours: i64, input| price.at(MONDAY + 3600 * hours).rate(Kind::Input, input, options) / 1_000_000;
    assert_eq!([-36, -12, 1, 2, 22, 103, 104].map(|hours| rate(hours, 1000)), [1, 0, 0, 1, 0, 1, 2]);
    assert_eq!((rate(2, 1001), price.most(1, 0, options)), (3, 2));
}

#[test]
fn the_context_window_bounds_each_input() {
    let says = |content: Value| json!({ "messages": [{ "role": "user", "content": content }] });
    let (long, file) = ("x".repeat(5000), says(json!([{ "type": "file", "file": { "file_id": "f" } }])));
    let (plain, audio) = (json!({}), json!({ "input_cost_per_audio_token": 3e-6 }));
    let tiered = json!({ "input_cost_per_token_above_200k_tokens": 2e-6 });
    for (provider, path, request, rates, expected) in [
        ("openai", CHAT, says(json!(long)), &audio, Some(1000)),
        ("openai", CHAT, file.clone(), &plain, Some(1000)),
        ("openai", CHAT, file.clone(), &audio, Some(3000)),
        ("openai", CHAT, file.clone(), &tiered, None),
        ("openrouter", CHAT, file.clone(), &plain, None),
        ("openai", "/v1/embeddings", json!({ "input": [long, long] }), &plain, Some(2000)),
        ("anthropic", MESSAGES, with(file, json!({ "anthropic_beta": ["context-1m"] })), &plain, Some(1_000_000)),
    ] {
        let (prompt, price) = (&read(path, request).unwrap(), price(rates.clone()));
        let facts = &Facts { input_max: Some(1000), ..Facts::default() };
        let quote = Quote { prompt, provider: Provider::named(provider), model: "m", price: Some(&price), facts };
        let bound = quote.bound(quote.input_bound(), 0, prompt.options).filter(|_| quote.unbounded_input().is_none());
        assert_eq!(bound, expected, "{provider} {path} {rates}");
    }
}

#[test]
fn a_bound_covers_what_models_do_unasked() {
    let prompt = &read(CHAT, json!({})).unwrap();
    for (provider, model, least) in [
        ("gemini", "gemini-2.5-flash-image", Some(39_000)),
        ("perplexity", "sonar", Some(12_000)),
        ("openai", "gpt-4o-search-preview", Some(25_000)),
        ("xai", "grok-4.3", Some(1_000_000)),
        ("openrouter", "openai/gpt-oss-20b", Some(5000)),
        ("perplexity", "sonar-deep-research", None),
        ("groq", "groq/compound", None),
        ("openrouter", "openai/gpt-5:ONLINE", None),
        ("xai", "unknown", None),
    ] {
        let provider = Provider::named(provider);
        let known = Tables::default().describe(&Site::new(provider, "", ""), model);
        let price = known.price.as_ref().map(|(price, _)| &**price);
        let quote = Quote { prompt, provider, model, price, facts: &known.facts };
        assert_eq!(quote.unbounded().is_some(), least.is_none(), "{model}");
        assert!(
            quote.bound(quote.input_bound(), quote.output_bound(256), prompt.options.dearest()) >= least,
            "{model}"
        );
    }
    for (request, is_bounded) in [
        (
            json!({ "plugins": [{ "id": "web", "enabled": false }], "search_parameters": { "mode": "off" }, "modalities": ["text"] }),
            true,
        ),
        (json!({ "plugins": [{ "id": "context-compression" }] }), true),
        (json!({ "data_sources": [{ "enabled": false }] }), false),
        (json!({ "search_parameters": {} }), false),
        (json!({ "modalities": ["text", "image"] }), false),
        (json!({ "reasoning": { "mode": "pro" } }), false),
    ] {
        assert_eq!(read(CHAT, request.clone()).unwrap().unbounded.is_none(), is_bounded, "{request}");
    }
}

#[test]
fn the_usage_after_a_large_image_is_read() {
    let (image, usage) = ("A".repeat(20_000), &message(json!({}))["usage"]);
    let candidate = json!({ "content": { "parts": [{ "inlineData": { "data": image } }] }, "finishReason": "STOP" });
    for (path, event, output) in [
        (GEMINI, with(json!({ "candidates": [candidate] }), gemini(json!({}))), Some(10)),
        (RESPONSES, json!({ "response": { "output": [image], "usage": usage }, "sequence_number": 9 }), Some(10)),
        // The caller has written this schema.
        (RESPONSES, json!({ "response": { "output": [image], "tools": [{ "usage": usage }] } }), None),
    ] {
        let text = sse(&[event]);
        for size in [7, 30_000] {
            let reading = relay(path, Framing::Sse, &Vec::from_iter(text.as_bytes().chunks(size)), 1000).1.reading;
            assert_eq!((reading.usage.map(|usage| usage.output), reading.is_usage_final), (output, output.is_some()));
        }
    }
}

#[test]
fn a_price_in_a_config_beats_a_stated_cost_and_needs_no_margin() {
    let table = Table::read(br#"{"m": {"input_cost_per_token": 1e-6, "output_cost_per_token": 1e-5}}"#).unwrap();
    let (prompt, provider) = (&read(CHAT, json!({})).unwrap(), Provider::named("openrouter"));
    let known = Tables { config: Some(&table), ..Tables::default() }.describe(&Site::new(provider, "", ""), "m");
    let price = known.price.as_ref().map(|(price, _)| &**price);
    assert_eq!(cost_at("openrouter", price, CHAT, json!({}), &chat(json!({ "cost": 0.007 }))), Some(200));
    let quote = Quote { prompt, provider, model: "m", price, facts: &known.facts };
    assert_eq!(quote.bound(100, 10, prompt.options), Some(200));
}

#[test]
fn the_usages_of_choices_add_up() {
    let last = json!({ "choices": [with(chat(json!({})), json!({ "finish_reason": "eos" }))] });
    let (choices, total) = (sse(&[last.clone(), last]), sse(&[chat(json!({ "completion_tokens": 21 }))]));
    for (end, output, is_final) in [("", 20, false), ("data: [DONE]\n\n", 20, true), (&total, 21, true)] {
        let reading = relay(CHAT, Framing::Sse, &[choices.as_bytes(), end.as_bytes()], 1000).1.reading;
        assert_eq!(reading.usage.map(|usage| (usage.input, usage.output)), Some((100, output)));
        assert_eq!((reading.is_usage_final, reading.finish_reason().unwrap().name()), (is_final, "STOP"));
    }
}

#[test]
fn searches_count_before_the_stream_ends() {
    let block = |content| json!({ "type": "web_search_tool_result", "content": content });
    let blocks = [json!([{}]), json!({ "error_code": "unavailable" }), json!([{}])].map(block);
    let text = sse(&blocks.map(|block| json!({ "type": "content_block_start", "content_block": block })));
    assert_eq!(relay(MESSAGES, Framing::Sse, &[text.as_bytes()], 1000).1.reading.units.searches, 2);
}

#[test]
fn a_cloud_must_confirm_the_flex_tier() {
    let (price, flex) = (price(json!({ "output_cost_per_token_flex": 5e-6 })), json!({ "service_tier": "flex" }));
    for (provider, said, cost) in
        [("bedrock", json!({}), 200), ("bedrock", flex.clone(), 150), ("gemini", json!({}), 150)]
    {
        assert_eq!(cost_at(provider, Some(&price), CHAT, flex.clone(), &with(chat(json!({})), said)), Some(cost));
    }
}

#[test]
fn a_model_that_never_reasons_keeps_to_its_maximum() {
    let (prompt, facts) = (&read(CHAT, json!({})).unwrap(), &Facts::default());
    for (provider, model) in [("xai", "grok-4-fast-non-reasoning"), ("dashscope", "text-embedding-v4")] {
        let quote = Quote { prompt, provider: Provider::named(provider), model, price: None, facts };
        assert_eq!(quote.unbounded(), None, "{model}");
    }
}

#[test]
fn a_long_prompt_leaves_room_for_an_answer() {
    let facts = &Facts { input_max: Some(128_000), output_max: Some(128_000), ..Facts::default() };
    for (estimate, output) in [(10_000, 112_744), (90_000, 8000)] {
        let prompt = &Prompt { estimate, bound: 4 * estimate, ..Prompt::default() };
        assert_eq!(Quote { prompt, provider: None, model: "m", price: None, facts }.accepted_output(), Some(output));
    }
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn no_time_or_amount_makes_a_cost_panic(time in "([0-9]{1,5}[-:T]){3,5}[0-9]{1,5}Z?", number: f64, count: u32) {
        let price = price(json!({ "off_peak_pricing": { "hours_utc": time, "weekdays": [count] }, "scheduled_pricing": [{ "effective_at": time }] }));
        let usage = json!({ "cost": number, "seconds": number, "total_tokens": count, "num_search_queries": count });
        prop_assert_ne!(cost_at("xai", Some(&price), CHAT, json!({}), &chat(usage)), None);
    }
}
