//! What a SCIM client sends: filters, paths and the bodies that change a person.
#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "shared/scim.rs"]
mod properties;

fuzz_target!(|bytes: &[u8]| properties::all(bytes));
