//! The operator's amount of reasoning, as each model takes it.

use octelium_llm::{
    Endpoint,
    Protocol::{self, Anthropic, Bedrock, Gemini, OpenAi},
    Reasoning,
    json::Json,
    model::Parameters,
};
use octelium_translate::{
    Provider, Target,
    reasoning::{Setting, apply, resolve},
};
use serde_json::{Value, json};

use crate::support::*;

fn provider_of(protocol: Protocol, model: &str) -> Provider {
    let mut provider = target(protocol).provider;
    provider.facts.parameters = Parameters::read(model, Json::default());
    provider
}

fn amount(text: &str) -> Reasoning {
    Reasoning::parse(text).unwrap()
}

#[test]
fn an_amount_is_rounded_down_or_refused() {
    use Setting::{Absent, Budget, Effort, Off};
    for (protocol, model, text, expected) in [
        (OpenAi, "gpt-5", "MAX", Some(Effort("high"))),
        (OpenAi, "gpt-5", "NONE", None),
        (OpenAi, "gpt-5.1", "MINIMAL", Some(Off)),
        (OpenAi, "o3", "MINIMAL", None),
        (OpenAi, "gpt-4o", "HIGH", Some(Absent)),
        (OpenAi, "gpt-5", "2000", None),
        (OpenAi, "qwen3", "default", Some(Effort("default"))),
        (Anthropic, "claude-opus-4-6", "XHIGH", Some(Effort("high"))),
        (Anthropic, "claude-opus-4-6", "2000", Some(Budget(2000))),
        (Anthropic, "claude-opus-4-7", "2000", None),
        (Anthropic, "claude-sonnet-4-5", "HIGH", Some(Budget(4096))),
        (Anthropic, "claude-sonnet-4-5", "1000", Some(Off)),
        (Anthropic, "claude-sonnet-4-5", "default", None),
        (Gemini, "gemini-3-pro", "MEDIUM", Some(Effort("low"))),
        (Gemini, "gemini-2.5-flash", "99999", Some(Budget(24576))),
        (Gemini, "gemini-2.5-pro", "NONE", None),
        (Bedrock, "openai.gpt-oss-120b-1:0", "LOW", Some(Effort("low"))),
        (Bedrock, "deepseek.r1-v1:0", "LOW", None),
    ] {
        assert_eq!(resolve(&amount(text), provider_of(protocol, model), model).ok(), expected, "{model} {text}");
    }
    assert_eq!(["0", "-1", "a b", ""].map(Reasoning::parse), [None, None, None, None]);
}

#[test]
fn it_replaces_what_the_caller_asks_for() {
    let (off, budget) =
        (json!({ "type": "disabled" }), |tokens: u64| json!({ "type": "enabled", "budget_tokens": tokens }));
    let (claude, on_bedrock) = ((Anthropic, Endpoint::Messages), (Bedrock, Endpoint::Converse));
    let called = json!([
        { "role": "assistant", "content": [{ "type": "tool_use" }] }, { "role": "user", "content": [{ "type": "tool_result" }] },
    ]);
    let cases: [(_, _, _, Value, Value); 11] = [
        (
            (OpenAi, Endpoint::ChatCompletions),
            "gpt-5",
            "LOW",
            json!({ "reasoningEffort": "high", "reasoning": {}, "temperature": 0, "chat_template_kwargs": { "enable_thinking": true } }),
            json!({ "reasoning_effort": "low", "chat_template_kwargs": {} }),
        ),
        (
            (OpenAi, Endpoint::Responses),
            "gpt-5.1",
            "NONE",
            json!({ "reasoning": { "effort": "high", "summary": "auto" }, "temperature": 0 }),
            json!({ "reasoning": { "effort": "none", "summary": "auto" }, "temperature": 0 }),
        ),
        (
            claude,
            "claude-opus-4-7",
            "LOW",
            json!({ "thinking": { "type": "adaptive", "display": "omitted" }, "output_config": { "effort": "max", "format": 1 } }),
            json!({ "thinking": { "type": "adaptive", "display": "omitted" }, "output_config": { "effort": "low", "format": 1 } }),
        ),
        (
            claude,
            "claude-sonnet-4-5",
            "HIGH",
            json!({ "max_tokens": 4000, "top_k": 5 }),
            json!({ "max_tokens": 4000, "thinking": budget(3000) }),
        ),
        (
            claude,
            "claude-sonnet-4-5",
            "HIGH",
            json!({ "max_tokens": 1024 }),
            json!({ "max_tokens": 1024, "thinking": off }),
        ),
        (
            claude,
            "claude-sonnet-4-5",
            "HIGH",
            json!({ "messages": called }),
            json!({ "messages": called, "thinking": off }),
        ),
        (
            claude,
            "claude-opus-4-7",
            "NONE",
            json!({ "context_management": { "edits": [{ "type": "clear_thinking_20251015" }, { "type": "other" }] } }),
            json!({ "context_management": { "edits": [{ "type": "other" }] }, "thinking": off }),
        ),
        (
            (Gemini, Endpoint::GenerateContent),
            "gemini-3-flash",
            "LOW",
            json!({ "generation_config": { "thinking_config": { "thinking_budget": -1 } } }),
            json!({ "generation_config": { "thinking_config": { "thinkingLevel": "LOW" } } }),
        ),
        (
            on_bedrock,
            "anthropic.claude-sonnet-4-5",
            "LOW",
            json!({ "inferenceConfig": { "topP": 0.5 } }),
            json!({ "inferenceConfig": { "maxTokens": 5120 }, "additionalModelRequestFields": { "thinking": budget(1024) } }),
        ),
        (
            on_bedrock,
            "anthropic.claude-sonnet-4-6",
            "HIGH",
            json!({}),
            json!({ "additionalModelRequestFields": { "thinking": { "type": "adaptive" }, "output_config": { "effort": "high" } } }),
        ),
        (
            on_bedrock,
            "openai.gpt-oss-120b-1:0",
            "LOW",
            json!({ "additionalModelRequestFields": { "reasoning_effort": "high" } }),
            json!({ "additionalModelRequestFields": { "reasoning_effort": "low" } }),
        ),
    ];
    for ((protocol, endpoint), model, text, sent, expected) in cases {
        let got = apply(&amount(text), endpoint, sent.to_string().as_bytes(), provider_of(protocol, model), model);
        assert_eq!(parse(&got.unwrap().unwrap()), expected, "{model} {sent}");
    }
    let later = br#"{"input":[{"type":"configuration_update","reasoning":{"effort":"high"}}]}"#;
    assert!(apply(&amount("LOW"), Endpoint::Responses, later, provider_of(OpenAi, "gpt-5"), "gpt-5").is_err());
}

#[test]
fn a_translation_has_it_whatever_the_callers_format_can_say() {
    for (protocol, model, text, pointer, expected) in [
        (Anthropic, "claude-sonnet-4-5", "3000", "/thinking/budget_tokens", json!(3000)),
        (Anthropic, "claude-opus-4-6", "XHIGH", "/output_config/effort", json!("high")),
        (Gemini, "gemini-2.5-flash", "NONE", "/generationConfig/thinkingConfig/thinkingBudget", json!(0)),
    ] {
        let amount = amount(text);
        let target =
            Target { provider: provider_of(protocol, model), model, reasoning: Some(&amount), ..target(protocol) };
        let (body, _) = sent(CHAT, json!({ "reasoning_effort": "max", "max_tokens": 8000 }), &target);
        assert_eq!(body.pointer(pointer), Some(&expected), "{body}");
    }
}
