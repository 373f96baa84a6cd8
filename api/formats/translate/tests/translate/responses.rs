//! Stop reasons, errors and the kinds of calls.

use octelium_llm::Protocol::{Anthropic, Bedrock, Gemini, OpenAi};
use serde_json::{Value, json};

use crate::support::*;

#[test]
fn t15_stop_reasons_get_the_callers_names() {
    let gemini = |reason: &str| json!({ "candidates": [{ "finishReason": reason }] });
    let filtered = Some(["content_filter", "content_filter", "refusal"]);
    let cut = Some(["length", "max_output_tokens", "max_tokens"]);
    for (protocol, response, expected) in [
        (Gemini, json!({ "promptFeedback": { "blockReason": "OTHER" } }), filtered),
        (Gemini, gemini("IMAGE_SAFETY"), filtered),
        (Gemini, gemini("MAX_TOKENS"), cut),
        (Gemini, gemini("MALFORMED_FUNCTION_CALL"), None),
        (Gemini, gemini("TOO_MANY_TOOL_CALLS"), None),
        (Gemini, json!({ "status": "ok" }), None),
        (Bedrock, json!({ "stopReason": "guardrail_intervened" }), filtered),
        (Bedrock, json!({ "stopReason": "malformed_tool_use" }), None),
        (Anthropic, json!({ "stop_reason": "model_context_window_exceeded" }), cut),
        (OpenAi, last_chunk("eos"), Some(["stop", "completed", "end_turn"])),
    ] {
        for (index, path) in CALLERS.into_iter().enumerate() {
            let Some(translated) = greeting(path, protocol) else { continue };
            let reason = whole(&translated, &lines(std::slice::from_ref(&response))).ok().map(|body| {
                let places = ["/choices/0/finish_reason", "/incomplete_details/reason", "/status", "/stop_reason"];
                places.into_iter().find_map(|place| body.pointer(place).cloned()).unwrap()
            });
            assert_eq!(reason, expected.map(|names| json!(names[index])), "{response} to {path}");
        }
    }
}

#[test]
fn a_providers_error_keeps_its_message() {
    let error = |path, protocol, body: Value| {
        parse(&greeting(path, protocol).unwrap().back.unwrap().error(400, &lines(&[body])))["error"].take()
    };
    let long = error(CHAT, Bedrock, json!({ "message": "Input is too long." }));
    assert_eq!([&long["message"], &long["code"]], ["Input is too long.", "context_length_exceeded"]);
    let long = error(MESSAGES, OpenAi, json!({ "error": { "message": "No.", "code": "context_length_exceeded" } }));
    assert_eq!(long, json!({ "type": "invalid_request_error", "message": "prompt is too long: No." }));
    assert_eq!(error(RESPONSES, Gemini, json!([{ "error": { "message": "No." } }]))["message"], "No.");
}

#[test]
fn custom_tools_and_namespaces_come_back_as_they_were_offered() {
    let translated = translate(RESPONSES, parse(&seed("responses-request")), &target(OpenAi)).unwrap();
    let piece = |index: u64, name: &str, arguments: &str| {
        chunk(json!({ "tool_calls": [{ "index": index, "function": { "name": name, "arguments": arguments } }] }))
    };
    let events = [
        piece(0, "patch", r#"{"input":"a\"#),
        piece(0, "", r#"n\"b"}"#),
        piece(1, "math__add", ""),
        last_chunk("stop"),
    ];
    let output = streamed(RESPONSES, &translated, &lines(&events)).unwrap()["output"].take();
    assert_eq!([&output[0]["type"], &output[0]["input"]], ["custom_tool_call", "a\n\"b"]);
    assert_eq!([&output[1]["namespace"], &output[1]["name"], &output[1]["arguments"]], ["math", "add", "{}"]);
    assert_ne!(output[0]["call_id"], output[1]["call_id"]);
}

#[test]
fn legacy_functions_get_a_legacy_call() {
    let call = json!({ "name": "add", "arguments": "{\"b\":12345678901234567890123,\"a\":2}" });
    let messages =
        json!([{ "role": "assistant", "function_call": call }, { "role": "function", "name": "add", "content": "3" }]);
    let members = json!({ "functions": [{ "name": "add" }], "function_call": { "name": "add" }, "messages": messages });
    let translated = translate(CHAT, members, &target(Anthropic)).unwrap();
    let choice = json!({ "type": "tool", "name": "add", "disable_parallel_tool_use": true });
    assert_eq!(parse(&translated.body)["tool_choice"], choice);
    let choice = whole(&translated, &seed("messages-whole")).unwrap()["choices"][0].take();
    assert_eq!((&choice["message"]["function_call"], &choice["finish_reason"]), (&call, &json!("function_call")));
    let (sse, _) = relay(&translated, &framed(Anthropic, &seed("messages")), usize::MAX);
    let pieces = data(&sse).map(|chunk| parse(chunk)["choices"][0]["delta"]["function_call"]["arguments"].take());
    assert_eq!(pieces.filter_map(|piece| piece.as_str().map(str::to_owned)).collect::<String>(), call["arguments"]);
}
