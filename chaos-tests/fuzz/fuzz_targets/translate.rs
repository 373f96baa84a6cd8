//! Translation between the APIs of models: each input is read by every reader, and written by every writer.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "shared/translate.rs"]
mod properties;

fuzz_target!(|bytes: &[u8]| properties::all(bytes));
