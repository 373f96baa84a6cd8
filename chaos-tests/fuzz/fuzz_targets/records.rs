//! No file of access records, index, line or list of gaps makes the store panic, a search stays in order, and the chain of digests
//! shows any change. The first byte says which the rest is. Checksums are added, so that the input gets past them.

#![no_main]

use std::{fs, ops::ControlFlow, path::Path};

use libfuzzer_sys::fuzz_target;
use octelium_records::{
    access::{Anchor, Now, OpenFiles, Query, Settings, Share, Store, Term},
    gaps::{self, Gaps},
    versioned::Format,
};

const STEM: &str = "2024-10-04T00-1728000000000-users-0000000000000000.v1";
const NOW: i64 = 1_728_000_000_000_000_000;
const RECORD: &str = r#"{"entry":{"common":{"endedAt":"2024-10-04T00:00:00.000000Z"},"info":{"http":{}}}}"#;

#[derive(PartialEq)]
enum Changed {
    Records,
    Chain,
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let write = |name: &str, bytes: &[u8]| fs::write(directory.path().join(name), bytes).expect("room");
    let store = Store::new(Settings::new(directory.path()));
    match kind % 7 {
        0 => store.push(Share::default(), bytes),
        1 => write(&format!("{STEM}.jsonl.zst"), bytes),
        2 => {
            let Some((length, bytes)) = bytes.split_first() else { return };
            let Some((head, blocks)) = bytes.split_at_checked(usize::from(*length)) else { return };
            let head = Format { magic: *b"OCTRECIX", version: 1 }.encode(head);
            write(&format!("{STEM}.index"), &[&(head.len() as u32).to_be_bytes()[..], &head, blocks].concat());
            write(&format!("{STEM}.jsonl.zst"), b"");
        }
        3 => write("evicted", &Format { magic: *b"OCTRECEV", version: 1 }.encode(bytes)),
        4 => return read_gaps(&directory.path().join("gaps"), bytes),
        5 => return change(directory.path(), Changed::Records, bytes),
        _ => return change(directory.path(), Changed::Chain, bytes),
    }
    store.set_now(Now { wall: NOW, counted: NOW });
    for terms in [vec![vec![Term::Ordinary]], Vec::new()] {
        store.close_now().expect("any file can be repaired");
        let mut last = None;
        store.search(&Query { terms, ..Query::default() }, &mut |position, _| {
            assert!(last.replace(position).is_none_or(|last| last > position));
            ControlFlow::Continue(())
        });
    }
});

/// Stored gaps can be told on one line each, and crashes come in order and apart.
fn read_gaps(path: &Path, bytes: &[u8]) {
    let slot = Format { magic: *b"OCTLGAPS", version: 1 }.encode(bytes);
    fs::write(path, [&(slot.len() as u32).to_le_bytes()[..], &slot].concat()).expect("room");
    let gaps = Gaps::at(path.to_owned());
    gaps.set_now(Now { wall: NOW, counted: NOW });
    gaps.save();

    assert!(gaps::describe(gaps.list(&|_| true)).iter().all(|sentence| !sentence.contains(char::is_control)));
    assert!(gaps.crashes(&(i64::MIN..i64::MAX)).is_sorted_by(|one, next| one.until < next.since));
}

/// Flips the bits of `mask` in a file of a stopped node, and appends what is left of it. The next check must find exactly that.
fn change(directory: &Path, changed: Changed, mask: &[u8]) {
    let records = directory.join("records");
    let chain = directory.join("chain");
    let start = |anchor: &Anchor| {
        let store = Store::new(Settings::new(&records));
        store.open_chain(chain.clone(), Some(anchor.clone()));
        let now = Now { wall: NOW, counted: NOW };
        store.gaps().set_now(now);
        store.set_now(now);
        store.close_now().expect("any file can be repaired");
        store
    };

    let key = Anchor::generate();
    let store = start(&key);
    store.push(Share::default(), format!("{RECORD}\n").as_bytes());
    store.flush();
    let anchor = store.next_anchor(&key, OpenFiles::Complete).expect("room").expect("the chain has grown");
    let path = if changed == Changed::Chain { chain.clone() } else { records.join(&store.begin_verification()[0]) };
    drop(store);

    let old = fs::read(&path).expect("it was written");
    let mut new = old.clone();
    new.resize(old.len().max(mask.len()), 0);
    new.iter_mut().zip(mask).for_each(|(byte, bits)| *byte ^= bits);
    fs::write(&path, &new).expect("room");

    let store = start(&anchor);
    for file in store.begin_verification() {
        store.verify_file(&file).expect("it can be read");
    }
    // A crash can leave a part of a link at the chain's end.
    let is_intact = if changed == Changed::Chain { new.starts_with(&old) } else { new == old };
    let report = store.chain_report().expect("it has a chain");
    assert_eq!(report.findings.is_empty(), is_intact, "{report:?}");
}
