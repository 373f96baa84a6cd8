//! What coding agents send after their first turns.

use octelium_llm::Protocol::{Anthropic, Gemini};
use octelium_translate::{agent_messages::with_plain_texts, needs_translation};
use serde_json::{Value, json};

use crate::support::*;

const CIPHERTEXT: &str = "gAAAAABpX2NpcGhlcnRleHQtb2YtYW5vdGhlci1wcm92aWRlcg==";

fn from_agent(payload: &str) -> Value {
    let parts = json!([{ "type": "input_text", "text": "Task:" }, { "type": "encrypted_content", "encrypted_content": payload }]);
    json!({ "type": "agent_message", "id": "amsg_1", "author": "/root", "recipient": "/root/a", "content": parts })
}

#[test]
fn an_agents_plain_message_is_the_users() {
    for payload in ["stop", "Read \"a\".\n", &"列出文件".repeat(20)] {
        let body = json!({ "input": [from_agent(CIPHERTEXT), from_agent(payload)] }).to_string();
        let (body, dropped) = sent(RESPONSES, parse(&with_plain_texts(body.as_bytes()).unwrap()), &target(Anthropic));
        assert_eq!([&body["messages"][0]["role"], &body["messages"][0]["content"][3]["text"]], ["user", payload]);
        assert!(dropped == "encrypted_content" && !body.to_string().contains(CIPHERTEXT), "{dropped}: {body}");
    }
}

#[test]
fn a_task_that_the_model_cannot_read_is_refused() {
    let body = json!({ "input": [from_agent(CIPHERTEXT)] });
    assert_eq!(with_plain_texts(body.to_string().as_bytes()), None);
    assert_eq!(translate(RESPONSES, body, &target(Anthropic)).unwrap_err().param, "encrypted_content");
}

#[test]
fn other_servers_of_responses_get_codexs_own_items_as_chat() {
    let tools =
        json!({ "type": "additional_tools", "role": "developer", "tools": [{ "type": "custom", "name": "exec" }] });
    let user = json!({ "role": "user", "content": "agent_message" });
    for (model, first, is_translated) in [
        ("deepseek/deepseek-v4-pro", &tools, true),
        ("deepseek/deepseek-v4-pro", &from_agent(CIPHERTEXT), true),
        ("deepseek/deepseek-v4-pro", &json!({ "type": "compaction_trigger" }), true),
        ("openai/gpt-5.6", &json!({ "type": "compaction_trigger" }), false),
        ("deepseek/deepseek-v4-pro", &user, false),
        ("openai/gpt-5.6", &tools, false),
        ("openrouter/openai/gpt-5.6", &tools, false),
    ] {
        let (target, body) = (known(model), json!({ "input": [first, user] }));
        let is_needed =
            needs_translation(&route(RESPONSES), target.provider, target.model, body.to_string().as_bytes());
        assert_eq!(is_needed, is_translated, "{model} {first}");
        assert!(!is_needed || translate(RESPONSES, body, &target).unwrap().path.ends_with("/chat/completions"));
    }
}

/// Claude Code has read an image, and adds a reminder.
fn after_an_image() -> Value {
    let image = json!({ "type": "image", "source": { "type": "base64", "media_type": "image/png", "data": "AAAA" } });
    let result = json!({ "type": "tool_result", "tool_use_id": "t", "content": [image], "cache_control": { "type": "ephemeral" } });
    json!({ "tools": [{ "name": "f" }], "messages": [
        { "role": "user", "content": "hi" },
        { "role": "assistant", "content": [{ "type": "tool_use", "id": "t", "name": "f", "input": {} }] },
        { "role": "user", "content": [result, { "type": "text", "text": "Go on." }] },
    ] })
}

#[test]
fn gemini_gets_results_in_a_content_of_their_own() {
    let contents = sent(MESSAGES, after_an_image(), &target(Gemini)).0["contents"].take();
    assert_eq!(contents[2]["parts"].as_array().unwrap().len(), 1);
    let parts = json!([{ "inlineData": { "mimeType": "image/png", "data": "AAAA" } }, { "text": "Go on." }]);
    assert_eq!(contents[3], json!({ "role": "user", "parts": parts }));
}

#[test]
fn nova_gets_no_cache_point_after_a_result() {
    let (body, dropped) = sent(MESSAGES, after_an_image(), &known("bedrock/us.amazon.nova-pro-v1:0"));
    assert!(dropped == "cache_control" && !body.to_string().contains("cachePoint"), "{dropped}: {body}");
}

#[test]
fn reasoning_that_is_only_in_details_arrives_whole() {
    let piece = |text| {
        chunk(
            json!({ "content": "", "refusal": "", "reasoning_details": [{ "type": "reasoning.text", "text": text }] }),
        )
    };
    let events = lines(&[piece("2"), piece(" + 2"), chunk(json!({ "content": "4" })), last_chunk("stop")]);
    let response = streamed(MESSAGES, &translate(MESSAGES, json!({}), &known("groq/m")).unwrap(), &events).unwrap();
    assert_eq!([&response["content"][0]["thinking"], &response["content"][1]["text"]], ["2 + 2", "4"]);
}

#[test]
fn vertex_and_the_gemini_api_get_back_only_their_own_signatures() {
    let at = |is_vertex| {
        let mut target = known("gemini/gemini-3.5-flash");
        target.provider.is_vertex = is_vertex;
        target
    };
    let part = json!({ "functionCall": { "name": "f", "args": {} }, "thoughtSignature": "c2ln" });
    let response = lines(&[json!({ "candidates": [{ "content": { "parts": [part] }, "finishReason": "STOP" }] })]);
    for (from, to) in [(false, false), (false, true), (true, false), (true, true)] {
        let blocks = whole(&translate(MESSAGES, json!({}), &at(from)).unwrap(), &response).unwrap()["content"].take();
        let (body, _) = sent(MESSAGES, json!({ "messages": [{ "role": "assistant", "content": blocks }] }), &at(to));
        assert_eq!(body["contents"][0]["parts"][0]["thoughtSignature"].as_str().unwrap() == "c2ln", from == to);
    }
}

#[test]
fn deepseek_gets_reasoning_content_in_the_answers_of_other_models() {
    let messages = ["user", "assistant", "user"].map(|role| json!({ "role": role, "content": "a" }));
    let (body, _) =
        sent(MESSAGES, json!({ "tools": [{ "name": "f" }], "messages": messages }), &known("deepseek/deepseek-v4-pro"));
    assert_eq!(body["messages"][1]["reasoning_content"], " ");
}

#[test]
fn a_custom_call_has_a_short_id_and_keeps_geminis_signature() {
    let (target, signature) = (known("gemini/gemini-3.5-flash"), "c2ln".repeat(100));
    let translated = translate(RESPONSES, json!({ "tools": [{ "type": "custom", "name": "exec" }] }), &target).unwrap();
    let part = json!({ "functionCall": { "name": "exec", "args": { "input": "1" } }, "thoughtSignature": signature });
    let response = lines(&[json!({ "candidates": [{ "content": { "parts": [part] }, "finishReason": "STOP" }] })]);
    let items = streamed(RESPONSES, &translated, &response).unwrap()["output"].take();
    assert!(items[1]["call_id"].as_str().unwrap().len() <= 64);
    assert_eq!(sent(RESPONSES, json!({ "input": items }), &target).0["contents"][0]["parts"], json!([part]));
}
