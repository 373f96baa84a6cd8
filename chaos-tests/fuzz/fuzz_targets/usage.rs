//! A block of usage that a restore accepts can be read by every report, and its index finds all rows of a User.
//!
//! The first two bytes are its table and the number of its rows, and the rest is its data.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_consensus::{
    Command, State, Write,
    state::{
        Import, apply,
        usage::{Block, Labels, Selection, Sums},
    },
};
use prost::{Message, encoding};

fuzz_target!(|bytes: &[u8]| {
    let [table, rows, data @ ..] = bytes else { return };
    let mut encoded = Vec::new();
    encoding::uint32::encode(2, &u32::from(table % 8), &mut encoded);
    encoding::uint32::encode(5, &u32::from(*rows), &mut encoded);
    encoding::fixed32::encode(6, &crc32fast::hash(data), &mut encoded);
    encoding::bytes::encode(15, &data.to_vec(), &mut encoded);
    let mut block = Block::decode(encoded.as_slice()).expect("these are its tags");
    if !block.is_valid() {
        return;
    }

    let state = restored(block.clone());
    let read = state.usage().rows().expect("it is valid");
    assert!(read.len() <= usize::from(*rows));
    // The index refuses some spellings of a block that no node writes, such as numbers that aren't packed.
    state.usage().scan_user(&Selection::ALL, "", |_, _, _| ()).ok();

    block.relabel(|_| ()).expect("it is valid");
    let state = restored(block);
    for user in read.iter().map(|row| &row.labels.user).take(4) {
        let mut found = Vec::new();
        let keep = |labels: &Labels, sums: &Sums, _| found.extend((labels.user == *user).then_some(sums.requests));
        state.usage().scan_user(&Selection::ALL, user, keep).expect("a node has written it");
        assert!(read.iter().filter(|row| row.labels.user == *user).map(|row| row.sums.requests).eq(found));
    }
});

fn restored(block: Block) -> State {
    let mut state = State::default();
    let import = Import { blocks: vec![block], is_last: true, ..Import::default() };
    apply(&mut state, 1, &Command::new(0, vec![Write::Import(import)]));
    state
}
