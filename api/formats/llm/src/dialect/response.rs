//! Responses as LiteLLM's callers expect them: with the name that they asked for, and with its errors.

use std::{borrow::Cow, ops::Range, sync::LazyLock};

use memchr::{memchr2, memmem::Finder};
use serde_json::json;

use super::table::ERRORS;
use crate::{
    Cause, Framing,
    json::{self, Json},
    prompt::MODEL_BYTES_MAX,
};

const MODEL: &str = "\"model\"";

/// Where a whole response has the string that names its model.
pub fn model_in(body: &[u8]) -> Option<Range<usize>> {
    let value = early_model(body).unwrap_or_else(|| Json::new(body).get("model"));
    value.escaped().map(|_| place(body, value))
}

/// Finds the member without parsing, if no object or list begins before it. Most providers write it there.
fn early_model(body: &[u8]) -> Option<Json<'_>> {
    static KEY: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(MODEL));
    let members = body.strip_prefix(b"{")?;
    let flat = &members[..memchr2(b'{', b'[', members)?];
    let start = KEY.find(flat).filter(|start| !flat[..*start].ends_with(b"\\"))?;

    let rest = members[start + MODEL.len()..].strip_prefix(b":")?.trim_ascii_start();
    Some(Json::new(&rest[..json::value_end(rest, 0)?]))
}

fn place(bytes: &[u8], value: Json<'_>) -> Range<usize> {
    let start = value.raw().as_ptr().addr() - bytes.as_ptr().addr();
    start..start + value.raw().len()
}

/// Replaces the model's name in the events of Chat, Completions or Messages.
///
/// Events are parsed only until one has the name. Later ones are searched for the same bytes, which no text can hold, since its
/// quotes are escaped.
pub struct Renamer {
    member: String,
    state: State,
}

enum State {
    Parsing,
    Searching(Box<Finder<'static>>),
    Done,
}

impl Renamer {
    /// `model` is the new name.
    pub fn new(model: &str) -> Self {
        Self { member: [MODEL, ":", &json::string(model)].concat(), state: State::Parsing }
    }

    /// The next whole events, if they change.
    pub fn push(&mut self, events: &[u8]) -> Option<Vec<u8>> {
        if let State::Parsing = self.state {
            let (value, is_repeated) = Framing::Sse.events(events).find_map(|event| {
                // Data that was joined from several lines has no place in the stream.
                let (_, Cow::Borrowed(data)) = Framing::Sse.data(event) else { return None };
                let event = Json::new(data);
                // Azure's first chunk has an empty name.
                let is_name =
                    |it: &Json<'_>| it.escaped().is_some_and(|name| (1..=MODEL_BYTES_MAX).contains(&name.len()));
                let of_chunk = Some(event.get("model")).filter(is_name).map(|value| (value, true));
                of_chunk.or_else(|| Some(event.get("message").get("model")).filter(is_name).map(|value| (value, false)))
            })?;
            let value = place(events, value);

            self.state = State::Done;
            let key = events[..value.start].trim_ascii_end().strip_suffix(b":")?.trim_ascii_end();
            let start = key.strip_suffix(MODEL.as_bytes())?.len();
            let old = Some(&events[start..value.end]).filter(|old| *old != self.member.as_bytes())?;
            if !is_repeated {
                return Some([&events[..start], self.member.as_bytes(), &events[value.end..]].concat());
            }
            self.state = State::Searching(Box::new(Finder::new(old).into_owned()));
        }

        let State::Searching(finder) = &self.state else { return None };
        let mut out = Vec::with_capacity(events.len() + self.member.len());
        let mut rest = events;
        while let Some(at) = finder.find(rest) {
            out.extend_from_slice(&rest[..at]);
            out.extend_from_slice(self.member.as_bytes());
            rest = &rest[at + finder.needle().len()..];
        }
        out.extend_from_slice(rest);
        Some(out)
    }
}

/// An error as LiteLLM writes it.
#[derive(Debug, Clone, Copy)]
pub struct Error {
    /// Its HTTP status.
    pub status: u16,
    /// Its `type`, unless the status tells it.
    pub kind: Option<&'static str>,
    /// Set if a provider has failed.
    pub cause: Option<Cause>,
}

impl Error {
    /// For one of the gateway's codes, which has `status` without the dialect.
    pub fn of_code(code: &str, status: u16, cause: Option<Cause>) -> Self {
        let mut parts = ERRORS.find(code.as_bytes()).into_iter().flat_map(|row| row.action.split(':'));
        let status = parts.next().and_then(|status| status.parse().ok()).unwrap_or(status);
        Self { status, kind: parts.next(), cause }
    }

    /// The body in OpenAI's format. Callers tell providers' failures apart by the exception at the start of the message.
    pub fn body(self, message: &str, param: Option<&str>) -> String {
        let (exception, kind) = match (self.cause, self.status) {
            (Some(Cause::ContextTooLong), _) => ("ContextWindowExceededError", "invalid_request_error"),
            (Some(Cause::ContentFilter), _) => ("ContentPolicyViolationError", "invalid_request_error"),
            (_, 401) => ("AuthenticationError", "authentication_error"),
            (_, 403) => ("PermissionDeniedError", "permission_error"),
            (_, 404) => ("NotFoundError", "invalid_request_error"),
            (_, 408) => ("Timeout", "invalid_request_error"),
            (_, 429) => ("RateLimitError", "throttling_error"),
            (_, ..500) => ("BadRequestError", "invalid_request_error"),
            (_, 503) => ("ServiceUnavailableError", "internal_server_error"),
            _ => ("InternalServerError", "internal_server_error"),
        };
        let message = if self.cause.is_some() { format!("litellm.{exception}: {message}") } else { message.to_owned() };
        let kind = self.kind.unwrap_or(kind);
        json!({ "error": { "message": message, "type": kind, "param": param, "code": self.status.to_string() } })
            .to_string()
    }
}
