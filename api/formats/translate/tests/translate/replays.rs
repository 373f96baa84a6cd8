//! A cached response, in the other shape.

use octelium_llm::{Endpoint, Protocol};
use octelium_translate::{Lossy, to_stream, to_whole};
use serde_json::json;

use crate::support::*;

#[test]
fn a_response_survives_as_a_stream_with_members_that_are_unknown() {
    for (path, name) in CALLERS.into_iter().zip(["chat", "responses", "messages"]) {
        let mut whole = parse(&seed(&format!("{name}-whole")));
        whole["unknown"] = json!({ "a": [1] });
        let sse = to_stream(route(path).endpoint, format!("{whole:#}").as_bytes(), true).unwrap();
        assert_eq!(parse(&to_whole(route(path).endpoint, &sse).unwrap()), whole);
    }
}

#[test]
fn a_providers_stream_becomes_its_whole_response() {
    for (endpoint, name) in [(Endpoint::ChatCompletions, "chat"), (Endpoint::Messages, "messages")] {
        let whole = to_whole(endpoint, &framed(Protocol::OpenAi, &seed(name))).unwrap();
        assert_eq!(parse(&whole), parse(&seed(&format!("{name}-whole"))));
    }
}

#[test]
fn the_usage_chunk_is_sent_only_to_those_who_ask() {
    let sse = to_stream(Endpoint::ChatCompletions, &seed("chat-whole"), false).unwrap();
    assert!(sse.ends_with(b"data: [DONE]\n\n") && data(&sse).all(|chunk| parse(chunk).get("usage").is_none()));
}

#[test]
fn what_would_be_lost_is_named() {
    let of_chat =
        |events: &[_]| to_whole(Endpoint::ChatCompletions, &framed(Protocol::OpenAi, &lines(events))).unwrap_err();
    let second = json!({ "choices": [{ "index": 1, "delta": {} }] });
    assert_eq!(of_chat(&[second, last_chunk("stop")]), Lossy("several choices"));
    assert_eq!(
        of_chat(&[chunk(json!({ "audio": { "data": "a" } })), last_chunk("stop")]),
        Lossy("pieces that can't be joined")
    );
    assert_eq!(of_chat(&[chunk(json!({ "content": "a" }))]), Lossy("no orderly end"));
    let cited = String::from_utf8(seed("messages")).unwrap().replace(r#""text":"Café, ""#, r#""citation":{}"#);
    assert_eq!(
        to_whole(Endpoint::Messages, &framed(Protocol::OpenAi, cited.as_bytes())),
        Err(Lossy("citations or other deltas"))
    );
    assert!(to_stream(Endpoint::Responses, br#"{"status":"queued"}"#, false).is_err());
}
