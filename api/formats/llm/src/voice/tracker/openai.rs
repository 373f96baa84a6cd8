//! The server's events of OpenAI's Realtime API, by their current names and those of the beta.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Event, Format, OPEN_MAX, Tracker, USUAL_BYTES_PER_SECOND, Work};
use crate::{Invalid, json::Json, voice::decoded_bytes};

/// Those of the input and the output, unless the session has others.
pub(super) const FORMATS: [Format; 2] = [
    Format { bytes_per_second: USUAL_BYTES_PER_SECOND, tokens_per_second: 10 },
    Format { bytes_per_second: USUAL_BYTES_PER_SECOND, tokens_per_second: 20 },
];
const G711_BYTES_PER_SECOND: u64 = 8000;
/// No conversation is longer. A provider that says so is not believed.
const SECONDS_MAX: u32 = 86_400;
/// The least that a transcription without usage counts.
const TRANSCRIBED_MILLIS_MIN: u64 = 1000;

/// What is known of the caller's speech.
#[derive(Debug, Default)]
pub(super) struct Speech {
    /// Whether the caller has ever named a model for transcription. What a provider transcribes unasked has no price.
    has_model: bool,
    is_transcribed: bool,
    start_millis: Option<u64>,
    end_millis: Option<u64>,
}

impl Speech {
    pub fn transcribe(&mut self) {
        self.has_model = true;
        self.is_transcribed = true;
    }

    /// The duration of what voice detection has last found.
    fn take_millis(&mut self) -> Option<u64> {
        let millis = self.end_millis.take()?.checked_sub(self.start_millis.take()?)?;
        (millis / 1000 < u64::from(SECONDS_MAX)).then_some(millis)
    }
}

impl Format {
    /// Takes a session's format, which is an object, or a name in the beta.
    fn set(&mut self, format: Json<'_>, beta_name: Json<'_>, beta_rate: Json<'_>) {
        let [name, rate] = format.pick(["type", "rate"]);
        let Some(name) = name.text().or(beta_name.text()) else { return };
        let rate = rate.count().or(beta_rate.count()).filter(|rate| (8000..=192_000).contains(rate));
        self.bytes_per_second = match &*name {
            "audio/pcmu" | "audio/pcma" | "g711_ulaw" | "g711_alaw" => G711_BYTES_PER_SECOND,
            _ => rate.map_or(USUAL_BYTES_PER_SECOND, |rate| 2 * rate),
        };
    }
}

impl Tracker {
    pub(super) fn openai_event(&mut self, event: Json<'_>, events: &mut Vec<Event>) -> Result<(), Invalid> {
        let [name, delta, response_id] = event.pick(["type", "delta", "response_id"]);
        match name.escaped().unwrap_or_default() {
            b"response.output_audio.delta" | b"response.audio.delta" => self.delta(response_id, delta, true, events)?,
            b"response.created" => _ = self.find_or_begin(Work::Response, event.get("response").get("id"), events)?,
            b"response.done" => self.response_done(event, events),
            b"session.created" | b"session.updated" => self.session(event.get("session")),
            b"input_audio_buffer.speech_started" => self.speech.start_millis = event.get("audio_start_ms").count(),
            b"input_audio_buffer.speech_stopped" => self.speech.end_millis = event.get("audio_end_ms").count(),
            b"input_audio_buffer.committed" => self.committed(event.get("item_id"), events)?,
            b"input_audio_buffer.cleared" => self.buffered_bytes = 0,
            b"conversation.item.input_audio_transcription.completed" => self.transcription_done(event, false, events),
            b"conversation.item.input_audio_transcription.failed" => self.transcription_done(event, true, events),
            b"error" => self.asked = self.asked.saturating_sub(1),
            name if name.starts_with(b"response.") && delta.is_set() => {
                self.delta(response_id, delta, false, events)?
            }
            _ => {}
        }
        Ok(())
    }

    /// Without an ID, an event is about the oldest.
    fn find(&self, work: Work, id: Json<'_>) -> Option<usize> {
        let id = id.text();
        self.open.iter().position(|open| {
            let own = open.reading.id.as_str();
            open.work == work && (own.is_empty() || id.as_deref().is_none_or(|id| id == own))
        })
    }

    fn find_or_begin(&mut self, work: Work, id: Json<'_>, events: &mut Vec<Event>) -> Result<usize, Invalid> {
        if let Some(index) = self.find(work, id) {
            return Ok(index);
        }
        if self.open.iter().filter(|open| open.work == work).count() == OPEN_MAX {
            match self.find(work, Json::default()) {
                // That of a deleted item may never end.
                Some(oldest) if work == Work::Transcription => self.end(oldest, None, events),
                _ => return Err(Invalid::Member("session", "may have at most 16 responses under way")),
            }
        }
        Ok(self.begin(work, id, events))
    }

    /// Remembers an ending, and returns whether it has come before.
    fn is_repeated(&mut self, ending: u64) -> bool {
        let is_known = self.endings.contains(&ending);
        self.endings.truncate(4 * OPEN_MAX - 1);
        self.endings.push_front(ending);
        is_known
    }

    fn delta(&mut self, id: Json<'_>, delta: Json<'_>, is_audio: bool, events: &mut Vec<Event>) -> Result<(), Invalid> {
        let index = match self.find(Work::Response, id) {
            Some(index) => index,
            None if self.endings.contains(&hash(id)) => return Ok(()),
            None => self.find_or_begin(Work::Response, id, events)?,
        };

        let open = &mut self.open[index];
        let delta = delta.escaped().unwrap_or_default();
        open.reading.has_content = true;
        if is_audio {
            open.spoken_bytes += decoded_bytes(delta);
        } else {
            open.reading.output_bytes += delta.len() as u64;
        }
        Ok(())
    }

    fn response_done(&mut self, event: Json<'_>, events: &mut Vec<Event>) {
        let [response, usage] = event.pick(["response", "usage"]);
        let [id, own_usage] = response.pick(["id", "usage"]);
        let is_repeated = id.is_set() && self.is_repeated(hash(id));
        let index = match self.find(Work::Response, id) {
            Some(index) => index,
            None if is_repeated => return,
            None => self.begin(Work::Response, id, events),
        };

        // Unlike the tokens beside them, xAI's seconds are a running total.
        let seconds = [usage, own_usage].into_iter().find_map(|usage| usage.get("billable_audio_seconds").number());
        let seconds = seconds.filter(|seconds| (0.0..f64::from(SECONDS_MAX)).contains(seconds));
        self.open[index].reading.realtime_response(response, usage);
        self.end(index, seconds.map(|seconds| seconds.ceil() as u64), events);
    }

    fn session(&mut self, session: Json<'_>) {
        let [input, output] = session.get("audio").pick(["input", "output"]);
        let [input_format, input_rate, output_format, transcription] = session.pick([
            "input_audio_format",
            "input_audio_sampling_rate",
            "output_audio_format",
            "input_audio_transcription",
        ]);
        self.input.set(input.get("format"), input_format, input_rate);
        self.output.set(output.get("format"), output_format, Json::default());

        let stated = [input.get("transcription"), transcription].into_iter().find(|value| !value.raw().is_empty());
        if let Some(transcription) = stated {
            self.speech.is_transcribed = self.speech.has_model && transcription.is_set();
        }
    }

    /// Commits the caller's speech, and returns the duration that its transcription counts.
    fn commit_speech(&mut self) -> u64 {
        let millis = self.speech.take_millis().unwrap_or_else(|| self.input.millis(self.buffered_bytes));
        self.commit(millis);
        millis.max(TRANSCRIBED_MILLIS_MIN)
    }

    fn committed(&mut self, item_id: Json<'_>, events: &mut Vec<Event>) -> Result<(), Invalid> {
        let millis = self.commit_speech();
        if self.speech.is_transcribed {
            let index = self.find_or_begin(Work::Transcription, item_id, events)?;
            self.open[index].reading.units.audio_millis += millis;
        }
        Ok(())
    }

    fn transcription_done(&mut self, event: Json<'_>, has_failed: bool, events: &mut Vec<Event>) {
        let [id, status] = event.pick(["item_id", "status"]);
        // xAI sends each partial transcript under the same name.
        if !self.speech.has_model || status.escaped() == Some(b"in_progress") {
            return;
        }

        // A caller can give two items the same ID, so only the whole event shows a repetition.
        let is_repeated = self.is_repeated(hash(event));
        let index = match self.find(Work::Transcription, id) {
            Some(index) => index,
            None if is_repeated => return,
            None => {
                let index = self.begin(Work::Transcription, id, events);
                self.open[index].reading.units.audio_millis = self.commit_speech();
                index
            }
        };
        self.open[index].reading.realtime_transcription(event, has_failed);
        self.end(index, None, events);
    }
}

fn hash(value: Json<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.raw().hash(&mut hasher);
    hasher.finish()
}
