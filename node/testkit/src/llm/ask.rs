//! A request for a model's answer, in any caller's format.

use serde_json::{Value, json};

use super::super::{
    http::{Call, post},
    manifest::merge,
};

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Format {
    Chat,
    Responses,
    Messages,
    Gemini,
    /// Gemini without `alt=sse`.
    GeminiArray,
    Converse,
}

#[derive(Debug, Clone)]
pub struct Ask {
    pub format: Format,
    pub node: usize,
    service: String,
    model: String,
    is_stream: bool,
    text: String,
    output_max: Option<u64>,
    more: Value,
    token: Option<String>,
}

pub fn chat(model: &str) -> Ask {
    Format::Chat.ask(model)
}

impl Format {
    pub const ALL: [Self; 6] =
        [Self::Chat, Self::Responses, Self::Messages, Self::Gemini, Self::GeminiArray, Self::Converse];

    /// Says "hi" to a model of the Service `ai`.
    pub fn ask(self, model: &str) -> Ask {
        Ask {
            format: self,
            node: 0,
            service: "ai".to_owned(),
            model: model.to_owned(),
            is_stream: false,
            text: "hi".to_owned(),
            output_max: (self == Self::Messages).then_some(100),
            more: json!({}),
            token: None,
        }
    }

    /// The same to the model of this format's family that behaves so.
    pub fn to(self, behavior: &str) -> Ask {
        let family = match self {
            Self::Chat | Self::Responses => "gpt-",
            Self::Messages => "claude-",
            Self::Gemini | Self::GeminiArray => "gemini-",
            Self::Converse => "anthropic.",
        };
        self.ask(&format!("{family}{behavior}"))
    }
}

impl Ask {
    pub fn streamed(self, is_stream: bool) -> Self {
        Self { is_stream, ..self }
    }

    /// A stream that has everything the provider sends: for Chat, it asks for the usage.
    pub fn stream(self) -> Self {
        let options = (self.format == Format::Chat).then(|| json!({ "include_usage": true }));
        self.streamed(true).with(json!({ "stream_options": options }))
    }

    pub fn at(self, service: &str) -> Self {
        Self { service: service.to_owned(), ..self }
    }

    pub fn on(self, node: usize) -> Self {
        Self { node, ..self }
    }

    pub fn by(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    pub fn saying(self, text: &str) -> Self {
        Self { text: text.to_owned(), ..self }
    }

    pub fn max(self, tokens: u64) -> Self {
        Self { output_max: Some(tokens), ..self }
    }

    /// Lays `more` over the body.
    pub fn with(mut self, more: Value) -> Self {
        merge(&mut self.more, more);
        self
    }

    pub fn body(&self) -> Value {
        let (text, max, stream) = (&self.text, self.output_max, self.is_stream.then_some(true));
        let members = match self.format {
            Format::Chat | Format::Messages => {
                let messages = json!([{ "role": "user", "content": text }]);
                json!({ "model": self.model, "messages": messages, "max_tokens": max, "stream": stream })
            }
            Format::Responses => {
                json!({ "model": self.model, "input": text, "max_output_tokens": max, "stream": stream })
            }
            Format::Gemini | Format::GeminiArray => json!({
                "contents": [{ "role": "user", "parts": [{ "text": text }] }],
                "generationConfig": max.map(|max| json!({ "maxOutputTokens": max })),
            }),
            Format::Converse => json!({
                "messages": [{ "role": "user", "content": [{ "text": text }] }],
                "inferenceConfig": max.map(|max| json!({ "maxTokens": max })),
            }),
        };
        // Merging leaves out what is null.
        super::with(super::with(json!({}), members), self.more.clone())
    }

    pub fn path(&self) -> String {
        let model = &self.model;
        match (self.format, self.is_stream) {
            (Format::Chat, _) => "/v1/chat/completions".to_owned(),
            (Format::Responses, _) => "/v1/responses".to_owned(),
            (Format::Messages, _) => "/v1/messages".to_owned(),
            (Format::Gemini | Format::GeminiArray, false) => format!("/v1beta/models/{model}:generateContent"),
            (Format::Gemini, true) => format!("/v1beta/models/{model}:streamGenerateContent?alt=sse"),
            (Format::GeminiArray, true) => format!("/v1beta/models/{model}:streamGenerateContent"),
            (Format::Converse, false) => format!("/model/{model}/converse"),
            (Format::Converse, true) => format!("/model/{model}/converse-stream"),
        }
    }

    /// The request without a token.
    pub fn anonymous(&self) -> Call {
        post_json(&self.service, &self.path(), self.body().to_string())
    }

    /// The request with its token, or else with `token`.
    pub fn call(&self, token: &str) -> Call {
        self.anonymous().token(self.token.as_deref().unwrap_or(token))
    }
}

/// A POST with the headers that its route needs.
pub fn post_json(service: &str, path: &str, body: impl AsRef<[u8]>) -> Call {
    let call = post(service, path, body).header("Content-Type", "application/json");
    if path.starts_with("/v1/messages") { call.header("anthropic-version", "2023-06-01") } else { call }
}
