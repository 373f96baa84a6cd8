//! Members that callers add for one provider, and the choices that follow LiteLLM.

use octelium_llm::{Overrides, Protocol::Anthropic};
use octelium_translate::{Target, Unsupported};
use serde_json::json;

use crate::support::*;

fn as_litellm(model: &'static str) -> Target<'static> {
    let mut target = Target { default_output_max: Some(64_000), ..known(model) };
    target.provider.follows_litellm = true;
    target.provider.is_chat_only = false;
    target
}

/// Each line has a route, a model, a caller's members, what the provider gets at some JSON pointers, and what is dropped.
fn check(target: fn(&'static str) -> Target<'static>, cases: &'static str) {
    for line in cases.trim().lines() {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let object = |cell| parse(format!("{{{cell}}}").as_bytes());
        let path = CALLERS.into_iter().find(|path| path.contains(cells[0])).unwrap();

        let (body, dropped) = sent(path, object(cells[2]), &target(cells[1]));
        for (place, expected) in object(cells[3]).as_object().unwrap() {
            assert_eq!(body.pointer(place).unwrap_or_default(), expected, "{line}\n{body}");
        }
        assert_eq!(dropped, cells[4], "{line}");
    }
}

#[test]
fn a_filter_reaches_its_provider_and_is_refused_at_any_other() {
    for (model, name, sent_as, value) in [
        (
            "bedrock/us.anthropic.claude-sonnet-5",
            "guardrailConfig",
            "guardrailConfig",
            json!({ "guardrailIdentifier": "g" }),
        ),
        ("gemini/gemini-2.5-flash", "safety_settings", "safetySettings", json!([{ "threshold": "BLOCK_ONLY_HIGH" }])),
        ("mistral/m", "safe_prompt", "safe_prompt", json!(true)),
        ("openrouter/m", "provider", "provider", json!({ "zdr": true })),
    ] {
        let other = Target { unsupported: Unsupported::DropParameters, ..target(Anthropic) };
        for members in [json!({ name: value }), json!({ "extra_body": { name: value } })] {
            for path in [RESPONSES, MESSAGES] {
                assert_eq!(sent(path, members.clone(), &known(model)).0[sent_as], value, "{path} {members}");
            }
            assert_eq!(translate(CHAT, members, &other).unwrap_err().param, sent_as);
        }
    }
}

#[test]
fn a_callers_filter_does_not_displace_the_operators() {
    let overrides = Overrides::new(&[], json!({ "safety_settings": [] }).as_object().unwrap()).unwrap();
    let target = Target { overrides: Some(&overrides), ..known("gemini/gemini-2.5-flash") };
    let (body, dropped) = sent(CHAT, json!({ "safetySettings": [{ "threshold": "OFF" }] }), &target);
    assert_eq!((body.get("safetySettings"), &*dropped), (None, "safetySettings"));
}

#[test]
fn thinking_and_search_are_translated_and_an_applications_notes_dropped() {
    let cases = r#"
        chat | anthropic/claude-haiku-4-5 | "safety_settings":[{"threshold":"BLOCK_NONE"}] | "/safetySettings":null | safetySettings
        chat | anthropic/claude-haiku-4-5 | "thinking":{"type":"enabled","budget_tokens":2000} | "/thinking/budget_tokens":2000 |
        chat | anthropic/claude-haiku-4-5 | "reasoning":{"max_tokens":2000} | "/thinking/budget_tokens":2000 |
        chat | anthropic/claude-sonnet-5 | "thinking":{"type":"adaptive"},"output_config":{"effort":"low"} | "/thinking/type":"adaptive","/output_config/effort":"low" |
        chat | anthropic/claude-sonnet-5 | "thinking":{"type":"disabled"} | "/thinking/type":"disabled" |
        chat | gemini/gemini-2.5-flash | "thinking":{"type":"enabled","budget_tokens":0} | "/generationConfig/thinkingConfig":{"thinkingBudget":0} |
        chat | gemini/gemini-2.5-flash | "web_search_options":{} | "/tools":[{"googleSearch":{}}] |
        chat | gemini/gemini-2.5-flash | "web_search_options":{},"tool_choice":"none" | "/tools":null |
        chat | gemini/gemini-2.5-flash | "web_search_options":{},"functions":[{"name":"f"}] | "/tools/1":null | web_search, parallel_tool_calls
        chat | anthropic/claude-sonnet-5 | "web_search_options":{"search_context_size":"low","user_location":{"approximate":{"city":"Oslo"}}} | "/tools/0/max_uses":1,"/tools/0/user_location/city":"Oslo" |
        chat | anthropic/claude-sonnet-5 | "messages":[{"role":"user","content":"hi","timestamp":1}] | "/messages/0/timestamp":null | timestamp
        messages | openai-compatible/gpt-5-mini | "max_tokens":99 | "/max_completion_tokens":99 |
        messages | openai-compatible/gpt-oss-20b | "max_tokens":99 | "/max_tokens":99 |
    "#;
    check(known, cases);

    let attached = json!({ "messages": [{ "role": "user", "content": "hi", "attachments": [{ "file_id": "f" }] }] });
    assert_eq!(translate(CHAT, attached, &target(Anthropic)).unwrap_err().param, "attachments");
}

#[test]
fn under_the_dialect_providers_get_what_litellm_sends() {
    let cases = r#"
        chat | anthropic/claude-sonnet-4-5 | "reasoning_effort":"low" | "/max_tokens":5120,"/thinking":{"type":"enabled","budget_tokens":1024} |
        chat | bedrock/us.anthropic.claude-opus-4-6-v1 | "reasoning_effort":"low" | "/inferenceConfig":{},"/additionalModelRequestFields/output_config/effort":"low" |
        chat | bedrock/us.anthropic.claude-opus-4-6-v1 | "top_k":3 | "/additionalModelRequestFields":{"top_k":3} |
        chat | bedrock/amazon.nova-pro-v1:0 | "top_k":3 | "/additionalModelRequestFields/inferenceConfig/topK":3 |
        responses | anthropic/claude-sonnet-5 | "tools":[{"type":"web_search"}] | "/tools/0/name":"web_search" |
        responses | anthropic/claude-sonnet-5 | "tools":[{"type":"web_search","external_web_access":false}] | "/tools":null | web_search
        messages | openai/gpt-4o | "max_tokens":99,"tools":[{"type":"web_search_20250305","name":"web_search"}] | "/max_output_tokens":99,"/tools":[{"type":"web_search"}] |
        messages | openai/gpt-4o | "stop_sequences":["a"] | "/stop":["a"] |
        messages | openai/gpt-4o | "max_tokens":99 | "/max_output_tokens":99,"/include":null |
        messages | openai/gpt-5 | "max_tokens":99 | "/include":["reasoning.encrypted_content"] |
        messages | openai-compatible/qwen3 | "max_tokens":99 | "/max_tokens":99 |
    "#;
    check(as_litellm, cases);
}

#[test]
fn thinking_blocks_come_back_to_claude() {
    let target = as_litellm("anthropic/claude-sonnet-4-5");
    let thought = json!({ "type": "thinking", "thinking": "Hm.", "signature": "c2ln" });
    let answer = json!({ "content": [thought, { "type": "text", "text": "Yes." }], "stop_reason": "end_turn" });
    let mut message = whole(&greet(CHAT, &target).unwrap(), &lines(&[answer])).unwrap()["choices"][0]["message"].take();
    assert_eq!(message["thinking_blocks"], json!([thought]));

    message["reasoning_details"].take();
    let user = json!({ "role": "user", "content": "hi" });
    let (body, _) = sent(CHAT, json!({ "messages": [user, message, user] }), &target);
    assert_eq!(body["messages"][1]["content"][0], thought);
}

#[test]
fn under_the_dialect_omit_also_has_the_callers_names() {
    let overrides = Overrides::new(&["reasoning_effort".into()], &Default::default()).unwrap();
    let target = Target { overrides: Some(&overrides), ..as_litellm("anthropic/claude-sonnet-4-5") };
    assert_eq!(sent(CHAT, json!({ "reasoning_effort": "low" }), &target).0.get("thinking"), None);
}
