//! The usage in a response of a route that the gateway doesn't know, if that has one of the usual forms.

use super::{Reading, keep};
use crate::{Endpoint, json::Json};

impl Reading {
    /// An `error` isn't taken for a failure, since it may belong to an object that the caller has asked about.
    pub(super) fn other(&mut self, data: Json<'_>) {
        self.has_content = true;
        self.output_bytes += data.raw().len() as u64;

        // Gemini sends a stream as an array, unless it is asked for events.
        let data = data.items().last().unwrap_or(data);
        let [kind, response, message] = data.pick(["type", "response", "message"]);
        let kind = kind.escaped().unwrap_or_default();
        let is_last = data.raw() == b"[DONE]"
            || matches!(kind, b"response.completed" | b"response.incomplete" | b"response.failed" | b"message_stop");

        for object in [data, response, message] {
            let [usage, metadata, model, version, tier] =
                object.pick(["usage", "usageMetadata", "model", "modelVersion", "service_tier"]);
            keep(&mut self.model, model);
            keep(&mut self.model, version);
            if usage.is_object() {
                keep(&mut self.tier, tier);
                self.other_usage(kind, usage);
            } else if metadata.is_object() {
                self.gemini_usage(metadata);
            }
        }
        self.lacks_input = self.usage.is_some_and(|usage| usage.input == 0);

        if is_last {
            self.end_other();
        }
    }

    fn other_usage(&mut self, kind: &[u8], usage: Json<'_>) {
        let [converse, total, read, written] =
            usage.pick(["inputTokens", "total_tokens", "cache_read_input_tokens", "cache_creation_input_tokens"]);
        // Anthropic has OpenAI's names, but leaves the cached tokens out of its input.
        let is_anthropic = kind.starts_with(b"message") || !total.is_set() && (read.is_set() || written.is_set());

        if converse.is_set() {
            self.converse_usage(usage);
        } else if is_anthropic {
            self.anthropic_usage(usage);
        } else {
            self.openai_usage(Endpoint::Other, usage);
        }
        // A stream's first event may have counts too, which are far from the last ones.
        self.is_usage_early = matches!(kind, b"message_start" | b"response.created" | b"response.in_progress");
    }

    /// Nothing tells which event is the last, so the usage is final only once the provider has ended the stream.
    pub(crate) fn end_other(&mut self) {
        self.is_complete = true;
        self.is_usage_final = self.usage.is_some() && !self.is_usage_early;
    }
}
