//! Voice conversations over WebSocket: OpenAI's Realtime API, also at Azure and xAI, and Gemini Live.
//!
//! `address` has their URLs. `client` reads a caller's messages, and `edits` changes them. `tracker` follows both sides, and
//! says what is to be charged.

mod address;
mod client;
mod edits;
mod tracker;

use std::sync::Arc;

pub use self::{
    address::{Address, model_in_query},
    client::{ClientEvent, Content, ContentKind, Unknown},
    edits::{Edits, error_event, session_update, with_new_handle},
    tracker::{Event, Key, Tracker, Work},
};
use crate::{Invalid, Media, Prompt, Units};

/// Under a price by time, so much is reserved ahead, and charged once it has passed without a report.
const INTERVAL_SECONDS: u64 = 60;
/// What is reserved for a transcription.
const UTTERANCE_MILLIS: u64 = 10_000;
const QUOTED_CHARACTERS_MAX: usize = 48;

/// The prompt of a handshake, or of one response.
pub fn prompt(model: Arc<str>) -> Prompt {
    Prompt {
        model,
        is_stream: true,
        choices: 1,
        contexts: 1,
        has_audio: true,
        unbounded: Some("a voice conversation"),
        units: Units { audio_millis: 1000 * INTERVAL_SECONDS, ..Units::default() },
        media: Some(Media::Voice),
        ..Prompt::default()
    }
}

/// The prompt of one transcription within a conversation.
pub fn transcription_prompt(model: Arc<str>) -> Prompt {
    Prompt {
        units: Units { audio_millis: UTTERANCE_MILLIS, ..Units::default() },
        media: Some(Media::Transcription { is_measured: true }),
        ..prompt(model)
    }
}

/// Refuses something by the name that the caller gave it.
fn unsupported(name: &str) -> Invalid {
    Invalid::Unsupported(quoted(name))
}

fn quoted(name: &str) -> String {
    name.escape_default().take(QUOTED_CHARACTERS_MAX).collect()
}

/// The size of what so much Base64 holds.
fn decoded_bytes(base64: &[u8]) -> u64 {
    base64.len() as u64 / 4 * 3
}
