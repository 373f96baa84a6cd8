//! Fallback, failures and budgets where callers and targets speak different protocols.

use serde_json::json;

use super::{assert_error, assert_error_event, assert_refused, count};
use crate::{
    fixtures::llm::translated::{events, joined},
    support::{
        collector::assert_has,
        llm::{
            Gateway,
            ask::{Format, chat},
            budget, model, with,
        },
        provider::TEXT,
    },
};

#[tokio::test]
async fn a_fallback_crosses_providers_with_each_ones_credential_and_price() {
    let gateway = Gateway::start().await;
    let mut all = model("all", &["ant/early-overload", "gem/s500", "aws/s429", "oai/ok"]);
    all["targets"][3]["price"] = json!({ "input": "2", "output": "20" });
    let models = [
        all,
        model("second", &["ant/ok", "oai/ok"]),
        model("first", &["oai/s500", "ant/ok"]),
        model("fickle", &["gem/ok", "oai/ok"]),
    ];
    let llm = json!({ "models": models, "plugins": [budget("day", json!({ "budget": "10" }))] });
    gateway.apply(&[gateway.service("ai", llm)]).await;
    for (format, pointer) in [(Format::Chat, "/choices/0/delta/content"), (Format::Messages, "/delta/text")] {
        let answer = gateway
            .ask(&format.ask("all").stream().with(json!({ "seed": (format == Format::Chat).then_some(1) })))
            .await;
        assert_eq!(
            (answer.header("x-octelium-model"), answer.header("x-octelium-attempts")),
            (Some("oai/ok"), Some("4"))
        );
        assert!(answer.text().matches("event: message_start").count() <= 1 && answer.text().contains("café"));
        let info = gateway.info(&answer).await;
        assert_eq!(joined(info["attempts"].as_array().unwrap(), "/cause"), "OVERLOADEDSERVER_ERRORRATE_LIMITED");
        // The first target had reported 100 tokens of input and 1 of output.
        assert_eq!(info["cost"], 110 + 1200);
        if format == Format::Chat {
            assert_eq!((answer.header("x-octelium-dropped"), &gateway.openai.last_json()["seed"]), (None, &json!(1)));
        } else {
            assert_eq!(joined(&events(&answer), pointer), TEXT);
        }
    }
    assert!(gateway.openai.last().header("x-api-key").is_none());

    // A model that stumbles over one caller's prompt stays first for the others.
    for _ in 0..6 {
        gateway.gemini.say(json!({ "candidates": [{ "finishReason": "MALFORMED_FUNCTION_CALL" }] }));
        assert_eq!(gateway.ask(&chat("fickle")).await.header("x-octelium-attempts"), Some("2"));
    }

    // Anthropic has no `n`, so it is neither asked nor the reason that the caller is given.
    let (calls, several) = (gateway.anthropic.calls(), json!({ "n": 2 }));
    let answer = gateway.ask(&chat("second").with(several.clone())).await;
    assert_eq!((answer.header("x-octelium-model"), answer.header("x-octelium-attempts")), (Some("oai/ok"), Some("1")));
    assert_eq!((gateway.ask(&chat("first").with(several)).await.status, gateway.anthropic.calls()), (500, calls));
    let continued = Format::Responses.ask("second").with(json!({ "previous_response_id": "resp_1" }));
    assert_eq!(gateway.ask(&continued).await.header("x-octelium-model"), Some("oai/ok"));
}

#[tokio::test]
async fn s8_failures_reach_the_caller_in_its_own_format() {
    let gateway = Gateway::serving(json!({})).await;
    for (format, family) in [
        (Format::Chat, "claude-"),
        (Format::Chat, "anthropic."),
        (Format::Responses, "gemini-"),
        (Format::Messages, "gpt-"),
        (Format::Messages, "anthropic.claude-"),
        (Format::Gemini, "claude-"),
        (Format::GeminiArray, "gpt-"),
    ] {
        let ask = |behavior: &str| format.ask(&format!("{family}{behavior}"));
        for status in [400, 404, 429] {
            let answer = gateway.ask(&ask(&format!("s{status}"))).await;
            assert_error(format, &answer, status);
            assert_eq!(answer.json()["error"]["message"], "The mock failed.");
        }
        assert_error(format, &*gateway.ask(&ask("s401")).await, 502);
        for behavior in ["cut", "unfinished", "late-error"] {
            let answer = gateway.ask(&ask(behavior).stream()).await;
            assert_error_event(format, &answer);
            assert_eq!(gateway.info(&answer).await["usage"]["state"], "PARTIAL");
        }
        assert!(gateway.ask(&ask("bytes").stream()).await.text().contains("café"));
    }
    assert_error_event(Format::Chat, &*gateway.ask(&chat("claude-big-5").stream()).await);
    gateway.anthropic.say(json!({ "of": "another API" }));
    assert_error(Format::Chat, &*gateway.ask(&chat("claude-ok")).await, 502);

    // Both bodies are too large to be translated on the worker.
    let answer = gateway.ask(&chat("claude-big-1").saying(&"word ".repeat(100_000))).await;
    assert!(answer.json()["choices"][0]["message"]["content"].as_str().unwrap().len() > 1 << 20);
    assert_eq!(gateway.anthropic.last_json()["messages"][0]["content"][0]["text"].as_str().unwrap().len(), 500_000);
}

#[tokio::test]
async fn an_unknown_block_is_dropped_alone_and_named() {
    let gateway = Gateway::serving(json!({})).await;
    let usage = json!({ "input_tokens": 100, "output_tokens": 50 });
    let blocks = json!([{ "type": "hologram" }, { "type": "text", "text": "Kept" }]);
    gateway.anthropic.say(json!({ "content": blocks, "stop_reason": "end_turn", "usage": usage }));
    let whole = gateway.ask(&chat("claude-ok")).await;
    assert_eq!(whole.json()["choices"][0]["message"]["content"], "Kept");
    assert_eq!(gateway.info(&whole).await["dropped"], json!(["response.hologram"]));

    gateway.anthropic.say(json!([
        { "type": "content_block_start", "index": 0, "content_block": blocks[0] },
        { "type": "content_block_start", "index": 1, "content_block": blocks[1] },
        { "type": "message_delta", "delta": { "stop_reason": "nap_time" }, "usage": usage },
        { "type": "message_stop" },
    ]));
    let streamed = gateway.ask(&chat("claude-ok").stream()).await;
    assert!(streamed.text().contains("Kept") && streamed.text().ends_with("[DONE]\n\n"), "{}", streamed.text());
    let info = gateway.info(&streamed).await;
    assert_eq!((&info["dropped"], count(&info["cost"])), (&json!(["response.hologram", "response.stop_reason"]), 600));
    for answer in [whole, streamed] {
        assert!(answer.header("x-octelium-dropped").unwrap().starts_with("response.hologram"));
    }
}

#[tokio::test]
async fn a_translated_response_is_guarded_charged_and_cached() {
    let always = json!({ "matchAny": true });
    let guardrail = json!({ "leg": "RESPONSE", "patterns": [{ "regex": "from the", "action": "REDACT" }] });
    let plugins = [
        json!({ "name": "words", "condition": always, "guardrail": guardrail }),
        json!({ "name": "again", "condition": always, "semanticCache": {} }),
        budget("day", json!({ "budget": "10" })),
    ];
    let gateway = Gateway::serving(json!({ "plugins": plugins })).await;
    gateway.openai.behave("ok");
    for (format, name, route) in [
        (Format::Chat, "gpt-5.3-codex", "RESPONSES"),
        (Format::Messages, "gpt-5.3-codex", "RESPONSES"),
        (Format::Gemini, "gpt-5.3-codex", "RESPONSES"),
        (Format::GeminiArray, "claude-ok", "MESSAGES"),
        (Format::Messages, "anthropic.claude-sonnet-5", "INVOKE_MODEL"),
    ] {
        for ask in [format.ask(name), format.ask(name).saying("more").stream()] {
            let (calls, answer) = (gateway.calls(), gateway.ask(&ask).await);
            let info = gateway.info(&answer).await;
            assert_has(&info, json!({ "translation": { "upstreamRoute": route } }));
            assert_eq!(count(&info["budgets"][0]["charged"]), 600, "{info}");
            for text in [answer.text(), gateway.ask(&ask).await.text()] {
                assert!(text.contains("café") && !text.contains(" from"), "{text}");
            }
            assert_eq!(gateway.calls(), calls + 1, "{ask:?}");
        }
    }
}

#[tokio::test]
async fn budgets_cap_and_charge_a_translated_request() {
    let gateway = Gateway::start().await;
    let fitted = json!({ "budget": "0.02", "estimate": "BOUND", "outputCap": "FIT", "key": { "eval": "ctx.request.llm.model" } });
    gateway.apply(&[gateway.service("ai", json!({ "plugins": [budget("day", fitted)] }))]).await;
    for (format, name, mock) in [
        (Format::Messages, "gpt-full", &gateway.openai),
        (Format::Chat, "claude-full", &gateway.anthropic),
        (Format::Responses, "gemini-full", &gateway.gemini),
        (Format::Chat, "anthropic.full", &gateway.bedrock),
        (Format::Messages, "anthropic.claude-full", &gateway.bedrock),
        (Format::Gemini, "gpt-gemini-full", &gateway.openai),
    ] {
        let before = mock.billed();
        let answer = gateway.ask(&format.ask(name).max(32_000).streamed(true)).await;
        let billed = mock.billed() - before;
        assert!((19_000..=20_000).contains(&billed), "{name}: {billed} {}", answer.text());
        assert_eq!(count(&gateway.info(&answer).await["budgets"][0]["charged"]), billed);
    }
    assert_refused(&*gateway.ask(&chat("claude-full")).await, 429, "octelium_budget_exceeded");
    // To Anthropic, 0 asks for no output. Other servers would take it for no limit.
    assert_eq!(gateway.ask(&Format::Messages.ask("gpt-ok").max(0)).await.status, 200);
    assert_eq!(gateway.openai.last_json()["max_completion_tokens"], 1);

    // llama.cpp sends this if its first token is half a character.
    let end = json!({ "type": "message_delta", "delta": { "stop_reason": "max_tokens" } });
    let headless = json!([with(end, json!({ "usage": { "output_tokens": 1 } })), { "type": "message_stop" }]);
    for format in [Format::Messages, Format::Chat] {
        gateway.anthropic.say(headless.clone());
        let answer = gateway.ask(&format.ask("claude-ok").max(1).saying(&"word".repeat(100)).stream()).await;
        let info = gateway.info(&answer).await;
        assert_has(&info["usage"], json!({ "state": "PARTIAL", "outputTokens": 1 }));
        let input = count(&info["usage"]["inputTokens"]);
        assert!(input >= 50 && count(&info["budgets"][0]["charged"]) == input + 10, "{info}");
    }
}
