//! OpenAI's routes for images, speech, transcription and reranking, served by Google's and Amazon's models.
//!
//! The provider is never asked for a stream. A caller that wants one gets its events at the end.

mod fields;
pub mod images;
mod rerank;
mod speech;
mod transcription;

use octelium_llm::{Cause, Endpoint, Failure, Reading, Recognized, Units, json::Json};

use self::fields::Fields;
use crate::{Back, Target, Translated, back::senseless, losses::Losses};

const JSON: &str = "application/json";
const EVENTS: &str = "text/event-stream";

/// What the caller expects.
#[derive(Debug, Clone, Copy)]
pub enum Expected {
    Images(images::Format),
    Speech(speech::Format),
    Transcript(transcription::Format),
    Ranking,
}

/// A request for the provider.
struct Written {
    endpoint: Endpoint,
    body: Vec<u8>,
    /// How often it is sent again.
    repeats: usize,
    expected: Expected,
}

pub fn translate(route: &Recognized, body: &[u8], target: &Target<'_>, losses: &mut Losses) -> Translated {
    let fields = Fields::read(body);
    let write = match route.endpoint {
        Endpoint::Images => images::write_request,
        Endpoint::Rerank if target.provider.name() == "voyage" => rerank::write_for_voyage,
        Endpoint::Rerank => rerank::write_request,
        _ if target.caller_path.ends_with("/speech") => speech::write_request,
        _ => transcription::write_request,
    };
    let Written { endpoint, body, repeats, expected } = write(&fields, target, losses);
    let mut back = Back::new(route, endpoint, target);
    back.media = Some(expected);
    Translated { repeats, ..Translated::new(target, endpoint, false, body, Some(back)) }
}

impl Expected {
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Images(images::Format::Events(_))
            | Self::Speech(speech::Format { is_stream: true, .. })
            | Self::Transcript(transcription::Format::Events) => EVENTS,
            Self::Speech(speech::Format { is_raw: true, .. }) => "audio/pcm",
            Self::Speech(_) => "audio/wav",
            Self::Transcript(transcription::Format::Text) => "text/plain; charset=utf-8",
            Self::Images(_) | Self::Transcript(_) | Self::Ranking => JSON,
        }
    }

    pub fn measure(self, body: Json<'_>, units: &mut Units) {
        match self {
            Self::Images(_) => units.images = images::read_response(body).count() as u64,
            Self::Speech(_) => units.audio_millis = speech::millis(body),
            Self::Transcript(_) | Self::Ranking => {}
        }
    }

    /// `body` is the provider's response, or a list of them.
    pub fn write_response(self, body: Json<'_>, reading: &Reading, now: u64) -> Result<Vec<u8>, Failure> {
        let usage = reading.usage.unwrap_or_default();
        let is_whole = reading.finish_reason().is_some_and(|reason| reason.name() == "STOP");
        let written = match self {
            Self::Images(format) => images::write_response(body, format, &usage, now),
            Self::Ranking => rerank::write_response(body),
            // These formats can't say that they were cut off.
            _ if !is_whole => None,
            Self::Speech(format) => speech::write_response(body, format, &usage),
            Self::Transcript(format) => Some(transcription::write_response(body, format, &usage)),
        };
        written.ok_or_else(|| failure(body.items().next().unwrap_or(body), reading))
    }
}

/// Why a response lacks what was asked for. A prompt can cause that, which must not count against the provider's health.
fn failure(body: Json<'_>, reading: &Reading) -> Failure {
    let [feedback, predictions, reasons, error] =
        body.pick(["promptFeedback", "predictions", "finish_reasons", "error"]);
    let of_imagen = predictions.items().map(|one| one.get("raiFilteredReason"));
    let filtered = of_imagen.chain(reasons.items()).chain([feedback.get("blockReason"), error]).find_map(Json::text);
    let (cause, reason) = match (filtered.as_deref(), reading.finish_reason()) {
        (Some(reason), _) => (Cause::ContentFilter, reason),
        (_, Some(reason)) if reason.name() == "CONTENT_FILTER" || reason.raw.starts_with("IMAGE_") => {
            (Cause::ContentFilter, reason.raw)
        }
        (_, Some(reason)) => (Cause::Request, reason.raw),
        // Imagen leaves out what it has filtered.
        _ if body.is_object() && body.members().next().is_none() => (Cause::ContentFilter, "filtered"),
        _ => return senseless("the response isn't of the provider's protocol"),
    };
    let reason = &reason[..reason.floor_char_boundary(512)];
    Failure { cause, ..Failure::of_response(format!("the model has stopped without a complete result: {reason}")) }
}

/// The parts of a response of Gemini, without its thoughts and drafts.
fn gemini_parts(body: Json<'_>) -> impl Iterator<Item = Json<'_>> {
    let parts = body.get("candidates").items().flat_map(|candidate| candidate.get("content").get("parts").items());
    parts.filter(|part| part.get("thought").raw() != b"true")
}
