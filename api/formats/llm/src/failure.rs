//! Tells from a provider's error whether another provider might do better.

use memchr::memmem;

use crate::json::Json;

/// Of an error's text, only the beginning is searched.
const SEARCHED_BYTES_MAX: usize = 4096;
const MESSAGE_BYTES_MAX: usize = 512;
const ERROR_BYTES_MAX: usize = 16 << 10;

/// Words of errors that say more than their status, from the providers' own codes and messages.
const WORDS: [(Cause, &[&str]); 3] = [
    (
        Cause::ContextTooLong,
        &[
            "context_length_exceeded",
            "maximum context length",
            "prompt is too long",
            "input is too long",
            "exceed_context_size",
            "exceeds the maximum number of tokens",
            "longer than the model's context length",
            "exceeds the maximum allowed length",
            "exceeds the maximum allowed input length",
            "exceeds the context window",
            "exceeds the available context size",
            "exceed context limit",
            "context window exceeds limit",
            "maximum prompt length",
            "greater than the context length",
            "exceeded model token limit",
            "reduce the length of the messages",
            "input tokens exceeds maximum length",
            "too many input tokens. max input tokens",
            "input tokens exceed the configured limit", // OpenAI
            "model's maximum context limit",
            "input too long:",
            "maximum input length is",
            "prompt too long",                            // Ollama
            "exceeds the context length",                 // Ollama's embeddings
            "context length of only",                     // LM Studio
            "too many tokens:",                           // Cohere. Without the colon, it is Bedrock's rate limit.
            "prompt has too many tokens",                 // AI21
            "range of input length should be",            // Alibaba
            "prompt exceeds max length",                  // Z.ai
            "prompt token count of",                      // GitHub Copilot
            "tokens, which exceeds the max limit",        // Perplexity
            "too_many_prompt_tokens",                     // Perplexity
            "while limit is",                             // Cerebras
            "prompt: length: 1..",                        // Claude's older API on Bedrock
            "request payload size exceeds",               // Gemini
            "input text length should not exceed",        // NLP Cloud
            "`inputs` tokens + `max_new_tokens` must be", // Together and Hugging Face
            "exceeded this model context window",         // Cloudflare
            "\"max tokens of ",                           // Snowflake
            "exceeds maximum allowed token size",         // NVIDIA
            "max allowed tokens per submitted batch",     // Voyage
            "single text cannot exceed",                  // Jina
        ],
    ),
    (Cause::ContentFilter, &["content_filter", "content_policy_violation", "content filtering policy"]),
    (Cause::NotFound, &["model_not_found", "model_decommissioned", "model identifier is invalid"]),
];

/// Words of a 429 for a request that is too large for the account at any time.
const TOO_LARGE: [&str; 2] = ["request too large", "long context requests"];

/// The statuses that errors within a stream stand for, by their types.
const TYPES: [(u16, &[&str]); 4] = [
    (503, &["overloaded", "unavailable"]),
    (429, &["rate_limit", "throttling", "resource_exhausted"]),
    (401, &["authentication_error", "permission_error", "accessdenied"]),
    (400, &["invalid_request", "validationexception", "invalid_argument", "invalid_prompt"]),
];

/// Why an attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// There was no connection, or it ended before any content.
    Connect,
    /// There was no content in time.
    Timeout,
    /// The provider limits the gateway's account.
    RateLimited,
    /// The provider has too much to do.
    Overloaded,
    /// Any other fault of the provider.
    ServerError,
    /// The prompt doesn't fit the model.
    ContextTooLong,
    /// The provider's filter refused the prompt.
    ContentFilter,
    /// The request got no slot at the target, and wasn't sent.
    QueueFull,
    /// The gateway's credential or account is at fault.
    Credential,
    /// The provider doesn't have the model, or the route.
    NotFound,
    /// The request is at fault.
    Request,
}

impl Cause {
    /// As `fallbackOn` and records spell it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Connect => "CONNECT",
            Self::Timeout => "TIMEOUT",
            Self::RateLimited => "RATE_LIMITED",
            Self::Overloaded => "OVERLOADED",
            Self::ServerError => "SERVER_ERROR",
            Self::ContextTooLong => "CONTEXT_TOO_LONG",
            Self::ContentFilter => "CONTENT_FILTER",
            Self::QueueFull => "QUEUE_FULL",
            Self::Credential => "CREDENTIAL",
            Self::NotFound => "NOT_FOUND",
            Self::Request => "REQUEST",
        }
    }

    /// Whether the provider is unwell, and other requests would fail too.
    pub fn is_of_provider(self) -> bool {
        !matches!(self, Self::ContextTooLong | Self::ContentFilter | Self::QueueFull | Self::NotFound | Self::Request)
    }

    /// Whether it is a rate limit that this one request exceeds by itself.
    pub fn is_oversized(self, body: &[u8]) -> bool {
        self == Self::RateLimited && Self::mentions(body, &TOO_LARGE)
    }

    /// Whether an error has one of these texts, which are in lower case.
    pub fn mentions(body: &[u8], texts: &[impl AsRef<str>]) -> bool {
        has_any(&searched(body), texts)
    }

    /// The cause of a response with this status and body.
    pub fn of(status: u16, body: &[u8]) -> Self {
        if matches!(status, 400..500) && is_about_account(Json::new(body)) {
            return Self::Credential;
        }
        let mut named = WORDS.iter().filter(|_| matches!(status, 400..500));
        let text = searched(body);
        // Gemini's answer for a cache or file that has expired.
        if status == 403 && has_any(&text, &["cachedcontent not found", "permission to access the file"]) {
            return Self::Request;
        }
        let named = named.find(|(_, words)| has_any(&text, words)).map(|(cause, _)| *cause);
        // A 403 for a model names the account, which callers must not learn.
        let named = named.filter(|cause| *cause != Self::NotFound || status == 400);
        named.unwrap_or(match status {
            401..=403 => Self::Credential,
            404 | 410 => Self::NotFound,
            408 | 504 => Self::Timeout,
            429 => Self::RateLimited,
            503 | 529 => Self::Overloaded,
            400..500 => Self::Request,
            _ => Self::ServerError,
        })
    }
}

/// An error that came with status 200.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// What went wrong.
    pub cause: Cause,
    /// The provider's own words.
    pub message: String,
    /// Its `error` as JSON; empty if that is too large, or if the gateway has found the fault.
    pub error: Box<[u8]>,
    /// The type of a Bedrock exception, or empty.
    pub kind: Box<[u8]>,
}

impl Failure {
    /// A fault that the gateway has found in a response.
    pub fn of_response(message: String) -> Self {
        Self { cause: Cause::ServerError, message, error: Box::default(), kind: Box::default() }
    }

    /// Reads an `error` object. `kind` is the type of a Bedrock exception, which stands beside it.
    pub fn of(error: Json<'_>, kind: &[u8]) -> Self {
        let [code, error_type, status, message] = error.pick(["code", "type", "status", "message"]);
        let kinds = searched(&[kind, code.raw(), error_type.raw(), status.raw()].concat());
        let by_type = || TYPES.iter().find(|(_, words)| has_any(&kinds, words)).map(|(status, _)| *status);
        let status = code.count().and_then(|code| u16::try_from(code).ok()).or_else(by_type);
        let cause = match Cause::of(400, error.raw()) {
            Cause::Request => Cause::of(status.unwrap_or(500), &[]),
            named => named,
        };
        let message = message.text().or_else(|| error.text()).unwrap_or_default();
        let message = message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned();
        let kept = Some(error.raw()).filter(|raw| raw.len() <= ERROR_BYTES_MAX).unwrap_or_default();
        Self { cause, message, error: kept.into(), kind: kind.into() }
    }
}

/// Providers quote the request in their messages, and this cause cools a whole target. So it isn't searched for: it must
/// be a code, or a message without the colon that follows a quoted member.
fn is_about_account(body: Json<'_>) -> bool {
    let body = body.items().next().unwrap_or(body);
    // xAI's has status 400, and its error is a text.
    if body.get("error").escaped().is_some_and(|text| text.starts_with(b"Incorrect API key provided")) {
        return true;
    }
    let error = Some(body.get("error")).filter(|error| error.is_object()).unwrap_or(body);
    let [code, kind, details, message] = error.pick(["code", "type", "details", "message"]);
    let mut codes = [code, kind].into_iter().chain(details.items().map(|detail| detail.get("reason")));
    let message = message.escaped().filter(|message| memmem::find(message, b": ").is_none()).unwrap_or_default();
    codes.any(|code| {
        matches!(
            code.escaped(),
            Some(
                b"insufficient_quota" | b"billing_error" | b"API_KEY_INVALID" | b"API_KEY_EXPIRED" | b"invalid_api_key"
            )
        )
    }) || [
        "Your credit balance is too low",
        "You have reached your specified",
        "API key not valid",
        "API key expired",
        "Please pass a valid API key",
    ]
    .iter()
    .any(|start| message.starts_with(start.as_bytes()))
}

fn searched(text: &[u8]) -> Vec<u8> {
    text[..text.len().min(SEARCHED_BYTES_MAX)].to_ascii_lowercase()
}

fn has_any(text: &[u8], words: &[impl AsRef<str>]) -> bool {
    words.iter().any(|word| memmem::find(text, word.as_ref().as_bytes()).is_some())
}
