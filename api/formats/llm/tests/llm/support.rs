//! Routes, requests and streams for tests.

use bytes::Bytes;
use octelium_llm::{Framing, Invalid, Prompt, Protocol, Recognized, Stream};
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

pub const CHAT: &str = "/v1/chat/completions";
pub const COMPLETIONS: &str = "/v1/completions";
pub const RESPONSES: &str = "/v1/responses";
pub const MESSAGES: &str = "/v1/messages";
pub const GEMINI: &str = "/v1beta/models/m:generateContent";
pub const CONVERSE: &str = "/model/m/converse";
pub const INVOKE: &str = "/model/m/invoke";

pub fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

pub fn route(path: &str) -> Recognized {
    Recognized::of("POST", path, Protocol::OpenAi).unwrap()
}

/// `members`, with the model `m` where the body names it.
pub fn body(path: &str, mut members: Value) -> Value {
    if !route(path).has_model() {
        members.as_object_mut().unwrap().entry("model").or_insert(json!("m"));
    }
    members
}

pub fn read(path: &str, members: Value) -> Result<Prompt, Invalid> {
    Prompt::read(&route(path), body(path, members).to_string().as_bytes())
}

/// What a caller who hasn't asked for the usage gets of these pieces.
pub fn relay(path: &str, framing: Framing, pieces: &[&[u8]], event_bytes_max: usize) -> (Vec<u8>, Stream) {
    let mut stream = Stream::new(&route(path), &Prompt { is_stream: true, ..Prompt::default() }, framing);
    let mut sent = Vec::new();
    for piece in pieces {
        sent.extend(stream.push(&Bytes::copy_from_slice(piece), event_bytes_max));
        assert!(stream.held_bytes() <= event_bytes_max);
    }
    sent.extend(stream.end());
    (sent, stream)
}

pub fn sse(events: &[Value]) -> String {
    let data = |event: &Value| event.as_str().map_or_else(|| event.to_string(), str::to_owned);
    events.iter().map(|event| format!("data: {}\n\n", data(event))).collect()
}

/// One of Bedrock's events. Its checksums are zero, because only SDKs read them.
pub fn message(kind: &str, payload: &Value) -> Vec<u8> {
    let headers =
        [b"\x04time\x08\0\0\0\0\0\0\0\0\x0b:event-type\x07\0", &[kind.len() as u8][..], kind.as_bytes()].concat();
    let payload = payload.to_string();
    let prelude = [16 + headers.len() + payload.len(), headers.len(), 0].map(|number| (number as u32).to_be_bytes());
    [prelude.as_flattened(), &headers, payload.as_bytes(), &[0; 4]].concat()
}
