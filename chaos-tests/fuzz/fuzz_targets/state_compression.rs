//! Resources and pages of usage have callers' texts, and come back from their compressed form byte for byte.

#![no_main]

#[path = "../../../consensus/src/state/compression.rs"]
mod compression;

libfuzzer_sys::fuzz_target!(|input: &[u8]| assert_eq!(compression::decompress(&compression::compress(input)), input));
