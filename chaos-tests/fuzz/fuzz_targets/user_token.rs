//! What an upstream and its provider send for `userToken`: a challenge, their metadata, and tokens.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "shared/user_token.rs"]
mod properties;

fuzz_target!(|bytes: &[u8]| properties::all(bytes));
