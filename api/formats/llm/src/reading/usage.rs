//! The usage that providers report, in each of their dialects.

use super::{Reading, Unclassified, keep};
use crate::{Endpoint, json::Json, price::Search};

/// No request has more tokens of one kind. A provider that says so is not believed.
pub(super) const TOKENS_MAX: u64 = 100_000_000;
/// The same for searches, images and the like.
pub(crate) const UNITS_MAX: u64 = 1000;
const AUDIO_SECONDS_MAX: f64 = 86_400.0;

/// Tokens that a request took.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// All input.
    pub input: u64,
    /// Of the input, what was read from the provider's cache.
    pub cache_read: u64,
    /// Of that, sound.
    pub audio_cache_read: u64,
    /// Of that, images in a voice conversation.
    pub image_cache_read: u64,
    /// Of that, what the caller had asked Alibaba to cache.
    pub explicit_cache_read: u64,
    /// Of the input, what was written to the cache.
    pub cache_write: u64,
    /// Of that, what is kept for an hour or more.
    pub cache_write_hour: u64,
    /// Of the other input, sound.
    pub audio_input: u64,
    /// Of the other input, images.
    pub image_input: u64,
    /// Of the other input, video.
    pub video_input: u64,
    /// Of the other input, what Google's searches have found.
    pub grounding_input: u64,
    /// All output.
    pub output: u64,
    /// Of the output, reasoning.
    pub reasoning: u64,
    /// Of the output, sound.
    pub audio_output: u64,
    /// Of the output, images.
    pub image_output: u64,
    /// Of the output, video.
    pub video_output: u64,
}

/// What providers bill apart from input and output tokens.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Units {
    /// Searches of the web.
    pub searches: u64,
    /// Searches of Google Maps.
    pub map_searches: u64,
    /// Searches of stored files.
    pub file_searches: u64,
    /// Pages that Groq's browser has opened.
    pub page_visits: u64,
    /// The memory of the containers that OpenAI has started for it.
    pub container_gigabytes: u64,
    /// What Perplexity has read of its sources.
    pub citation_tokens: u64,
    /// Images that were made.
    pub images: u64,
    /// The size of each of them; 0 if it isn't known.
    pub image_pixels: u64,
    /// Queries of a reranker.
    pub queries: u64,
    /// Characters that were spoken.
    pub characters: u64,
    /// Sound that was transcribed or spoken.
    pub audio_millis: u64,
    /// Texts that the caller has sent in a voice conversation.
    pub text_messages: u64,
}

impl Units {
    /// Takes from the request what the response doesn't say.
    pub(crate) fn or(self, asked: &Self) -> Self {
        let or = |reported, asked| if reported > 0 { reported } else { asked };
        Self {
            images: or(self.images, asked.images),
            queries: or(self.queries, asked.queries),
            image_pixels: asked.image_pixels,
            characters: asked.characters,
            audio_millis: or(self.audio_millis, asked.audio_millis),
            ..self
        }
    }
}

/// Counts of tokens, of which a missing one is 0; `None` if one is anything else than a count that can be true.
pub(super) fn tokens<const N: usize>(values: [Json<'_>; N]) -> Option<[u64; N]> {
    let mut counts = [0; N];
    for (count, value) in counts.iter_mut().zip(values).filter(|(_, value)| value.is_set()) {
        *count = value.count().filter(|count| *count <= TOKENS_MAX)?;
    }
    Some(counts)
}

/// A count of tokens that the usage can do without; 0 unless it can be true.
fn detail(value: Json<'_>) -> u64 {
    tokens([value]).map_or(0, |[count]| count)
}

pub(super) fn units(value: Json<'_>) -> Option<u64> {
    value.count().filter(|count| *count <= UNITS_MAX)
}

/// The `count` of the item of `details` whose `key` is `value`.
pub(super) fn share(details: Json<'_>, key: &str, value: &str, count: &str) -> u64 {
    let item = details.items().find(|item| item.get(key).escaped() == Some(value.as_bytes()));
    item.map_or(0, |item| detail(item.get(count)))
}

/// The cost in a `usage`, in millionths of a dollar.
fn stated_cost(usage: Json<'_>) -> Option<u64> {
    let [cost, estimated, ticks, is_byok, details, market] =
        usage.pick(["cost", "estimated_cost", "cost_in_usd_ticks", "is_byok", "cost_details", "market_cost"]);
    let amount = |value: Json<'_>| {
        let number = value.number().or_else(|| value.text()?.parse().ok());
        number.filter(|number| (0.0..f64::INFINITY).contains(number))
    };
    let [total, currency] = cost.pick(["total_cost", "currency"]);
    let mut dollars = [cost, total, estimated].into_iter().find_map(amount).or_else(|| Some(amount(ticks)? / 1e10))?;
    // With the operator's own key, a router states only its fee, and the model's provider bills the rest.
    if is_byok.raw() == b"true" {
        dollars += [details.get("upstream_inference_cost"), market].into_iter().filter_map(amount).reduce(f64::max)?;
    }
    // The noise of a float must not round an exact amount up.
    let micros = ((dollars * 1e12).round() / 1e6).ceil() as u64;
    currency.text().is_none_or(|currency| currency.eq_ignore_ascii_case("USD")).then_some(micros)
}

/// The counts in a `usage` of OpenAI's protocol, under all the names that servers have for them.
#[derive(Default)]
struct Counts {
    usage: Usage,
    total: u64,
    has_output: bool,
    /// Whether the output is divided into text and images.
    has_modalities: bool,
    /// Perplexity leaves all reasoning out of its output and its total, and Vercel that of Gemini.
    is_perplexity: bool,
    is_vercel: bool,
    states_cost: bool,
    searches: Option<u64>,
    search: Option<Search>,
    citation_tokens: u64,
    audio_seconds: Option<f64>,
    unclassified: Unclassified,
}

impl Counts {
    fn read(object: Json<'_>) -> Option<Self> {
        let mut counts = Self::default();
        for member in object.members().filter(|member| member.value.is_set()) {
            let (usage, value) = (&mut counts.usage, member.value);
            match &*member.key {
                b"prompt_tokens" | b"input_tokens" => usage.input = usage.input.max(tokens([value])?[0]),
                b"completion_tokens" | b"output_tokens" => {
                    (usage.output, counts.has_output) = (usage.output.max(tokens([value])?[0]), true);
                }
                b"total_tokens" => counts.total = detail(value),
                b"prompt_tokens_details" | b"input_tokens_details" | b"input_token_details" => {
                    value
                        .members()
                        .for_each(|member| counts.add_detail("input_tokens_details", &member.key, member.value));
                }
                b"completion_tokens_details" | b"output_tokens_details" => {
                    let names = ["reasoning_tokens", "audio_tokens", "image_tokens", "text_tokens"];
                    let [reasoning, audio, images, _] = counts.unclassified.pick("output_tokens_details", value, names);
                    usage.reasoning = usage.reasoning.max(detail(reasoning));
                    (usage.audio_output, usage.image_output) = (detail(audio), detail(images));
                    counts.has_modalities = images.is_set();
                }
                b"num_search_queries" => (counts.searches, counts.is_perplexity) = (units(value), true),
                b"citation_tokens" => (counts.citation_tokens, counts.is_perplexity) = (detail(value), true),
                b"search_context_size" => counts.search = Search::of_size(value),
                b"server_tool_use" | b"server_tool_use_details" | b"server_side_tool_usage_details" => {
                    let names = ["web_search_requests", "web_search_calls", "x_search_calls"];
                    let kinds = counts.unclassified.pick("server_tool_use", value, names);
                    counts.searches = Some(kinds.into_iter().filter_map(units).sum());
                }
                b"seconds" | b"prompt_audio_seconds" => counts.audio_seconds = value.number().filter(|it| *it > 0.0),
                b"cost" | b"estimated_cost" | b"cost_in_usd_ticks" => counts.states_cost = true,
                b"market_cost" => counts.is_vercel = true,
                key => counts.add_detail("", key, value),
            }
        }
        Some(counts)
    }

    /// Takes a member that stands in the details of the input, or beside them.
    fn add_detail(&mut self, parent: &str, key: &[u8], value: Json<'_>) {
        let usage = &mut self.usage;
        let (count, value) = match key {
            b"cached_tokens" | b"prompt_cache_hit_tokens" | b"cache_read_input_tokens" => {
                (&mut usage.cache_read, value)
            }
            b"cache_write_tokens" | b"cache_creation_input_tokens" => (&mut usage.cache_write, value),
            b"cache_write_tokens_details" => {
                let names = ["ttl_12h_tokens", "ttl_30m_tokens"];
                (&mut usage.cache_write_hour, self.unclassified.pick("cache_write_tokens_details", value, names)[0])
            }
            b"cache_creation" => (&mut usage.cache_write_hour, written_for_an_hour(value, &mut self.unclassified)),
            b"cache_type" if value.escaped() == Some(b"ephemeral") => return usage.explicit_cache_read = TOKENS_MAX,
            b"audio_tokens" => (&mut usage.audio_input, value),
            b"image_tokens" => (&mut usage.image_input, value),
            b"video_tokens" => (&mut usage.video_input, value),
            b"reasoning_tokens" => (&mut usage.reasoning, value),
            b"text_tokens" => return,
            _ => return self.unclassified.member(parent, key, value),
        };
        *count = detail(value).max(*count);
    }

    /// The usage with all that the total has beyond input and output.
    fn reconciled(&self, endpoint: Endpoint) -> Option<Usage> {
        let mut usage = self.usage;
        let writes_text = endpoint.has_output() && !endpoint.is_passed();
        let rest = self.total.saturating_sub(usage.input + usage.output);
        let is_cache = rest == usage.cache_read + usage.cache_write && rest != usage.reasoning;
        if !writes_text || self.audio_seconds.is_some() || usage.input == 0 || rest > 0 && is_cache {
            usage.input += rest;
        } else if rest > 0 {
            usage.output += rest;
            usage.reasoning = if usage.reasoning > 0 { usage.reasoning } else { rest };
        } else if self.is_perplexity || usage.reasoning > usage.output && (self.is_vercel || self.total == 0) {
            usage.output += usage.reasoning;
        }
        usage.explicit_cache_read = usage.explicit_cache_read.min(usage.cache_read);
        if endpoint == Endpoint::Images && !self.has_modalities {
            usage.image_output = usage.output;
        }
        (self.has_output || usage.output > 0 || !writes_text).then_some(usage)
    }
}

/// The tokens of a model that makes images.
pub(super) fn of_images(usage: Json<'_>) -> Option<Usage> {
    Counts::read(usage)?.reconciled(Endpoint::Images).filter(|usage| usage.output > 0)
}

/// Reads Anthropic's `cache_creation`.
fn written_for_an_hour<'a>(creation: Json<'a>, unclassified: &mut Unclassified) -> Json<'a> {
    unclassified.pick("cache_creation", creation, ["ephemeral_1h_input_tokens", "ephemeral_5m_input_tokens"])[0]
}

/// Input, cache reads, cache writes, those of them for an hour, and output.
fn anthropic_counts(usage: Json<'_>) -> [Json<'_>; 5] {
    let [input, read, write, creation, output] = usage.pick([
        "input_tokens",
        "cache_read_input_tokens",
        "cache_creation_input_tokens",
        "cache_creation",
        "output_tokens",
    ]);
    [input, read, write, creation.get("ephemeral_1h_input_tokens"), output]
}

/// Bedrock's input, cache reads, cache writes and output. Its input lacks the cached parts.
fn of_bedrock(counts: [Json<'_>; 4]) -> Option<Usage> {
    let [uncached, cache_read, cache_write, output] = tokens(counts)?;
    Some(Usage { input: uncached + cache_read + cache_write, cache_read, cache_write, output, ..Usage::default() })
}

impl Reading {
    /// Takes the input, cache reads, cache writes and output that Bedrock adds to a response of `invoke`.
    pub fn set_counts(&mut self, counts: [Json<'_>; 4]) {
        self.report(of_bedrock(counts).filter(|_| !self.is_usage_final));
    }

    pub(super) fn report(&mut self, usage: Option<Usage>) {
        // Every prompt has tokens. Some servers fill in zeros where they don't count.
        if let Some(usage) = usage.filter(|usage| usage.input > 0 || usage.output > 0) {
            (self.usage, self.is_usage_final) = (Some(usage), self.is_complete);
        }
    }

    pub(super) fn set_duration(&mut self, seconds: Option<f64>) {
        if let Some(seconds @ 0.0..AUDIO_SECONDS_MAX) = seconds {
            self.units.audio_millis = (seconds * 1000.0).ceil() as u64;
        }
    }

    pub(super) fn openai_usage(&mut self, endpoint: Endpoint, usage: Json<'_>) {
        let Some(counts) = usage.is_object().then(|| Counts::read(usage)).flatten() else { return };
        if counts.states_cost {
            self.stated_cost = stated_cost(usage).or(self.stated_cost);
        }
        self.unclassified.merge(&counts.unclassified);
        self.search = counts.search.or(self.search);
        self.units.searches = counts.searches.unwrap_or(self.units.searches);
        self.units.citation_tokens = counts.citation_tokens;
        self.set_duration(counts.audio_seconds);
        self.report(counts.reconciled(endpoint));
    }

    /// Moonshot ends each choice of a stream with a usage of its own. Their sum is final only at the end mark.
    pub(super) fn choice_usage(&mut self, usage: Json<'_>) {
        if let Some(Counts { usage, .. }) =
            Counts::read(usage).filter(|own| own.usage.input > 0 && !self.is_usage_final)
        {
            let output = usage.output + self.usage.map_or(0, |earlier| earlier.output);
            self.usage = Some(Usage { output: output.min(TOKENS_MAX), ..usage });
        }
    }

    /// Groq has the usage of a stream in a member of its own, and that of its agents only for each of their models.
    pub(super) fn groq_usage(&mut self, groq: Json<'_>) {
        let [usage, breakdown] = groq.pick(["usage", "usage_breakdown"]);
        let mut sum = Usage::default();
        for counts in breakdown.get("models").items().filter_map(|run| Counts::read(run.get("usage"))) {
            sum.input = (sum.input + counts.usage.input).min(TOKENS_MAX);
            sum.output = (sum.output + counts.usage.output).min(TOKENS_MAX);
        }
        self.report(Some(sum));
        self.openai_usage(Endpoint::ChatCompletions, usage);
    }

    /// Counts are cumulative, and those that an event leaves out stay as they were. Returns whether output was counted.
    pub(super) fn anthropic_usage(&mut self, usage: Json<'_>) -> bool {
        let names = [
            "input_tokens",
            "cache_read_input_tokens",
            "cache_creation_input_tokens",
            "cache_creation",
            "output_tokens",
            "service_tier",
            "output_tokens_details",
            "iterations",
            "server_tool_use",
            "speed",
            "inference_geo",
            "cost",
            "estimated_cost",
            "cost_in_usd_ticks",
        ];
        let [input, read, write, creation, output, tier, details, iterations, tools, speed, region, costs @ ..] =
            self.unclassified.pick("", usage, names);
        let counts = [input, read, write, written_for_an_hour(creation, &mut self.unclassified), output];
        let has_output = output.is_set();
        let Some(mut counts) = tokens(counts).filter(|_| usage.is_object() && (has_output || !self.is_complete)) else {
            return false;
        };

        let [searches] = self.unclassified.pick("server_tool_use", tools, ["web_search_requests"]);
        let [thinking] = self.unclassified.pick("output_tokens_details", details, ["thinking_tokens"]);
        // A further speed would be priced like a tier.
        keep(&mut self.tier, if matches!(speed.escaped(), None | Some(b"standard" | b"fast")) { tier } else { speed });
        self.stated_cost = if costs.into_iter().any(Json::is_set) { stated_cost(usage) } else { None };
        self.units.searches = units(searches).unwrap_or(self.units.searches);
        self.is_fast = speed.escaped().map(|speed| speed == b"fast").or(self.is_fast);
        let is_regional = region.escaped().map(|region| !matches!(region, b"global" | b"not_available" | b""));
        self.is_regional = is_regional.or(self.is_regional);
        self.uncached = if counts[0] > 0 { counts[0] } else { self.uncached };
        counts[0] = self.uncached;
        for step in iterations.items() {
            match step.get("type").escaped().unwrap_or_default() {
                b"message" | b"compaction" => {}
                kind => self.unclassified.iteration(kind, step),
            }
        }
        // The tokens of a compaction are billed, but left out of the other members.
        let compactions = iterations.items().filter(|run| run.get("type").escaped() == Some(b"compaction"));
        let [input, read, write, hour, output] = compactions
            .filter_map(|run| tokens(anthropic_counts(run)))
            .fold(counts, |sums, counts| std::array::from_fn(|index| (sums[index] + counts[index]).min(TOKENS_MAX)));
        let known = self.usage.unwrap_or_default();
        let (cache_read, cache_write) = (read.max(known.cache_read), write.max(known.cache_write));
        self.report(Some(Usage {
            input: input + cache_read + cache_write,
            cache_read,
            cache_write,
            cache_write_hour: hour.max(known.cache_write_hour),
            output: output.max(known.output),
            reasoning: detail(thinking),
            ..known
        }));
        // llama.cpp can leave out `message_start`.
        self.lacks_input = self.usage.is_some_and(|usage| usage.input == 0);
        has_output && self.usage.is_some()
    }

    pub(super) fn gemini_usage(&mut self, usage: Json<'_>) {
        let names = [
            "promptTokenCount",
            "toolUsePromptTokenCount",
            "cachedContentTokenCount",
            "candidatesTokenCount",
            "thoughtsTokenCount",
            "totalTokenCount",
            "promptTokensDetails",
            "promptTokenDetails",
            "cacheTokensDetails",
            "candidatesTokensDetails",
            "serviceTier",
            "trafficType",
        ];
        let [counts @ .., total, of_input, of_embedded, of_cache, of_output, tier, traffic] =
            self.unclassified.pick("", usage, names);
        keep(&mut self.tier, tier);
        keep(&mut self.tier, traffic);
        let Some([prompt, tools, cache_read, answer, reasoning]) = tokens(counts) else { return };
        let [sent, cached, [audio_output, image_output, video_output]] =
            [if of_input.is_set() { of_input } else { of_embedded }, of_cache, of_output]
                .map(|details| ["AUDIO", "IMAGE", "VIDEO"].map(|kind| share(details, "modality", kind, "tokenCount")));
        let [audio_input, image_input, video_input] = std::array::from_fn(|at| sent[at].saturating_sub(cached[at]));
        let input = prompt + tools;
        // Some models count their thoughts among the candidates' tokens too.
        let by_total = detail(total).checked_sub(input).filter(|rest| prompt > 0 && *rest >= answer.max(reasoning));
        self.report(Some(Usage {
            input,
            cache_read,
            audio_cache_read: cached[0],
            audio_input,
            image_input,
            video_input,
            grounding_input: if self.units.searches + self.units.map_searches > 0 { tools } else { 0 },
            output: by_total.unwrap_or(answer + reasoning),
            reasoning,
            audio_output,
            image_output,
            video_output,
            ..Usage::default()
        }));
    }

    /// That of a new cache at Gemini.
    pub(super) fn cache_usage(&mut self, usage: Json<'_>) {
        let input = detail(usage.get("totalTokenCount"));
        self.report(Some(Usage { input, cache_write: input, ..Usage::default() }));
    }

    /// Vertex AI's `:predict` counts each text that it has embedded.
    pub(super) fn predictions_usage(&mut self, predictions: Json<'_>) {
        let counts = predictions.items().map(|one| detail(one.get("embeddings").get("statistics").get("token_count")));
        self.report(Some(Usage { input: counts.sum::<u64>().min(TOKENS_MAX), ..Usage::default() }));
    }

    pub(super) fn converse_usage(&mut self, usage: Json<'_>) {
        let names = [
            "inputTokens",
            "cacheReadInputTokens",
            "cacheWriteInputTokens",
            "outputTokens",
            "cacheDetails",
            "totalTokens",
        ];
        let [counts @ .., details, _] = self.unclassified.pick("", usage, names);
        let cache_write_hour = share(details, "ttl", "1h", "inputTokens");
        self.report(of_bedrock(counts).filter(|_| counts[3].is_set()).map(|usage| Usage { cache_write_hour, ..usage }));
    }
}
