//! A gRPC message is refused if it has an unknown field, and only then if it is well-formed. The input is read as a policy,
//! which has lists, maps and recursion.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_api::{core::InlinePolicy, strict};
use prost::Message;

/// Field 2047, with the number 1.
const UNKNOWN: &[u8] = b"\xf8\x7f\x01";

fuzz_target!(|input: &[u8]| {
    let is_accepted = |bytes: &[u8]| strict::decode::<InlinePolicy>(bytes).is_ok();
    if is_accepted(input) {
        assert!(!is_accepted(&[input, UNKNOWN].concat()) && !is_accepted(&[UNKNOWN, input].concat()));
    }
    if let Ok(known) = InlinePolicy::decode(input) {
        assert!(is_accepted(&known.encode_to_vec()));
    }
});
