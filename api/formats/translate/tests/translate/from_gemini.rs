//! Callers in Gemini's format.

use octelium_llm::Protocol::{Anthropic, Bedrock, OpenAi};
use octelium_translate::{Target, request, without_signatures};
use serde_json::{Value, json};

use crate::{golden::assert_golden, support::*};

#[test]
fn requests_and_streams_arrive_in_the_other_sides_form() {
    let mut text = String::new();
    for (target, name) in
        targets().zip(["chat", "messages", "", "converse", "responses-items"]).filter(|(_, name)| !name.is_empty())
    {
        let translated = request(&route(GEMINI), &seed("gemini-request"), &target).unwrap();
        let bytes = framed(target.provider.protocol, &seed(name));
        let [sse, array] = [false, true]
            .map(|wants_array| relay(&greet(GEMINI, &Target { wants_array, ..target }).unwrap(), &bytes, 1).0);
        assert_eq!(parse(&array), data(&sse).map(parse).collect::<Value>());
        let [body, sse] = [translated.body, sse].map(|bytes| String::from_utf8(bytes).unwrap());
        text += &format!("# To {}, without {:?}\n{body}\n\n{sse}", translated.path, translated.dropped);
    }
    assert_golden("gemini-callers.txt", &text);
}

#[test]
fn a_streamed_thought_returns_to_its_signer_and_never_reaches_gemini() {
    let (sse, _) = relay(&greeting(GEMINI, Bedrock).unwrap(), &framed(Bedrock, &seed("converse")), usize::MAX);
    let contents: Value = data(&sse).map(|event| parse(event)["candidates"][0]["content"].take()).collect();
    let history = json!({ "contents": contents });
    let blocks = sent(GEMINI, history.clone(), &target(Anthropic)).0["messages"][0]["content"].take();
    assert_eq!(blocks[0], json!({ "type": "thinking", "thinking": "Sums.", "signature": "c2ln" }));
    assert_eq!([&blocks[1]["text"], &blocks[2]["id"]], ["Café, \"then\"\n", "t1"]);
    for (path, body) in [(GEMINI_COUNT, json!({ "generateContentRequest": history })), (GEMINI, history)] {
        let cleaned = parse(&without_signatures(&route(path), body.to_string().as_bytes()).unwrap()).to_string();
        // In Base64, these are the beginnings of a wrapped signature and of Google's stand-in.
        assert_eq!(["X19zaWdf", "c2tpcF90", "[]"].map(|text| cleaned.matches(text).count()), [0, 2, 0]);
    }
}

#[test]
fn thoughts_are_hidden_unless_they_are_asked_for() {
    let translated = translate(GEMINI, json!({ "contents": { "parts": { "text": "hi" } } }), &target(Bedrock)).unwrap();
    assert!(!whole(&translated, &seed("converse-whole")).unwrap().to_string().contains("Sums."));
}

#[test]
fn what_only_gemini_has_is_refused_by_name() {
    let part = |part| json!({ "contents": [{ "parts": [part] }] });
    let deep = (0..40).fold(json!({}), |items, _| json!({ "items": items }));
    for (body, param) in [
        (json!({ "tools": [{ "googleSearch": {} }] }), "tools.googleSearch"),
        (json!({ "cached_content": "c" }), "cachedContent"),
        (json!({ "generationConfig": { "candidateCount": 2 } }), "candidateCount"),
        (json!({ "generationConfig": { "responseModalities": ["IMAGE"] } }), "responseModalities"),
        (json!({ "generationConfig": { "responseSchema": deep } }), "schema"),
        (part(json!({ "fileData": { "mimeType": "image/png", "fileUri": "gs://a/b" } })), "fileData"),
        (part(json!({ "inlineData": { "mimeType": "video/mp4", "data": "AA==" } })), "inlineData"),
        (part(json!({ "functionResponse": { "name": "f" } })), "functionResponse"),
        (part(json!("hi")), "parts"),
    ] {
        assert_eq!(translate(GEMINI, body, &target(OpenAi)).unwrap_err().param, param);
    }
}

#[test]
fn a_call_with_broken_arguments_is_never_sent() {
    let translated = greet(GEMINI, &Target { wants_array: true, ..target(OpenAi) }).unwrap();
    let broken = chunk(json!({ "tool_calls": [function_call("t", "f", "{")] }));
    let first = |reason| {
        parse(&relay(&translated, &framed(OpenAi, &lines(&[broken.clone(), last_chunk(reason)])), 9).0)[0].take()
    };
    assert_eq!(first("tool_calls")["error"]["status"], "INTERNAL");
    assert_eq!(first("length")["candidates"][0]["finishReason"], "MAX_TOKENS");
}

#[test]
fn embeddings_come_back_in_the_order_of_their_texts() {
    let translated = request(&route(GEMINI_EMBED), &seed("gemini-embed-request"), &target(OpenAi)).unwrap();
    assert_eq!(parse(&translated.body), json!({ "model": "m", "input": ["a", "b"], "dimensions": 2 }));
    assert_eq!(translated.dropped, ["taskType"]);
    let got = whole(&translated, br#"{"data":[{"index":1,"embedding":[2]},{"index":0,"embedding":[1]}]}"#).unwrap();
    assert_eq!(got["embeddings"], json!([{ "values": [1] }, { "values": [2] }]));
    assert!(whole(&translated, br#"{"data":[{"embedding":[1]}]}"#).is_err());
}

#[test]
fn a_schema_keeps_its_references_and_a_lost_keyword_is_reported() {
    let converted = |schema: Value| {
        let tools = json!([{ "functionDeclarations": [{ "name": "f", "parameters": schema }] }]);
        let (mut body, dropped) =
            sent(GEMINI, json!({ "contents": { "parts": { "text": "hi" } }, "tools": tools }), &target(OpenAi));
        (body["tools"][0]["function"]["parameters"].take(), dropped.contains("schema"))
    };
    let schema = |reference: &str, map: &str, kind: &str| {
        let properties = json!({ "a": { reference: format!("#/{map}/A") }, "next": { reference: "#" } });
        json!({ "type": "object", "properties": properties, map: { "A": { "type": kind } } })
    };
    for (reference, map) in [("ref", "defs"), ("$ref", "$defs"), ("$ref", "definitions")] {
        assert_eq!(converted(schema(reference, map, "STRING")), (schema("$ref", "$defs", "string"), false));
    }
    assert!(converted(json!({ "type": "OBJECT", "oneOf": [{ "required": ["a"] }] })).1);
}
