//! Translates values, and reads what a caller gets.

use std::fs;

use octelium_llm::{Protocol, Reading};
use octelium_translate::{Refused, Target, Translated, request, to_whole};
use serde_json::{Value, json};

pub use crate::properties::*;

pub const CALLERS: [&str; 3] = [CHAT, RESPONSES, MESSAGES];
pub const SEEDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../chaos-tests/fuzz/seeds/translate");

pub fn seed(name: &str) -> Vec<u8> {
    fs::read(format!("{SEEDS}/{name}")).unwrap()
}

pub fn format_of(protocol: Protocol) -> &'static str {
    ["chat", "messages", "gemini", "converse"][PROTOCOLS.iter().position(|one| *one == protocol).unwrap()]
}

pub fn greeting(path: &str, protocol: Protocol) -> Option<Translated> {
    greet(path, &target(protocol))
}

/// All that are translated, with a request.
pub fn pairings() -> impl Iterator<Item = (&'static str, Protocol, Translated)> {
    let of = |path| PROTOCOLS.into_iter().filter_map(move |protocol| Some((path, protocol, greeting(path, protocol)?)));
    CALLERS.into_iter().flat_map(of)
}

pub fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap()
}

/// `members`, with a greeting unless they have a conversation.
pub fn translate(path: &str, mut members: Value, target: &Target<'_>) -> Result<Translated, Refused> {
    let (name, greeting) = match path {
        RESPONSES | EMBEDDINGS => ("input", json!("hi")),
        COMPLETIONS => ("prompt", json!("hi")),
        _ => ("messages", json!([{ "role": "user", "content": "hi" }])),
    };
    members.as_object_mut().unwrap().entry(name).or_insert(greeting);
    request(&route(path), members.to_string().as_bytes(), target)
}

/// The provider's body, and what was dropped.
pub fn sent(path: &str, members: Value, target: &Target<'_>) -> (Value, String) {
    let translated = translate(path, members, target).unwrap();
    (parse(&translated.body), translated.dropped.join(", "))
}

pub fn whole(translated: &Translated, body: &[u8]) -> Result<Value, String> {
    let reading = Reading::of_whole(translated.route.endpoint, body);
    let whole = translated.back.as_ref().unwrap().whole(body, &reading);
    whole.map(|whole| parse(&whole)).map_err(|failure| failure.message)
}

/// What the caller makes of a stream with these lines as its events; else the error that it ends with, if any.
pub fn streamed(path: &str, translated: &Translated, lines: &[u8]) -> Result<Value, String> {
    let (sse, stream) = relay(translated, &framed(translated.route.protocol, lines), usize::MAX);
    let whole = to_whole(route(path).endpoint, &sse).map(|whole| parse(&whole));
    whole.map_err(|_| stream.reading.failure.map(|failure| failure.message).unwrap_or_default())
}

pub fn lines(events: &[Value]) -> Vec<u8> {
    events.iter().flat_map(|event| format!("{event}\n").into_bytes()).collect()
}

/// A chunk of Chat.
pub fn chunk(delta: Value) -> Value {
    json!({ "choices": [{ "index": 0, "delta": delta }] })
}

pub fn last_chunk(reason: &str) -> Value {
    json!({ "choices": [{ "index": 0, "delta": {}, "finish_reason": reason }] })
}

pub fn function_call(id: &str, name: &str, arguments: &str) -> Value {
    json!({ "id": id, "type": "function", "function": { "name": name, "arguments": arguments } })
}
