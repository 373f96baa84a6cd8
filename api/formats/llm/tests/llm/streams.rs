//! Streams give the same bytes and the same reading, wherever the network cuts them.

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::{Endpoint, Framing, envelope::Matcher};
use serde_json::{Value, json};

use crate::support::{CHAT, CONVERSE, GEMINI, INVOKE, MESSAGES, RESPONSES, message, relay, sse};

const ROOMY: usize = 1 << 20;

/// Each stream has 7 tokens of input and 3 of output.
fn check(path: &str, framing: Framing, bytes: &[u8], expected: &[u8]) {
    let whole = relay(path, framing, &[bytes], ROOMY).1.reading;
    assert!(whole.is_complete && whole.is_usage_final && whole.has_content, "{path}: {whole:?}");
    assert_eq!(whole.usage.map(|usage| (usage.input, usage.output)), Some((7, 3)), "{path}");
    assert_eq!(whole.finish_reason().unwrap().name(), "STOP");
    let halves = (0..bytes.len()).map(|at| vec![&bytes[..at], &bytes[at..]]);
    for pieces in halves.chain((1..20).map(|size| bytes.chunks(size).collect())) {
        let (sent, stream) = relay(path, framing, &pieces, ROOMY);
        assert!(sent == expected, "{path}, first piece of {}: {}", pieces[0].len(), sent.escape_ascii());
        assert_eq!(format!("{:?}", stream.reading), format!("{whole:?}"));
    }
}

fn chat() -> [Value; 4] {
    [
        json!({ "choices": [{ "delta": { "role": "assistant", "content": "" } }] }),
        json!({ "choices": [{ "delta": { "content": "é" }, "finish_reason": "stop" }], "usage": null }),
        json!({ "choices": [], "usage": { "prompt_tokens": 7, "completion_tokens": 3 } }),
        json!("[DONE]"),
    ]
}

fn messages() -> [Value; 5] {
    [
        json!({ "type": "message_start", "message": { "usage": { "input_tokens": 7, "output_tokens": 1 } } }),
        json!({ "type": "ping" }),
        json!({ "type": "content_block_delta", "delta": { "type": "text_delta", "text": "é" } }),
        json!({ "type": "message_delta", "delta": { "stop_reason": "end_turn" }, "usage": { "output_tokens": 3 } }),
        json!({ "type": "message_stop" }),
    ]
}

fn gemini() -> [Value; 2] {
    let usage = json!({ "promptTokenCount": 7, "candidatesTokenCount": 3 });
    [
        json!({ "candidates": [{ "content": { "parts": [{ "text": "é\"}]\\" }] } }] }),
        json!({ "candidates": [{ "finishReason": "STOP" }], "usageMetadata": usage }),
    ]
}

#[test]
fn s1_s3_server_sent_events_with_any_line_ends() {
    let usage = json!({ "input_tokens": 7, "output_tokens": 3 });
    let responses = [
        json!({ "type": "response.output_text.delta", "delta": "é" }),
        json!({ "type": "response.completed", "response": { "status": "completed", "usage": usage } }),
    ];
    let hidden = sse(&chat()[2..3]);
    for (path, events) in [(CHAT, &chat()[..]), (RESPONSES, &responses), (MESSAGES, &messages()), (GEMINI, &gemini())] {
        let text = format!("\u{feff}: comment\n\nevent: e\n{}", sse(events).replacen('{', "{\ndata:", 1));
        for end in ["\n", "\r\n", "\r"] {
            let [bytes, expected] = [text.clone(), text.replace(&hidden, "")].map(|text| text.replace('\n', end));
            check(path, Framing::Sse, bytes.as_bytes(), expected.as_bytes());
        }
    }
}

#[test]
fn s1_a_json_array() {
    let text = format!("{:#}\n", json!(gemini()));
    check(GEMINI, Framing::Array, text.as_bytes(), text.as_bytes());
}

#[test]
fn s1_event_streams() {
    let converse = [
        message("contentBlockDelta", &json!({ "delta": { "text": "é" } })),
        message("messageStop", &json!({ "stopReason": "end_turn" })),
        message("metadata", &json!({ "usage": { "inputTokens": 7, "outputTokens": 3 } })),
    ];
    let invoke =
        messages().map(|event| message("chunk", &json!({ "bytes": BASE64_STANDARD.encode(event.to_string()) })));
    for (path, bytes) in [(CONVERSE, converse.concat()), (INVOKE, invoke.concat())] {
        check(path, Framing::EventStream, &bytes, &bytes);
    }
}

#[test]
fn s4_half_an_event_never_reaches_the_caller() {
    let text = sse(&messages());
    let (sent, stream) = relay(MESSAGES, Framing::Sse, &[&text.as_bytes()[..text.len() - 4]], ROOMY);
    assert!(sent == sse(&messages()[..4]).as_bytes() && !stream.reading.is_complete);
    let (sent, stream) = relay(MESSAGES, Framing::Sse, &[text.trim_end().as_bytes()], ROOMY);
    assert!(sent == text.trim_end().as_bytes() && stream.reading.is_complete);
}

#[test]
fn s8_a_large_event_passes_unread() {
    let text = sse(&[json!({ "text": "a".repeat(1000) })]) + &sse(&messages());
    for size in [1, 100, 5000] {
        let (sent, stream) = relay(MESSAGES, Framing::Sse, &Vec::from_iter(text.as_bytes().chunks(size)), 200);
        assert!(sent == text.as_bytes() && stream.has_unread && stream.reading.is_usage_final);
    }
}

#[test]
fn events_before_the_first_content_are_none() {
    for (path, events) in [(CHAT, &chat()[..1]), (MESSAGES, &messages()[..2])] {
        assert!(!relay(path, Framing::Sse, &[sse(events).as_bytes()], ROOMY).1.reading.has_content);
    }
}

#[test]
fn begun_thinking_is_content() {
    for (path, event) in [
        (MESSAGES, json!({ "type": "content_block_start", "content_block": { "type": "thinking", "thinking": "" } })),
        (RESPONSES, json!({ "type": "response.output_item.added", "item": { "type": "reasoning" } })),
        (CHAT, json!({ "choices": [{ "delta": { "reasoning_details": [{ "type": "reasoning.encrypted" }] } }] })),
        (GEMINI, json!({ "candidates": [{ "content": { "parts": [{ "thought": true, "text": "" }] } }] })),
    ] {
        assert!(relay(path, Framing::Sse, &[sse(&[event]).as_bytes()], ROOMY).1.reading.has_content, "{path}");
    }
    let event = message("contentBlockDelta", &json!({ "delta": { "reasoningContent": { "text": "" } } }));
    assert!(relay(CONVERSE, Framing::EventStream, &[&event], ROOMY).1.reading.has_content);
}

#[test]
fn s4_an_array_that_ends_early_stays_open_for_the_error() {
    let open = format!("[{}", gemini()[0]);
    let text = format!("{open}\n]\n");
    for size in [1, 1000] {
        assert_eq!(
            relay(GEMINI, Framing::Array, &Vec::from_iter(text.as_bytes().chunks(size)), ROOMY).0,
            open.as_bytes()
        );
    }
}

#[test]
fn usage_is_not_final_without_the_last_count_of_output() {
    let mut events = messages();
    events[3]["usage"] = json!({ "output_tokens": null });
    let reading = relay(MESSAGES, Framing::Sse, &[sse(&events).as_bytes()], ROOMY).1.reading;
    assert!(reading.is_complete && !reading.is_usage_final);
}

#[test]
fn an_error_line_becomes_an_event_that_sdks_read() {
    let (start, error) = (sse(&chat()[..1]), json!({ "error": { "message": "no slot" } }));
    for (line, end) in [(&error, ""), (&error["error"], "\n\ndata: [DONE]\n\n")] {
        let text = format!("{start}error: {line}{end}");
        for size in [1, text.len()] {
            let (sent, stream) = relay(CHAT, Framing::Sse, &text.as_bytes().chunks(size).collect::<Vec<_>>(), 1000);
            assert_eq!(String::from_utf8(sent).unwrap(), format!("{start}data: {error}\n\n"));
            assert_eq!(stream.reading.failure.unwrap().message, "no slot");
        }
    }
}

#[test]
fn an_interaction_may_end_at_a_checkpoint() {
    let checkpoint = json!({ "event_type": "interaction.status_update", "continuation_token": "a", "usage": { "total_input_tokens": 3 } });
    let events = [checkpoint, json!({ "event_type": "step.delta", "delta": { "text": "b" } })];
    for (count, is_complete) in [(1, true), (2, false)] {
        let (_, stream) = relay("/v1beta/interactions", Framing::Sse, &[sse(&events[..count]).as_bytes()], 1000);
        assert_eq!((stream.reading.is_complete, stream.reading.is_usage_final), (is_complete, is_complete));
    }
}

#[test]
fn an_event_repeats_another_only_if_it_differs_in_text_and_padding() {
    let chunk = r#"{"choices":[{"delta":{"content":"TEXT"}}],"usage":null,"obfuscation":"PADDING"}"#;
    let delta = r#"{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"TEXT"}PADDING}"#;
    for (path, endpoint, form) in [(CHAT, Endpoint::ChatCompletions, chunk), (MESSAGES, Endpoint::Messages, delta)] {
        let event = |text, padding| format!("data: {form}\n\n").replace("TEXT", text).replace("PADDING", padding);
        let first = event("a", " ");
        for (text, padding, is_repeated) in [
            ("other", "", true),
            (r#"é\"\u00e9"#, "    ", true),
            ("", " ", false),
            ("a\n\nb", " ", false),
            (r"\", " ", false),
            (r#"a","refusal":"no"#, " ", false),
            ("a", r#"","error":"x"#, false),
        ] {
            let second = event(text, padding);
            let mut matcher = Matcher::default();
            matcher.note(endpoint, Framing::Sse, first.as_bytes(), 1);
            assert_eq!(matcher.next(second.as_bytes(), ROOMY).is_some(), is_repeated, "{second}");

            // An event that arrives in pieces is always parsed.
            let all = format!("{first}{second}{first}");
            let [parsed, matched] = [1, all.len()].map(|size| {
                let (sent, stream) = relay(path, Framing::Sse, &Vec::from_iter(all.as_bytes().chunks(size)), ROOMY);
                (sent, stream.events, format!("{:?}", stream.reading))
            });
            assert_eq!(matched, parsed, "{second}");
        }
    }
}
