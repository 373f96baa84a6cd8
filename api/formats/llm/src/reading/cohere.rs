//! Responses and events of Cohere's own API, in both its versions.

use super::{Reading, Usage, keep, usage};
use crate::{Failure, json::Json};

/// Embed 3 counts images, and sells each at the price of so many tokens.
const IMAGE_TOKENS: u64 = 1000;

impl Reading {
    pub(super) fn cohere(&mut self, data: Json<'_>) {
        let [kind, event, delta, text, call, response, id, generation] =
            data.pick(["type", "event_type", "delta", "text", "tool_call_delta", "response", "id", "generation_id"]);
        keep(&mut self.id, id);
        keep(&mut self.id, generation);

        match kind.escaped().or(event.escaped()) {
            None if self.is_complete && data.is_object() => self.cohere_end(data, data),
            Some(b"message-end") => self.cohere_end(delta, delta),
            Some(b"stream-end") => self.cohere_end(data, response),
            _ => {
                let [content, plan, calls] = delta.get("message").pick(["content", "tool_plan", "tool_calls"]);
                let of_content = content.pick(["text", "thinking"]);
                let of_call = calls.get("function").pick(["name", "arguments"]);
                [text, call, plan].into_iter().chain(of_content).chain(of_call).for_each(|piece| self.content(piece));
            }
        }
    }

    fn cohere_end(&mut self, end: Json<'_>, response: Json<'_>) {
        let [reason, error] = end.pick(["finish_reason", "error"]);
        self.is_complete = true;
        self.is_over = true;
        self.finish(reason);
        if reason.escaped() == Some(b"ERROR") {
            self.failure = Some(Failure::of(if error.is_set() { error } else { reason }, &[]));
        }

        let [usage, meta, calls] = response.pick(["usage", "meta", "tool_calls"]);
        self.calls_tool |= calls.items().next().is_some();
        self.billed_units(if usage.is_set() { usage } else { meta });
    }

    /// Reads a `usage` or `meta`. Its `tokens` also count Cohere's own template, which is free.
    pub(super) fn billed_units(&mut self, usage: Json<'_>) {
        let names = ["input_tokens", "text_tokens", "image_tokens", "output_tokens", "images", "search_units"];
        let [counts @ .., images, queries] = self.unclassified.pick("billed_units", usage.get("billed_units"), names);
        self.units.queries = usage::units(queries).unwrap_or(self.units.queries);
        let Some([input, text, of_images, output]) = usage::tokens(counts) else { return };

        let image_input = if of_images > 0 { of_images } else { IMAGE_TOKENS * usage::units(images).unwrap_or(0) };
        // Beside `text_tokens`, `input_tokens` can only be the sum.
        let input = if counts[1].is_set() { input.max(text + image_input) } else { input + image_input };
        self.report(Some(Usage { input, image_input, output, ..Usage::default() }));
    }
}
