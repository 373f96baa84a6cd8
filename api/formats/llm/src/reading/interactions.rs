//! Responses and events of Google's Interactions API.

use super::{Reading, Usage, keep, tools, usage};
use crate::json::Json;

impl Reading {
    pub(super) fn interaction_event(&mut self, data: Json<'_>) {
        let [kind, interaction, step, delta, usage, metadata, error] =
            data.pick(["event_type", "interaction", "step", "delta", "usage", "metadata", "error"]);
        self.fail(error);
        if data.is_object() {
            self.is_at_checkpoint = usage.is_object() && data.get("continuation_token").is_set();
        }
        match kind.escaped() {
            None if self.is_complete && data.is_object() => self.interaction(data),
            Some(b"interaction.completed" | b"interaction.complete") => {
                self.is_complete = true;
                self.is_over = true;
                self.interaction(interaction);
            }
            _ => {
                keep(&mut self.id, interaction.get("id"));
                // Hidden thinking sends nothing more until it ends.
                self.has_content |= step.is_set() || delta.is_set();
                for piece in [step, delta] {
                    self.step(piece);
                    piece.pick(["text", "content", "arguments"]).into_iter().for_each(|text| self.content(text));
                }
                self.interaction_usage(if usage.is_set() { usage } else { metadata.get("total_usage") });
            }
        }
    }

    /// Google may end a long stream at a checkpoint. Clients go on from there, so that is no error.
    pub(crate) fn end_at_checkpoint(&mut self) {
        if self.is_at_checkpoint {
            self.is_complete = true;
            self.is_usage_final = self.usage.is_some();
        }
    }

    fn interaction(&mut self, interaction: Json<'_>) {
        let [id, model, tier, status, steps, usage, errors] =
            interaction.pick(["id", "model", "service_tier", "status", "steps", "usage", "errors"]);
        keep(&mut self.id, id);
        keep(&mut self.model, model);
        keep(&mut self.tier, tier);
        self.finish(status);

        // A stream has sent them before.
        if !self.has_content {
            steps.items().for_each(|step| self.step(step));
        }
        self.interaction_usage(usage);
        if status.escaped() == Some(b"failed") {
            self.fail(errors.items().next().unwrap_or(status));
        }
    }

    /// Counts what a step, or a piece of one, is billed for apart from tokens.
    fn step(&mut self, step: Json<'_>) {
        let [kind, content, arguments] = step.pick(["type", "content", "arguments"]);
        match kind.escaped().unwrap_or_default() {
            b"google_search_call" => self.search_queries(arguments.get("queries")),
            b"image" => tools::increment(&mut self.units.images),
            b"model_output" => {
                let images = content.items().filter(|part| part.get("type").escaped() == Some(b"image"));
                images.for_each(|_| tools::increment(&mut self.units.images));
            }
            _ => {}
        }
    }

    fn interaction_usage(&mut self, usage: Json<'_>) {
        let names = [
            "total_input_tokens",
            "total_tool_use_tokens",
            "total_cached_tokens",
            "total_output_tokens",
            "total_thought_tokens",
            "input_tokens_by_modality",
            "cached_tokens_by_modality",
            "output_tokens_by_modality",
            "grounding_tool_count",
            "total_tokens",
        ];
        let [counts @ .., of_input, of_cache, of_output, grounding, _] = self.unclassified.pick("", usage, names);
        let Some([prompt, tools, cache_read, answer, reasoning]) = usage::tokens(counts) else { return };

        for [kind, count] in grounding.items().map(|tool| tool.pick(["type", "count"])) {
            match (kind.escaped(), usage::units(count)) {
                (Some(b"google_search"), Some(count)) => self.units.searches = count,
                (Some(b"google_maps"), Some(count)) => self.units.map_searches = count,
                _ => {}
            }
        }

        let shares =
            |details| ["audio", "image", "video"].map(|kind| usage::share(details, "modality", kind, "tokens"));
        let sent = shares(of_input);
        let cached = shares(of_cache);
        let [audio_input, image_input, video_input] = std::array::from_fn(|at| sent[at].saturating_sub(cached[at]));
        let [audio_output, image_output, video_output] = shares(of_output);
        self.report(Some(Usage {
            input: prompt + tools,
            cache_read,
            audio_cache_read: cached[0],
            audio_input,
            image_input,
            video_input,
            grounding_input: if self.units.searches + self.units.map_searches > 0 { tools } else { 0 },
            output: answer + reasoning,
            reasoning,
            audio_output,
            image_output,
            video_output,
            ..Usage::default()
        }));
        self.lacks_input = self.usage.is_some_and(|usage| usage.input == 0);
    }
}
