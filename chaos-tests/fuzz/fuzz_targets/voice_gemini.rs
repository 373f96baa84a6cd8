//! A conversation of Gemini Live. `shared/voice.rs` has the properties and the input's format.

#![no_main]

#[path = "shared/voice.rs"]
mod voice;

use octelium_llm::Protocol;

libfuzzer_sys::fuzz_target!(|input: &[u8]| voice::check(Protocol::Gemini, input));
