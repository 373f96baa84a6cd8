//! A translated request keeps the rules of its model and provider.

use octelium_translate::{Target, Unsupported, needs_translation};
use serde_json::{Value, json};

use crate::support::*;

/// Each line has a model, a caller's members, what the provider gets at some JSON pointers, and what is named as dropped.
fn check(path: &str, common: &Value, cases: &'static str) {
    for line in cases.trim().lines() {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let object = |cell| parse(format!("{{{cell}}}").as_bytes()).as_object().unwrap().clone();
        let mut members = common.clone();
        members.as_object_mut().unwrap().extend(object(cells[1]));
        let mut target = known(cells[0]);
        target.provider.is_chat_only &= path == RESPONSES;
        let (body, dropped) = sent(path, members, &target);
        for (place, expected) in object(cells[2]) {
            assert_eq!(body.pointer(&place).unwrap_or_default(), &expected, "{line}\n{body}");
        }
        assert_eq!(dropped, cells[3], "{line}");
    }
}

#[test]
fn sampling_and_the_maximum_stay_within_the_models_rules() {
    let cases = r#"
        anthropic/claude-sonnet-5 | "temperature":0 | "/temperature":null | temperature
        anthropic/claude-sonnet-9 | "top_p":0.5 | "/top_p":null | top_p
        anthropic/claude-sonnet-4-20250514 | "temperature":1.5 | "/temperature":1 | temperature
        anthropic/claude-of-our-team | "temperature":0 | "/temperature":0 |
        openai/gpt-5-mini | "temperature":0 | "/temperature":null | temperature
        openai/gpt-5.2 | "temperature":0 | "/temperature":0 |
        openai/gpt-5.2 | "temperature":0,"reasoning":{"effort":"low"} | "/temperature":null | temperature
        openai/gpt-4o | "max_output_tokens":32000 | "/max_completion_tokens":16384 | max_tokens
        mistral/m | "temperature":2,"max_output_tokens":9,"stream":true | "/temperature":1.5,"/max_tokens":9,"/stream_options":null | temperature
        gemini/gemini-2.5-flash | "presence_penalty":1 | "/generationConfig":{} | presence_penalty
        bedrock/us.xai.grok-4.6 | "max_output_tokens":1 | "/inferenceConfig/maxTokens":16 | max_tokens
    "#;
    check(RESPONSES, &json!({}), cases);
    let strict = Target { unsupported: Unsupported::Refuse, ..known("anthropic/claude-sonnet-5") };
    assert_eq!(translate(CHAT, json!({ "temperature": 0 }), &strict).unwrap_err().param, "temperature");
}

#[test]
fn reasoning_is_asked_for_as_the_model_takes_it() {
    let cases = r#"
        anthropic/claude-sonnet-5 | "reasoning_effort":"minimal" | "/output_config/effort":"low" | effort
        anthropic/claude-sonnet-5 | "reasoning_effort":"none" | "/thinking/type":"disabled" |
        anthropic/claude-fable-5 | "reasoning_effort":"none" | "/thinking":null,"/output_config/effort":"low" | thinking
        anthropic/claude-opus-4-6 | "reasoning_effort":"xhigh","temperature":0 | "/output_config/effort":"max" | effort, temperature
        anthropic/claude-haiku-4-5 | "reasoning_effort":"medium" | "/thinking/budget_tokens":2048,"/output_config":null |
        bedrock/eu.anthropic.claude-opus-4-5-v1:0 | "reasoning_effort":"max" | "/additionalModelRequestFields/thinking/budget_tokens":3072 |
        bedrock/openai.gpt-oss-120b-1:0 | "reasoning_effort":"high" | "/additionalModelRequestFields/reasoning_effort":"high" |
        bedrock/us.amazon.nova-pro-v1:0 | "reasoning_effort":"high" | "/outputConfig":null | thinking
        gemini/gemini-3-flash-preview | "reasoning_effort":"max" | "/generationConfig/thinkingConfig/thinkingLevel":"HIGH" | effort
        gemini/gemini-3.1-pro-preview | "reasoning_effort":"none" | "/generationConfig/thinkingConfig":{"thinkingLevel":"LOW"} | thinking
        gemini/gemini-2.5-flash | "reasoning_effort":"none" | "/generationConfig/thinkingConfig":{"thinkingBudget":0} |
        gemini/gemini-2.5-pro | "reasoning_effort":"none" | "/generationConfig/thinkingConfig":{"thinkingBudget":1024} | thinking
    "#;
    check(CHAT, &json!({}), cases);
    let cases = r#"
        bedrock/us.anthropic.claude-sonnet-5 | | "/additionalModelRequestFields/thinking":{"type":"adaptive"} | budget_tokens
        openai/gpt-4o | | "/reasoning_effort":null | thinking
        azure/gpt-5-production | | "/reasoning_effort":"medium" |
        mistral/mistral-small-latest | | "/reasoning_effort":"high" | effort
        openrouter/m | | "/reasoning/effort":"medium" |
        xai/grok-4.3 | "stop_sequences":["a"] | "/stop":null | stop
        deepseek/deepseek-v4-flash | "thinking":{"type":"disabled"} | "/thinking/type":"disabled" |
    "#;
    check(MESSAGES, &json!({ "thinking": { "type": "enabled", "budget_tokens": 2048 } }), cases);
}

#[test]
fn tools_are_strict_and_forced_where_that_is_possible() {
    let schema = json!({ "type": "object", "additionalProperties": false });
    let cases = r#"
        anthropic/claude-sonnet-5 | | "/tools/0/strict":true,"/tool_choice/type":"any" |
        anthropic/claude-opus-5-5 | | "/tool_choice":null,"/messages/0/content/1/text":"Respond by calling one of the tools." | tool_choice
        anthropic/claude-sonnet-5 | "tools":[{"name":"f","parameters":{"properties":{}}}] | "/tools/0/input_schema/type":"object" |
        bedrock/us.anthropic.claude-sonnet-5 | | "/toolConfig/tools/0/toolSpec/strict":null | strict
        bedrock/us.meta.llama3-3-70b-instruct-v1:0 | | "/toolConfig/toolChoice":null | strict, tool_choice
        openai/gpt-5.6 | | "/reasoning_effort":"none" | thinking
        deepseek/deepseek-v4-flash | | "/tool_choice":"required","/thinking/type":"disabled" | thinking
    "#;
    let tools = json!([{ "name": "f", "strict": true, "parameters": schema }]);
    check(RESPONSES, &json!({ "tools": tools, "tool_choice": "required" }), cases);
}

#[test]
fn a_format_is_simplified_or_imitated() {
    let schema = json!({ "type": "object", "properties": { "minimum": { "type": "integer", "minimum": 1 } } });
    let cases = r#"
        anthropic/claude-sonnet-5 | | "/output_config/format/schema/additionalProperties":false | schema
        anthropic/claude-sonnet-5 | | "/output_config/format/schema/properties/minimum":{"type":"integer","description":"(minimum: 1)"} | schema
        bedrock/us.anthropic.claude-sonnet-5 | | "/outputConfig":null,"/toolConfig/toolChoice/tool/name":"respond_in_json" | response_format
        deepseek/deepseek-chat | | "/response_format/type":"json_object","/messages/0/role":"system" | response_format
        gemini/gemini-2.5-flash | "tools":[{"name":"f"}] | "/generationConfig":{} | response_format
    "#;
    check(RESPONSES, &json!({ "text": { "format": { "type": "json_schema", "schema": schema } } }), cases);
}

#[test]
fn the_call_that_imitates_a_format_comes_back_as_text() {
    let members = json!({ "response_format": { "type": "json_object" } });
    let translated = translate(CHAT, members, &known("anthropic/claude-haiku-4-5")).unwrap();
    let call = |input| json!({ "type": "tool_use", "id": "t", "name": "respond_in_json", "input": input });
    for (pieces, text) in [(r#"{"a":1}"#, r#"{"a":1}"#), ("", "{}")] {
        let body = lines(&[json!({ "stop_reason": "tool_use", "content": [call(parse(text.as_bytes()))] })]);
        let events = lines(&[
            json!({ "type": "content_block_start", "index": 0, "content_block": call(json!({})) }),
            json!({ "type": "content_block_delta", "index": 0, "delta": { "partial_json": pieces } }),
            json!({ "type": "message_delta", "delta": { "stop_reason": "tool_use" } }),
            json!({ "type": "message_stop" }),
        ]);
        for response in [whole(&translated, &body), streamed(CHAT, &translated, &events)] {
            let expected =
                json!({ "index": 0, "finish_reason": "stop", "message": { "role": "assistant", "content": text } });
            assert_eq!(response.unwrap()["choices"][0], expected);
        }
    }
}

#[test]
fn a_history_is_told_as_the_provider_takes_it() {
    let mark = json!({ "type": "ephemeral", "ttl": "1h" });
    let history = json!({ "tools": [{ "name": "f" }], "messages": [
        { "role": "user", "content": [{ "type": "text", "text": "hi", "cache_control": mark }] },
        { "role": "assistant", "content": [{ "type": "tool_use", "id": "a", "name": "f", "input": {} }] },
        { "role": "user", "content": [{ "type": "tool_result", "tool_use_id": "a" }, { "type": "text", "text": "go" }] },
    ] });
    let cases = r#"
        mistral/m | | "/messages/1/tool_calls/0/id":"ce8b7be43","/messages/2/tool_call_id":"ce8b7be43","/messages/3/role":"assistant" | cache_control
        moonshot/m | | "/messages/1/reasoning_content":" " | cache_control
        openrouter/anthropic/claude-sonnet-5 | | "/messages/0/cache_control/ttl":"1h" |
        bedrock/us.amazon.nova-pro-v1:0 | | "/messages/0/content/1/cachePoint":{"type":"default"} | ttl
        bedrock/us.meta.llama3-3-70b-instruct-v1:0 | | "/messages/4/content/0/text":"go" | cache_control
        openai/o1-mini | "system":"a" | "/messages/0/role":"user" | system, cache_control
    "#;
    check(MESSAGES, &history, cases);
    let cases = r#"
        anthropic/claude-haiku-4-5 | | "/messages/1/content/0/text":"a\\n","/messages/2":null |
        anthropic/claude-sonnet-5 | | "/messages/2/role":"user" | prefill
    "#;
    let prefill = json!({ "role": "assistant", "content": "a\\n \n", "prefix": false });
    check(CHAT, &json!({ "messages": [{ "role": "user", "content": "hi" }, prefill] }), cases);
}

#[test]
fn reasoning_does_not_return_to_a_model_that_would_find_its_prompt_changed() {
    let target = known("anthropic/claude-opus-5-5");
    let body = lines(&[json!({ "stop_reason": "end_turn", "content": [
        { "type": "thinking", "thinking": "", "signature": "c2ln" },
        { "type": "text", "text": "Yes." },
    ] })]);
    for (choice, next_role, returns) in [("auto", "user", true), ("any", "user", false), ("auto", "system", false)] {
        let members = json!({ "tools": [{ "function": { "name": "f" } }], "tool_choice": choice });
        let response = whole(&translate(CHAT, members, &target).unwrap(), &body).unwrap();
        let messages = json!([response["choices"][0]["message"], { "role": next_role, "content": "a" }]);
        assert_eq!(sent(CHAT, json!({ "messages": messages }), &target).0.to_string().contains("c2ln"), returns);
    }
}

#[test]
fn gpt_is_told_of_a_schema_whose_root_is_a_list() {
    let cases = r#"
        openai/gpt-4o | | "/response_format":null,"/messages/0/role":"system" | response_format
        openai/gpt-5.3-codex | | "/text":null | response_format
        vllm/m | | "/response_format/json_schema/schema/type":"array" |
    "#;
    let config = json!({ "responseSchema": { "type": "ARRAY", "items": { "type": "STRING" } } });
    let members = json!({ "contents": { "parts": { "text": "hi" } }, "generationConfig": config, "messages": null });
    check(GEMINI, &members, cases);
}

#[test]
fn a_late_system_message_keeps_its_place_where_it_can() {
    let cases = r#"
        openai/gpt-4o | | "/messages/0/content":"a","/messages/2":{"role":"system","content":"b"},"/messages/5/role":"system" |
        openai/gpt-5.3-codex | | "/instructions":"a","/input/1/role":"system","/input/4/role":"system" |
        vllm/m | | "/messages/0/content":"a\n\nb","/messages/4":{"role":"user","content":"<system-reminder>"} |
        bedrock/m | | "/system/1/text":"b","/messages/2/content/1/text":"<system-reminder>" |
    "#;
    let messages = json!([
        { "role": "user", "content": "hi" },
        { "role": "system", "content": "b" },
        { "role": "assistant", "content": [{ "type": "tool_use", "id": "t", "name": "f", "input": {} }] },
        { "role": "system", "content": "<system-reminder>" },
        { "role": "user", "content": [{ "type": "tool_result", "tool_use_id": "t" }] },
    ]);
    check(MESSAGES, &json!({ "system": "a", "messages": messages, "tools": [{ "name": "f" }] }), cases);
}

#[test]
fn openais_highest_effort_goes_through_responses_since_chat_refuses_it() {
    let asked = json!({ "reasoning_effort": "max" });
    for (model, has_max) in [("openai/gpt-5.5", false), ("openai/gpt-5.6", true), ("openai/gpt-9", true)] {
        let mut target = known(model);
        target.provider.is_chat_only = false;
        let is_translated =
            needs_translation(&route(CHAT), target.provider, target.model, asked.to_string().as_bytes());
        assert_eq!(is_translated, has_max, "{model}");
        if has_max {
            assert_eq!(sent(CHAT, asked.clone(), &target).0["reasoning"]["effort"], "max");
        }

        let of_claude_code = json!({ "thinking": { "type": "adaptive" }, "output_config": { "effort": "max" } });
        let body = sent(MESSAGES, of_claude_code.clone(), &target).0;
        let (place, effort) = if has_max { ("/reasoning/effort", "max") } else { ("/reasoning_effort", "xhigh") };
        assert_eq!(body.pointer(place).unwrap_or_default(), effort, "{model}: {body}");

        target.provider.is_chat_only = true;
        assert_eq!(sent(MESSAGES, of_claude_code, &target).0["reasoning_effort"], "xhigh", "{model}");
    }
}
