//! The requests of a check, in OpenAI's format, and what their failures mean to an operator.

use std::fmt::Display;

use octelium_llm::{Cause, Framing};
use serde_json::{Value, json};

use crate::{llm::failed::Failed, respond::Code};

/// Enough for a model that reasons before it answers.
const OUTPUT_TOKENS_MAX: u64 = 1024;
const MESSAGE_CHARS_MAX: usize = 300;
const CHECK_URL: &str = "Check the provider's `type` and `url`.";
const ENABLE_TOOLS: &str = "Agents need a model with tools. On your own server, turn tool calling on.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    Chat,
    Stream,
    ToolCall,
    Embedding,
}

#[derive(Default)]
pub(super) struct Problem {
    pub what: String,
    pub remedy: &'static str,
    pub is_not_found: bool,
}

impl Probe {
    pub fn name(self) -> &'static str {
        match self {
            Self::Chat => "chat",
            Self::Stream => "stream",
            Self::ToolCall => "tool call",
            Self::Embedding => "embedding",
        }
    }

    pub fn path(self) -> &'static str {
        if self == Self::Embedding { "/v1/embeddings" } else { "/v1/chat/completions" }
    }

    /// It is added as a budget's is, which proves that the provider takes that spelling.
    pub fn output_max(self) -> Option<u64> {
        (self != Self::Embedding).then_some(OUTPUT_TOKENS_MAX)
    }

    pub fn request(self, model: &str) -> Value {
        let saying = |text: &str| json!([{ "role": "user", "content": text }]);
        match self {
            Self::Chat => json!({ "model": model, "messages": saying("Say OK.") }),
            Self::Stream => json!({ "model": model, "messages": saying("Say OK."), "stream": true }),
            // Some models refuse a forced choice of a tool.
            Self::ToolCall => json!({
                "model": model,
                "messages": saying("Call get_weather for Paris."),
                "tools": [{ "type": "function", "function": {
                    "name": "get_weather",
                    "description": "Gets the weather in a city.",
                    "parameters": { "type": "object", "properties": { "city": { "type": "string" } }, "required": ["city"] },
                } }],
            }),
            Self::Embedding => json!({ "model": model, "input": "OK" }),
        }
    }

    /// Looks for what was asked for in a response with status 200.
    pub fn judge(self, response: &[u8]) -> Result<(), Problem> {
        let (pointer, wanted, remedy) = match self {
            Self::Chat => ("/choices/0/message/content", "text", CHECK_URL),
            Self::Stream => ("/choices/0/delta/content", "event with text", "Check that the model can stream."),
            Self::ToolCall => ("/choices/0/message/tool_calls", "tool call", ENABLE_TOOLS),
            Self::Embedding => ("/data/0/embedding", "vector", CHECK_URL),
        };
        let has_it = |json: &[u8]| match serde_json::from_slice::<Value>(json).unwrap_or_default().pointer(pointer) {
            Some(Value::String(text)) => !text.is_empty(),
            Some(Value::Array(items)) => !items.is_empty(),
            _ => false,
        };
        let mut events = Framing::Sse.events(response).map(|event| Framing::Sse.data(event).1);
        let is_found = if self == Self::Stream { events.any(|data| has_it(&data)) } else { has_it(response) };
        if is_found {
            Ok(())
        } else {
            Err(Problem { what: format!("the response has no {wanted}"), remedy, is_not_found: false })
        }
    }
}

impl Problem {
    pub fn unsent(error: impl Display) -> Self {
        Self { what: error.to_string(), remedy: "Try this model with its provider's own SDK.", is_not_found: false }
    }

    /// `message` is the provider's, as far as callers may see it.
    pub fn of(probe: Probe, failed: &Failed, message: &str) -> Self {
        let code = failed.rejection.code;
        let remedy = match failed.cause {
            _ if code == Code::UpstreamMalformed => CHECK_URL,
            _ if code == Code::TokenUnavailable => "Check the provider's `auth`; the node's log has the details.",
            Cause::Credential => "Check the key in its Secret, the account's credit, and its access to this model.",
            Cause::NotFound => "Check the target's `model` and the path of the provider's `url`.",
            Cause::Connect => "Check the provider's `url`, and that the nodes can reach it.",
            Cause::Timeout => "Try again. A server of your own may still be loading the model.",
            Cause::RateLimited => "Try again later, or raise the account's limit for this model.",
            Cause::QueueFull => "Try again when one of its slots is free.",
            _ if probe == Probe::ToolCall => ENABLE_TOOLS,
            Cause::Overloaded | Cause::ServerError => "Try again later, and give the model a second target.",
            _ if Cause::mentions(&failed.body, &["stream_options"]) => "Give the target `omit: [stream_options]`.",
            _ => "Check the provider's `type`, and the target's `model`, `omit` and `defaults`.",
        };
        // An error about the credential may quote it.
        let message = match message {
            _ if failed.cause == Cause::Credential => "".into(),
            "" => String::from_utf8_lossy(&failed.body),
            message => message.into(),
        };
        let mut what = failed.rejection.cause.to_string();
        if !message.is_empty() {
            what.extend(": ".chars().chain(message.chars().take(MESSAGE_CHARS_MAX)));
        }
        Self { what, remedy, is_not_found: failed.cause == Cause::NotFound }
    }
}
