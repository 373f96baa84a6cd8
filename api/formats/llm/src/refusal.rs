//! The gateway's own errors, in the form that each protocol's SDKs read.

use serde_json::{Value, json};

use crate::{Endpoint, Framing, Protocol, eventstream};

/// An error for the caller.
#[derive(Debug, Clone, Copy)]
pub struct Refusal<'a> {
    /// The caller's protocol.
    pub protocol: Protocol,
    /// The HTTP status that it has or stands for.
    pub status: u16,
    /// OpenAI's `code`.
    pub code: &'a str,
    /// What happened, and what to do.
    pub message: &'a str,
    /// The decision ID.
    pub id: &'a str,
}

impl Refusal<'_> {
    /// The error's type in its protocol. Bedrock has it in the header `X-Amzn-ErrorType`.
    pub fn kind(&self) -> &'static str {
        let [openai, anthropic, gemini, bedrock] = match self.status {
            401 => ["authentication_error", "authentication_error", "UNAUTHENTICATED", "UnrecognizedClientException"],
            403 => ["permission_error", "permission_error", "PERMISSION_DENIED", "AccessDeniedException"],
            404 => ["not_found_error", "not_found_error", "NOT_FOUND", "ResourceNotFoundException"],
            413 => ["invalid_request_error", "request_too_large", "INVALID_ARGUMENT", "ValidationException"],
            429 => ["rate_limit_error", "rate_limit_error", "RESOURCE_EXHAUSTED", "ThrottlingException"],
            ..500 => ["invalid_request_error", "invalid_request_error", "INVALID_ARGUMENT", "ValidationException"],
            503 => ["server_error", "api_error", "UNAVAILABLE", "ServiceUnavailableException"],
            504 => ["server_error", "timeout_error", "DEADLINE_EXCEEDED", "ModelTimeoutException"],
            529 => ["server_error", "overloaded_error", "UNAVAILABLE", "ServiceUnavailableException"],
            _ => ["server_error", "api_error", "INTERNAL", "InternalServerException"],
        };
        match self.protocol {
            Protocol::OpenAi => openai,
            Protocol::Anthropic => anthropic,
            Protocol::Gemini => gemini,
            Protocol::Bedrock => bedrock,
        }
    }

    fn json(&self) -> Value {
        let (Self { status, code, message, id, .. }, kind) = (self, self.kind());
        match self.protocol {
            Protocol::OpenAi => json!({ "error": { "message": message, "type": kind, "param": null, "code": code } }),
            Protocol::Anthropic => {
                json!({ "type": "error", "error": { "type": kind, "message": message }, "request_id": id })
            }
            Protocol::Gemini => json!({ "error": { "code": status, "message": message, "status": kind } }),
            Protocol::Bedrock => json!({ "message": message }),
        }
    }

    /// The body of a response.
    pub fn body(&self) -> String {
        format!("{}\n", self.json())
    }

    /// The same with a member that only OpenAI's errors have in this form, such as `param`.
    pub fn body_with(&self, name: &str, value: &str) -> String {
        let mut json = self.json();
        if self.protocol == Protocol::OpenAi {
            json["error"][name] = value.into();
        }
        format!("{json}\n")
    }

    /// The body of a response on one of Cohere's routes.
    pub fn cohere_body(&self) -> String {
        format!("{}\n", json!({ "id": self.id, "message": self.message }))
    }

    /// The event that ends a stream after `events` others.
    pub fn event(&self, endpoint: Endpoint, framing: Framing, events: u64) -> Vec<u8> {
        let mut json = self.json();
        let text = match (framing, endpoint) {
            (Framing::EventStream, _) => {
                let kind = self.kind();
                return eventstream::exception(&(kind[..1].to_lowercase() + &kind[1..]), json.to_string().as_bytes());
            }
            (Framing::Array, _) => format!("{}{json}]", if events == 0 { "[" } else { "," }),
            (Framing::Sse, Endpoint::Responses) => {
                // The event has these members at the top, but SDKs raise an exception only for `error`.
                let error = json["error"].take();
                let event = json!({
                    "type": "error", "sequence_number": events, "code": self.code, "message": self.message, "param": null,
                    "error": error,
                });
                format!("event: error\ndata: {event}\n\n")
            }
            (Framing::Lines, _) | (Framing::Sse, Endpoint::CohereChatV1) => {
                let event = json!({
                    "event_type": "stream-end", "is_finished": true, "finish_reason": "ERROR",
                    "error": self.message, "response": { "text": "" },
                });
                if framing == Framing::Lines { format!("{event}\n") } else { format!("data: {event}\n\n") }
            }
            (Framing::Sse, Endpoint::CohereChat) => {
                let delta = json!({ "finish_reason": "ERROR", "error": self.message });
                format!("event: message-end\ndata: {}\n\n", json!({ "type": "message-end", "delta": delta }))
            }
            (Framing::Sse, Endpoint::Interactions | Endpoint::StoredResponse) if self.protocol == Protocol::Gemini => {
                let event = json!({ "event_type": "error", "error": { "code": self.code, "message": self.message } });
                format!("event: error\ndata: {event}\n\n")
            }
            (Framing::Sse, Endpoint::Messages) => format!("event: error\ndata: {json}\n\n"),
            (Framing::Sse, _) => format!("data: {json}\n\n"),
        };
        text.into_bytes()
    }
}
