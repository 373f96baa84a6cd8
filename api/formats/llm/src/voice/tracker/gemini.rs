//! The server's messages of Gemini Live. It has one response at a time, without an ID or an event for its beginning.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::{Event, Format, Open, Tracker, USUAL_BYTES_PER_SECOND, Work};
use crate::{
    Invalid,
    json::{self, Json},
    voice::decoded_bytes,
};

/// Those of the input and the output.
pub(super) const FORMATS: [Format; 2] = [
    Format { bytes_per_second: 32_000, tokens_per_second: 32 },
    Format { bytes_per_second: USUAL_BYTES_PER_SECOND, tokens_per_second: 32 },
];

static INLINE_DATA: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"inlineData\""));

impl Tracker {
    pub(super) fn gemini_message(&mut self, message: Json<'_>, events: &mut Vec<Event>) -> Result<(), Invalid> {
        let [content, tool_call, usage, resumption] =
            message.pick(["serverContent", "toolCall", "usageMetadata", "sessionResumptionUpdate"]);
        if let Some(handle) = resumption.get("newHandle").text().filter(|handle| !handle.is_empty()) {
            // Only valid JSON can be edited.
            json::check(message.raw())?;
            events.push(Event::Handle(handle.into_owned()));
        }

        let [turn, transcript, grounding, is_complete] =
            content.pick(["modelTurn", "outputTranscription", "groundingMetadata", "turnComplete"]);
        let is_generating = turn.is_set() || tool_call.is_set();
        let is_complete = is_complete.raw() == b"true";
        // A complete response stays open for a late usage, until the next begins.
        if is_generating && self.open.first().is_some_and(|open| open.reading.is_complete) {
            self.end(0, None, events);
        }
        if self.open.is_empty() {
            // A transcript may trail the response that it belongs to.
            let is_answer = self.asked > 0 && is_complete || transcript.is_set() && (self.asked > 0 || self.keys == 0);
            if !(is_generating || is_answer || usage.is_set() || grounding.members().next().is_some()) {
                return Ok(());
            }
            self.commit(self.input.millis(self.buffered_bytes));
            self.begin(Work::Response, Json::default(), events);
        }

        let open = &mut self.open[0];
        open.count_output(turn, transcript);
        open.reading.is_complete |= is_complete;
        open.reading.live_message(tool_call, grounding, usage);
        if open.reading.is_complete && open.reading.usage.is_some() {
            open.reading.is_usage_final = true;
            self.end(0, None, events);
        }
        Ok(())
    }
}

impl Open {
    /// The size of a whole turn is close enough for an estimate, and saves reading its audio again at each level.
    fn count_output(&mut self, turn: Json<'_>, transcript: Json<'_>) {
        self.reading.has_content |= turn.is_set() || transcript.is_set();
        self.reading.output_bytes += transcript.get("text").raw().len() as u64;
        if INLINE_DATA.find(turn.raw()).is_some() {
            self.spoken_bytes += decoded_bytes(turn.raw());
        } else {
            self.reading.output_bytes += turn.raw().len() as u64;
        }
    }
}
