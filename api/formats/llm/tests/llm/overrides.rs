//! A target's `omit` and `defaults`.

use octelium_llm::{Endpoint, Overrides, json::Json};
use serde_json::{Value, json};

#[test]
fn defaults_follow_claude_into_each_of_bedrocks_formats_where_they_fit() {
    let thinking = json!({ "type": "enabled", "budget_tokens": 2048 });
    let defaults = json!({ "inferenceConfig": { "stopSequences": ["x"] }, "additionalModelRequestFields": { "thinking": thinking } });
    let overrides = Overrides::new(&["inferenceConfig.topP".into()], defaults.as_object().unwrap()).unwrap();
    for (endpoint, body, expected) in [
        (Endpoint::Converse, json!({ "inferenceConfig": { "topP": 1 } }), defaults.clone()),
        (
            Endpoint::Converse,
            json!({ "inferenceConfig": { "maxTokens": 9 } }),
            json!({ "inferenceConfig": { "maxTokens": 9, "stopSequences": ["x"] } }),
        ),
        (
            Endpoint::InvokeModel,
            json!({ "anthropic_version": "v", "top_p": 1 }),
            json!({ "anthropic_version": "v", "stop_sequences": ["x"], "thinking": thinking }),
        ),
        (
            Endpoint::InvokeModel,
            json!({ "anthropic_version": "v", "temperature": 0 }),
            json!({ "anthropic_version": "v", "temperature": 0, "stop_sequences": ["x"] }),
        ),
        (Endpoint::InvokeModel, json!({ "inputText": "a" }), json!({ "inputText": "a" })),
    ] {
        let sent = overrides.apply(endpoint, body.to_string().as_bytes()).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&sent).unwrap(), expected);
    }
}

#[test]
fn a_guardrail_that_invoke_would_skip_is_refused() {
    let defaults = json!({ "guardrailConfig": { "guardrailIdentifier": "g" } });
    assert!(Overrides::new(&[], defaults.as_object().unwrap()).unwrap_err().to_string().contains("guardrailConfig"));
}

#[test]
fn a_default_budget_for_thinking_is_skipped_after_calls_without_reasoning() {
    let defaults = json!({ "thinking": { "type": "enabled", "budget_tokens": 1024 } });
    let overrides = Overrides::new(&[], defaults.as_object().unwrap()).unwrap();
    for (first, last, thinks) in
        [("thinking", "tool_result", true), ("text", "tool_result", false), ("text", "text", true)]
    {
        let body = json!({ "messages": [
            { "role": "assistant", "content": [{ "type": "thinking" }] },
            { "role": "user", "content": "Go on" },
            { "role": "assistant", "content": [{ "type": first }, { "type": "tool_use" }] },
            { "role": "user", "content": [{ "type": last }] },
        ] });
        assert_eq!(overrides.apply(Endpoint::Messages, body.to_string().as_bytes()).is_some(), thinks, "{body}");
    }
}

#[test]
fn a_caller_can_switch_a_filter_on_but_not_off() {
    let on = json!({ "safetySettings": [{ "threshold": "BLOCK_ONLY_HIGH" }] });
    let off = json!({ "safety_settings": [{ "threshold": "OFF" }] });
    for (defaults, asked, expected) in [
        (&on, &off, &json!({ "safety_settings": on["safetySettings"] })),
        (&off, &on, &on),
        (
            &json!({ "provider.zdr": true }),
            &json!({ "provider": { "zdr": false } }),
            &json!({ "provider": { "zdr": true } }),
        ),
    ] {
        let mut overrides = Overrides::new(&[], defaults.as_object().unwrap()).unwrap();
        let (name, value) = asked.as_object().unwrap().iter().next().unwrap();
        assert_eq!(overrides.overrules(name, Json::new(value.to_string().as_bytes())), asked != expected);

        overrides.enforce_filters();
        let sent = overrides.apply(Endpoint::GenerateContent, asked.to_string().as_bytes()).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&sent).unwrap(), *expected);
    }
}
