//! Servers of Chat respond in many ways.

use octelium_llm::Protocol::{Gemini, OpenAi};
use octelium_translate::without_signatures;
use serde_json::{Value, json};

use crate::support::*;

/// The blocks that a caller of Messages gets for a message, which are the same in a stream.
fn blocks(model: &'static str, message: &Value) -> Value {
    let translated = translate(MESSAGES, json!({}), &known(model)).unwrap();
    let choice = json!({ "message": message, "delta": { "content": "" }, "finish_reason": "stop" });
    let mut response = whole(&translated, &lines(&[json!({ "choices": [choice] })])).unwrap();
    let joined = streamed(MESSAGES, &translated, &lines(&[chunk(message.clone()), last_chunk("stop")])).unwrap();
    assert_eq!(response["content"], joined["content"]);
    response["content"].take()
}

fn returned(model: &'static str, blocks: &Value) -> Value {
    let members = json!({ "messages": [{ "role": "assistant", "content": blocks }] });
    sent(MESSAGES, members, &known(model)).0["messages"][0].take()
}

#[test]
fn texts_and_calls_are_read_in_each_form() {
    for content in [json!("a"), json!([{ "type": "text", "text": "a" }])] {
        assert_eq!(blocks("groq/m", &json!({ "content": content }))[0]["text"], "a");
    }
    assert_eq!(blocks("groq/m", &json!({ "content": { "a": 1 } }))[0]["text"], r#"{"a":1}"#);
    let call = function_call("t", "f", "null");
    for message in [json!({ "tool_calls": [call] }), json!({ "function_call": call["function"] })] {
        assert_eq!(blocks("groq/m", &message)[0]["input"], json!({}));
    }
}

#[test]
fn tokens_that_are_both_written_to_a_cache_and_read_count_once() {
    let details = json!({ "cached_tokens": 90, "cache_write_tokens": 90 });
    let usage = json!({ "prompt_tokens": 100, "completion_tokens": 1, "prompt_tokens_details": details });
    let body = json!({ "choices": [{ "message": { "content": "a" }, "finish_reason": "stop" }], "usage": usage });
    let response = whole(&translate(MESSAGES, json!({}), &known("openrouter/a")).unwrap(), &lines(&[body])).unwrap();
    let counts = ["input_tokens", "cache_read_input_tokens", "cache_creation_input_tokens"];
    assert_eq!(counts.iter().filter_map(|name| response["usage"][name].as_u64()).sum::<u64>(), 100);
}

#[test]
fn signatures_return_only_to_their_model() {
    let details = json!([
        { "type": "reasoning.text", "text": "Hm.", "signature": "c2ln", "format": "anthropic-claude-v1", "index": 0 },
        { "type": "reasoning.encrypted", "data": "eA==", "id": "t", "index": 1 },
    ]);
    let got = blocks("openrouter/a", &json!({ "reasoning": "Hm.", "reasoning_details": details, "content": "a" }));
    assert_eq!(returned("openrouter/a", &got)["reasoning_details"], details);
    assert_eq!(returned("openrouter/b", &got), json!({ "role": "assistant", "content": "a" }));

    let mut call = function_call("t", "f", "{}");
    call["extra_content"] = json!({ "google": { "thought_signature": "c2ln" } });
    let got = blocks("openai-compatible/gemini-3-flash", &json!({ "tool_calls": [call] }));
    assert_eq!(returned("openai-compatible/gemini-3-flash", &got)["tool_calls"][0], call);
    assert_eq!(returned("groq/m", &got)["tool_calls"][0], function_call("t", "f", "{}"));
}

#[test]
fn citations_reach_each_caller_once() {
    let url = "https://example.com/";
    let mut listed = chunk(json!({ "content": "a" }));
    listed["citations"] = json!([url]);
    let annotated = chunk(json!({ "annotations": [{ "type": "url_citation", "url_citation": { "url": url } }] }));
    for [first, second] in [[listed.clone(), listed], [annotated, chunk(json!({ "content": "a" }))]] {
        let events = lines(&[first, second, last_chunk("stop")]);
        let response = streamed(RESPONSES, &greeting(RESPONSES, OpenAi).unwrap(), &events).unwrap();
        let expected = json!([{ "type": "url_citation", "url": url, "title": "", "start_index": 0, "end_index": 0 }]);
        assert_eq!(response["output"][0]["content"][0]["annotations"], expected);
        let (sse, _) = relay(&greeting(MESSAGES, OpenAi).unwrap(), &framed(OpenAi, &events), usize::MAX);
        assert_eq!(data(&sse).filter(|data| parse(data)["delta"]["citation"]["url"] == url).count(), 1);
    }
    let body = lines(&[json!({ "candidates": [{
        "content": { "parts": [{ "text": "a" }] },
        "groundingMetadata": { "groundingChunks": [{ "web": { "uri": url } }] },
        "finishReason": "STOP",
    }] })]);
    let [chat, message] = [CHAT, MESSAGES].map(|path| whole(&greeting(path, Gemini).unwrap(), &body).unwrap());
    assert_eq!(chat["choices"][0]["message"]["annotations"][0]["url_citation"]["url"], url);
    assert_eq!(message["content"][0]["citations"][0]["url"], url);
    // Anthropic would refuse a citation that it hasn't made.
    let cleaned = without_signatures(&route(MESSAGES), &lines(&[json!({ "messages": [message] })])).unwrap();
    assert_eq!(parse(&cleaned)["messages"][0]["content"], json!([{ "type": "text", "text": "a" }]));
}
