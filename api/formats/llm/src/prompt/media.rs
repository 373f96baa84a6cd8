//! Counts what a request asks for in the unit of its endpoint.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};

use super::Prompt;
use crate::{
    Endpoint, Recognized, audio,
    form::{self, Part},
    json::Json,
    reading::SPOKEN_BYTES_PER_SECOND,
};

/// Cohere and Bedrock bill so many documents as one query.
const DOCUMENTS_PER_QUERY: u64 = 100;
/// The least that a recording counts if its file can't be read, and if the request has only its URL or ID.
const UNREADABLE_MILLIS_MIN: u64 = 1000;
const REMOTE_MILLIS_MIN: u64 = 60_000;
const QUALITY_BYTES_MAX: usize = 16;

/// The work of an endpoint that has a unit other than tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Media {
    /// Its unit is the second of the recording.
    Transcription {
        /// False if the duration is a guess.
        is_measured: bool,
    },
    /// Its unit is the character, or the second of the speech.
    Speech,
    /// Its unit is the image.
    Images {
        /// `standard` unless the request names one.
        quality: Box<str>,
        /// Width and height.
        size: [u16; 2],
    },
    /// Its unit is the query.
    Rerank,
    /// A voice conversation, which some providers sell by the second.
    Voice,
}

/// The fields of a form or the members of JSON.
struct Fields<'a> {
    parts: Vec<Part<'a>>,
    json: Json<'a>,
}

impl<'a> Fields<'a> {
    fn new(body: &'a [u8]) -> Self {
        match form::parts(body) {
            Ok(parts) => Self { parts, json: Json::default() },
            Err(_) => Self { parts: Vec::new(), json: Json::new(body) },
        }
    }

    fn text(&self, name: &str) -> Option<Cow<'a, str>> {
        let part = self.parts.iter().rfind(|part| part.name == name);
        part.map(|part| String::from_utf8_lossy(part.value)).or_else(|| self.json.get(name).text())
    }
}

impl Prompt {
    /// Sets [`Self::units`] and [`Self::media`].
    pub(super) fn count_units(&mut self, route: &Recognized, body: &[u8]) {
        match route.endpoint {
            Endpoint::Audio if route.is_speech() => self.count_speech(body),
            Endpoint::Audio => self.count_recording(body),
            Endpoint::Images => self.count_images(&Fields::new(body)),
            Endpoint::Rerank => {
                self.units.queries = self.items.div_ceil(DOCUMENTS_PER_QUERY).max(1);
                self.media = Some(Media::Rerank);
            }
            Endpoint::Embeddings | Endpoint::EmbedContent | Endpoint::CohereEmbed => {
                self.units.queries = self.items.max(1)
            }
            Endpoint::InvokeModel => (self.units.images, self.units.queries) = (1, 1),
            _ => {}
        }
    }

    fn count_speech(&mut self, body: &[u8]) {
        let fields = Fields::new(body);
        // A server may take its text from another member.
        let text =
            fields.text("input").filter(|text| !text.is_empty()).unwrap_or_else(|| String::from_utf8_lossy(body));
        let speed = fields.json.get("speed").number().map_or(1.0, |speed| speed.clamp(0.25, 1.0));
        self.units.characters = text.chars().count() as u64;
        self.units.audio_millis = (1000.0 * text.len() as f64 / speed) as u64 / SPOKEN_BYTES_PER_SECOND;
        self.media = Some(Media::Speech);
    }

    fn count_recording(&mut self, body: &[u8]) {
        let fields = Fields::new(body);
        let inline = fields.json.get("input_audio").get("data").text().and_then(|it| BASE64_STANDARD.decode(&*it).ok());
        let files = fields.parts.iter().filter(|part| part.is_file || part.name == "file").map(|part| part.value);
        let (mut millis, mut is_measured) = (0, true);
        for file in files.chain(inline.as_deref()) {
            let measured = audio::millis(file);
            is_measured &= measured.is_some();
            millis += measured.unwrap_or_else(|| audio::assumed_millis(file.len()).max(UNREADABLE_MILLIS_MIN));
        }
        let is_remote = |name: &&str| fields.text(name).is_some_and(|text| !text.is_empty());
        if millis == 0 || ["url", "file_url", "file_id"].iter().any(is_remote) {
            millis = millis.max(audio::assumed_millis(body.len())).max(REMOTE_MILLIS_MIN);
            is_measured = false;
        }
        self.units.audio_millis = millis;
        self.media = Some(Media::Transcription { is_measured });
    }

    fn count_images(&mut self, fields: &Fields<'_>) {
        let size = fields.text("size").and_then(|size| {
            let (width, height) = size.split_once('x')?;
            Some([width.parse::<u16>().ok()?.max(256), height.parse::<u16>().ok()?.max(256)])
        });
        let size = size.unwrap_or([1024; 2]);
        let is_word = |text: &str| text.len() <= QUALITY_BYTES_MAX && text.bytes().all(|it| it.is_ascii_alphabetic());
        let quality = fields.text("quality").filter(|quality| is_word(quality) && quality != "auto");
        self.units.images = self.choices;
        self.units.image_pixels = size.into_iter().map(u64::from).product();
        self.media = Some(Media::Images { quality: quality.as_deref().unwrap_or("standard").into(), size });
    }
}
