//! However its files are damaged, a sealed store returns what was put or nothing, and takes new entries.
//!
//! Each four bytes are one damage: which file and how, where (two bytes), and a value.

#![no_main]

#[path = "shared/sealing.rs"]
mod sealing;

use std::{fs, path::Path, sync::Arc};

use libfuzzer_sys::fuzz_target;
use octelium_consensus::SealingKey;
use octelium_records::sealed::{Hash, Metadata, Store};

const PARTS: [&[u8]; 4] = [b"plum", b"pear", b"", b"plum"];

fn damage(path: &Path, [how, high, low, value]: [u8; 4]) -> std::io::Result<()> {
    let mut bytes = fs::read(path)?;
    let at = usize::from(u16::from_be_bytes([high, low])) % (bytes.len() + 1);
    match how % 4 {
        0 if at < bytes.len() => bytes[at] ^= value,
        1 => bytes.truncate(at),
        2 => bytes.extend_from_within(at..bytes.len().min(at + usize::from(value))),
        _ => bytes.insert(at, value),
    }
    fs::write(path, bytes)
}

fn run(directory: &Path, damages: &[[u8; 4]]) -> anyhow::Result<()> {
    let host = Arc::new(sealing::Node(SealingKey::generate()));
    let options = sealing::options(directory);
    let put = |store: &Store, name: u8| {
        let metadata = Metadata { name: [name; 16], expires_millis: 1, ..Metadata::default() };
        store.put(&metadata, &[name], &PARTS[..usize::from(name)])
    };
    let store = Store::new(options.clone(), host.clone());
    (0..4).try_for_each(|name| put(&store, name))?;
    let folder = fs::read_dir(directory.join("owners"))?.next().expect("the owner has a folder")?;
    let files = [folder.path().join("1"), directory.join("key")];
    damages.iter().try_for_each(|bytes| damage(&files[usize::from(bytes[0] / 4 % 2)], *bytes))?;

    let store = Store::new(options, host);
    put(&store, 4)?;
    for _ in 0..2 {
        for name in 0..=4_u8 {
            match store.get(Hash::default(), [name; 16], 0)? {
                Some(entry) => assert!(entry.body == [name] && entry.parts == PARTS[..usize::from(name)]),
                None => assert_ne!(name, 4),
            }
        }
        store.sweep(0, 0)?;
    }
    Ok(())
}

fuzz_target!(|data: &[u8]| {
    let directory = std::env::temp_dir().join(format!("octelium-fuzz-sealed-{}", std::process::id()));
    let result = run(&directory, data.as_chunks().0);
    fs::remove_dir_all(directory).ok();
    result.expect("damage is no error");
});
