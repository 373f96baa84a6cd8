//! Round trips of random conversations and responses, and the fuzz target's properties on damaged copies of its seeds.

use std::fs;

use octelium_llm::Protocol::{self, Anthropic, Bedrock, Gemini, OpenAi};
use proptest::{
    collection::vec,
    prelude::*,
    sample::Index,
    test_runner::{Config, RngSeed},
};
use serde_json::{Value, json};

use crate::support::*;

/// With what JSON and templates treat specially.
const TEXT: &str = "[a-z][a-z \"\\\\$\n\u{1}é🦀{},]{0,12}";

/// The model's text, and the string in each of its calls.
fn turn() -> impl Strategy<Value = (String, Vec<String>)> {
    (TEXT, vec(TEXT, 0..3))
}

fn chat_calls(round: usize, calls: &[String]) -> Vec<Value> {
    let call = |(at, text)| function_call(&format!("t{round}_{at}"), "f", &json!({ "x": text }).to_string());
    calls.iter().enumerate().map(call).collect()
}

/// The events of a provider that sends each character on its own.
fn events(protocol: Protocol, text: &str, calls: &[String]) -> Vec<Value> {
    let mut events = Vec::new();
    events.extend(text.chars().map(|sign| match protocol {
        OpenAi => chunk(json!({ "content": sign })),
        Anthropic => json!({ "type": "content_block_delta", "index": 9, "delta": { "text": sign } }),
        Gemini => json!({ "candidates": [{ "content": { "parts": [{ "text": sign }] } }] }),
        Bedrock => json!({ "contentBlockDelta": { "contentBlockIndex": 9, "delta": { "text": sign } } }),
    }));
    for (at, text) in calls.iter().enumerate() {
        let (id, input) = (format!("t0_{at}"), json!({ "x": text }));
        events.push(match protocol {
            OpenAi => chunk(json!({ "tool_calls": [{ "index": at, "id": id, "function": { "name": "f" } }] })),
            Anthropic => json!({ "type": "content_block_start", "index": at, "content_block": { "type": "tool_use", "id": id, "name": "f" } }),
            Gemini => json!({ "candidates": [{ "content": { "parts": [{ "functionCall": { "id": id, "name": "f", "args": input } }] } }] }),
            Bedrock => json!({ "contentBlockStart": { "contentBlockIndex": at, "start": { "toolUse": { "toolUseId": id, "name": "f" } } } }),
        });
        events.extend(input.to_string().chars().map(|sign| match protocol {
            OpenAi => chunk(json!({ "tool_calls": [{ "index": at, "function": { "arguments": sign } }] })),
            Anthropic => json!({ "type": "content_block_delta", "index": at, "delta": { "partial_json": sign } }),
            Gemini => json!({}),
            Bedrock => {
                json!({ "contentBlockDelta": { "contentBlockIndex": at, "delta": { "toolUse": { "input": sign } } } })
            }
        }));
    }
    events.push(match protocol {
        OpenAi => last_chunk("stop"),
        Anthropic => json!({ "type": "message_stop" }),
        Gemini => json!({ "candidates": [{ "finishReason": "STOP" }] }),
        Bedrock => json!({ "messageStop": { "stopReason": "end_turn" } }),
    });
    events
}

proptest! {
    #![proptest_config(Config { cases: 100, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn t17_a_conversation_survives_the_way_to_messages_and_back(system in TEXT, rounds in vec((TEXT, turn()), 1..4)) {
        let mut messages = vec![json!({ "role": "system", "content": system })];
        for (round, (question, (text, calls))) in rounds.iter().enumerate() {
            let calls = chat_calls(round, calls);
            messages.push(json!({ "role": "user", "content": question }));
            messages.push(json!({ "role": "assistant", "content": text, "tool_calls": calls }));
            messages.last_mut().unwrap().as_object_mut().unwrap().retain(|_, value| *value != json!([]));
            messages.extend(calls.iter().map(|call| json!({ "role": "tool", "tool_call_id": call["id"], "content": text })));
        }
        let (there, _) = sent(CHAT, json!({ "messages": messages }), &target(Anthropic));
        prop_assert_eq!(&sent(MESSAGES, there, &target(OpenAi)).0["messages"], &json!(messages));
    }

    /// The response of any provider, to any caller, and from that caller's history to Chat.
    #[test]
    fn a_response_survives_the_way_to_the_caller_and_back((text, calls) in turn(), pairing: Index) {
        let (path, protocol, translated) = pairings().nth(pairing.index(10)).unwrap();
        let response = streamed(path, &translated, &lines(&events(protocol, &text, &calls))).unwrap();
        let history = match path {
            CHAT => sent(CHAT, json!({ "messages": [response["choices"][0]["message"]] }), &target(Anthropic)).0,
            RESPONSES => json!({ "input": response["output"] }),
            _ => json!({ "messages": [{ "role": "assistant", "content": response["content"] }] }),
        };
        let (body, _) = sent(if path == RESPONSES { path } else { MESSAGES }, history, &target(OpenAi));
        let message = &body["messages"][0];
        prop_assert_eq!(&message["content"], &text);
        prop_assert_eq!(message["tool_calls"].as_array().cloned().unwrap_or_default(), chat_calls(0, &calls));
    }

    #[test]
    fn a_response_survives_geminis_events_and_the_way_to_responses((text, calls) in turn(), protocol: Index) {
        let protocol = *protocol.get(&[OpenAi, Anthropic, Bedrock]);
        let bytes = framed(protocol, &lines(&events(protocol, &text, &calls)));
        let (sse, _) = relay(&greeting(GEMINI, protocol).unwrap(), &bytes, 7);
        let contents: Value = data(&sse).map(|event| parse(event)["candidates"][0]["content"].take()).collect();
        let (there, _) = sent(GEMINI, json!({ "contents": contents }), &named(OpenAi, "gpt-5-pro"));
        let message = &sent(RESPONSES, there, &target(OpenAi)).0["messages"][0];
        prop_assert_eq!(&message["content"], &text);
        prop_assert_eq!(message["tool_calls"].as_array().cloned().unwrap_or_default(), chat_calls(0, &calls));
    }

    #[test]
    fn p4_nothing_panics_and_all_that_is_written_is_json(name: Index, edits in vec(any::<(Index, Index, u8)>(), 0..3)) {
        let mut names: Vec<_> = fs::read_dir(SEEDS).unwrap().map(|file| file.unwrap().path()).collect();
        names.sort();
        let bytes = fs::read(name.get(&names)).unwrap();
        // Damage at the commas, or to whole lines, often leaves JSON.
        let mut pieces: Vec<_> = bytes.split_inclusive(|byte| *byte == b'\n' || *byte == b',' && edits.len() == 1).collect();
        for (at, from, how) in edits {
            let (at, from) = (at.index(pieces.len()), from.index(pieces.len()));
            match how % 3 {
                0 => pieces.swap(at, from),
                1 => pieces.insert(at, pieces[from]),
                _ => pieces[at] = b"",
            }
        }
        all(&pieces.concat());
    }
}
