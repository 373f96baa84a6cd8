//! Reads the usage in the last bytes of a response or an event that is too large to hold, as those with an image are.

use memchr::memmem::rfind;

use super::Reading;
use crate::{
    Endpoint, audio,
    json::{self, Json},
};

/// So much of speech is kept to measure its rate.
const SPEECH_BYTES_MAX: usize = 64 << 10;

/// The members from the last `key` on, as an object, if they belong to the outermost object or, with `is_nested`, to one in it.
/// A deeper key may be from the caller or the model. Within a string, its quotes would be escaped.
fn members_from(tail: &[u8], key: &[u8], is_nested: bool) -> Option<Vec<u8>> {
    let mut object = [b"{", &tail[rfind(tail, key)?..]].concat();
    let rest = object.split_off(json::value_end(&object, 0)?);
    let ends_there =
        if is_nested { json::check(&[b"{\"\":0", &rest[..]].concat()).is_ok() } else { rest.trim_ascii().is_empty() };
    ends_there.then_some(object)
}

fn usage_members(tail: &[u8], is_nested: bool) -> Option<Vec<u8>> {
    let keys = [&b"\"service_tier\""[..], b"\"tool_usage\"", b"\"usage\"", b"\"usageMetadata\"", b"\"meta\""];
    keys.into_iter().filter_map(|key| members_from(tail, key, is_nested)).max_by_key(Vec::len)
}

impl Reading {
    /// Takes the next bytes of an audio file, whose duration [`Self::add_tail`] sets.
    pub fn add_speech(&mut self, piece: &[u8]) {
        self.speech.extend_from_slice(&piece[..piece.len().min(SPEECH_BYTES_MAX - self.speech.len())]);
    }

    /// Reads the end of a response without a stream.
    pub fn add_tail(&mut self, endpoint: Endpoint, tail: &[u8]) {
        self.is_complete = true;
        if endpoint == Endpoint::Audio {
            match audio::extrapolated_millis(&std::mem::take(&mut self.speech), self.output_bytes) {
                Some(millis) => self.units.audio_millis = millis,
                None => self.transcript_bytes = self.output_bytes,
            }
        }
        if let Some(members) = usage_members(tail, false) {
            self.add(endpoint, &[], Json::new(&members));
        }
    }

    /// Reads the end of an event.
    pub(crate) fn add_event_tail(&mut self, endpoint: Endpoint, tail: &[u8]) {
        let is_nested = matches!(endpoint, Endpoint::Responses | Endpoint::CohereChatV1);
        let Some(members) = usage_members(tail, is_nested) else { return };
        let members = Json::new(&members);
        match endpoint {
            // Only their last event has usage.
            Endpoint::Responses | Endpoint::Images if members.get("usage").is_object() => self.is_complete = true,
            Endpoint::CohereChatV1 if members.get("meta").is_object() => self.is_complete = true,
            Endpoint::GenerateContent => {
                if let Some(start) = rfind(tail, b"\"finishReason\"") {
                    self.finish(Json::new(&[b"{", &tail[start..]].concat()).get("finishReason"));
                }
            }
            Endpoint::ChatCompletions => {}
            _ => return,
        }
        self.add(endpoint, &[], members);
    }
}
