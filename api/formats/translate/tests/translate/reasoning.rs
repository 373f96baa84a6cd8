//! Signatures travel through callers that don't know them, and only back to their signers.

use octelium_llm::Protocol::{self, Anthropic, Bedrock, Gemini, OpenAi};
use octelium_translate::without_signatures;
use serde_json::{Value, json};

use crate::support::*;

/// The request after a response with the calls `t1` and `t2`, as an agent makes it. Clients of Chat forget what they don't know.
fn next_request(path: &str, protocol: Protocol, response: &[u8]) -> Value {
    let response = whole(&greeting(path, protocol).unwrap(), response).unwrap();
    let items = |list: &Value| list.as_array().unwrap().clone();
    let mut history = vec![json!({ "role": "user", "content": "hi" })];
    match path {
        CHAT => {
            let message = &response["choices"][0]["message"];
            history.push(
                json!({ "role": "assistant", "content": message["content"], "tool_calls": message["tool_calls"] }),
            );
            let result = |call: &Value| json!({ "role": "tool", "tool_call_id": call["id"], "content": "3" });
            history.extend(items(&message["tool_calls"]).iter().map(result));
            json!({ "messages": history, "reasoning_effort": "high", "tools": [{ "type": "function", "function": { "name": "add" } }] })
        }
        RESPONSES => {
            let output = items(&response["output"]);
            let result = |id| json!({ "type": "function_call_output", "call_id": id, "output": "3" });
            history
                .extend(output.iter().cloned().chain(output.iter().filter_map(|item| item.get("call_id")).map(result)));
            json!({ "input": history, "reasoning": { "effort": "high" }, "tools": [{ "type": "function", "name": "add" }] })
        }
        _ => {
            let result =
                |block: &Value| Some(json!({ "type": "tool_result", "tool_use_id": block.get("id")?, "content": "3" }));
            let results: Value = items(&response["content"]).iter().filter_map(result).collect();
            history.push(json!({ "role": "assistant", "content": response["content"] }));
            history.push(json!({ "role": "user", "content": results }));
            json!({ "messages": history, "thinking": { "type": "adaptive" }, "tools": [{ "name": "add" }] })
        }
    }
}

/// As Claude responds when it is asked to omit the text of its reasoning.
fn response(protocol: Protocol) -> Vec<u8> {
    let text = String::from_utf8(seed(&format!("{}-whole", format_of(protocol)))).unwrap();
    if protocol == OpenAi { text } else { text.replace("Sums.", "") }.into()
}

#[test]
fn t5_each_provider_gets_its_reasoning_back_in_its_place() {
    for (path, protocol, _) in pairings() {
        let (body, dropped) = sent(path, next_request(path, protocol, &response(protocol)), &target(protocol));
        let signed = |name: &str| json!({ name: "", "signature": "c2ln" });
        let (place, expected) = match protocol {
            OpenAi => ("/messages/1/reasoning_content", json!("Sums.")),
            Anthropic => ("/messages/1/content/0/signature", json!("c2ln")),
            Gemini => ("/contents/1/parts/1/thoughtSignature", json!("c2ln")),
            Bedrock => ("/messages/1/content/0/reasoningContent/reasoningText", signed("text")),
        };
        assert_eq!((body.pointer(place), &*dropped), (Some(&expected), ""), "{path} {body}");
        assert!(body.to_string().contains("\"t1\"") && !body.to_string().contains("__sig_"), "{body}");
    }
}

#[test]
fn no_provider_gets_the_signature_of_another() {
    for (path, signer, _) in pairings().filter(|(_, protocol, _)| matches!(protocol, Anthropic | Gemini)) {
        let next = next_request(path, signer, &response(signer));
        for protocol in [OpenAi, Anthropic, Gemini].into_iter().filter(|protocol| *protocol != signer) {
            let body = if greeting(path, protocol).is_some() {
                let (body, dropped) = sent(path, next.clone(), &target(protocol));
                assert_eq!((&*dropped, body.get("thinking")), ("thinking", None));
                body.to_string()
            } else {
                String::from_utf8(without_signatures(&route(path), &lines(std::slice::from_ref(&next))).unwrap())
                    .unwrap()
            };
            assert!(!body.contains("c2ln") && !body.contains("__sig_"), "{body}");
            assert_eq!(body.matches("\"t1\"").count(), 2, "{body}");
            assert_eq!(body.contains("c2tpcF90aG91Z2h0"), protocol == Gemini, "{body}");
        }
    }
}

#[test]
fn an_untranslated_request_loses_only_what_translations_have_added() {
    let input = json!({ "id": "a__sig_b", "signature": "__sig_" });
    let kept =
        json!({ "role": "assistant", "content": [{ "type": "tool_use", "id": "t1", "name": "f", "input": input }] });
    let foreign =
        json!({ "role": "assistant", "content": [{ "type": "thinking", "thinking": "a", "signature": "__sig_" }] });
    let clean = |messages: Value| without_signatures(&route(MESSAGES), &lines(&[json!({ "messages": messages })]));
    assert_eq!(clean(json!([kept])), None);
    assert_eq!(parse(&clean(json!([foreign, kept])).unwrap()), json!({ "messages": [kept] }));
}

#[test]
fn t16_claude_is_not_asked_to_think_when_its_signature_was_cut() {
    let long = String::from_utf8(response(Anthropic)).unwrap().replace("c2ln", &"c2ln".repeat(50));
    let mut next = next_request(CHAT, Anthropic, long.as_bytes());
    assert_eq!(
        sent(CHAT, next.clone(), &target(Anthropic)).0["thinking"],
        json!({ "type": "adaptive", "display": "omitted" })
    );
    for place in ["/messages/1/tool_calls/0/id", "/messages/2/tool_call_id"] {
        let id = next.pointer_mut(place).unwrap();
        *id = json!(id.as_str().unwrap()[..64]);
    }
    let (body, dropped) = sent(CHAT, next, &target(Anthropic));
    assert_eq!(
        (body.get("thinking"), &*dropped, &body["messages"][1]["content"][1]["id"]),
        (None, "thinking", &json!("t1"))
    );
}

#[test]
fn reasoning_with_a_text_returns_through_reasoning_details() {
    let body = json!({ "stop_reason": "end_turn", "content": [
        { "type": "thinking", "thinking": "Hm.", "signature": "c2ln" },
        { "type": "redacted_thinking", "data": "eA==" },
        { "type": "text", "text": "Yes." },
    ] });
    let response = whole(&greeting(CHAT, Anthropic).unwrap(), &lines(std::slice::from_ref(&body))).unwrap();
    let (next, dropped) = sent(CHAT, json!({ "messages": [response["choices"][0]["message"]] }), &target(Anthropic));
    assert_eq!((&next["messages"][0]["content"], &*dropped), (&body["content"], ""));
}
