//! What providers get, and what is dropped or refused.

use octelium_llm::Protocol::{Anthropic, Bedrock, Gemini, OpenAi};
use octelium_translate::{Target, Unsupported, way};
use serde_json::{Value, json};

use crate::support::*;

fn on_vertex(mut target: Target<'static>) -> Target<'static> {
    (target.provider.is_vertex, target.base, target.model) = (true, "/v1/projects/p/publishers/x", "c@1");
    target
}

#[test]
fn t9_t10_unsupported_decides_what_is_dropped() {
    let outcome = |members: Value, unsupported| {
        let target = Target { anthropic_version: Some("2026-10-21"), unsupported, ..target(Anthropic) };
        translate(CHAT, members, &target).map(|sent| sent.dropped.join(", ")).map_err(|refused| refused.param)
    };
    let hints = json!({ "temperature": 0.5, "seed": 1 });
    assert_eq!(outcome(hints.clone(), Unsupported::Auto), Ok("temperature, seed".into()));
    assert_eq!(outcome(hints, Unsupported::Refuse), Err("temperature".into()));
    assert_eq!(outcome(json!({ "n": 2 }), Unsupported::Auto), Err("n".into()));
    assert_eq!(outcome(json!({ "n": 2, "a\r\n é": 1, "user": "ann" }), Unsupported::Drop), Ok("a____, n".into()));
    assert_eq!(outcome(json!({ "seed": null, "metadata": {} }), Unsupported::Refuse), Ok(String::new()));
    let many = (0..100).map(|index| (format!("x{index}"), json!(1))).collect();
    assert_eq!(outcome(Value::Object(many), Unsupported::Auto).unwrap().split(", ").count(), 32);
}

#[test]
fn malformed_requests_are_refused_whatever_unsupported_says() {
    let user = |content: Value| json!({ "messages": [{ "role": "user", "content": content }] });
    for (members, param) in [
        (json!({ "messages": "hi" }), "messages"),
        (json!({ "messages": [1] }), "messages"),
        (json!({ "messages": [{ "role": "robot", "content": "hi" }] }), "role"),
        (json!({ "messages": [{ "role": "tool", "tool_call_id": "t1", "content": "3" }] }), "messages"),
        (user(json!(" \n")), "messages"),
        (user(json!([{ "type": "text", "text": 1 }])), "text"),
        (user(json!([{ "type": "image_url", "image_url": { "url": "file:///a.png" } }])), "image_url"),
        (json!({ "temperature": "hot" }), "temperature"),
        (json!({ "tools": [{ "type": "function", "function": {} }] }), "name"),
    ] {
        let target = Target { unsupported: Unsupported::Drop, ..target(Gemini) };
        assert_eq!(translate(CHAT, members.clone(), &target).unwrap_err().param, param, "{members}");
    }
}

#[test]
fn callers_of_bedrock_are_told_that_they_are_not_translated() {
    let refused = way(&route("/model/m/converse"), target(OpenAi).provider).unwrap_err();
    assert!(refused.message.contains("use OpenAI's or Anthropic's API"), "{refused}");
}

#[test]
fn the_gateway_sets_the_maximum_and_the_caller() {
    let capped =
        |output_max| Target { output_max, default_output_max: Some(700), caller_id: Some("x\""), ..target(Anthropic) };
    for (asked, cap, expected) in
        [(None, None, 700), (None, Some(9), 9), (Some(800), None, 800), (Some(800), Some(9), 9)]
    {
        let (body, _) = sent(CHAT, json!({ "max_completion_tokens": asked, "user": "ann" }), &capped(cap));
        assert_eq!((&body["max_tokens"], &body["metadata"]), (&json!(expected), &json!({ "user_id": "x\"" })));
    }
    assert_eq!(sent(CHAT, json!({}), &target(Anthropic)).0["max_tokens"], 4096);
}

#[test]
fn t16_long_names_and_ids_are_shortened_and_come_back_in_full() {
    let (name, id) = ("n".repeat(90), "i".repeat(53));
    let messages = json!([
        { "role": "assistant", "content": [{ "type": "tool_use", "id": id, "name": name, "input": {} }] },
        { "role": "user", "content": [{ "type": "tool_result", "tool_use_id": id }] },
    ]);
    let members = json!({ "tools": [{ "name": name }, { "name": format!("{name}2") }], "messages": messages });
    let translated = translate(MESSAGES, members, &target(OpenAi)).unwrap();
    let body = parse(&translated.body);
    let (call, short) = (&body["messages"][0]["tool_calls"][0], body["tools"][0]["function"]["name"].as_str().unwrap());
    assert_eq!((short.len(), call["id"].as_str().unwrap().len()), (64, 40));
    assert_eq!((&call["function"]["name"], &call["id"]), (&json!(short), &body["messages"][1]["tool_call_id"]));
    assert_ne!(body["tools"][1]["function"]["name"], short);
    let response = json!({ "choices": [{ "message": { "tool_calls": [function_call("t", short, "")] } }] });
    assert_eq!(whole(&translated, &lines(&[response])).unwrap()["content"][0]["name"], name);
}

#[test]
fn foreign_and_repeated_ids_become_ones_that_anthropic_takes() {
    let round = [
        json!({ "role": "assistant", "tool_calls": [function_call("functions.add:0", "add", "{}")] }),
        json!({ "role": "tool", "tool_call_id": "functions.add:0", "content": "3" }),
    ];
    let (body, _) = sent(CHAT, json!({ "messages": ([round.clone(), round].concat()) }), &target(Anthropic));
    let id = |at: usize| body["messages"][at]["content"][0][["id", "tool_use_id"][at % 2]].as_str().unwrap();
    assert!(id(0) == id(1) && id(2) == id(3) && id(0) != id(2) && !id(2).contains(['.', ':']), "{body}");
    // Bedrock refuses calls in a request without tools.
    let (body, _) = sent(MESSAGES, body, &target(Bedrock));
    let texts = [0, 1, 2].map(|at| &body["messages"][at]["content"][0]["text"]);
    assert_eq!(texts, [".", "Call of the tool add: {}", "Result of the tool add:"]);
}

#[test]
fn only_allowed_tools_are_offered() {
    let tools = ["a", "b"].map(|name| json!({ "type": "function", "function": { "name": name } }));
    let choice = json!({ "type": "allowed_tools", "allowed_tools": { "mode": "required", "tools": [tools[1]] } });
    let (body, _) = sent(CHAT, json!({ "tools": tools, "tool_choice": choice }), &target(Anthropic));
    let tool = json!({ "name": "b", "input_schema": { "type": "object", "properties": {} } });
    assert_eq!((&body["tools"], &body["tool_choice"]), (&json!([tool]), &json!({ "type": "any" })));
}

#[test]
fn tools_that_a_conversation_finds_adds_and_removes_are_offered_as_at_its_end() {
    let define = |name| json!({ "type": "tool_addition", "tool": { "type": "tool_definition", "definition": { "name": name } } });
    let found = json!([{ "type": "tool_reference", "tool_name": "b" }]);
    let messages = json!([
        { "role": "assistant", "content": [{ "type": "tool_use", "id": "t1", "name": "a", "input": {} }] },
        { "role": "user", "content": [{ "type": "tool_result", "tool_use_id": "t1", "content": found }] },
        { "role": "system", "content": [define("c"), define("c"), { "type": "tool_removal", "tool": { "type": "tool_reference", "name": "a" } }] },
    ]);
    let tools = json!([{ "name": "a" }, { "name": "b", "defer_loading": true }]);
    let (body, dropped) = sent(MESSAGES, json!({ "tools": tools, "messages": messages }), &target(OpenAi));
    let names: Value = body["tools"].as_array().unwrap().iter().map(|tool| tool["function"]["name"].clone()).collect();
    assert_eq!((names, &body["messages"][1]["content"], &*dropped), (json!(["b", "c"]), &json!("b"), "defer_loading"));
}

#[test]
fn openai_is_asked_for_strictness_only_where_it_can_be_strict() {
    let inner = json!({ "type": "object", "properties": { "a": {} }, "additionalProperties": false });
    let schema =
        json!({ "type": "object", "properties": { "b": inner }, "required": ["b"], "additionalProperties": false });
    let members = json!({ "output_config": { "format": { "type": "json_schema", "schema": schema } } });
    let (body, dropped) = sent(MESSAGES, members, &target(OpenAi));
    assert_eq!(
        (&body["response_format"]["json_schema"], &*dropped),
        (&json!({ "name": "response", "schema": schema }), "strict")
    );
}

#[test]
fn vertex_has_the_model_in_the_path_and_the_version_in_the_body() {
    let members = json!({ "model": "m", "max_tokens": 9, "stream": true, "unknown": 1 });
    for path in [CHAT, MESSAGES] {
        let translated = translate(path, members.clone(), &on_vertex(target(Anthropic))).unwrap();
        let body = parse(&translated.body);
        assert_eq!(translated.path, "/v1/projects/p/publishers/x/models/c%401:streamRawPredict");
        assert_eq!((body.get("model"), &body["anthropic_version"]), (None, &json!("vertex-2023-10-16")));
        assert_eq!((translated.back.is_none(), body["unknown"] == 1), (path == MESSAGES, path == MESSAGES));
    }
    let translated = translate(COUNT, json!({ "model": "m" }), &on_vertex(target(Anthropic))).unwrap();
    assert!(
        translated.path.ends_with("/x/models/count-tokens:rawPredict") && parse(&translated.body)["model"] == "c@1"
    );
}

#[test]
fn t14_tokens_are_counted_by_gemini_and_bedrock() {
    for (target, path, at, response) in [
        (target(Gemini), "/v1beta/models/m:countTokens", "/generateContentRequest/contents/0/parts", "totalTokens"),
        (on_vertex(target(Gemini)), "/models/c%401:countTokens", "/contents/0/parts", "totalTokens"),
        (
            target(Bedrock),
            "/model/anthropic.claude-x%3A0/count-tokens",
            "/input/converse/messages/0/content",
            "inputTokens",
        ),
    ] {
        let translated = translate(COUNT, json!({}), &target).unwrap();
        assert!(translated.path.ends_with(path), "{}", translated.path);
        assert_eq!(parse(&translated.body).pointer(at), Some(&json!([{ "text": "hi" }])));
        assert_eq!(whole(&translated, &lines(&[json!({ response: 3 })])), Ok(json!({ "input_tokens": 3 })));
    }
}

#[test]
fn t13_gemini_makes_embeddings() {
    let members = json!({ "input": ["a", "b"], "dimensions": 2, "encoding_format": "base64" });
    let translated = translate(EMBEDDINGS, members, &target(Gemini)).unwrap();
    let second = json!({ "model": "models/m", "content": { "parts": [{ "text": "b" }] }, "outputDimensionality": 2 });
    assert_eq!(
        (&*translated.path, &parse(&translated.body)["requests"][1]),
        ("/v1beta/models/m:batchEmbedContents", &second)
    );
    let response = json!({ "embeddings": [{ "values": [1] }, { "values": [0.5, -0.25] }], "usageMetadata": { "promptTokenCount": 2 } });
    let list = whole(&translated, &lines(&[response])).unwrap();
    assert_eq!(list["data"][1], json!({ "object": "embedding", "index": 1, "embedding": "AAAAPwAAgL4=" }));
    assert_eq!(list["usage"]["total_tokens"], 2);
    assert!(whole(&translated, &seed("embeddings")).is_err(), "a vector is missing");

    let translated = translate(EMBEDDINGS, json!({}), &on_vertex(target(Gemini))).unwrap();
    assert!(
        translated.path.ends_with(":predict") && parse(&translated.body)["instances"] == json!([{ "content": "hi" }])
    );
    let response =
        json!({ "predictions": [{ "embeddings": { "values": [0.5], "statistics": { "token_count": 3 } } }] });
    let list = whole(&translated, &lines(&[response])).unwrap();
    assert_eq!((&list["data"][0]["embedding"], &list["usage"]["prompt_tokens"]), (&json!([0.5]), &json!(3)));
    assert_eq!(translate(EMBEDDINGS, json!({ "input": [1, 2] }), &target(Gemini)).unwrap_err().param, "input");
}

#[test]
fn a_search_result_becomes_its_text() {
    let result = json!({ "type": "search_result", "source": "s", "content": [{ "type": "text", "text": "found" }] });
    let members = json!({ "messages": [{ "role": "user", "content": [result] }] });
    let (body, dropped) = sent(MESSAGES, members, &target(Gemini));
    assert_eq!((&body["contents"][0]["parts"], &*dropped), (&json!([{ "text": "found" }]), "source"));
}
