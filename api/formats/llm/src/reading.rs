//! What a provider's response says of its usage, its content and its end. Whole responses and the events of streams have the
//! same members for the most part, so one reader serves both.

mod chat;
mod cohere;
mod containers;
mod interactions;
mod other;
mod tail;
mod tools;
mod unclassified;
mod usage;
mod voice;

use base64::{Engine, prelude::BASE64_STANDARD};

pub use self::usage::{Units, Usage};
use self::{tools::Queries, unclassified::Unclassified};
pub(crate) use self::{tools::ToolRun, usage::UNITS_MAX};
use crate::{Endpoint, Failure, json::Json, price::Search};

const NAME_BYTES_MAX: usize = 256;
/// The usual pace of speech. In bytes of UTF-8, it is much the same for Latin and Chinese script.
pub(crate) const SPOKEN_BYTES_PER_SECOND: u64 = 15;

/// Why the model stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FinishReason<'a> {
    /// The provider's word.
    pub raw: &'a str,
    /// Responses and Gemini have no word for a stop at a tool call.
    calls_tool: bool,
}

impl FinishReason<'_> {
    /// As the resource model spells it.
    pub fn name(self) -> &'static str {
        match self.raw {
            "completed" | "STOP" | "COMPLETE" if self.calls_tool => "TOOL_CALL",
            "stop" | "eos" | "completed" | "end_turn" | "stop_sequence" | "pause_turn" | "STOP" => "STOP",
            "length"
            | "model_length"
            | "max_output_tokens"
            | "max_tokens"
            | "model_context_window_exceeded"
            | "MAX_TOKENS" => "LENGTH",
            "tool_calls" | "function_call" | "tool_use" => "TOOL_CALL",
            "content_filter"
            | "refusal"
            | "SAFETY"
            | "RECITATION"
            | "BLOCKLIST"
            | "PROHIBITED_CONTENT"
            | "SPII"
            | "guardrail_intervened"
            | "content_filtered" => "CONTENT_FILTER",
            "failed"
            | "error"
            | "MALFORMED_FUNCTION_CALL"
            | "MISSING_THOUGHT_SIGNATURE"
            | "OTHER"
            | "malformed_model_output"
            | "malformed_tool_use" => "ERROR",
            // Cohere's, and those of Interactions.
            "COMPLETE" | "STOP_SEQUENCE" => "STOP",
            "ERROR_LIMIT" | "requires_continuation" | "budget_exceeded" => "LENGTH",
            "TOOL_CALL" | "requires_action" => "TOOL_CALL",
            "ERROR_TOXIC" => "CONTENT_FILTER",
            "ERROR" | "TIMEOUT" => "ERROR",
            _ => "OTHER",
        }
    }
}

/// What was read of a response so far.
#[derive(Debug, Clone, Default)]
pub struct Reading {
    /// The last usage that the provider reported.
    pub usage: Option<Usage>,
    /// What else it bills.
    pub units: Units,
    /// The cost that it has stated, in millionths of a dollar.
    pub stated_cost: Option<u64>,
    /// Whether the usage covers the whole response.
    pub is_usage_final: bool,
    /// Whether the usage says nothing of the input.
    pub lacks_input: bool,
    /// The bytes of text, reasoning and tool arguments.
    pub output_bytes: u64,
    /// Whether the model has begun to answer, to think or to run a tool.
    pub has_content: bool,
    /// Whether the end mark has come.
    pub is_complete: bool,
    /// Whether nothing of use follows. Usage may come after the end mark.
    pub is_over: bool,
    /// The error that it ended with.
    pub failure: Option<Failure>,
    /// The provider's ID of the response.
    pub id: String,
    /// The model that the provider says it used.
    pub model: String,
    /// The tier that the provider says it used.
    pub tier: String,
    pub(crate) search: Option<Search>,
    pub(crate) is_fast: Option<bool>,
    pub(crate) is_regional: Option<bool>,
    /// Whether it is a refusal that Anthropic doesn't bill if it comes before any output.
    pub(crate) is_free_refusal: bool,
    /// The size of a transcript, which shows how long its recording is at least.
    pub(crate) transcript_bytes: u64,
    /// Whether `units` has all that is billed, so that the request adds none.
    pub(crate) has_all_units: bool,
    /// The first bytes of speech.
    speech: Vec<u8>,
    pub(crate) tool_runs: Vec<ToolRun>,
    pub(crate) unclassified: Unclassified,
    /// Whether it has an item for each call of a tool.
    pub(crate) shows_tool_calls: bool,
    queries: Queries,
    /// Whether an interaction's last event has a token to go on with, and the usage so far.
    is_at_checkpoint: bool,
    /// Whether the usage of an unknown route is only that of its stream's first event.
    is_usage_early: bool,
    finish_reason: String,
    calls_tool: bool,
    /// Anthropic's input without its cached parts, which later events may leave out.
    uncached: u64,
}

/// Keeps the first value that is a string.
fn keep(kept: &mut String, value: Json<'_>) {
    if kept.is_empty()
        && let Some(text) = value.text()
    {
        kept.push_str(&text[..text.floor_char_boundary(NAME_BYTES_MAX)]);
    }
}

impl Reading {
    /// Reads a response that isn't streamed.
    pub fn of_whole(endpoint: Endpoint, body: &[u8]) -> Self {
        let mut reading = Self { is_complete: true, ..Self::default() };
        reading.add(endpoint, &[], Json::new(body));
        reading
    }

    /// Why the model stopped, if it has.
    pub fn finish_reason(&self) -> Option<FinishReason<'_>> {
        (!self.finish_reason.is_empty())
            .then_some(FinishReason { raw: &self.finish_reason, calls_tool: self.calls_tool })
    }

    /// Reads an event, or a whole response. `kind` is the type of a Bedrock event. Returns whether it is a chunk of Chat that
    /// has nothing but the usage.
    pub fn add(&mut self, endpoint: Endpoint, kind: &[u8], data: Json<'_>) -> bool {
        match endpoint {
            Endpoint::ChatCompletions | Endpoint::Completions | Endpoint::Embeddings => {
                return self.chat(endpoint, data);
            }
            Endpoint::Responses | Endpoint::Compact => self.responses(data),
            Endpoint::Messages => self.messages(data),
            Endpoint::GenerateContent | Endpoint::EmbedContent => self.gemini(data),
            Endpoint::Interactions => self.interaction_event(data),
            Endpoint::CohereChat | Endpoint::CohereChatV1 | Endpoint::CohereEmbed => self.cohere(data),
            Endpoint::Converse => self.converse(kind, data),
            Endpoint::InvokeModel => self.invoke(kind, data),
            Endpoint::Audio | Endpoint::Images | Endpoint::Rerank => self.passed(endpoint, data),
            Endpoint::Other => self.other(data),
            Endpoint::NewCache => self.cache_usage(data.get("usageMetadata")),
            // Their price is a fee.
            Endpoint::NewContainer | Endpoint::CacheLifetime => {
                self.usage = Some(Usage::default());
                self.is_usage_final = true;
            }
            Endpoint::Moderations
            | Endpoint::CountTokens
            | Endpoint::ModelsList
            | Endpoint::ModelsGet
            | Endpoint::Files
            | Endpoint::Batches
            | Endpoint::GeminiFiles
            | Endpoint::GeminiUpload
            | Endpoint::Containers
            | Endpoint::Caches
            | Endpoint::Conversation
            | Endpoint::Realtime
            | Endpoint::ClientSecret
            | Endpoint::StoredResponse => {}
        }
        false
    }

    fn fail(&mut self, error: Json<'_>) {
        if error.is_set() {
            self.failure = Some(Failure::of(error, &[]));
        }
    }

    /// Ends the response if there is a reason.
    fn finish(&mut self, reason: Json<'_>) {
        if reason.escaped().is_some_and(|reason| !reason.is_empty()) {
            keep(&mut self.finish_reason, reason);
            self.is_complete = true;
        }
    }

    fn content(&mut self, value: Json<'_>) {
        let length = match value.raw() {
            b"null" | b"[]" | b"{}" => 0,
            raw => value.escaped().unwrap_or(raw).len(),
        };
        self.output_bytes += length as u64;
        self.has_content |= length > 0;
    }

    fn responses(&mut self, data: Json<'_>) {
        let [kind, delta, item, response, error] = data.pick(["type", "delta", "item", "response", "error"]);
        let response = match kind.escaped() {
            None if self.is_complete => data,
            None => return self.fail(error),
            Some(b"error") => return self.fail(if error.is_set() { error } else { data }),
            Some(b"response.completed" | b"response.incomplete" | b"response.failed") => response,
            Some(b"response.output_item.added") => {
                let kind = item.get("type").escaped().unwrap_or_default();
                return self.has_content |= kind == b"reasoning" || kind.ends_with(b"_call");
            }
            Some(b"response.output_item.done") => return self.output_item(item),
            Some(_) => return self.content(delta),
        };
        let [status, details, usage, error, id, model, tier, output, tools, tool_usage] = response.pick([
            "status",
            "incomplete_details",
            "usage",
            "error",
            "id",
            "model",
            "service_tier",
            "output",
            "tools",
            "tool_usage",
        ]);
        self.responses_tools(output, tools, tool_usage);
        if self.units.container_gigabytes > 0 && output.items().next().is_some() {
            self.units.container_gigabytes = containers::started_gigabytes(output, tools, response.get("created_at"));
        }
        self.fail(error);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        keep(&mut self.tier, tier);
        (self.is_complete, self.is_over) = (true, true);
        self.finish(details.get("reason"));
        self.finish(status);
        self.openai_usage(Endpoint::Responses, usage);
    }

    fn messages(&mut self, data: Json<'_>) {
        let [kind, delta, message, usage, error] = data.pick(["type", "delta", "message", "usage", "error"]);
        self.fail(error);
        let message = match kind.escaped().unwrap_or_default() {
            b"content_block_start" => {
                let [kind, results] = data.get("content_block").pick(["type", "content"]);
                let kind = kind.escaped().unwrap_or_default();
                // The provider's count comes at the end, which a caller needn't wait for.
                if kind == b"web_search_tool_result" && results.is_array() {
                    tools::increment(&mut self.units.searches);
                }
                // Hidden thinking sends nothing more until it ends.
                return self.has_content |=
                    kind.ends_with(b"thinking") || kind.ends_with(b"tool_use") || kind == b"compaction";
            }
            b"content_block_delta" => {
                self.has_content = true;
                let parts = delta.members().filter(|member| !matches!(&*member.key, b"type" | b"signature"));
                return parts.for_each(|member| self.content(member.value));
            }
            b"message_delta" => {
                // The response is complete only with `message_stop`.
                keep(&mut self.finish_reason, delta.get("stop_reason"));
                self.note_refusal(delta);
                let is_reported = self.anthropic_usage(usage);
                self.is_usage_final = is_reported && !self.finish_reason.is_empty();
                return;
            }
            b"message_stop" => return (self.is_complete, self.is_over) = (true, true),
            b"message_start" => message,
            _ => data,
        };
        let [id, model, reason, usage] = message.pick(["id", "model", "stop_reason", "usage"]);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        self.finish(reason);
        self.note_refusal(message);
        self.anthropic_usage(usage);
    }

    fn note_refusal(&mut self, message: Json<'_>) {
        let is_billed =
            |category: Json<'_>| matches!(category.escaped(), Some(b"bio" | b"frontier_llm" | b"reasoning_extraction"));
        self.is_free_refusal =
            self.finish_reason == "refusal" && !is_billed(message.get("stop_details").get("category"));
    }

    fn gemini(&mut self, data: Json<'_>) {
        let [candidates, usage, feedback, error, id, model, predictions] = data.pick([
            "candidates",
            "usageMetadata",
            "promptFeedback",
            "error",
            "responseId",
            "modelVersion",
            "predictions",
        ]);
        self.fail(error);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        for candidate in candidates.items() {
            let [content, reason, grounding] = candidate.pick(["content", "finishReason", "groundingMetadata"]);
            for part in content.get("parts").items() {
                let [text, call, media, tool_call, code, thought] =
                    part.pick(["text", "functionCall", "inlineData", "toolCall", "executableCode", "thought"]);
                let is_thought = thought.raw() == b"true";
                self.calls_tool |= call.is_set();
                self.has_content |= is_thought;
                if media.is_set() && !is_thought {
                    tools::increment(&mut self.units.images);
                }
                self.tool_call(tool_call);
                [text, call, media, tool_call, code].into_iter().for_each(|kind| self.content(kind));
            }
            self.grounding(grounding);
            self.finish(reason);
        }
        let block_reason = feedback.get("blockReason");
        self.finish(block_reason);
        self.predictions_usage(predictions);
        self.gemini_usage(usage);
        // A blocked prompt has no output, but its input may be billed.
        if block_reason.is_set() && self.usage.is_none() && !self.has_content {
            (self.usage, self.is_usage_final) = (Some(Usage::default()), self.is_complete);
        }
        self.lacks_input = self.usage.is_some_and(|usage| usage.input == 0);
    }

    fn converse(&mut self, kind: &[u8], data: Json<'_>) {
        if kind.ends_with(b"Exception") {
            return self.failure = Some(Failure::of(data, kind));
        }
        let [delta, reason, usage, tier] = data.pick(["delta", "stopReason", "usage", "serviceTier"]);
        keep(&mut self.tier, tier.get("type"));
        self.has_content |= delta.is_set();
        delta.members().for_each(|member| self.content(member.value));
        self.finish(reason);
        self.converse_usage(usage);
    }

    /// Sound, images and reranking.
    fn passed(&mut self, endpoint: Endpoint, data: Json<'_>) {
        let [kind, usage, error, items, duration, meta] =
            data.pick(["type", "usage", "error", "data", "duration", "meta"]);
        self.fail(error);
        self.has_content |= !error.is_set();
        let kind = kind.escaped().unwrap_or_default();
        self.is_complete |= data.raw() == b"[DONE]" || kind.ends_with(b".done") || kind.ends_with(b".completed");
        match endpoint {
            Endpoint::Images => items.items().for_each(|_| tools::increment(&mut self.units.images)),
            Endpoint::Audio => {
                let [whole, delta] =
                    data.pick(["text", "delta"]).map(|text| text.text().map_or(0, |it| it.len() as u64));
                self.transcript_bytes = whole.max(self.transcript_bytes + delta);
                self.set_duration(duration.number());
            }
            _ => self.billed_units(meta),
        }
        self.openai_usage(endpoint, usage);
        if let Some(usage) = self.usage.as_mut().filter(|_| kind.starts_with(b"speech.")) {
            usage.audio_output = usage.output;
        }
        self.is_usage_final = self.is_complete && self.usage.is_some();
    }

    /// Bodies and chunks are the model's own. Those of Anthropic are understood, and Bedrock adds its counts to any last chunk.
    fn invoke(&mut self, kind: &[u8], data: Json<'_>) {
        if kind.is_empty() {
            let images = data.pick(["images", "artifacts"]).into_iter().flat_map(Json::items);
            images.for_each(|_| tools::increment(&mut self.units.images));
            return self.messages(data);
        }
        if kind != b"chunk" {
            return self.converse(kind, data);
        }
        let chunk = BASE64_STANDARD.decode(&*data.get("bytes").text().unwrap_or_default()).unwrap_or_default();
        let chunk = Json::new(&chunk);
        let [kind, metrics, guardrail] =
            chunk.pick(["type", "amazon-bedrock-invocationMetrics", "amazon-bedrock-guardrailAction"]);
        if kind.is_set() {
            self.messages(chunk)
        } else {
            self.content(chunk)
        }
        // A blocked prompt reaches no model, so nothing is counted.
        self.is_complete |= guardrail.escaped() == Some(b"INTERVENED");
        if metrics.is_set() {
            self.is_complete = true;
            self.set_counts(metrics.pick([
                "inputTokenCount",
                "cacheReadInputTokenCount",
                "cacheWriteInputTokenCount",
                "outputTokenCount",
            ]));
        }
    }
}
