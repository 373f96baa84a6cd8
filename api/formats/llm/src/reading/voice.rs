//! The usage and the end of a response or transcription in a voice conversation.

use super::{
    Reading, Unclassified, Usage, keep,
    usage::{share, tokens},
};
use crate::{Endpoint, json::Json};

/// The details of the input include what was cached.
fn realtime_usage(usage: Json<'_>, unclassified: &mut Unclassified) -> Option<Usage> {
    let [counts @ .., of_input, of_output] =
        unclassified.pick("", usage, ["input_tokens", "output_tokens", "input_token_details", "output_token_details"]);
    let [input, output] = tokens(counts).filter(|_| counts.into_iter().all(Json::is_set))?;
    let [audio, images, cache_read] =
        tokens(unclassified.pick("input_token_details", of_input, ["audio_tokens", "image_tokens", "cached_tokens"]))?;
    let [audio_cache_read, image_cache_read] =
        tokens(of_input.get("cached_tokens_details").pick(["audio_tokens", "image_tokens"]))?;
    let [audio_output, reasoning] =
        tokens(unclassified.pick("output_token_details", of_output, ["audio_tokens", "reasoning_tokens"]))?;

    Some(Usage {
        input,
        cache_read,
        audio_cache_read,
        image_cache_read,
        audio_input: audio.saturating_sub(audio_cache_read),
        image_input: images.saturating_sub(image_cache_read),
        output,
        reasoning,
        audio_output,
        ..Usage::default()
    })
}

impl Reading {
    /// That of a response or transcription which has just begun.
    pub(crate) fn of_voice(id: Json<'_>) -> Self {
        let mut reading = Self { has_all_units: true, ..Self::default() };
        keep(&mut reading.id, id);
        reading
    }

    /// Reads `response.done`. xAI has its usage `beside` the response.
    pub(crate) fn realtime_response(&mut self, response: Json<'_>, beside: Json<'_>) {
        let [status, details, output, usage] = response.pick(["status", "status_details", "output", "usage"]);
        self.is_complete = true;
        self.finish(details.get("reason"));
        self.finish(status);
        self.fail(details.get("error"));
        self.shows_tool_calls = true;
        output.items().for_each(|item| self.output_item(item));

        let reported = [beside, usage].map(|usage| realtime_usage(usage, &mut self.unclassified));
        reported.into_iter().for_each(|usage| self.report(usage));
        // Zeros are true only of a response that was stopped before it said anything.
        let was_stopped = !self.has_content && status.escaped() != Some(b"completed");
        if was_stopped && self.usage.is_none() && reported.iter().any(Option::is_some) {
            self.report_no_tokens();
        }
    }

    /// Reads the end of a transcription, whose usage has tokens, seconds or nothing.
    pub(crate) fn realtime_transcription(&mut self, event: Json<'_>, has_failed: bool) {
        let [usage, error] = event.pick(["usage", "error"]);
        self.is_complete = true;
        self.fail(error);

        let measured_millis = std::mem::take(&mut self.units.audio_millis);
        self.openai_usage(Endpoint::Audio, usage);
        if self.units.audio_millis == 0 && !has_failed {
            self.units.audio_millis = measured_millis;
        } else if self.usage.is_none() {
            self.report_no_tokens();
        }
    }

    fn report_no_tokens(&mut self) {
        self.usage = Some(Usage::default());
        self.is_usage_final = true;
    }

    /// Reads the parts of a message of Gemini Live that aren't its speech or text.
    pub(crate) fn live_message(&mut self, tool_call: Json<'_>, grounding: Json<'_>, usage: Json<'_>) {
        self.content(tool_call);
        if grounding.is_set() {
            self.grounding(grounding);
        }
        if !usage.is_set() {
            return;
        }

        let [counts @ .., details] =
            usage.pick(["responseTokenCount", "candidatesTokenCount", "thoughtsTokenCount", "responseTokensDetails"]);
        let Some([response, candidates, thoughts]) = tokens(counts) else { return };
        self.gemini_usage(usage);
        if let Some(usage) = &mut self.usage {
            // Here the total may leave the thoughts out.
            usage.output = usage.output.max(response.max(candidates) + thoughts);
            usage.audio_output = usage.audio_output.max(share(details, "modality", "AUDIO", "tokenCount"));
        }
    }
}
