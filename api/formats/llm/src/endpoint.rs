//! The routes of the four protocols.

mod objects;

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// What is escaped in a model's name, so that it stays one segment of a path.
pub(crate) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Whose API a caller or a provider speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the providers' names")]
pub enum Protocol {
    OpenAi,
    Anthropic,
    Gemini,
    Bedrock,
}

impl Protocol {
    /// As the resource model spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::OpenAi => "OPENAI",
            Self::Anthropic => "ANTHROPIC",
            Self::Gemini => "GEMINI",
            Self::Bedrock => "BEDROCK",
        }
    }

    /// The protocol that a path belongs to, also if it is no route. `hint` is what the request's headers suggest.
    pub fn of_path(path: &str, hint: Self) -> Self {
        match () {
            () if path.starts_with("/v1/messages") => Self::Anthropic,
            () if path.starts_with("/v1beta/") || path.starts_with("/ws/google.") => Self::Gemini,
            () if path.starts_with("/model/") => Self::Bedrock,
            () => hint,
        }
    }
}

/// What a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "named after their paths")]
pub enum Endpoint {
    ChatCompletions,
    Responses,
    Compact,
    /// All routes below `/v1/responses/ID` and `/v1beta/interactions/ID`.
    StoredResponse,
    /// `/v1/conversations` and all routes below it.
    Conversation,
    Completions,
    Embeddings,
    Moderations,
    ModelsList,
    ModelsGet,
    Messages,
    CountTokens,
    GenerateContent,
    EmbedContent,
    Converse,
    InvokeModel,
    Audio,
    Images,
    Rerank,
    Interactions,
    /// `/v2/chat`. Cohere's own routes count as OpenAI's protocol, which is that of its targets.
    CohereChat,
    CohereChatV1,
    CohereEmbed,
    Files,
    Batches,
    GeminiFiles,
    GeminiUpload,
    /// All routes of `/v1/containers` but the creation.
    Containers,
    NewContainer,
    /// Lists, reads or deletes Gemini's `cachedContents`.
    Caches,
    NewCache,
    CacheLifetime,
    /// A voice conversation over WebSocket: OpenAI's Realtime API, or Gemini Live.
    Realtime,
    /// Makes a browser's token for such a conversation.
    ClientSecret,
    /// One that only a provider's `passRoutes` names, so [`Recognized::of`] never finds it.
    Other,
}

impl Endpoint {
    /// Its `route` and its `operation`, as the resource model spells them. Routes that do the same share a name, so that
    /// a rule about one holds for the others.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::ChatCompletions | Self::CohereChat | Self::CohereChatV1 => ("CHAT_COMPLETIONS", "GENERATE"),
            Self::Responses | Self::Compact => ("RESPONSES", "GENERATE"),
            Self::StoredResponse | Self::Conversation => ("STORED_RESPONSE", "MANAGE_RESPONSES"),
            Self::Completions => ("COMPLETIONS", "GENERATE"),
            Self::Embeddings | Self::CohereEmbed => ("EMBEDDINGS", "EMBED"),
            Self::Moderations => ("MODERATIONS", "MODERATE"),
            Self::ModelsList => ("MODELS_LIST", "LIST_MODELS"),
            Self::ModelsGet => ("MODELS_GET", "GET_MODEL"),
            Self::Messages => ("MESSAGES", "GENERATE"),
            Self::CountTokens => ("COUNT_TOKENS", "COUNT_TOKENS"),
            Self::GenerateContent | Self::Interactions => ("GENERATE_CONTENT", "GENERATE"),
            Self::EmbedContent => ("EMBED_CONTENT", "EMBED"),
            Self::Converse => ("CONVERSE", "GENERATE"),
            Self::InvokeModel => ("INVOKE_MODEL", "RAW_INFERENCE"),
            Self::Audio => ("AUDIO", "RAW_INFERENCE"),
            Self::Images => ("IMAGES", "RAW_INFERENCE"),
            Self::Rerank => ("RERANK", "RAW_INFERENCE"),
            Self::Files | Self::GeminiFiles | Self::GeminiUpload => ("FILES", "MANAGE_FILES"),
            Self::Containers => ("CONTAINERS", "MANAGE_FILES"),
            Self::Caches => ("CACHES", "MANAGE_FILES"),
            // Rules about prompts must hold for what a model will read later.
            Self::NewContainer => ("CONTAINERS", "GENERATE"),
            Self::NewCache | Self::CacheLifetime => ("CACHES", "GENERATE"),
            Self::Batches => ("BATCHES", "MANAGE_BATCHES"),
            Self::Realtime | Self::ClientSecret => ("REALTIME", "GENERATE"),
            Self::Other => ("OTHER", "RAW_INFERENCE"),
        }
    }

    /// Whether it reads the list of models.
    pub fn is_list(self) -> bool {
        matches!(self, Self::ModelsList | Self::ModelsGet)
    }

    /// Whether its body is a request to a model.
    pub fn names_model(self) -> bool {
        !self.is_list() && !self.is_file_or_batch() && !matches!(self, Self::StoredResponse | Self::Conversation)
    }

    /// Whether it is about files, batches, containers or caches, and names no model.
    pub fn is_file_or_batch(self) -> bool {
        matches!(
            self,
            Self::Files | Self::Batches | Self::GeminiFiles | Self::GeminiUpload | Self::Containers | Self::Caches
        )
    }

    /// Whether it has a provider keep something for a fee.
    pub fn is_storage(self) -> bool {
        matches!(self, Self::NewContainer | Self::NewCache | Self::CacheLifetime)
    }

    /// Whether it is served only where `passThrough` names it.
    pub fn is_passed(self) -> bool {
        matches!(self, Self::Audio | Self::Images | Self::Rerank)
    }

    /// Whether it is a voice conversation, or prepares one.
    pub fn is_voice(self) -> bool {
        matches!(self, Self::Realtime | Self::ClientSecret)
    }

    /// Whether only Cohere has it.
    pub fn is_of_cohere(self) -> bool {
        matches!(self, Self::CohereChat | Self::CohereChatV1 | Self::CohereEmbed)
    }

    /// Whether providers charge for it.
    pub fn is_metered(self) -> bool {
        self.names_model() && !matches!(self, Self::CountTokens | Self::Moderations | Self::ClientSecret)
    }

    /// Whether the model may write something.
    pub fn has_output(self) -> bool {
        self.is_metered()
            && !self.is_storage()
            && !matches!(self, Self::Embeddings | Self::EmbedContent | Self::CohereEmbed | Self::Rerank)
    }

    /// Whether the model is known to write text.
    pub fn writes_text(self) -> bool {
        self.has_output() && !self.is_passed() && self != Self::Other
    }
}

/// A request's route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recognized {
    /// The protocol that has it.
    pub protocol: Protocol,
    /// What it asks for.
    pub endpoint: Endpoint,
    /// The model's name, the ID, Gemini Live's version or the word `speech` that stands in the path, escaped; empty if there is none.
    pub segment: Box<str>,
    /// Whether the path asks for a stream.
    pub is_stream: bool,
}

impl Recognized {
    /// The route of an escaped path. Three protocols list their models at `/v1/models`, so `hint` decides there.
    pub fn of(method: &str, path: &str, hint: Protocol) -> Option<Self> {
        use {Endpoint as E, Protocol as P};
        let (version, rest) = path.strip_prefix('/')?.split_once('/')?;
        let lister = match (version, hint) {
            ("v1beta", _) => P::Gemini,
            (_, P::Bedrock) => P::OpenAi,
            _ => hint,
        };
        let (protocol, endpoint, segment, is_stream) = match (method, version, rest) {
            ("POST", "v1", "chat/completions") => (P::OpenAi, E::ChatCompletions, "", false),
            ("POST", "v1", "responses") => (P::OpenAi, E::Responses, "", false),
            ("POST", "v1", "responses/compact") => (P::OpenAi, E::Compact, "", false),
            ("POST", "v1", "responses/input_tokens") => (P::OpenAi, E::CountTokens, "", false),
            (_, "v1", _) if rest.starts_with("responses/") => {
                (P::OpenAi, E::StoredResponse, response_id(method, rest)?, false)
            }
            ("POST", "v1", "conversations") => (P::OpenAi, E::Conversation, "", false),
            (_, "v1", _) if let Some(rest) = rest.strip_prefix("conversations/") => {
                (P::OpenAi, E::Conversation, conversation_id(method, rest)?, false)
            }
            ("POST", "v1", "completions") => (P::OpenAi, E::Completions, "", false),
            ("POST", "v1", "embeddings") => (P::OpenAi, E::Embeddings, "", false),
            ("POST", "v1", "moderations") => (P::OpenAi, E::Moderations, "", false),
            ("POST", "v1", "audio/speech") => (P::OpenAi, E::Audio, "speech", false),
            ("POST", "v1", "audio/transcriptions" | "audio/translations") => (P::OpenAi, E::Audio, "", false),
            ("POST", "v1", "images/generations" | "images/edits" | "images/variations") => {
                (P::OpenAi, E::Images, "", false)
            }
            ("POST", "v1", "rerank") => (P::OpenAi, E::Rerank, "", false),
            ("GET", "v1", "realtime") => (P::OpenAi, E::Realtime, "", true),
            ("POST", "v1", "realtime/client_secrets") => (P::OpenAi, E::ClientSecret, "", false),
            ("GET", "ws" | "", _) => (P::Gemini, E::Realtime, live_version(path)?, true),
            ("POST", "v1", "messages") => (P::Anthropic, E::Messages, "", false),
            ("POST", "v1", "messages/count_tokens") => (P::Anthropic, E::CountTokens, "", false),
            ("POST", "v2", "chat") => (P::OpenAi, E::CohereChat, "", false),
            ("POST", "v1", "chat") => (P::OpenAi, E::CohereChatV1, "", false),
            ("POST", "v1" | "v2", "embed") => (P::OpenAi, E::CohereEmbed, "", false),
            ("POST", "v1" | "v1beta", "interactions") => (P::Gemini, E::Interactions, "", false),
            (_, "v1" | "v1beta", _) if let Some(rest) = rest.strip_prefix("interactions/") => {
                (P::Gemini, E::StoredResponse, interaction_id(method, rest)?, false)
            }
            _ if let Some((protocol, endpoint, id)) = objects::route(method, path, hint) => {
                (protocol, endpoint, id, false)
            }
            (_, "v1", _) if let Some((protocol, endpoint, id)) = file_or_batch(method, rest, hint) => {
                (protocol, endpoint, id, false)
            }
            ("GET", "v1" | "v1beta", "models") => (lister, E::ModelsList, "", false),
            ("GET", "v1" | "v1beta", _) => (lister, E::ModelsGet, rest.strip_prefix("models/")?, false),
            ("POST", "v1" | "v1beta", _) => {
                let (model, method) = rest.strip_prefix("models/")?.rsplit_once(':')?;
                let endpoint = match method {
                    "generateContent" | "streamGenerateContent" => E::GenerateContent,
                    "embedContent" | "batchEmbedContents" | "predict" => E::EmbedContent,
                    "countTokens" => E::CountTokens,
                    _ => return None,
                };
                (P::Gemini, endpoint, model, method.starts_with("stream"))
            }
            ("POST", "model", _) => {
                let (model, method) = rest.rsplit_once('/')?;
                let endpoint = match method {
                    "converse" | "converse-stream" => E::Converse,
                    "invoke" | "invoke-with-response-stream" => E::InvokeModel,
                    "count-tokens" => E::CountTokens,
                    _ => return None,
                };
                (P::Bedrock, endpoint, model, method.ends_with("stream"))
            }
            _ => return None,
        };
        Some(Self { protocol, endpoint, segment: segment.into(), is_stream })
    }

    /// Whether it belongs to OpenAI's Responses API.
    pub fn is_of_responses(&self) -> bool {
        use Endpoint as E;
        self.protocol == Protocol::OpenAi
            && matches!(self.endpoint, E::Responses | E::Compact | E::CountTokens | E::StoredResponse | E::Conversation)
    }

    /// Whether it belongs to Google's Interactions API.
    pub fn is_of_interactions(&self) -> bool {
        self.protocol == Protocol::Gemini && matches!(self.endpoint, Endpoint::Interactions | Endpoint::StoredResponse)
    }

    /// Whether it makes audio. The other routes for audio transcribe it.
    pub fn is_speech(&self) -> bool {
        self.endpoint == Endpoint::Audio && &*self.segment == "speech"
    }

    /// Whether the model is named in the path.
    pub fn has_model(&self) -> bool {
        if self.endpoint.is_storage() || self.endpoint.is_file_or_batch() || self.endpoint.is_voice() {
            return false;
        }
        matches!(self.protocol, Protocol::Gemini | Protocol::Bedrock)
            && !self.is_of_interactions()
            && (self.endpoint != Endpoint::Other || !self.segment.is_empty())
            || self.endpoint.is_list()
    }

    /// The model in the path.
    pub fn model(&self) -> Cow<'_, str> {
        percent_decode_str(&self.segment).decode_utf8_lossy()
    }
}

/// The version in the path of Gemini Live. Google's SDKs double the first slash if their base URL ends with one.
fn live_version(path: &str) -> Option<&str> {
    let rest = path.trim_start_matches('/').strip_prefix("ws/google.ai.generativelanguage.")?;
    let version = rest.strip_suffix(".GenerativeService.BidiGenerateContent")?;
    matches!(version, "v1" | "v1beta" | "v1alpha").then_some(version)
}

/// The ID in a route of a stored response.
fn response_id<'a>(method: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix("responses/")?;
    let (id, action) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let is_route = matches!((method, action), ("GET", "" | "/input_items") | ("DELETE", "") | ("POST", "/cancel"));
    (is_route && !id.is_empty()).then_some(id)
}

/// The ID in what follows `/v1beta/interactions/`, if that is a route.
fn interaction_id<'a>(method: &str, path: &'a str) -> Option<&'a str> {
    let (id, action) = path.split_at(path.find('/').unwrap_or(path.len()));
    let is_route = matches!((method, action), ("GET" | "DELETE", "") | ("POST", "/cancel"));
    (is_route && !id.is_empty()).then_some(id)
}

/// The conversation's ID in what follows `/v1/conversations/`, if that is a route.
fn conversation_id<'a>(method: &str, path: &'a str) -> Option<&'a str> {
    let segments: Vec<_> = path.splitn(4, '/').collect();
    let is_route = matches!(
        (method, &segments[1..]),
        ("GET" | "POST" | "DELETE", []) | ("GET" | "POST", ["items"]) | ("GET" | "DELETE", ["items", _])
    );
    (is_route && !segments.contains(&"")).then_some(segments[0])
}

/// A route of files or batches, with the ID in it if it has one.
fn file_or_batch<'a>(method: &str, path: &'a str, hint: Protocol) -> Option<(Protocol, Endpoint, &'a str)> {
    use {Endpoint as E, Protocol as P};
    let of_files = if hint == P::Anthropic { hint } else { P::OpenAi };
    let all = [
        ("files", of_files, E::Files),
        ("batches", P::OpenAi, E::Batches),
        ("messages/batches", P::Anthropic, E::Batches),
    ];
    let (start, protocol, endpoint) = all.into_iter().find(|(start, ..)| path.starts_with(start))?;
    let Some(rest) = path[start.len()..].strip_prefix('/') else {
        return (path == start && matches!(method, "GET" | "POST")).then_some((protocol, endpoint, ""));
    };
    let (id, action) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let is_route = match (method, action, endpoint) {
        ("GET", "", _) | ("GET", "/content", E::Files) | ("DELETE", "", E::Files) | ("POST", "/cancel", E::Batches) => {
            true
        }
        ("GET", "/results", E::Batches) | ("DELETE", "", E::Batches) => protocol == P::Anthropic,
        _ => false,
    };
    (is_route && !id.is_empty()).then_some((protocol, endpoint, id))
}

/// The path that a provider is asked for: with its own name of the model, and with `base` in place of the API's version.
/// `None` if `path` has lost the model.
pub fn upstream_path(route: &Recognized, path: &str, base: &str, model: &str) -> Option<String> {
    if route.endpoint.is_of_cohere() {
        // Its own API stands beside the one that imitates OpenAI's, and the version decides what a body means.
        let root = ["/compatibility/v1", "/v1", "/v2"].iter().find_map(|end| base.strip_suffix(end));
        return Some([root.unwrap_or(base), path].concat());
    }

    let versioned =
        ["/v1", "/v1beta"].iter().find_map(|version| path.strip_prefix(version).filter(|rest| rest.starts_with('/')));
    let path = versioned.filter(|_| !base.is_empty()).unwrap_or(path);
    if route.is_of_interactions()
        && let Some(location) = base.strip_suffix("/publishers/google")
    {
        // Vertex AI has them below no publisher, and Google's SDK calls them in the beta version.
        return Some([location, path].concat().replacen("/v1/", "/v1beta1/", 1));
    }
    if !route.has_model() {
        return Some([base, path].concat());
    }
    let (start, method) = path.split_at(path.rfind(if route.protocol == Protocol::Gemini { ':' } else { '/' })?);
    let start = start.strip_suffix(&*route.segment)?;
    Some(format!("{base}{start}{}{method}", utf8_percent_encode(model, ESCAPED)))
}
