//! An OAuth client's registration, ID, metadata document, redirect URI and authorization request.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "shared/oauth_client.rs"]
mod properties;

fuzz_target!(|bytes: &[u8]| properties::all(bytes));
