//! Budgets on one node: what is reserved, and what is charged.

use std::time::Instant;

use futures_util::future::join_all;
use octelium_api::control::{SummarizeUsageRequest, rate_limit::Unit};
use serde_json::{Value, json};

use super::{assert_error, assert_refused, count, counters};
use crate::{
    fixtures::llm::budgets::EXCEEDED,
    support::{
        collector::assert_has,
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
            budget, model, with,
        },
        until,
    },
};

const HELD: &str = "octelium_budget_held";

async fn limited(limit: Value) -> Gateway {
    Gateway::serving(json!({ "plugins": [budget("day", limit)] })).await
}

/// The same on a node where requests hardly wait for the reservations of others.
async fn impatient(limit: Value) -> Gateway {
    let gateway = Gateway::with(&["--rate-limit-wait", "50ms"], &[]).await;
    gateway.apply(&[gateway.service("ai", json!({ "plugins": [budget("day", limit)] }))]).await;
    gateway
}

#[tokio::test]
async fn an_agents_parallel_calls_pass_with_their_whole_maximum() {
    let gateway = limited(json!({ "budget": "1", "outputCap": "FIT" })).await;
    let ask = Format::Messages.to("held-use-50000-300").saying(&"word".repeat(50_000)).max(64_000).stream();
    let mut calls = Vec::new();
    for count in 1..=6 {
        calls.push(gateway.open(&ask).await);
        gateway.anthropic.called(count).await;
        assert_eq!(gateway.anthropic.last_json()["max_tokens"], 64_000);
    }
    gateway.anthropic.release(6);
    for call in calls {
        assert_eq!(call.finish().await.status, 200);
    }

    gateway.anthropic.behave("use-50000-300");
    let refused =
        until("a refusal", async || Some(gateway.ask(&ask).await).filter(|answer| answer.status != 200)).await;
    assert_eq!((refused.short(), refused.header("x-should-retry")), ((429, "BUDGET_EXCEEDED"), Some("false")));
    assert!((960_000..1_053_000).contains(&gateway.anthropic.billed()), "{}", gateway.anthropic.billed());
    assert!(count(&gateway.anthropic.last_json()["max_tokens"]) < 5000, "spent money shortens the answer");
}

#[tokio::test]
async fn many_choices_dont_pass_on_the_last_cent() {
    let gateway = limited(json!({ "budget": "0.01" })).await;
    let ask = |choices: u32| chat("gpt-ok").max(64_000).with(json!({ "n": choices }));
    assert_eq!(gateway.ask(&ask(8)).await.short(), (429, "BUDGET_EXCEEDED"));
    assert_eq!(gateway.ask(&ask(1)).await.status, 200);
}

#[tokio::test]
async fn streams_and_silent_calls_top_their_reservations_up() {
    let each = json!({ "eval": "ctx.request.llm.texts[0]" });
    let gateway = impatient(json!({ "limit": 1500, "scope": "OUTPUT", "key": each })).await;
    gateway.anthropic.release(1);
    let asks = [chat("gpt-held-ok"), chat("claude-gated").stream(), chat("gpt-flood-text").stream()];
    join_all(asks.into_iter().zip(["silent", "stalled", "flowing"]).map(async |(ask, key)| {
        let _call = gateway.open(&ask.saying(key).max(4000)).await;
        // A failure is free.
        let probe = Format::Gemini.to("s400").saying(key).max(100);
        until(key, async || (gateway.ask(&probe).await.code() == "BUDGET_HELD").then_some(())).await;
    }))
    .await;
}

#[tokio::test]
async fn calls_that_reservations_block_wait_for_their_turn() {
    let gateway = limited(json!({ "budget": "0.02", "estimate": "BOUND", "outputCap": "FIT" })).await;
    let ask = chat("gpt-slow-600-ok").max(1100);
    for answer in join_all([&ask; 3].map(|ask| gateway.ask(ask))).await {
        assert_eq!(answer.status, 200, "{}", answer.text());
        assert!(count(&gateway.info(&answer).await["budgets"][0]["reserved"]) > 11_000);
    }
}

#[tokio::test]
async fn a_ceilings_reservation_holds_until_the_request_is_settled() {
    let gateway = impatient(json!({ "budget": "0.02", "estimate": "BOUND", "denyMessage": "It is spent." })).await;
    let first = gateway.open(&chat("gpt-held-use-100-100").max(1100)).await;
    gateway.openai.called(1).await;
    let refused = gateway.ask(&chat("gpt-ok").max(1100)).await;
    assert_refused(&refused, 429, HELD);
    assert!(refused.text().contains("has $0.02 left, but other requests"), "{}", refused.text());
    assert!((2..=5).contains(&refused.header("retry-after").unwrap().parse::<u64>().unwrap()));
    assert!(refused.header("ratelimit").unwrap().starts_with("\"day\";r="));
    assert_has(&gateway.info(&refused).await["tokenRateLimit"], json!({ "result": "DENIED", "plugin": "day" }));
    let refusals = join_all(Format::ALL.map(async |format| (format, gateway.ask(&format.to("ok").max(1100)).await)));
    for (format, refused) in refusals.await {
        assert_error(format, &refused, 429);
    }
    assert_eq!(gateway.calls(), 1);

    gateway.openai.release(1);
    let first = first.finish().await;
    assert_eq!((first.status, gateway.ask(&chat("gpt-ok").max(1100)).await.status), (200, 200));
    let info = gateway.info(&first).await;
    assert_has(&info["budgets"][0], json!({ "plugin": "day", "charged": 1100 }));
    assert!((11_000..11_500).contains(&count(&info["budgets"][0]["reserved"])), "{info}");
    assert_eq!(refused.header("x-should-retry"), None);
}

#[tokio::test]
async fn a_long_wait_for_a_refund_ends_in_status_429_also_for_a_stream() {
    let gateway = Gateway::with(&["--rate-limit-wait", "3s"], &[]).await;
    let each =
        budget("day", json!({ "budget": "0.02", "estimate": "BOUND", "key": { "eval": "ctx.request.llm.texts[0]" } }));
    gateway.apply(&[gateway.service("ai", json!({ "plugins": [each], "keepAlive": { "seconds": 1 } }))]).await;
    let ask = |key: usize| chat("gpt-held-ok").max(1100).saying(&key.to_string()).stream();
    let _held = join_all((0..40).map(async |key| gateway.open(&ask(key)).await)).await;
    gateway.openai.called(40).await;
    for refused in join_all((0..40).map(async |key| gateway.ask(&ask(key)).await)).await {
        assert_refused(&refused, 429, HELD);
    }
}

#[tokio::test]
async fn fit_lowers_the_maximum_to_what_is_left() {
    let each = json!({ "key": { "eval": "ctx.request.llm.texts[0]" }, "estimate": "BOUND" });
    let gateway = limited(with(each, json!({ "budget": "0.02", "outputCap": "FIT" }))).await;
    let thinking = json!({ "thinking": { "type": "enabled", "budget_tokens": 30_000 } });
    let mut asks = Format::ALL.map(|format| format.to("full").max(32_000)).to_vec();
    asks.extend([
        chat("gpt-full"),
        chat("gpt-full").with(json!({ "max_tokens": -1 })),
        chat("gpt-full").with(json!({ "max_completion_tokens": 32_000, "n": 4 })),
        Format::Messages.to("full").max(32_000).with(thinking),
    ]);
    for (index, ask) in asks.into_iter().enumerate() {
        let (ask, provider) = (ask.clone().saying(&index.to_string()), gateway.provider(ask.format));
        let (before, answer) = (provider.billed(), gateway.ask(&ask).await);
        assert_eq!(answer.status, 200, "{ask:?}: {}", answer.text());
        assert!((18_000..=20_000).contains(&(provider.billed() - before)), "{}", provider.last_json());
        assert_error(ask.format, &*gateway.ask(&ask).await, 429);
    }
}

#[tokio::test]
async fn a_targets_output_limit_lowers_the_request_and_its_reservation() {
    let targets = [("gpt-full", "oai"), ("claude-full", "ant")];
    let models = targets
        .map(|(name, config)| json!({ "name": name, "targets": [{ "config": config, "maxOutputTokens": 300 }] }));
    let plugins = [budget("output", json!({ "limit": 10_000, "scope": "OUTPUT", "estimate": "BOUND" }))];
    let gateway = Gateway::serving(json!({ "models": models, "plugins": plugins })).await;
    // Each format reaches one of them as it is, and the other translated.
    for (name, _) in targets {
        let asks = [
            (chat(name), 300),
            (chat(name).max(32_000), 300),
            (chat(name).max(20), 20),
            (Format::Messages.ask(name).max(32_000), 300),
        ];
        for (ask, tokens) in asks {
            let answer = gateway.ask(&ask).await;
            assert_eq!(answer.status, 200, "{ask:?}: {}", answer.text());
            assert_has(&gateway.info(&answer).await["budgets"][0], json!({ "reserved": tokens, "charged": tokens }));
        }
    }
}

#[tokio::test]
async fn cap_writes_the_reserved_output_into_a_request_without_a_maximum() {
    let cap = json!({ "estimate": "BOUND", "outputCap": "CAP", "defaultOutputTokens": 300 });
    let gateway = limited(with(cap, json!({ "limit": 100_000, "scope": "OUTPUT" }))).await;
    let completion = post_json("ai", "/v1/completions", r#"{"model":"gpt-full","prompt":"hi"}"#).token(&gateway.ann);
    let calls = [Format::Chat, Format::Responses, Format::Gemini, Format::Converse]
        .map(|format| format.to("full").call(&gateway.ann));
    let null = r#"{"model":"gpt-full","messages":[],"max_tokens":null}"#;
    for call in calls.into_iter().chain([completion, post_json("ai", "/v1/chat/completions", null).token(&gateway.ann)])
    {
        let answer = gateway.call(call).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        assert_has(&gateway.info(&answer).await["budgets"][0], json!({ "reserved": 300, "charged": 300 }));
    }
    let embedding = post_json("ai", "/v1/embeddings", r#"{"model":"gpt-ok","input":"hi"}"#);
    assert_eq!(gateway.call(embedding.token(&gateway.ann)).await.status, 200, "it has no output to cap");
    let refused = gateway.ask(&chat("gpt-full").max(100_001)).await;
    assert_refused(&refused, 429, EXCEEDED);
    assert!(refused.text().contains("allows only 100000 tokens in all"), "{}", refused.text());
    assert_eq!((refused.header("retry-after"), refused.header("x-should-retry")), (None, Some("false")));
}

#[tokio::test]
async fn a_failure_is_free_and_an_answer_without_usage_costs_what_was_seen() {
    let gateway = limited(json!({ "limit": 1000, "scope": "OUTPUT" })).await;
    for behavior in ["s500"; 10].into_iter().chain(["s400", "s401", "nonsense"]) {
        let answer = gateway.ask(&Format::Chat.to(behavior).max(1000)).await;
        assert!(answer.status >= 400 && answer.status != 429, "{}", answer.text());
    }
    for ask in [chat("gpt-nousage"), chat("gpt-nousage").stream()] {
        let info = gateway.info(&gateway.ask(&ask.max(64_000)).await).await;
        let charged = count(&info["budgets"][0]["charged"]);
        assert_has(&info["usage"], json!({ "state": "ESTIMATED", "outputTokens": charged }));
        assert!((5..450).contains(&charged), "{info}");
    }
    assert_eq!(gateway.ask(&chat("gpt-full").max(1000)).await.status, 200);
    assert_refused(&*gateway.ask(&chat("gpt-ok").max(1)).await, 429, EXCEEDED);
    let counting = post_json("ai", "/v1/messages/count_tokens", r#"{"model":"claude-ok","messages":[]}"#);
    assert_eq!(gateway.call(counting.token(&gateway.ann)).await.status, 200, "counting takes nothing");
}

#[tokio::test]
async fn a_cancelled_call_gets_the_caches_price_only_for_what_the_provider_has_cached() {
    let gateway = limited(json!({ "budget": "5" })).await;
    let (text, cached) = ("word".repeat(10_000), json!({ "cached_tokens": 9900 }));
    let usage = json!({ "prompt_tokens": 10_000, "completion_tokens": 1, "prompt_tokens_details": cached });
    gateway.openai.say(json!({ "choices": [], "usage": usage }));
    assert_eq!(gateway.ask(&chat("gpt-gated").saying(&text)).await.status, 200);
    for (index, (text, expected)) in
        [(format!("{text} more"), 9500..9901), (format!("New {text}"), 0..1)].iter().enumerate()
    {
        let mut stream = gateway.open(&chat("gpt-gated").saying(text).stream()).await;
        gateway.openai.release(1);
        stream.read_until(|text| text.contains("piece 0.")).await;
        stream.leave();
        gateway.openai.cancelled(index + 1).await;
        let usage = &gateway.info(&stream).await["usage"];
        assert!(expected.contains(&count(&usage["cacheReadInputTokens"])), "{usage}");
        assert!((9900..10_100).contains(&count(&usage["inputTokens"])), "{usage}");
    }
}

#[tokio::test]
async fn an_attempt_that_times_out_is_charged_to_its_provider_and_the_request_counts_once() {
    let slow = |name, next| with(model(name, &["oai/held-ok", next]), json!({ "firstTokenTimeout": { "seconds": 1 } }));
    let plugins = ["5", "7"].map(|dollars| budget(&format!("of-{dollars}"), json!({ "budget": dollars })));
    let models = [slow("answered", "ant/ok"), slow("failed", "gem/s400")];
    let gateway = Gateway::serving(json!({ "models": models, "plugins": plugins })).await;
    let answers = join_all(["answered", "failed"].map(async |name| gateway.ask(&chat(name).stream()).await.status));
    assert_eq!(answers.await, [200, 400]);

    let request = SummarizeUsageRequest { by: vec!["provider".to_owned()], ..Default::default() };
    let rows = gateway.api.control().summarize_usage(request).await.unwrap().into_inner().rows;
    let [lost, answered, failed] = ["oai", "ant", "gem"].map(|name| {
        let row = rows.iter().find(|row| row.names == [name]).unwrap();
        (row.requests, row.micro_dollars, row.estimated_micro_dollars)
    });
    assert_eq!([lost, answered, failed], [(0, lost.1, lost.1), (1, 600, 0), (1, 0, 0)]);
    assert!(lost.1 > 2 * 2640, "a silent second counts 200 tokens: {lost:?}");
    let used: Vec<_> = counters(&gateway.api).await.iter().map(|counter| counter.used).collect();
    assert_eq!(used, [lost.1 + 600; 2]);
}

#[tokio::test]
async fn only_free_targets_pass_a_budget_in_debt() {
    let target =
        |model, output| json!({ "config": "oai", "model": model, "price": { "input": "0", "output": output } });
    let models = json!([
        { "name": "paid", "targets": [target("full", "10")] },
        { "name": "free", "targets": [target("ok", "0")] },
        { "name": "both", "targets": [target("full", "10"), target("ok", "0")] },
    ]);
    let gateway =
        Gateway::serving(json!({ "models": models, "plugins": [budget("day", json!({ "budget": "0.1" }))] })).await;
    assert_eq!(gateway.ask(&chat("both")).await.header("x-octelium-model"), Some("oai/full"));
    assert_refused(&*gateway.ask(&chat("paid")).await, 429, EXCEEDED);
    for name in ["free", "both"] {
        assert_eq!(gateway.ask(&chat(name)).await.header("x-octelium-model"), Some("oai/ok"));
    }
}

#[tokio::test]
async fn a_ceiling_reserves_at_most_the_context_window() {
    let mut known = model("known", &["ant/ok"]);
    known["targets"][0]["baseModel"] = "claude-opus-4-5".into();
    let plugins = [budget("day", json!({ "budget": "0.5", "estimate": "BOUND" }))];
    let gateway = Gateway::serving(json!({ "models": [known], "plugins": plugins })).await;
    let pdf =
        json!({ "type": "document", "source": { "type": "base64", "media_type": "application/pdf", "data": "AAAA" } });
    let ask = Format::Messages.ask("known").max(100);
    let with_pdf = ask.clone().with(json!({ "messages": [{ "role": "user", "content": [pdf] }] }));
    for ask in [&with_pdf, &ask.saying(&"word".repeat(200_000))] {
        let answer = gateway.ask(ask).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        // All of the window may be written to the cache for an hour, at twice the rate for input.
        assert_has(&gateway.info(&answer).await["budgets"][0], json!({ "reserved": 401_000, "charged": 600 }));
        let enlarged = ask.call(&gateway.ann).header("anthropic-beta", "context-1m-2025-08-07");
        assert_eq!(gateway.call(enlarged).await.short(), (429, "BUDGET_EXCEEDED"));
    }

    // Nobody has said how large the document is.
    gateway.anthropic.behave("held-ok");
    let mut left = gateway.open(&with_pdf).await;
    gateway.anthropic.called(3).await;
    left.leave();
    assert!((200_000..=201_000).contains(&count(&gateway.info(&left).await["cost"])));
}

#[tokio::test]
async fn use_beyond_the_estimate_is_a_debt_until_the_window_has_passed() {
    let gateway = limited(json!({ "limit": 1000 })).await;
    let brief = budget("brief", json!({ "limit": 1000, "window": { "days": null, "seconds": 2 } }));
    gateway.apply(&[gateway.service("brief", json!({ "plugins": [brief] }))]).await;
    let costly = chat("gpt-use-2000-100").max(200);
    assert_eq!(gateway.ask(&costly).await.status, 200);
    assert_refused(&*gateway.ask(&chat("gpt-ok").max(1)).await, 429, EXCEEDED);
    let counter =
        until("the debt", async || counters(&gateway.api).await.pop().filter(|counter| counter.used > 1000)).await;
    assert_eq!((counter.used, counter.limit, counter.unit()), (2100, 1000, Unit::Tokens));

    let began = Instant::now();
    assert_eq!(gateway.ask(&costly.at("brief")).await.status, 200);
    until("the debt to pass", async || {
        (gateway.ask(&chat("gpt-ok").max(1).at("brief")).await.status == 200).then_some(())
    })
    .await;
    assert!(began.elapsed().as_millis() >= 1_900, "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_request_takes_from_all_budgets_or_from_none() {
    let output = |name, limit: u64| budget(name, json!({ "limit": limit, "scope": "OUTPUT" }));
    let mut third = output("third", 50);
    third["condition"] = json!({ "match": "ctx.request.llm.model == 'gpt-ok'" });
    let gateway = Gateway::serving(json!({ "plugins": [output("first", 1000), output("second", 1000), third] })).await;
    assert_eq!(gateway.ask(&chat("gpt-ok").max(100)).await.status, 200);
    for _ in 0..20 {
        let refused = gateway.ask(&chat("gpt-ok").max(100)).await;
        assert_refused(&refused, 429, EXCEEDED);
        assert!(refused.text().contains("third"), "{}", refused.text());
    }
    assert_eq!(gateway.ask(&chat("gpt-full").max(950)).await.status, 200);
    assert_eq!(gateway.ask(&chat("gpt-full").max(1)).await.status, 429);
}

#[tokio::test]
async fn bound_refuses_what_has_no_bound() {
    let gateway = limited(json!({ "budget": "5", "estimate": "BOUND", "outputCap": "CAP" })).await;
    let says = |part: Value| json!({ "messages": [{ "role": "user", "content": [part] }] });
    let file = json!([{ "role": "user", "content": [{ "type": "input_file", "file_id": "file_1" }] }]);
    for ask in [
        chat("gpt-ok").with(says(json!({ "type": "file", "file": { "file_id": "file_1" } }))),
        chat("gpt-ok").with(json!({ "web_search_options": {} })),
        Format::Responses.to("ok").with(json!({ "input": file })),
        Format::Responses.to("ok").with(json!({ "previous_response_id": "resp_1" })),
        Format::Responses.to("ok").with(json!({ "tools": [{ "type": "web_search" }] })),
    ] {
        assert_refused(&*gateway.ask(&ask).await, 400, "octelium_unbounded");
    }
    let document = json!({ "document": { "format": "pdf", "name": "a", "source": { "bytes": "AAAA" } } });
    for ask in [
        Format::Messages
            .to("ok")
            .with(says(json!({ "type": "document", "source": { "type": "file", "file_id": "file_1" } }))),
        Format::Messages.to("ok").with(json!({ "tools": [{ "type": "web_search_20250305", "name": "web_search" }] })),
        Format::Gemini.to("ok").with(json!({ "contents": [{ "parts": [{ "fileData": { "fileUri": "files/1" } }] }] })),
        Format::Gemini.to("ok").with(json!({ "tools": [{ "googleSearch": {} }] })),
        Format::Converse.to("ok").with(says(document)),
    ] {
        assert_error(ask.format, &*gateway.ask(&ask).await, 400);
    }
    assert_eq!(gateway.calls(), 0);

    // No tokenizer makes more tokens than there are bytes.
    for format in Format::ALL {
        let answer = gateway.ask(&format.to("ok").max(10).saying(&"😀".repeat(1000))).await;
        let reserved = count(&gateway.info(&answer).await["budgets"][0]["reserved"]);
        assert!((4_000 + 16 + 256 + 100..5_000).contains(&reserved), "{format:?}: {reserved}");
    }
}

#[tokio::test]
async fn a_target_that_does_not_fit_the_budget_is_left_out() {
    let target = |model, dollars| json!({ "config": "oai", "model": model, "price": { "request": dollars } });
    let models = json!([
        { "name": "failing", "targets": [target("s500", "1"), target("gpt-5-mini", "100")] },
        { "name": "dear-first", "targets": [target("gpt-5-mini", "100"), target("ok", "1")] },
    ]);
    let gateway =
        Gateway::serving(json!({ "models": models, "plugins": [budget("day", json!({ "budget": "2" }))] })).await;
    assert!(gateway.ask(&chat("failing")).await.status >= 500);
    for _ in 0..2 {
        assert_eq!(gateway.ask(&chat("dear-first")).await.header("x-octelium-model"), Some("oai/ok"));
    }
    assert_refused(&*gateway.ask(&chat("dear-first")).await, 429, EXCEEDED);
    assert_eq!(gateway.calls(), 3);
}

#[tokio::test]
async fn a_changed_budget_keeps_what_was_spent_and_a_shared_one_counts_all_services() {
    let gateway = Gateway::start().await;
    let models = [model("full", &["oai/use-0-1000"])];
    let service = |name, limit| gateway.service(name, json!({ "models": models, "plugins": [budget("day", limit)] }));
    let shared = json!({ "budget": "0.02", "sharedAs": "team" });
    let own = json!({ "budget": "0.01", "denyMessage": "Ask Ann.", "headers": [{ "key": "X-Plan", "value": "free" }] });
    let local = json!({ "budget": "0.01", "mode": "LOCAL" });
    gateway
        .apply(&[service("one", shared.clone()), service("two", shared), service("ai", own), service("local", local)])
        .await;
    let spend = async |service| gateway.ask(&chat("full").max(1000).at(service)).await;
    for (service, status) in
        [("one", 200), ("two", 200), ("one", 429), ("two", 429), ("local", 200), ("local", 429), ("ai", 200)]
    {
        assert_eq!(spend(service).await.status, status, "{service}");
    }
    let refused = spend("ai").await;
    assert_eq!((&refused.json()["error"]["message"], refused.header("x-plan")), (&json!("Ask Ann."), Some("free")));
    gateway.apply(&[service("ai", json!({ "budget": "0.02" }))]).await;
    assert_eq!((spend("ai").await.status, spend("ai").await.status), (200, 429));
}
