//! The way back: what a provider responds, in the caller's format.

use octelium_llm::{
    Cause, Endpoint, Failure, Framing, Protocol, Reading, Recognized, Refusal, Units,
    json::{self, Json},
};

use crate::{
    Stream, Target, chat,
    completions::Completions,
    conversation::Key,
    converse,
    embeddings::{self, Vectors},
    gemini::{self, write_response::Gemini},
    media::Expected,
    messages,
    out::{escape, word},
    request::{Aliases, Shape},
    response::{Fault, Response, Stop, Writer},
    responses::{self, read_response::Progress},
    signature::Signer,
};

const MESSAGE_BYTES_MAX: usize = 2048;
/// Records have no name for these stop reasons, but they are known to mean that the answer is broken or unfinished.
const BROKEN: [&str; 8] = [
    "abort",
    "cancelled",
    "queued",
    "in_progress",
    "MALFORMED_RESPONSE",
    "UNEXPECTED_TOOL_CALL",
    "TOO_MANY_TOOL_CALLS",
    "IMAGE_OTHER",
];

/// Translates the response to one request.
#[derive(Debug, Clone)]
pub struct Back {
    /// The caller's, as are the next two.
    protocol: Protocol,
    caller: Endpoint,
    pub(crate) framing: Framing,
    pub(crate) provider: Endpoint,
    pub(crate) aliases: Aliases,
    pub(crate) shape: Shape,
    pub(crate) vectors: Option<Vectors>,
    pub(crate) media: Option<Expected>,
    pub(crate) may_have_images: bool,
    signer: Signer,
    id: String,
    key: Option<Key>,
    model: String,
    now: u64,
}

pub(crate) fn senseless(fault: Fault) -> Failure {
    Failure::of_response(fault.into())
}

/// The response to a request that counts tokens.
pub fn token_count(caller: Protocol, tokens: u64) -> String {
    match caller {
        Protocol::OpenAi => format!(r#"{{"object":"response.input_tokens","input_tokens":{tokens}}}"#),
        Protocol::Gemini => format!(r#"{{"totalTokens":{tokens}}}"#),
        Protocol::Anthropic | Protocol::Bedrock => format!(r#"{{"input_tokens":{tokens}}}"#),
    }
}

impl Back {
    pub(crate) fn new(route: &Recognized, provider: Endpoint, target: &Target<'_>) -> Self {
        Self {
            protocol: route.protocol,
            caller: if route.endpoint == Endpoint::Compact { Endpoint::Responses } else { route.endpoint },
            framing: if route.protocol == Protocol::Gemini && target.wants_array {
                Framing::Array
            } else {
                Framing::Sse
            },
            provider,
            aliases: Aliases::new(),
            shape: Shape::default(),
            vectors: None,
            media: None,
            may_have_images: false,
            signer: if provider == Endpoint::Responses { Signer::Responses } else { Signer::of(target) },
            id: target.id.into(),
            key: None,
            model: target.model.into(),
            now: target.now,
        }
    }

    /// Gives a response of Responses IDs under which it can be stored.
    #[must_use]
    pub fn with_key(self, key: Option<Key>) -> Self {
        Self { key, ..self }
    }

    /// Whether the route is one for images, sound or reranking, for which the provider sends no stream.
    pub fn is_media(&self) -> bool {
        self.media.is_some()
    }

    /// Whether it is one for images.
    pub fn makes_images(&self) -> bool {
        self.caller == Endpoint::Images
    }

    /// The `Content-Type` of what [`Self::whole`] returns.
    pub fn media_type(&self) -> &'static str {
        self.media.map_or("application/json", Expected::media_type)
    }

    /// Counts the images or the speech in a provider's response.
    pub fn measure(&self, body: &[u8], units: &mut Units) {
        if let Some(media) = self.media {
            media.measure(Json::new(body), units);
        }
    }

    /// Translates a successful response that is no stream, and that was read as `reading`. After several requests, `body` is the list of
    /// their responses.
    ///
    /// # Errors
    /// If it makes no sense, or says that the model has failed.
    pub fn whole(&self, body: &[u8], reading: &Reading) -> Result<Vec<u8>, Failure> {
        self.whole_noting(body, reading, &mut Vec::new())
    }

    /// The same, and sets `dropped` to the names of what the caller's format can't carry.
    ///
    /// # Errors
    /// As [`Self::whole`].
    pub fn whole_noting(&self, body: &[u8], reading: &Reading, dropped: &mut Vec<String>) -> Result<Vec<u8>, Failure> {
        json::check(body).map_err(|_| senseless("the response isn't JSON"))?;
        let (body, unknown) = (Json::new(body), || senseless("the response isn't of the provider's protocol"));
        if let Some(failure) = &reading.failure {
            return Err(failure.clone());
        }
        if let Some(media) = self.media {
            return media.write_response(body, reading, self.now);
        }
        if let Some(vectors) = self.vectors {
            let (model, tokens) = (escape(self.model.as_bytes()), reading.usage.unwrap_or_default().input);
            return embeddings::write_response(body, vectors, &model, tokens).ok_or_else(unknown);
        }
        if self.caller == Endpoint::CountTokens {
            let count = body.pick(["totalTokens", "inputTokens", "input_tokens"]).into_iter().find_map(Json::count);
            return Ok(token_count(self.protocol, count.ok_or_else(unknown)?).into());
        }
        if self.provider == Endpoint::InvokeModel {
            return body.get("content").is_array().then(|| body.raw().into()).ok_or_else(unknown);
        }
        let (mut response, mut out) = (self.response(self.aliases.clone()), Vec::with_capacity(body.raw().len() + 256));
        self.read(&mut response, &mut Progress::default(), b"", body, reading);
        if response.blocks.is_empty() && reading.finish_reason().is_none() {
            return Err(unknown());
        }
        self.conclude(&mut response, reading)?;
        response.write_whole(self.writer(), &mut out).map_err(senseless)?;
        *dropped = response.dropped;
        Ok(out)
    }

    /// The body of a provider's error, with its message.
    pub fn error(&self, status: u16, body: &[u8]) -> Vec<u8> {
        let json = Json::new(body);
        let [error, lower, upper, detail] =
            json.items().next().unwrap_or(json).pick(["error", "message", "Message", "detail"]);
        let message = [error.get("message"), error, lower, upper, detail].map(word);
        let message =
            message.iter().find(|text| !text.is_empty()).map_or("the provider has refused the request", |text| text);
        let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        self.refusal(status, Cause::of(status, body), message, |refusal| refusal.body().into())
    }

    /// Translates a stream that is divided into events in this way.
    pub fn stream(mut self, framing: Framing) -> Stream {
        let aliases = std::mem::take(&mut self.aliases);
        let mut response = self.response(aliases);
        response.is_stream = true;
        Stream::new(self, response, framing)
    }

    /// The event that ends a stream after `events` others.
    pub(crate) fn error_event(&self, failure: &Failure, events: u64) -> Vec<u8> {
        let (status, message) = match failure.cause {
            Cause::Credential => (502, "the provider has refused the gateway's credential or account"),
            Cause::Overloaded if self.caller == Endpoint::Messages => (529, &*failure.message),
            Cause::Overloaded => (503, &*failure.message),
            Cause::RateLimited | Cause::QueueFull => (429, &*failure.message),
            Cause::Timeout => (504, &*failure.message),
            Cause::NotFound => (404, &*failure.message),
            Cause::Connect | Cause::ServerError => (502, &*failure.message),
            Cause::ContextTooLong | Cause::ContentFilter | Cause::Request => (400, &*failure.message),
        };
        self.refusal(status, failure.cause, message, |refusal| refusal.event(self.caller, self.framing, events))
    }

    fn refusal(&self, status: u16, cause: Cause, message: &str, write: impl FnOnce(Refusal<'_>) -> Vec<u8>) -> Vec<u8> {
        let protocol = self.protocol;
        let code = match cause {
            Cause::ContextTooLong => "context_length_exceeded",
            Cause::ContentFilter => "content_filter",
            Cause::RateLimited | Cause::QueueFull => "rate_limit_exceeded",
            Cause::Overloaded => "overloaded",
            Cause::Timeout => "timeout",
            Cause::NotFound => "model_not_found",
            Cause::Credential => "octelium_upstream_auth",
            Cause::Request => "invalid_request",
            Cause::Connect | Cause::ServerError => "server_error",
        };
        // Anthropic's errors have no code, so agents look for these words before they shorten their history.
        let start =
            if protocol == Protocol::Anthropic && cause == Cause::ContextTooLong { "prompt is too long: " } else { "" };
        write(Refusal { protocol, status, code, message: &[start, message].concat(), id: &self.id })
    }

    fn response(&self, aliases: Aliases) -> Response {
        let mut response = Response::default();
        response.name(&self.id, &self.model);
        (response.created, response.shape, response.signer) = (self.now, self.shape, self.signer);
        (response.aliases, response.salt) = (aliases, crc32fast::hash(self.id.as_bytes()));
        response.key = self.key.map(|key| key.to_string().into());
        response.takes_lone_signatures = self.caller == Endpoint::ChatCompletions;
        response
    }

    pub(crate) fn writer(&self) -> &'static dyn Writer {
        match self.caller {
            Endpoint::Messages => &messages::write_response::Messages,
            Endpoint::Responses => &responses::write_response::Responses,
            Endpoint::GenerateContent if self.framing == Framing::Array => &Gemini { is_array: true },
            Endpoint::GenerateContent => &Gemini { is_array: false },
            Endpoint::Completions => &Completions,
            _ => &chat::write_response::Chat,
        }
    }

    /// Reads a whole response or an event, after `reading` has. `kind` is the type of Bedrock's event.
    pub(crate) fn read(
        &self,
        response: &mut Response,
        progress: &mut Progress,
        kind: &[u8],
        data: Json<'_>,
        reading: &Reading,
    ) {
        response.name(&reading.id, &reading.model);
        match self.provider {
            Endpoint::Messages => messages::read_response::read(response, data),
            Endpoint::GenerateContent => gemini::read_response::read(response, data),
            Endpoint::Converse => converse::read_response::read(response, kind, data),
            Endpoint::Responses => responses::read_response::read(response, progress, data),
            _ => chat::read_response::read(response, data),
        }
    }

    /// Sets how a complete response has ended.
    pub(crate) fn conclude(&self, response: &mut Response, reading: &Reading) -> Result<(), Failure> {
        let (name, raw) = reading.finish_reason().map_or(("STOP", ""), |reason| (reason.name(), reason.raw));
        let is_filter =
            ["SAFETY", "PROHIBITED", "RECITATION", "ARMOR", "LANGUAGE"].iter().any(|word| raw.contains(word));
        let is_unknown = name == "OTHER" && !matches!(raw, "complete" | "NO_IMAGE");
        // Servers of Chat have words of their own for an ordinary end. Elsewhere, an empty answer is better tried again.
        let is_answer = self.provider == Endpoint::ChatCompletions || !response.blocks.is_empty();
        response.usage = reading.usage.unwrap_or_default();
        response.stop = match name {
            _ if response.stop == Stop::Filter || is_filter || name == "CONTENT_FILTER" => Stop::Filter,
            "LENGTH" => Stop::Length,
            _ if name == "ERROR" || is_unknown && (!is_answer || BROKEN.contains(&raw)) => {
                return Err(Failure::of_response(format!("the model has stopped with {raw}")));
            }
            // Responses gives a reason only for an answer that is incomplete.
            _ if is_unknown && self.provider == Endpoint::Responses => Stop::Length,
            _ if response.has_calls() => Stop::Calls,
            _ => Stop::End,
        };
        if is_unknown && response.stop != Stop::Filter {
            response.leave_out(b"stop_reason");
        }
        Ok(())
    }
}
