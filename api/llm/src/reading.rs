//! What a provider's response says of its usage, its content and its end. Whole responses and the events of streams have the
//! same members for the most part, so one reader serves both.

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::{Endpoint, Failure, json::Json};

/// No request has more tokens of one kind. A provider that says so is not believed.
const TOKENS_MAX: u64 = 100_000_000;
const NAME_BYTES_MAX: usize = 256;

/// Tokens that a request took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// All input.
    pub input: u64,
    /// Of the input, what was read from the provider's cache.
    pub cache_read: u64,
    /// Of the input, what was written to it.
    pub cache_write: u64,
    /// Of that, what is kept for an hour.
    pub cache_write_hour: u64,
    /// Of the input, sound.
    pub audio_input: u64,
    /// All output.
    pub output: u64,
    /// Of the output, reasoning.
    pub reasoning: u64,
    /// Of the output, sound.
    pub audio_output: u64,
}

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
            "completed" | "STOP" if self.calls_tool => "TOOL_CALL",
            "stop" | "completed" | "end_turn" | "stop_sequence" | "pause_turn" | "STOP" => "STOP",
            "length" | "max_output_tokens" | "max_tokens" | "model_context_window_exceeded" | "MAX_TOKENS" => "LENGTH",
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
            _ => "OTHER",
        }
    }
}

/// What was read of a response so far.
#[derive(Debug, Clone, Default)]
pub struct Reading {
    /// The last usage that the provider reported.
    pub usage: Option<Usage>,
    /// Whether that usage covers the whole response.
    pub is_usage_final: bool,
    /// Whether it says nothing of the input.
    pub lacks_input: bool,
    /// The bytes of text, reasoning and tool arguments.
    pub output_bytes: u64,
    /// Whether the model has begun to answer.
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

/// Counts of tokens, of which a missing one is 0; `None` if one is anything else than a count that can be true.
fn tokens<const N: usize>(values: [Json<'_>; N]) -> Option<[u64; N]> {
    let mut counts = [0; N];
    for (count, value) in counts.iter_mut().zip(values).filter(|(_, value)| value.is_set()) {
        *count = value.count().filter(|count| *count <= TOKENS_MAX)?;
    }
    Some(counts)
}

/// The `count` of the item of `details` whose `key` is `value`.
fn share(details: Json<'_>, key: &str, value: &str, count: &str) -> u64 {
    let item = details.items().find(|item| item.get(key).escaped() == Some(value.as_bytes()));
    item.and_then(|item| tokens([item.get(count)])).map_or(0, |[count]| count)
}

impl Reading {
    /// Reads a response that isn't streamed.
    pub fn of_whole(endpoint: Endpoint, body: &[u8]) -> Self {
        let mut reading = Self { is_complete: true, ..Self::default() };
        reading.add(endpoint, &[], Json::new(body));
        reading
    }

    /// Reads the usage in the last bytes of a response that was too large to read whole.
    pub fn add_tail(&mut self, endpoint: Endpoint, tail: &[u8]) {
        self.is_complete = true;
        // Within a string, these quotes would be escaped.
        let keys = [&b"\"usage\""[..], b"\"usageMetadata\""];
        if let Some(start) = keys.into_iter().filter_map(|key| memchr::memmem::rfind(tail, key)).max() {
            self.add(endpoint, &[], Json::new(&[b"{", &tail[start..]].concat()));
        }
    }

    /// Takes the usage that Bedrock sends in the headers of `invoke`.
    pub fn set_counts(&mut self, input: &[u8], output: &[u8]) {
        let counts = tokens([Json::new(input), Json::new(output)]).filter(|_| !self.is_usage_final);
        self.report(counts.map(|[input, output]| Usage { input, output, ..Usage::default() }));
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
                return self.chat(data, endpoint.has_output());
            }
            Endpoint::Responses => self.responses(data),
            Endpoint::Messages => self.messages(data),
            Endpoint::GenerateContent | Endpoint::EmbedContent => self.gemini(data),
            Endpoint::Converse => self.converse(kind, data),
            Endpoint::InvokeModel => self.invoke(kind, data),
            Endpoint::Audio | Endpoint::Images | Endpoint::Rerank => self.passed(data),
            Endpoint::Moderations | Endpoint::CountTokens | Endpoint::ModelsList | Endpoint::ModelsGet => {}
        }
        false
    }

    fn report(&mut self, usage: Option<Usage>) {
        // Every prompt has tokens. Some servers fill in zeros where they don't count.
        if let Some(usage) = usage.filter(|usage| usage.input > 0 || usage.output > 0) {
            (self.usage, self.is_usage_final) = (Some(usage), self.is_complete);
        }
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

    fn chat(&mut self, data: Json<'_>, has_output: bool) -> bool {
        if data.raw() == b"[DONE]" {
            (self.is_complete, self.is_over, self.is_usage_final) = (true, true, self.usage.is_some());
            return false;
        }
        let [choices, usage, error, id, model, tier] =
            data.pick(["choices", "usage", "error", "id", "model", "service_tier"]);
        self.fail(error);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        keep(&mut self.tier, tier);
        let mut has_choices = false;
        for choice in choices.items() {
            let [delta, text, reason] = choice.pick(["delta", "text", "finish_reason"]);
            delta.members().filter(|member| *member.key != *b"role").for_each(|member| self.content(member.value));
            self.content(text);
            self.finish(reason);
            has_choices = true;
        }
        self.openai_usage(
            usage,
            ["prompt_tokens", "completion_tokens", "prompt_tokens_details", "completion_tokens_details"],
            has_output,
        );
        usage.is_set() && !has_choices && !error.is_set()
    }

    fn openai_usage(&mut self, usage: Json<'_>, names: [&str; 4], has_output: bool) {
        let [input, output, of_input, of_output] = usage.pick(names);
        let [read, write, heard] = of_input.pick(["cached_tokens", "cache_write_tokens", "audio_tokens"]);
        let [reasoning, spoken] = of_output.pick(["reasoning_tokens", "audio_tokens"]);
        let counts =
            tokens([input, read, write, heard, output, reasoning, spoken]).filter(|_| output.is_set() || !has_output);
        self.report(counts.map(|[input, cache_read, cache_write, audio_input, output, reasoning, audio_output]| {
            Usage { input, cache_read, cache_write, cache_write_hour: 0, audio_input, output, reasoning, audio_output }
        }));
    }

    fn responses(&mut self, data: Json<'_>) {
        let [kind, delta, response, error] = data.pick(["type", "delta", "response", "error"]);
        let response = match kind.escaped() {
            None if self.is_complete => data,
            None => return self.fail(error),
            Some(b"error") => return self.fail(if error.is_set() { error } else { data }),
            Some(b"response.completed" | b"response.incomplete" | b"response.failed") => response,
            Some(_) => return self.content(delta),
        };
        let [status, details, usage, error, id, model, tier, output] =
            response.pick(["status", "incomplete_details", "usage", "error", "id", "model", "service_tier", "output"]);
        self.calls_tool = output
            .items()
            .any(|item| matches!(item.get("type").escaped(), Some(b"function_call" | b"custom_tool_call")));
        self.fail(error);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        keep(&mut self.tier, tier);
        (self.is_complete, self.is_over) = (true, true);
        self.finish(details.get("reason"));
        self.finish(status);
        self.openai_usage(
            usage,
            ["input_tokens", "output_tokens", "input_tokens_details", "output_tokens_details"],
            true,
        );
    }

    fn messages(&mut self, data: Json<'_>) {
        let [kind, delta, message, usage, error] = data.pick(["type", "delta", "message", "usage", "error"]);
        self.fail(error);
        let message = match kind.escaped().unwrap_or_default() {
            b"content_block_delta" => {
                self.has_content = true;
                let parts = delta.members().filter(|member| !matches!(&*member.key, b"type" | b"signature"));
                return parts.for_each(|member| self.content(member.value));
            }
            b"message_delta" => {
                // The response is complete only with `message_stop`.
                keep(&mut self.finish_reason, delta.get("stop_reason"));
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
        self.anthropic_usage(usage);
    }

    /// Counts are cumulative, and those that an event leaves out stay as they were. Returns whether output was counted.
    fn anthropic_usage(&mut self, usage: Json<'_>) -> bool {
        let [input, read, write, creation, output, details, iterations] = usage.pick([
            "input_tokens",
            "cache_read_input_tokens",
            "cache_creation_input_tokens",
            "cache_creation",
            "output_tokens",
            "output_tokens_details",
            "iterations",
        ]);
        let has_output = output.is_set();
        let counts = tokens([
            input,
            read,
            write,
            creation.get("ephemeral_1h_input_tokens"),
            output,
            details.get("thinking_tokens"),
        ]);
        let Some([input, read, write, hour, output, reasoning]) =
            counts.filter(|_| usage.is_object() && (has_output || !self.is_complete))
        else {
            return false;
        };
        // The tokens of a compaction are billed, but left out of the other members.
        let compactions = iterations.items().filter(|run| run.get("type").escaped() == Some(b"compaction"));
        let names = ["input_tokens", "cache_read_input_tokens", "cache_creation_input_tokens", "output_tokens"];
        let [input, read, write, output] = compactions
            .filter_map(|run| tokens(run.pick(names)))
            .fold([if input > 0 { input } else { self.uncached }, read, write, output], |sums, counts| {
                std::array::from_fn(|index| (sums[index] + counts[index]).min(TOKENS_MAX))
            });
        let known = self.usage.unwrap_or_default();
        let (cache_read, cache_write) = (read.max(known.cache_read), write.max(known.cache_write));
        self.uncached = input;
        self.report(Some(Usage {
            input: self.uncached + cache_read + cache_write,
            cache_read,
            cache_write,
            cache_write_hour: hour.max(known.cache_write_hour),
            output: output.max(known.output),
            reasoning,
            ..known
        }));
        // llama.cpp can leave out `message_start`.
        self.lacks_input = self.usage.is_some_and(|usage| usage.input == 0);
        has_output && self.usage.is_some()
    }

    fn gemini(&mut self, data: Json<'_>) {
        let [candidates, usage, feedback, error, id, model] =
            data.pick(["candidates", "usageMetadata", "promptFeedback", "error", "responseId", "modelVersion"]);
        self.fail(error);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        for candidate in candidates.items() {
            let [content, reason] = candidate.pick(["content", "finishReason"]);
            for part in content.get("parts").items() {
                let kinds @ [_, call, _] = part.pick(["text", "functionCall", "inlineData"]);
                self.calls_tool |= call.is_set();
                kinds.into_iter().for_each(|kind| self.content(kind));
            }
            self.finish(reason);
        }
        self.finish(feedback.get("blockReason"));
        let counts = tokens(usage.pick([
            "promptTokenCount",
            "toolUsePromptTokenCount",
            "cachedContentTokenCount",
            "candidatesTokenCount",
            "thoughtsTokenCount",
        ]));
        let [of_input, of_cache, of_output, tier] =
            usage.pick(["promptTokensDetails", "cacheTokensDetails", "candidatesTokensDetails", "serviceTier"]);
        keep(&mut self.tier, tier);
        let [heard, cached, audio_output] =
            [of_input, of_cache, of_output].map(|details| share(details, "modality", "AUDIO", "tokenCount"));
        self.report(counts.map(|[prompt, tools, cache_read, answer, reasoning]| Usage {
            input: prompt + tools,
            cache_read,
            audio_input: heard.saturating_sub(cached),
            audio_output,
            output: answer + reasoning,
            reasoning,
            ..Usage::default()
        }));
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
        let counts @ [.., output] =
            usage.pick(["inputTokens", "cacheReadInputTokens", "cacheWriteInputTokens", "outputTokens"]);
        let counts = tokens(counts).filter(|_| output.is_set());
        self.report(counts.map(|[uncached, cache_read, cache_write, output]| Usage {
            input: uncached + cache_read + cache_write,
            cache_read,
            cache_write,
            cache_write_hour: share(usage.get("cacheDetails"), "ttl", "1h", "inputTokens"),
            output,
            ..Usage::default()
        }));
    }

    /// Sound, images and reranking. Servers count their tokens under either of OpenAI's names, or give only the total.
    fn passed(&mut self, data: Json<'_>) {
        let [kind, usage, error] = data.pick(["type", "usage", "error"]);
        self.fail(error);
        self.has_content |= !error.is_set();
        let kind = kind.escaped().unwrap_or_default();
        self.is_complete |= data.raw() == b"[DONE]" || kind.ends_with(b".done") || kind.ends_with(b".completed");
        let [input, prompt, output, completion, total, details] = usage.pick([
            "input_tokens",
            "prompt_tokens",
            "output_tokens",
            "completion_tokens",
            "total_tokens",
            "input_token_details",
        ]);
        let counts = tokens([input, prompt, output, completion, total, details.get("audio_tokens")]);
        self.report(counts.map(|[input, prompt, output, completion, total, audio_input]| {
            let output = output.max(completion);
            Usage {
                input: input.max(prompt).max(total.saturating_sub(output)),
                output,
                audio_input,
                ..Usage::default()
            }
        }));
        self.is_usage_final = self.is_complete && self.usage.is_some();
    }

    /// Bodies and chunks are the model's own. Those of Anthropic are understood, and Bedrock adds its counts to any last chunk.
    fn invoke(&mut self, kind: &[u8], data: Json<'_>) {
        if kind != b"chunk" {
            return if kind.is_empty() { self.messages(data) } else { self.converse(kind, data) };
        }
        let chunk = BASE64_STANDARD.decode(&*data.get("bytes").text().unwrap_or_default()).unwrap_or_default();
        let chunk = Json::new(&chunk);
        let [kind, metrics] = chunk.pick(["type", "amazon-bedrock-invocationMetrics"]);
        if kind.is_set() {
            self.messages(chunk)
        } else {
            self.content(chunk)
        }
        if metrics.is_set() {
            self.is_complete = true;
            let [input, output] = metrics.pick(["inputTokenCount", "outputTokenCount"]);
            self.set_counts(input.raw(), output.raw());
        }
    }
}
