//! A snapshot is refused, or becomes a state whose own snapshot can be loaded again.
//!
//! Each field of Protocol Buffers in the input is a record. The head, the checksums and the end are added.

#![no_main]

use std::fs;

use libfuzzer_sys::fuzz_target;
use octelium_consensus::{Options, peek, recover};
use prost::encoding::{self, DecodeContext};

/// Node 1 is the only member, and the last entry has the index 8.
const HEAD: &[u8] = b"\x0a\x15\x0a\x06\x08\x01\x10\x01\x18\x08\x1a\x09\x0a\x03\x0a\x01\x01\x12\x02\x08\x01\x20\x08";

fuzz_target!(|input: &[u8]| {
    let Some(file) = snapshot(input) else { return };
    let directory = tempfile::tempdir().expect("a directory");
    peek(directory.path()).expect("it gets a node's ID");
    fs::write(directory.path().join("snapshot"), file).expect("room");

    // A recovery loads the snapshot and writes it anew, without starting Raft.
    let options = Options { segment_bytes: 4096, ..Options::new(directory.path()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let load = || runtime.block_on(Box::pin(recover(&options, |_| false)));
    match load() {
        Ok(first) => assert_eq!(load().expect("its own snapshot is valid").index, first.index),
        Err(error) => assert!(!input.is_empty(), "{error}"),
    }
});

fn snapshot(mut fields: &[u8]) -> Option<Vec<u8>> {
    let mut records = vec![HEAD];
    while !fields.is_empty() {
        let start = fields;
        let (tag, wire_type) = encoding::decode_key(&mut fields).ok()?;
        encoding::skip_field(wire_type, tag, &mut fields, DecodeContext::default()).ok()?;
        records.push(&start[..start.len() - fields.len()]);
    }

    let mut count = Vec::new();
    encoding::uint64::encode(1, &(records.len() as u64), &mut count);
    let mut end = Vec::new();
    encoding::bytes::encode(5, &count, &mut end);
    records.push(&end);

    let mut file = b"octlsnap\x01\0\0\0".to_vec();
    for (number, record) in (0_u64..).zip(records) {
        let length = (record.len() as u32).to_le_bytes();
        let checksum = crc32fast::hash(&[&number.to_le_bytes()[..], &length, record].concat());
        file.extend([&length[..], &checksum.to_le_bytes(), record].concat());
    }
    Some(file)
}
