//! Follows one conversation: when each response and transcription begins and ends, and what it has used.
//!
//! `openai` and `gemini` read the provider's messages. What those don't report is estimated here.

mod gemini;
mod openai;

use std::{collections::VecDeque, time::Duration};

use super::{ClientEvent, INTERVAL_SECONDS};
use crate::{
    Invalid, Protocol, Reading, Usage,
    json::{self, Json},
};

/// The most responses that may be under way at once, and the most transcriptions.
const OPEN_MAX: usize = 16;
/// PCM of 16 bits at 24 kHz.
const USUAL_BYTES_PER_SECOND: u64 = 48_000;
/// Providers drop the oldest input of a conversation that outgrows the context window.
const CONTEXT_TOKENS_MAX: u64 = 1 << 17;

/// Names a response or transcription within its conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Key(u64);

/// What is charged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// A response, or time that no response has covered.
    Response,
    /// The transcription of what the caller has said.
    Transcription,
}

/// What has happened. Each key begins once, and then ends once.
#[derive(Debug)]
pub enum Event {
    /// The provider has begun something that it bills.
    Began(Key, Work),
    /// That has ended. The reading always has a usage, which is an estimate unless it is final.
    Ended(Key, Box<Reading>),
    /// The message has this handle, by which the conversation can be resumed.
    Handle(String),
}

/// The rates of the audio in one direction.
#[derive(Debug, Clone, Copy)]
struct Format {
    bytes_per_second: u64,
    tokens_per_second: u64,
}

impl Format {
    fn millis(self, bytes: u64) -> u64 {
        bytes.saturating_mul(1000).div_ceil(self.bytes_per_second)
    }

    fn tokens(self, millis: u64) -> u64 {
        millis.saturating_mul(self.tokens_per_second).div_ceil(1000)
    }
}

/// A response or transcription that is under way.
#[derive(Debug)]
struct Open {
    key: Key,
    work: Work,
    reading: Reading,
    /// The input that it has presumably read.
    context: Usage,
    spoken_bytes: u64,
}

/// The state of one conversation. It has no I/O and no clock.
#[derive(Debug)]
pub struct Tracker {
    protocol: Protocol,
    is_by_time: bool,
    input: Format,
    output: Format,
    open: Vec<Open>,
    keys: u64,
    /// Responses that the caller has asked for, and that haven't begun.
    asked: usize,
    /// Hashes of the latest endings, by which a repeated one is known.
    endings: VecDeque<u64>,
    /// The usage of the last response, all of which is input to the next.
    last: Usage,
    /// The input since the last response began.
    added: Usage,
    speech: openai::Speech,
    /// All of the caller's audio, and the part of it that isn't in `added` yet.
    heard_bytes: u64,
    buffered_bytes: u64,
    elapsed: Duration,
    charged_seconds: u64,
    uncharged_texts: u64,
    is_finished: bool,
}

impl Tracker {
    /// `is_by_time` says that the model is sold by the second, which includes transcription.
    pub fn new(protocol: Protocol, is_by_time: bool) -> Self {
        let [input, output] = if protocol == Protocol::Gemini { gemini::FORMATS } else { openai::FORMATS };
        Self {
            protocol,
            is_by_time,
            input,
            output,
            open: Vec::new(),
            keys: 0,
            asked: 0,
            endings: VecDeque::new(),
            last: Usage::default(),
            added: Usage::default(),
            speech: openai::Speech::default(),
            heard_bytes: 0,
            buffered_bytes: 0,
            elapsed: Duration::ZERO,
            charged_seconds: 0,
            uncharged_texts: 0,
            is_finished: false,
        }
    }

    /// Notes a message that goes to the provider.
    pub fn sent(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::Audio { bytes } => {
                self.heard_bytes += bytes;
                self.buffered_bytes += bytes;
            }
            ClientEvent::Control | ClientEvent::Unknown(_) => {}
            ClientEvent::Content(content) => {
                // Gemini answers all that it was asked in one response.
                let asked_max = if self.protocol == Protocol::Gemini { 1 } else { OPEN_MAX };
                self.asked = asked_max.min(self.asked + usize::from(content.asks_for_response));
                self.added.input += content.prompt.estimate;
                self.uncharged_texts += u64::from(content.is_text_message);
                if content.transcription.is_some() && !self.is_by_time {
                    self.speech.transcribe();
                }
            }
        }
    }

    /// Reads a message of the provider. An unknown one changes nothing.
    ///
    /// # Errors
    /// If it is no JSON object, or begins more than may be under way.
    pub fn received(&mut self, message: &[u8], events: &mut Vec<Event>) -> Result<(), Invalid> {
        let message = Json::new(message);
        match self.protocol {
            _ if self.is_finished => Ok(()),
            _ if !message.is_object() || !message.raw().ends_with(b"}") => Err(Invalid::NoObject),
            Protocol::Gemini => self.gemini_message(message, events),
            _ => self.openai_event(message, events),
        }
    }

    /// Under a price by time, charges each minute that passes without a report. `elapsed` is the connection's age.
    pub fn tick(&mut self, elapsed: Duration, events: &mut Vec<Event>) {
        self.elapsed = elapsed;
        // A response under way has that time in its estimate.
        if self.is_by_time && !self.is_finished && self.open.is_empty() && self.uncharged_seconds() >= INTERVAL_SECONDS
        {
            self.charge_time(events);
        }
    }

    /// What would be charged for `key` if the conversation broke off now.
    pub fn estimate(&self, key: Key) -> Reading {
        let open = self.open.iter().find(|open| open.key == key);
        open.map_or_else(without_tokens, |open| self.reading_of(open, None))
    }

    /// Whether something is under way, or was asked for.
    pub fn awaits_usage(&self) -> bool {
        self.asked > 0 || !self.open.is_empty()
    }

    /// The messages that stop all responses. Gemini has none for that.
    pub fn cancellations(&self) -> Vec<Vec<u8>> {
        if self.protocol == Protocol::Gemini {
            return Vec::new();
        }

        let ids = self.open.iter().filter(|open| open.work == Work::Response).map(|open| open.reading.id.as_str());
        let cancellation = |id: &str| match id {
            "" => br#"{"type":"response.cancel"}"#.to_vec(),
            id => format!(r#"{{"type":"response.cancel","response_id":{}}}"#, json::string(id)).into_bytes(),
        };
        ids.chain((self.asked > 0).then_some("")).map(cancellation).collect()
    }

    /// Ends by estimates all that is under way or was asked for. Nothing happens after it.
    pub fn finish(&mut self, elapsed: Duration, events: &mut Vec<Event>) {
        if std::mem::replace(&mut self.is_finished, true) {
            return;
        }

        self.elapsed = elapsed;
        while self.awaits_usage() {
            if self.open.is_empty() {
                self.begin(Work::Response, Json::default(), events);
            }
            self.end(0, None, events);
        }
        if self.is_by_time && self.uncharged_seconds() + self.uncharged_texts > 0 {
            self.charge_time(events);
        }
    }

    /// Returns its index in `open`.
    fn begin(&mut self, work: Work, id: Json<'_>, events: &mut Vec<Event>) -> usize {
        let mut context = Usage::default();
        if work == Work::Response {
            let added = std::mem::take(&mut self.added);
            context = Usage {
                input: (self.last.input + self.last.output + added.input).clamp(1, CONTEXT_TOKENS_MAX),
                audio_input: (self.last.audio_input + self.last.audio_output + added.audio_input)
                    .min(CONTEXT_TOKENS_MAX),
                cache_read: self.last.cache_read,
                audio_cache_read: self.last.audio_cache_read,
                ..context
            };
            self.last = context;
            self.asked = self.asked.saturating_sub(1);
        }

        let key = self.next_key();
        events.push(Event::Began(key, work));
        self.open.push(Open { key, work, reading: Reading::of_voice(id), context, spoken_bytes: 0 });
        self.open.len() - 1
    }

    /// `total_seconds` is what the provider bills for the conversation so far, if it says so.
    fn end(&mut self, index: usize, total_seconds: Option<u64>, events: &mut Vec<Event>) {
        let open = self.open.remove(index);
        let reading = self.reading_of(&open, total_seconds);
        if open.work == Work::Response {
            self.last = reading.usage.filter(|usage| usage.input > 0).unwrap_or(self.last);
            self.note_charged(&reading);
        }
        events.push(Event::Ended(open.key, Box::new(reading)));
    }

    /// What the provider has reported, and estimates for the rest.
    fn reading_of(&self, open: &Open, total_seconds: Option<u64>) -> Reading {
        let mut reading = open.reading.clone();
        if open.work == Work::Transcription {
            // Its price converts the duration, if that is by tokens.
            reading.usage.get_or_insert_default();
            return reading;
        }

        if !reading.is_usage_final {
            let spoken = self.output.tokens(self.output.millis(open.spoken_bytes));
            let usage = reading.usage.get_or_insert(open.context);
            usage.audio_output = usage.audio_output.max(spoken);
            usage.output = usage.output.max(spoken + reading.output_bytes.div_ceil(4)).max(1);
        }
        if self.is_by_time {
            let reported = total_seconds.map(|total| total.saturating_sub(self.charged_seconds));
            reading.units.audio_millis = 1000 * reported.unwrap_or_else(|| self.uncharged_seconds().max(1));
            reading.is_usage_final = reported.is_some();
        }
        reading.units.text_messages = self.uncharged_texts;
        reading
    }

    /// Makes so much of the caller's audio input of the next response, and forgets the rest as silence.
    fn commit(&mut self, millis: u64) {
        let tokens = self.input.tokens(millis);
        self.added.input += tokens;
        self.added.audio_input += tokens;
        self.buffered_bytes = 0;
    }

    /// xAI's total follows the connection's age, or the caller's audio where that was sent faster than it plays.
    fn uncharged_seconds(&self) -> u64 {
        let total = self.elapsed.as_secs().max(self.heard_bytes / self.input.bytes_per_second);
        total.saturating_sub(self.charged_seconds)
    }

    fn charge_time(&mut self, events: &mut Vec<Event>) {
        let mut reading = without_tokens();
        reading.is_complete = true;
        reading.units.audio_millis = 1000 * self.uncharged_seconds();
        reading.units.text_messages = self.uncharged_texts;
        self.note_charged(&reading);

        let key = self.next_key();
        events.extend([Event::Began(key, Work::Response), Event::Ended(key, Box::new(reading))]);
    }

    fn note_charged(&mut self, reading: &Reading) {
        self.charged_seconds += reading.units.audio_millis / 1000;
        self.uncharged_texts = 0;
    }

    fn next_key(&mut self) -> Key {
        self.keys += 1;
        Key(self.keys)
    }
}

fn without_tokens() -> Reading {
    let mut reading = Reading::of_voice(Json::default());
    reading.usage = Some(Usage::default());
    reading
}
