//! How servers of OpenAI's protocol depart from it.

use std::sync::LazyLock;

use serde::Deserialize;

use crate::Provider;

/// The default is OpenAI's own.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Dialect {
    /// It stands for any server, so what is known of a model counts for more.
    pub is_guessed: bool,
    /// It lacks `/v1/completions`.
    pub lacks_completions: bool,
    /// It embeds lists of tokens.
    pub takes_tokens: bool,
    /// It refuses a message with a member that it doesn't know.
    pub refuses_unknown_members: bool,
    /// Those of the [`Self::HINTS`] that it refuses.
    pub refuses_hints: Vec<String>,
    /// It lacks `/v1/responses`.
    pub is_chat_only: bool,
    /// It does have that API for some models, or at another path, so its host alone doesn't rule it out.
    pub has_some_responses: bool,
    /// It obeys `max_tokens`, and may refuse or ignore `max_completion_tokens`.
    pub needs_max_tokens: bool,
    /// It refuses `stream_options`.
    pub lacks_stream_options: bool,
    /// It passes `cache_control` on to Claude.
    pub takes_cache_marks: bool,
    /// IDs of calls are nine letters or digits, `seed` is `random_seed`, and the user can't speak right after a tool.
    pub has_mistral_rules: bool,
    /// What its Chat lacks, whatever the model.
    pub lacks: Vec<Feature>,
    /// The highest `temperature`, as JSON, unless that is 2.
    pub temperature_max: Option<String>,
    /// How it is told to reason.
    pub effort: EffortForm,
    /// Patterns of the older models that its own API only switches on and off. Ollama before 0.17.7 refuses a level for them.
    pub without_levels: Vec<String>,
    /// How it takes earlier reasoning back.
    pub reasoning: ReasoningForm,
    caller_id: CallerId,
}

/// Something that a request may ask for, and that a model or its provider may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Feature {
    /// `temperature`, `top_p`, `top_k` and the penalties.
    Sampling,
    /// The same while it reasons.
    SamplingWithReasoning,
    /// `frequency_penalty` and `presence_penalty`.
    Penalties,
    /// Stop sequences.
    Stops,
    /// Any setting of reasoning.
    Reasoning,
    /// Thinking without a budget: Claude's `adaptive`, and Gemini's levels.
    AdaptiveThinking,
    /// Claude's `budget_tokens`.
    ThinkingBudget,
    /// Taking back reasoning after the prompt before it has changed.
    EditedHistory,
    /// A `tool_choice` that demands a call.
    ForcedCall,
    /// The same while it reasons.
    ForcedCallWithReasoning,
    /// `parallel_tool_calls`.
    SerialCalls,
    /// `strict` on a tool.
    StrictTools,
    /// A response by JSON Schema.
    Schema,
    /// A response as any JSON object.
    JsonObject,
    /// Either of these beside tools.
    JsonWithTools,
    /// A conversation that ends with the assistant's words.
    Prefill,
    /// A system prompt.
    System,
    /// Chat's `max_completion_tokens`.
    MaxCompletionTokens,
    /// A maximum of output below 16.
    SmallMaximum,
    /// Converse's cache points.
    CachePoints,
    /// The same among tools.
    ToolCachePoints,
    /// The same for an hour.
    HourCachePoints,
    /// Images in a tool's result, in Converse.
    ResultImages,
    /// The `status` of such a result.
    ResultStatus,
    /// Other content in the message of such a result.
    ContentBesideResults,
}

/// The members of Chat that set reasoning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum EffortForm {
    /// `reasoning_effort`.
    #[default]
    Flat,
    /// `reasoning.effort`.
    Nested,
    /// The same for Claude, and `reasoning_effort` for other models.
    NestedForClaude,
    /// `reasoning_effort`, but `thinking.type` switches reasoning off.
    Switched,
}

/// The member of an assistant's message that has its reasoning.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ReasoningForm {
    /// `reasoning_content`.
    #[default]
    Content,
    /// The same, which each message with calls must have.
    RequiredContent,
    /// `reasoning`.
    Reasoning,
    /// It takes neither.
    None,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
enum CallerId {
    #[default]
    SafetyIdentifier,
    User,
    None,
}

impl Dialect {
    /// The members of OpenAI's Chat that a call can do without.
    pub const HINTS: [&str; 7] =
        ["store", "metadata", "user", "safety_identifier", "prompt_cache_key", "prompt_cache_retention", "verbosity"];

    /// That of a provider. An unknown one is taken to speak as OpenAI does.
    pub fn of(provider: Option<&Provider>) -> &Self {
        static OPENAI: LazyLock<Dialect> = LazyLock::new(Dialect::default);
        provider.map_or(&OPENAI, |provider| &provider.dialect)
    }

    /// The member of Chat and Responses that says who asks.
    pub fn caller_member(&self) -> Option<&'static str> {
        match self.caller_id {
            CallerId::SafetyIdentifier => Some("safety_identifier"),
            CallerId::User => Some("user"),
            CallerId::None => None,
        }
    }
}
