//! Converts between the units of media and tokens, for models that are sold by one and report the other.

use super::{Kind, Options, Price, Quote};
use crate::{Media, Reading, Units, Usage, reading::SPOKEN_BYTES_PER_SECOND};

/// Tokens in a minute of audio. OpenAI's follow from its prices for a minute and for a token; Google documents its own.
const HEARD_TOKENS: u64 = 1000;
const SPOKEN_TOKENS: u64 = 1250;
const GEMINI_AUDIO_TOKENS: u64 = 32 * 60;
/// Tokens in the transcript of a minute.
const TRANSCRIPT_TOKENS: u64 = 60 * SPOKEN_BYTES_PER_SECOND / 4;
/// No transcript is denser, even with timestamps and in a script of three bytes a letter.
const TRANSCRIPT_BYTES_PER_SECOND_MAX: u64 = 120;
/// The size of an image unless the request names one.
pub(super) const USUAL_PIXELS: u64 = 1024 * 1024;
const TOKENS_MAX: u64 = 100_000_000;

impl Price {
    /// Whether it says what such a request costs. Rates for seconds and characters say nothing of a chat.
    pub fn covers(&self, media: Option<&Media>) -> bool {
        let applies = |kind| match kind {
            Kind::Second => matches!(media, Some(Media::Transcription { .. } | Media::Speech | Media::Voice)),
            Kind::Character => media == Some(&Media::Speech),
            kind => !kind.is_fee(),
        };
        self.request > 0 || self.rates.iter().any(|rate| rate.amount > 0 && applies(rate.kind)) || !self.is_by_unit()
    }

    /// What media costs whose tokens are only an estimate. A rate for its unit is more exact.
    pub(super) fn cost_unreported(&self, usage: &Usage, units: &Units, options: Options) -> u64 {
        let by_unit = self.equivalent.map(|rate| {
            let price = Self::flat([(rate.kind, rate.amount)], 0);
            price.cost_with(&Usage::default(), units, Options::default())
        });
        match by_unit {
            Some(cost @ 1..) => cost.saturating_add(self.request),
            _ => self.cost_with(usage, units, options),
        }
    }
}

impl Quote<'_> {
    /// What the provider bills apart from tokens: by its response, or else by the request.
    pub(super) fn units(self, reading: &Reading) -> Units {
        if reading.has_all_units || self.prompt.media == Some(Media::Voice) {
            return reading.units;
        }

        let mut units = reading.units.or(&self.prompt.units);
        // A model that says why it has stopped may have made no image.
        if matches!(self.prompt.media, Some(Media::Images { .. })) && reading.finish_reason().is_some() {
            units.images = reading.units.images;
        }
        if let Some(Media::Transcription { is_measured }) = self.prompt.media {
            if reading.units.audio_millis == 0 {
                let pace = if is_measured { TRANSCRIPT_BYTES_PER_SECOND_MAX } else { SPOKEN_BYTES_PER_SECOND };
                units.audio_millis = units.audio_millis.max(reading.transcript_bytes / pace * 1000);
            }
            let seconds_min = self.provider.map_or(0, |provider| provider.billing.audio_seconds_min);
            units.audio_millis = units.audio_millis.max(1000 * seconds_min);
        }
        units
    }

    /// The tokens that the units of a request for media amount to; `None` for any other request.
    pub fn media_usage(self, reading: &Reading) -> Option<Usage> {
        let media = self.prompt.media.as_ref()?;
        let (units, is_gemini) = (self.units(reading), self.model.contains("gemini"));
        let by_minute = |tokens: u64| units.audio_millis.saturating_mul(tokens).div_ceil(60_000).min(TOKENS_MAX);
        let audio = |tokens| by_minute(if is_gemini { GEMINI_AUDIO_TOKENS } else { tokens });
        let mut usage = Usage { input: self.prompt.estimate, ..Usage::default() };
        match media {
            Media::Transcription { .. } => {
                usage.audio_input = audio(HEARD_TOKENS);
                usage.input += usage.audio_input;
                usage.output = by_minute(TRANSCRIPT_TOKENS);
            }
            Media::Speech => usage.audio_output = audio(SPOKEN_TOKENS),
            Media::Images { quality, .. } => {
                // Those of `gemini-2.5-flash-image` and `gpt-image-1` at the usual size.
                let each: u64 = match &**quality {
                    _ if is_gemini => 1290,
                    "low" => 272,
                    "medium" => 1056,
                    _ => 4160,
                };
                let each = each * units.image_pixels.max(USUAL_PIXELS) / USUAL_PIXELS;
                usage.image_output = each.saturating_mul(units.images).min(TOKENS_MAX);
            }
            Media::Rerank => {}
            Media::Voice => return None,
        }
        usage.output += usage.audio_output + usage.image_output;
        Some(usage)
    }

    /// What a request for media is expected to cost; `None` for any other, and without a price.
    pub fn media_cost(self) -> Option<u64> {
        let reading = &self.prompt.media.as_ref().map(|_| Reading::default())?;
        let usage = self.media_usage(reading)?;
        Some(self.price_or_assumed()?.cost_unreported(&usage, &self.units(reading), self.prompt.options))
    }

    /// Where a provider doesn't divide its tokens by kind, they are of the kind that the endpoint is for.
    pub(super) fn with_modalities(self, mut usage: Usage, reading: &Reading) -> Usage {
        let made = usage.output.saturating_sub(usage.reasoning);
        match self.prompt.media {
            // Of a transcription within a conversation, only the duration may be known.
            Some(Media::Transcription { .. }) if reading.has_all_units && usage == Usage::default() => {
                usage = self.media_usage(reading).unwrap_or(usage);
            }
            Some(Media::Transcription { .. }) if usage.audio_input == 0 => usage.audio_input = usage.input,
            Some(Media::Speech) if usage.audio_output == 0 => usage.audio_output = made,
            Some(Media::Images { .. }) if usage.image_output == 0 && reading.units.images > 0 => {
                usage.image_output = made
            }
            _ => {}
        }
        usage
    }
}
