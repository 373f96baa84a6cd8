//! The usage in each format.

use octelium_llm::{Reading, Usage};
use serde_json::{Value, json};

use crate::support::{CHAT, CONVERSE, GEMINI, MESSAGES, RESPONSES, route};

fn reading(path: &str, body: &Value) -> Reading {
    Reading::of_whole(route(path).endpoint, body.to_string().as_bytes())
}

fn usage(path: &str, usage: Value) -> Option<Usage> {
    reading(path, &json!({ if path == GEMINI { "usageMetadata" } else { "usage" }: usage })).usage
}

#[test]
fn input_has_the_cache_and_output_has_reasoning() {
    let plain = Usage { input: 100, cache_read: 30, cache_write: 20, output: 50, reasoning: 5, ..Usage::default() };
    let (cached, reasoned) =
        (json!({ "cached_tokens": 30, "cache_write_tokens": 20 }), json!({ "reasoning_tokens": 5 }));
    let chat = json!({
        "prompt_tokens": 100, "prompt_tokens_details": cached, "completion_tokens": 50, "completion_tokens_details": reasoned,
    });
    assert_eq!(usage(CHAT, chat), Some(plain));
    let responses = json!({ "input_tokens": 100, "input_tokens_details": cached, "output_tokens": 50, "output_tokens_details": reasoned });
    assert_eq!(usage(RESPONSES, responses), Some(plain));
    let messages = json!({
        "input_tokens": 50, "cache_read_input_tokens": 30, "cache_creation_input_tokens": 20, "output_tokens": 50,
        "cache_creation": { "ephemeral_1h_input_tokens": 8 }, "output_tokens_details": { "thinking_tokens": 5 },
    });
    assert_eq!(usage(MESSAGES, messages), Some(Usage { cache_write_hour: 8, ..plain }));
    let audio =
        |count: u64| json!([{ "modality": "TEXT", "tokenCount": 1 }, { "modality": "AUDIO", "tokenCount": count }]);
    let gemini = json!({
        "promptTokenCount": 90, "toolUsePromptTokenCount": 10, "cachedContentTokenCount": 30, "candidatesTokenCount": 45,
        "thoughtsTokenCount": 5, "promptTokensDetails": audio(40), "cacheTokensDetails": audio(15),
    });
    assert_eq!(usage(GEMINI, gemini), Some(Usage { cache_write: 0, audio_input: 25, audio_cache_read: 15, ..plain }));
    let converse = json!({
        "inputTokens": 50, "cacheReadInputTokens": 30, "cacheWriteInputTokens": 20, "outputTokens": 50,
        "cacheDetails": [{ "ttl": "1h", "inputTokens": 8 }],
    });
    assert_eq!(usage(CONVERSE, converse), Some(Usage { cache_write_hour: 8, reasoning: 0, ..plain }));
}

#[test]
fn a_compaction_counts() {
    let run = |kind: &str, input: u64| json!({ "type": kind, "input_tokens": input, "output_tokens": 3 });
    let reported =
        json!({ "input_tokens": 7, "output_tokens": 3, "iterations": [run("compaction", 900), run("message", 7)] });
    assert_eq!(usage(MESSAGES, reported), Some(Usage { input: 907, output: 6, ..Usage::default() }));
}

#[test]
fn counts_that_cannot_be_true_are_not_believed() {
    for count in [Value::Null, json!(-1), json!(1.5), json!("3"), json!(100_000_001), json!(1e300)] {
        assert_eq!(usage(CHAT, json!({ "prompt_tokens": 7, "completion_tokens": count })), None, "{count}");
        for path in [RESPONSES, MESSAGES] {
            assert_eq!(usage(path, json!({ "input_tokens": 7, "output_tokens": count })), None, "{count}");
        }
        assert_eq!(usage(CONVERSE, json!({ "inputTokens": 7, "outputTokens": count })), None, "{count}");
    }
    assert_eq!(usage(CHAT, json!({ "prompt_tokens": 0, "completion_tokens": 0 })), None);
    assert_eq!(usage("/v1/embeddings", json!({ "prompt_tokens": 7 })).unwrap().input, 7);
}

#[test]
fn the_tier_is_read() {
    for (path, body) in [
        (CHAT, json!({ "service_tier": "flex" })),
        (RESPONSES, json!({ "service_tier": "flex" })),
        (GEMINI, json!({ "usageMetadata": { "serviceTier": "flex" } })),
        (CONVERSE, json!({ "serviceTier": { "type": "flex" } })),
    ] {
        assert_eq!(reading(path, &body).tier, "flex", "{path}");
    }
}

#[test]
fn finish_reasons_have_common_names() {
    for (path, body, name) in [
        (CHAT, json!({ "choices": [{ "finish_reason": "tool_calls" }] }), "TOOL_CALL"),
        (
            RESPONSES,
            json!({ "status": "incomplete", "incomplete_details": { "reason": "max_output_tokens" } }),
            "LENGTH",
        ),
        (RESPONSES, json!({ "status": "completed", "output": [{ "type": "function_call" }] }), "TOOL_CALL"),
        (
            GEMINI,
            json!({ "candidates": [{ "content": { "parts": [{ "functionCall": {} }] }, "finishReason": "STOP" }] }),
            "TOOL_CALL",
        ),
        (MESSAGES, json!({ "stop_reason": "refusal" }), "CONTENT_FILTER"),
        (GEMINI, json!({ "promptFeedback": { "blockReason": "SAFETY" } }), "CONTENT_FILTER"),
        (CONVERSE, json!({ "stopReason": "malformed_tool_use" }), "ERROR"),
    ] {
        assert_eq!(reading(path, &body).finish_reason().unwrap().name(), name, "{body}");
    }
}

#[test]
fn a_blocked_prompt_has_no_output() {
    for (usage, input) in
        [(json!(null), 0), (json!({ "trafficType": "ON_DEMAND" }), 0), (json!({ "promptTokenCount": 7 }), 7)]
    {
        let read = reading(GEMINI, &json!({ "promptFeedback": { "blockReason": "OTHER" }, "usageMetadata": usage }));
        assert_eq!(read.usage, Some(Usage { input, ..Usage::default() }));
        assert_eq!((read.is_usage_final, read.lacks_input), (true, input == 0));
    }
    assert_eq!(reading(GEMINI, &json!({ "promptFeedback": {} })).usage, None);
}

#[test]
fn cohere_and_interactions_count_media_caches_and_searches() {
    for (path, billed, input, image_input) in [
        ("/v2/embed", json!({ "input_tokens": 3.0, "image_tokens": 20 }), 23, 20),
        ("/v2/embed", json!({ "input_tokens": 23, "text_tokens": 3, "image_tokens": 20 }), 23, 20),
        ("/v1/embed", json!({ "images": 2 }), 2000, 2000),
        ("/v1/rerank", json!({ "input_tokens": 7 }), 7, 0),
    ] {
        let reading = reading(path, &json!({ "meta": { "billed_units": billed } }));
        assert_eq!(reading.usage, Some(Usage { input, image_input, ..Usage::default() }), "{billed}");
    }

    let audio = |tokens: u64| json!([{ "modality": "audio", "tokens": tokens }]);
    let usage = json!({
        "total_input_tokens": 100, "total_cached_tokens": 40, "total_tool_use_tokens": 7, "total_output_tokens": 5,
        "input_tokens_by_modality": audio(30), "cached_tokens_by_modality": audio(10),
        "grounding_tool_count": [{ "type": "google_search", "count": 3 }],
    });
    let reading = reading("/v1beta/interactions", &json!({ "status": "completed", "usage": usage }));
    let expected = Usage {
        input: 107,
        cache_read: 40,
        audio_cache_read: 10,
        audio_input: 20,
        grounding_input: 7,
        output: 5,
        ..Usage::default()
    };
    assert_eq!((reading.usage, reading.units.searches), (Some(expected), 3));
}
