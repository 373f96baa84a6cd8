//! `/v1/completions` at models that only hold conversations.

use octelium_llm::Protocol::{Anthropic, Bedrock, Gemini};
use octelium_translate::needs_translation;
use serde_json::json;

use crate::support::*;

#[test]
fn the_prompt_is_the_users_message_and_the_answer_is_a_text() {
    for protocol in [Anthropic, Gemini, Bedrock] {
        let members =
            json!({ "prompt": ["hi"], "best_of": 1, "echo": false, "stream_options": { "include_usage": true } });
        let translated = translate(COMPLETIONS, members, &target(protocol)).unwrap();
        let chat = greeting(CHAT, protocol).unwrap();
        assert_eq!((&translated.body, translated.dropped.len()), (&chat.body, 0));

        let answer = seed(&format!("{}-whole", format_of(protocol)));
        let expected = whole(&chat, &answer).unwrap();
        let completion = whole(&translated, &answer).unwrap();
        assert_eq!(completion["choices"][0]["text"], expected["choices"][0]["message"]["content"]);
        assert_eq!(completion["usage"], expected["usage"]);

        let events = seed(format_of(protocol));
        let expected = streamed(CHAT, &chat, &events).unwrap();
        let sse = String::from_utf8(relay(&translated, &framed(protocol, &events), 7).0).unwrap();
        let data = sse.strip_suffix("data: [DONE]\n\n").unwrap().lines().filter_map(|line| line.strip_prefix("data: "));
        let chunks: Vec<_> = data.map(|data| parse(data.as_bytes())).collect();
        let text: String = chunks.iter().filter_map(|chunk| chunk["choices"][0]["text"].as_str()).collect();
        assert_eq!(text, expected["choices"][0]["message"]["content"]);
        assert_eq!(chunks.last().unwrap()["usage"], expected["usage"]);
    }
}

#[test]
fn what_no_conversation_has_is_refused() {
    for (name, value) in [
        ("prompt", json!(["a", "b"])),
        ("prompt", json!([1])),
        ("suffix", json!("b")),
        ("echo", json!(true)),
        ("web_search_options", json!({ "search_context_size": "low" })),
    ] {
        assert_eq!(translate(COMPLETIONS, json!({ name: value }), &target(Anthropic)).unwrap_err().param, name);
    }
}

#[test]
fn servers_that_have_the_route_keep_it() {
    for (model, is_translated) in
        [("mistral/m", true), ("openai/gpt-5-mini", true), ("openai/gpt-3.5-turbo-instruct", false), ("vllm/m", false)]
    {
        assert_eq!(needs_translation(&route(COMPLETIONS), known(model).provider, "", b"{}"), is_translated, "{model}");
    }
}
