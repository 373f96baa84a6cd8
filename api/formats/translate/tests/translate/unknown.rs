//! What providers add to their answers after a release of ours.

use octelium_llm::{Endpoint, Protocol, Reading};
use octelium_translate::Translated;
use serde_json::{Value, json};

use crate::support::*;

/// A stream in the format of `endpoint`. Each line that begins with `+` is unknown, or belongs to something unknown.
fn script(endpoint: Endpoint) -> (&'static str, &'static str) {
    match endpoint {
        Endpoint::Messages => (
            r#"{"type":"message_start","message":{"id":"r"}}
            +{"type":"content_block_start","index":0,"content_block":{"type":"hologram"}}
            +{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"LOST"}}
            +{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"LOST"}}
            +{"type":"content_block_delta","index":0,"delta":{"type":"input_json_delta","partial_json":"LOST"}}
            +{"type":"content_block_stop","index":0}
            {"type":"content_block_start","index":1,"content_block":{"type":"text","text":""}}
            {"type":"content_block_delta","index":1,"delta":{"type":"text_delta","text":"A"}}
            +{"type":"content_block_delta","index":1,"delta":{"type":"mood_delta","text":"LOST"}}
            +{"type":"content_block_delta","index":1,"delta":{"type":"mood_delta","text":"LOST"}}
            +{"type":"notice","content":[{"type":"text","text":"LOST"}]}
            +still here
            {"type":"content_block_delta","index":1,"delta":{"type":"text_delta","text":"B"}}
            {"type":"content_block_start","index":2,"content_block":{"type":"tool_use","id":"t","name":"f"}}
            {"type":"message_delta","delta":{"stop_reason":"tool_use"}}
            {"type":"message_stop"}"#,
            "response.hologram response.mood_delta response.notice response.event",
        ),
        Endpoint::Responses => (
            r#"+{"type":"response.output_item.added","output_index":0,"item":{"type":"hologram"}}
            +{"type":"response.output_text.delta","output_index":0,"delta":"LOST"}
            +{"type":"response.output_item.done","output_index":0,"item":{"type":"hologram"}}
            +{"type":"response.mood.delta","output_index":1,"delta":"LOST"}
            +{"type":"notice","output":[{"type":"message","content":[{"text":"LOST"}]}]}
            {"type":"response.output_item.done","output_index":1,"item":{"type":"message","content":[{"type":"output_text","text":"AB"}]}}
            {"type":"response.output_item.done","output_index":2,"item":{"type":"function_call","call_id":"t","name":"f"}}
            {"type":"response.completed","response":{"status":"completed"}}"#,
            "response.hologram response.mood.delta response.notice",
        ),
        Endpoint::GenerateContent => (
            r#"+{"candidates":[{"content":{"parts":[{"hologram":{"text":"LOST"}}]}}]}
            {"candidates":[{"content":{"parts":[{"text":"AB"}]}}]}
            +{"candidates":[{"content":{"parts":[{"inlineData":{"mimeType":"model/gltf","data":"LOST"}}]}}]}
            {"candidates":[{"content":{"parts":[{"functionCall":{"id":"t","name":"f"}}]},"finishReason":"STOP"}]}"#,
            "response.hologram response.inlineData",
        ),
        Endpoint::Converse => (
            r#"+{"contentBlockStart":{"contentBlockIndex":0,"start":{"hologram":{}}}}
            +{"contentBlockDelta":{"contentBlockIndex":0,"delta":{"text":"LOST"}}}
            +{"contentBlockStop":{"contentBlockIndex":0}}
            {"contentBlockDelta":{"contentBlockIndex":1,"delta":{"text":"A"}}}
            +{"contentBlockDelta":{"contentBlockIndex":1,"delta":{"mood":"LOST"}}}
            +{"notice":{"output":{"message":{"content":[{"text":"LOST"}]}}}}
            {"contentBlockDelta":{"contentBlockIndex":1,"delta":{"text":"B"}}}
            {"contentBlockStart":{"contentBlockIndex":2,"start":{"toolUse":{"toolUseId":"t","name":"f"}}}}
            {"messageStop":{"stopReason":"tool_use"}}"#,
            "response.hologram response.mood response.notice",
        ),
        _ => (
            r#"+{"choices":[{"delta":{"tool_calls":[{"index":0,"id":"h","type":"hologram","hologram":{}}]}}]}
            +{"choices":[{"delta":{"tool_calls":[{"index":0,"hologram":{"input":"LOST"}}]}}]}
            {"choices":[{"delta":{"content":"AB"}}]}
            +{"choices":[{"delta":{"content":[{"type":"mood","text":"LOST"}]}}]}
            +{"type":"notice"}
            {"choices":[{"delta":{"tool_calls":[{"index":1,"id":"t","function":{"name":"f"}}]},"finish_reason":"tool_calls"}]}"#,
            "response.hologram response.mood response.notice",
        ),
    }
}

/// Every caller's format from every provider's.
fn directions() -> Vec<Translated> {
    let mut all: Vec<_> = pairings().map(|(.., translated)| translated).collect();
    all.extend(PROTOCOLS.into_iter().filter_map(|protocol| greeting(GEMINI, protocol)));
    let mut codex = known("openai/gpt-5.3-codex");
    codex.provider.is_chat_only = false;
    all.extend([CHAT, MESSAGES, GEMINI].map(|path| greet(path, &codex).unwrap()));
    all
}

#[test]
fn a_stream_is_what_it_would_be_without_the_unknown() {
    for translated in directions() {
        let (script, names) = script(translated.route.endpoint);
        let play = |keeps_unknown: bool, size| {
            let lines = script.lines().map(str::trim).filter(|line| keeps_unknown || !line.starts_with('+'));
            let lines: String = lines.flat_map(|line| [line.trim_start_matches('+'), "\n"]).collect();
            let (sse, stream) = relay(&translated, &framed(translated.route.protocol, lines.as_bytes()), size);
            assert!(stream.reading.is_over && stream.reading.failure.is_none(), "{lines}: {:?}", stream.reading);
            (String::from_utf8(sse).unwrap(), stream.dropped().join(" "))
        };

        let (expected, none) = play(false, usize::MAX);
        assert!(expected.contains(r#""f""#) && none.is_empty(), "{expected}: {none}");
        for size in [3, usize::MAX] {
            assert_eq!(play(true, size), (expected.clone(), names.to_owned()));
        }
    }
}

/// An answer with an unknown part before its text.
fn answer(endpoint: Endpoint, reason: &str) -> Value {
    let typed = json!([{ "type": "hologram", "text": "LOST" }, { "type": "text", "text": "Kept" }]);
    let keyed = json!([{ "hologram": { "text": "LOST" } }, { "text": "Kept" }]);
    match endpoint {
        Endpoint::Messages => json!({ "type": "message", "content": typed, "stop_reason": reason }),
        Endpoint::Responses => {
            let output = json!([{ "type": "hologram" }, { "type": "message", "content": typed }]);
            json!({ "output": output, "status": "incomplete", "incomplete_details": { "reason": reason } })
        }
        Endpoint::GenerateContent => {
            json!({ "candidates": [{ "content": { "parts": keyed }, "finishReason": reason }] })
        }
        Endpoint::Converse => json!({ "output": { "message": { "content": keyed } }, "stopReason": reason }),
        _ => json!({ "choices": [{ "message": { "content": typed }, "finish_reason": reason }] }),
    }
}

#[test]
fn a_whole_answer_outlives_an_unknown_part_and_an_unknown_stop_reason() {
    for translated in directions() {
        let endpoint = translated.route.endpoint;
        let translate = |reason| {
            let body = answer(endpoint, reason).to_string().into_bytes();
            let mut dropped = Vec::new();
            let whole = translated.back.as_ref().unwrap().whole_noting(
                &body,
                &Reading::of_whole(endpoint, &body),
                &mut dropped,
            );
            whole.map(|whole| (parse(&whole).to_string(), dropped))
        };

        let (whole, dropped) = translate("nap_time").unwrap();
        assert!(whole.contains("Kept") && !whole.contains("LOST") && !whole.contains("nap_time"), "{whole}");
        assert_eq!(dropped, ["response.hologram", "response.stop_reason"], "{endpoint:?}");
        assert!(translate("abort").is_err());
    }
}

#[test]
fn the_names_are_few_and_fit_for_a_header() {
    let start = |index: usize| {
        let block = json!({ "type": format!("{index}\r\n{}", "é".repeat(500)) });
        json!({ "type": "content_block_start", "index": index, "content_block": block })
    };
    let events = lines(&Vec::from_iter((0..1000).map(start)));
    let translated = greeting(CHAT, Protocol::Anthropic).unwrap();
    let (_, stream) = relay(&translated, &framed(Protocol::Anthropic, &events), usize::MAX);
    assert_eq!(stream.dropped().len(), 32);
    assert!(stream.dropped().iter().all(|name| name.len() <= 48 && name.bytes().all(|byte| byte.is_ascii_graphic())));
}
