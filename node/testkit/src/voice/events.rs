//! The messages that most conversations need.

use serde_json::{Value, json};

/// Asks OpenAI for a response.
pub fn create() -> Value {
    json!({ "type": "response.create" })
}

pub fn created(id: &str) -> Value {
    json!({ "type": "response.created", "response": { "id": id, "status": "in_progress" } })
}

/// 100 ms of a response's audio.
pub fn delta(id: &str) -> Value {
    json!({ "type": "response.output_audio.delta", "response_id": id, "delta": "A".repeat(6400) })
}

/// The end of a response that has read `input` tokens of text, and spoken `output` tokens of audio.
pub fn done(id: &str, input: u64, output: u64) -> Value {
    let usage = json!({
        "total_tokens": input + output,
        "input_tokens": input,
        "output_tokens": output,
        "input_token_details": { "text_tokens": input },
        "output_token_details": { "audio_tokens": output },
    });
    json!({ "type": "response.done", "response": { "id": id, "status": "completed", "usage": usage } })
}

/// A caller's first message to Gemini.
pub fn setup(model: &str) -> Value {
    json!({ "setup": { "model": format!("models/{model}") } })
}

/// Gemini's counterpart of [`done`].
pub fn turn_complete(input: u64, output: u64) -> Value {
    let usage = json!({
        "promptTokenCount": input,
        "responseTokenCount": output,
        "totalTokenCount": input + output,
        "promptTokensDetails": [{ "modality": "TEXT", "tokenCount": input }],
        "responseTokensDetails": [{ "modality": "AUDIO", "tokenCount": output }],
    });
    json!({ "serverContent": { "turnComplete": true }, "usageMetadata": usage })
}
