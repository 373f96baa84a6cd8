//! The columns `voice` and `live`: a prompt within a conversation.

use serde_json::{Value, json};

use super::callers::Prompt;
use crate::support::{
    llm::{ask::Format, with},
    voice::{LIVE, events::setup},
};

/// The handshake's target, and the caller's messages.
pub fn conversation(entrance: &str, prompt: Prompt) -> (String, Vec<Value>) {
    let body = prompt.ask(Format::Responses).body();
    let mut parts = Vec::new();

    if entrance == "voice" {
        parts.push(json!({ "type": "input_text", "text": prompt.text() }));
        parts.extend(body.pointer("/input/0/content/1").cloned());
        let input = json!({ "input": [{ "type": "message", "role": "user", "content": parts }] });
        let response = with(input, json!({ "tools": body["tools"], "max_output_tokens": body["max_output_tokens"] }));
        let message = json!({ "type": "response.create", "response": response });
        return (format!("/v1/realtime?model={}", prompt.model()), vec![message]);
    }

    parts.push(json!({ "text": prompt.text() }));
    if prompt == Prompt::MarkedWithRawId {
        parts.push(json!({ "fileData": { "fileUri": "files/of-somebody" } }));
    }
    let declare = |tool: &Value| json!({ "functionDeclarations": [with(tool.clone(), json!({ "type": null }))] });
    let tools = body["tools"].as_array().map(|tools| Vec::from_iter(tools.iter().map(declare)));
    let settings = json!({ "tools": tools, "generationConfig": { "maxOutputTokens": body["max_output_tokens"] } });
    let content = json!({ "clientContent": { "turns": [{ "role": "user", "parts": parts }], "turnComplete": true } });
    (LIVE.to_owned(), vec![with(setup(prompt.model()), json!({ "setup": settings })), content])
}
