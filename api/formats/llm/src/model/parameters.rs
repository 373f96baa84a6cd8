//! Which parameters and APIs a model takes. Its name gives the rules of its family, and its entry in a table overrides them.

mod family;

pub(super) use self::family::Families;
use super::Rules;
use crate::{
    catalog::{Dialect, Feature},
    json::Json,
};

/// From the least to the most.
const EFFORTS: [&str; 6] = ["minimal", "low", "medium", "high", "xhigh", "max"];

/// The keys that say whether a model has a feature. The last seven aren't LiteLLM's, but those of our corrections.
const FLAGS: [(&str, Feature); 19] = [
    ("supports_sampling_params", Feature::Sampling),
    ("supports_stop_sequences", Feature::Stops),
    ("supports_reasoning", Feature::Reasoning),
    ("supports_adaptive_thinking", Feature::AdaptiveThinking),
    ("supports_legacy_thinking", Feature::ThinkingBudget),
    ("supports_forced_tool_use", Feature::ForcedCall),
    ("supports_parallel_function_calling", Feature::SerialCalls),
    ("supports_assistant_prefill", Feature::Prefill),
    ("supports_system_messages", Feature::System),
    ("supports_bedrock_converse_cache_point", Feature::CachePoints),
    ("supports_bedrock_tool_cache_point", Feature::ToolCachePoints),
    ("supports_bedrock_converse_tool_result_images", Feature::ResultImages),
    ("supports_penalties", Feature::Penalties),
    ("supports_forced_tool_use_with_reasoning", Feature::ForcedCallWithReasoning),
    ("supports_json_object", Feature::JsonObject),
    ("supports_max_completion_tokens", Feature::MaxCompletionTokens),
    ("supports_max_tokens_below_16", Feature::SmallMaximum),
    ("supports_bedrock_converse_tool_result_status", Feature::ResultStatus),
    ("supports_bedrock_converse_content_beside_tool_results", Feature::ContentBesideResults),
];

/// The default is that of a model of which nothing is known: it lacks nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Parameters {
    /// It is one of Anthropic's.
    pub is_claude: bool,
    /// It is one of OpenAI's whose weights aren't public, so any server only stands in front of OpenAI's.
    pub is_gpt: bool,
    /// It takes Responses, and no Chat.
    pub needs_responses: bool,
    /// Its Chat refuses tools while it reasons.
    pub needs_responses_for_tools: bool,
    /// It reasons unless it is told not to.
    pub reasons_by_default: bool,
    /// Whether it can be told not to reason, if that is known.
    pub can_skip_reasoning: Option<bool>,
    /// The tokens of output that all such members of its family can write, or 0. It bounds nothing, as a newer one may write more.
    pub output_assumed: u32,
    /// A bit for each of [`EFFORTS`].
    lacked_efforts: u8,
    /// A bit for each [`Feature`].
    lacked: u32,
}

fn flag(value: Json<'_>) -> Option<bool> {
    value.is_set().then(|| value.raw() == b"true")
}

fn lists(list: Json<'_>, name: &str) -> bool {
    list.items().any(|item| item.escaped() == Some(name.as_bytes()))
}

impl Parameters {
    /// Reads a model's entry in a table, which is unset for a model that no table has. The built-in rules apply.
    pub fn read(name: &str, entry: Json<'_>) -> Self {
        Self::read_by(Rules::built_in(), name, entry)
    }

    pub(super) fn read_by(rules: &Rules, name: &str, entry: Json<'_>) -> Self {
        let mut parameters = rules.families.parameters(name).unwrap_or_else(|| {
            let mut parameters = Self::default();
            // An entry that describes features names reasoning if there is any. One with prices alone says nothing.
            if entry.get("supports_function_calling").is_set() {
                parameters.set(Feature::Reasoning, false);
                parameters.set_efforts(&EFFORTS[1..4]);
            }
            parameters
        });
        if entry.is_set() {
            parameters.read_features(entry);
            parameters.read_reasoning(entry);
        }
        parameters
    }

    fn read_features(&mut self, entry: Json<'_>) {
        for ((_, feature), value) in FLAGS.into_iter().zip(entry.pick(FLAGS.map(|(key, _)| key))) {
            self.set(feature, flag(value).unwrap_or(!self.lacks(feature)));
        }
        let [mode, endpoints, provider, choice, schema, native_schema, strict] = entry.pick([
            "mode",
            "supported_endpoints",
            "litellm_provider",
            "supports_tool_choice",
            "supports_response_schema",
            "supports_native_structured_output",
            "bedrock_converse_supports_strict_tools",
        ]);
        if mode.is_set() {
            self.needs_responses = mode.escaped() == Some(b"responses")
                || lists(endpoints, "/v1/responses") && !lists(endpoints, "/v1/chat/completions");
        }
        if flag(choice) == Some(false) {
            self.set(Feature::ForcedCall, false);
        }
        // `supports_response_schema` is also true where LiteLLM imitates it with a tool.
        if let Some(has) = flag(native_schema).or(flag(schema).filter(|has| !has)) {
            self.set(Feature::Schema, has);
        }
        if matches!(provider.escaped(), Some(b"bedrock" | b"bedrock_converse")) {
            let has_schema = flag(native_schema).unwrap_or(self.is_claude && !self.lacks(Feature::Schema));
            self.set(Feature::HourCachePoints, self.is_claude && !self.lacks(Feature::HourCachePoints));
            self.set(Feature::Schema, has_schema);
            self.set(Feature::StrictTools, flag(strict).unwrap_or(has_schema));
        }
    }

    fn read_reasoning(&mut self, entry: Json<'_>) {
        let [levels, default, by_default, always, none, efforts @ ..] = entry.pick([
            "reasoning_effort_levels",
            "default_reasoning_effort",
            "thinking_on_by_default",
            "thinking_always_on",
            "supports_none_reasoning_effort",
            "supports_minimal_reasoning_effort",
            "supports_low_reasoning_effort",
            "supports_medium_reasoning_effort",
            "supports_high_reasoning_effort",
            "supports_xhigh_reasoning_effort",
            "supports_max_reasoning_effort",
        ]);
        let listed = |effort| levels.is_array().then(|| lists(levels, effort));
        for (at, value) in efforts.into_iter().enumerate() {
            if let Some(has) = listed(EFFORTS[at]).or(flag(value)) {
                self.lacked_efforts = self.lacked_efforts & !(1 << at) | u8::from(!has) << at;
            }
        }
        // Anthropic's API has no such word, whatever a table says.
        self.lacked_efforts |= u8::from(self.is_claude);
        let can_skip = flag(always).map(|always| !always).or(listed("none")).or(flag(none));
        self.can_skip_reasoning = can_skip.or(self.can_skip_reasoning);
        let by_default = flag(by_default).or(default.escaped().map(|effort| effort != b"none"));
        self.reasons_by_default = by_default.unwrap_or(self.reasons_by_default || can_skip == Some(false));
    }

    /// Whether it is known to lack a feature.
    pub fn lacks(self, feature: Feature) -> bool {
        self.lacked & 1 << feature as u32 != 0
    }

    /// Says whether it has a feature.
    pub fn set(&mut self, feature: Feature, has: bool) {
        self.lacked = self.lacked & !(1 << feature as u32) | u32::from(!has) << feature as u32;
    }

    /// Overrules whether it takes an effort.
    pub fn set_takes_effort(&mut self, takes: bool) {
        if self.lacks(Feature::Reasoning) {
            self.lacked_efforts = 0;
        }
        self.set(Feature::Reasoning, takes);
    }

    /// Takes the effort `max` away.
    pub fn remove_max_effort(&mut self) {
        self.lacked_efforts |= 1 << (EFFORTS.len() - 1);
    }

    fn set_efforts(&mut self, efforts: &[impl AsRef<str>]) {
        let lacks = |effort: &str| efforts.iter().all(|own| own.as_ref() != effort);
        let bits = EFFORTS.into_iter().enumerate().map(|(at, effort)| u8::from(lacks(effort)) << at);
        self.lacked_efforts = bits.sum();
    }

    /// The nearest effort that it has, and the higher of two that are equally near.
    pub fn nearest_effort(self, effort: &str) -> Option<&'static str> {
        let asked = EFFORTS.iter().position(|known| *known == effort)?;
        let own = (0..EFFORTS.len()).rev().filter(|at| self.lacked_efforts & 1 << at == 0);
        own.min_by_key(|at| at.abs_diff(asked)).map(|at| EFFORTS[at])
    }

    /// Whether Chat's maximum of output must be spelled `max_tokens`.
    pub fn needs_max_tokens(self, dialect: &Dialect) -> bool {
        let is_overruled = dialect.is_guessed && self.refuses_max_tokens();
        dialect.needs_max_tokens && !is_overruled || self.lacks(Feature::MaxCompletionTokens)
    }

    /// Whether it is one of OpenAI's reasoning models, which take only `max_completion_tokens`.
    pub fn refuses_max_tokens(self) -> bool {
        self.is_gpt && (self.lacks(Feature::Sampling) || self.lacks(Feature::SamplingWithReasoning))
    }
}
