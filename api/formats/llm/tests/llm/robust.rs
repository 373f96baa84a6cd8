//! The properties of the fuzz target, on its seeds and on damaged copies of them.

use std::{fs, sync::LazyLock};

use proptest::{collection::vec, prelude::*, sample::Index};

use crate::{properties, support::seeded};

static SEEDS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../chaos-tests/fuzz/seeds/llm")).unwrap();
    let mut seeds: Vec<_> = files.map(|file| fs::read(file.unwrap().path()).unwrap()).collect();
    seeds.sort();
    seeds
});

proptest! {
    #![proptest_config(seeded(400))]

    #[test]
    fn p4_nothing_panics_and_no_bytes_are_lost_or_made_up(seed: Index, edits in vec(any::<(Index, Index, u8)>(), 0..4)) {
        let mut bytes = seed.get(&SEEDS).clone();
        for (at, from, byte) in edits {
            let (at, copy) = (at.index(bytes.len()), *from.get(&bytes));
            match byte % 4 {
                0 => bytes[at] = byte,
                1 => bytes.insert(at, copy),
                2 => bytes[at] = copy,
                _ => _ = bytes.remove(at),
            }
        }
        properties::all(&bytes);
    }
}
