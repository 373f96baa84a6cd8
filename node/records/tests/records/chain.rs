//! The chain of digests over the files of access records.

use std::{
    fs,
    path::{Path, PathBuf},
};

use octelium_records::{
    access::{Anchor, Fault, Now, OpenFiles, Report, Settings, Store},
    gaps::{Cause, Data},
    handover::Movable,
};
use tempfile::{TempDir, tempdir};

use crate::{
    access::{DAY, HOUR, START, USERS, add, edit, files, find},
    gaps::kinds,
};

/// A node's disk, and what the replicated state holds of it.
struct Node {
    directory: TempDir,
    anchor: Option<Anchor>,
}

impl Node {
    fn new() -> Self {
        Self { directory: tempdir().unwrap(), anchor: None }
    }

    /// One that has stopped, with three closed files and an open one. Each has the records `2 * hour` and `2 * hour + 1`.
    fn stopped() -> Self {
        let mut node = Self::new();
        let store = node.start();
        node.anchor(&store, OpenFiles::Growing);
        (0..6).for_each(|id| add(&store, USERS, id, START + id as i64 / 2 * HOUR));
        store.close_now().unwrap();
        (6..8).for_each(|id| add(&store, USERS, id, START + 3 * HOUR));
        store.flush();
        node.anchor(&store, OpenFiles::Complete);
        node
    }

    fn records(&self) -> PathBuf {
        self.directory.path().join("records")
    }

    fn chain(&self) -> PathBuf {
        self.directory.path().join("chain")
    }

    fn file(&self, number: usize) -> PathBuf {
        files(&self.records(), "zst").remove(number)
    }

    fn start(&self) -> Store {
        let store = Store::new(Settings::new(self.records()));
        store.open_chain(self.chain(), self.anchor.clone());
        store.close_now().unwrap();
        store
    }

    /// Returns whether it had anything to store.
    fn anchor(&mut self, store: &Store, open_files: OpenFiles) -> bool {
        let present = self.anchor.get_or_insert_with(Anchor::generate);
        store.next_anchor(present, open_files).unwrap().map(|next| *present = next).is_some()
    }

    fn check(&mut self, store: &Store) -> Report {
        self.anchor(store, OpenFiles::Growing);
        for file in store.begin_verification() {
            store.verify_file(&file).unwrap();
        }
        self.anchor(store, OpenFiles::Growing);
        store.chain_report().unwrap()
    }

    /// What a check finds after a start. It must find the same after the repairs and another start.
    fn faults(&mut self) -> Vec<(Fault, PathBuf)> {
        let store = self.start();
        let findings = self.check(&store).findings;
        store.close_now().unwrap();

        let store = self.start();
        assert_eq!(kinds(store.gaps()).is_empty(), findings.is_empty(), "searches warn from the start");
        assert_eq!(self.check(&store).findings, findings);
        findings.into_iter().map(|finding| (finding.fault, self.records().join(finding.file))).collect()
    }
}

fn forge(file: &Path, change: impl FnOnce(String) -> String) {
    let lines = String::from_utf8(zstd::decode_all(&fs::read(file).unwrap()[..]).unwrap()).unwrap();
    fs::write(file, zstd::bulk::compress(change(lines).as_bytes(), 1).unwrap()).unwrap();
}

fn index_of(file: &Path) -> PathBuf {
    file.with_extension("").with_extension("index")
}

#[test]
fn files_that_nobody_has_touched_pass_and_an_idle_node_stores_nothing() {
    let mut node = Node::stopped();
    let store = node.start();
    let report = node.check(&store);

    assert_eq!((report.intact.count, report.late.count, report.finding_count), (4, 0, 0));
    assert_eq!((report.intact.first, report.intact.last), (START, START + 3 * HOUR));
    node.check(&store);
    assert!(!node.anchor(&store, OpenFiles::Growing));
}

#[test]
fn each_change_of_a_closed_or_open_file_is_named_and_outlasts_its_repair() {
    type Change = fn(&Path);
    let cases: [(Fault, Change); 6] = [
        (Fault::Changed, |file| forge(file, |lines| lines.replace("\"user", "\"evil"))),
        (Fault::Changed, |file| forge(file, |lines| lines.split_inclusive('\n').skip(1).collect())),
        (Fault::Changed, |file| edit(file, |bytes| *bytes = bytes.repeat(2))),
        (Fault::Damaged, |file| edit(file, |bytes| bytes[8] ^= 4)),
        (Fault::Damaged, |file| edit(file, |bytes| bytes.truncate(50))),
        (Fault::Missing, |file| fs::remove_file(file).unwrap()),
    ];
    for (fault, change) in cases {
        for number in [0, 3] {
            let mut node = Node::stopped();
            let file = node.file(number);
            change(&file);
            assert_eq!(node.faults(), [(fault, file)]);
        }
    }
}

#[test]
fn a_forged_file_with_its_own_index_is_found_and_a_forged_index_is_rebuilt() {
    let mut node = Node::stopped();
    let forged = node.file(0);
    forge(&forged, |lines| lines.replace("user0", "user5"));
    fs::remove_file(index_of(&forged)).unwrap();
    Store::new(Settings::new(node.records())).close_now().unwrap();
    assert_eq!(node.faults()[..], [(Fault::Changed, forged)]);

    let mut node = Node::stopped();
    let store = node.start();
    let index = index_of(&node.file(1));
    let written = fs::read(&index).unwrap();
    edit(&index, |bytes| *bytes.last_mut().unwrap() ^= 1);
    assert_eq!(node.check(&store).finding_count, 0);
    store.close_now().unwrap();
    assert_eq!(fs::read(&index).unwrap(), written);
}

#[test]
fn a_file_that_is_added_is_named_and_so_is_each_of_a_lost_directory_until_it_is_back() {
    let mut node = Node::stopped();
    let added = node.records().join("2024-10-04T00-1728000000000-users-0000000000000000.v1.jsonl.zst");
    fs::copy(node.file(0), &added).unwrap();
    assert_eq!(node.faults(), [(Fault::Added, added)]);

    let mut node = Node::stopped();
    let missing: Vec<_> = (0..4).rev().map(|number| (Fault::Missing, node.file(number))).collect();
    let aside = node.directory.path().join("aside");
    fs::rename(node.records(), &aside).unwrap();
    assert_eq!(node.faults(), missing);
    fs::rename(aside, node.records()).unwrap();
    assert_eq!(node.check(&node.start()).finding_count, 0);
}

#[test]
fn a_chain_that_is_removed_damaged_or_put_back_is_broken() {
    let faults = |node: &mut Node| Vec::from_iter(node.faults().into_iter().map(|(fault, _)| fault));

    let mut node = Node::stopped();
    fs::remove_file(node.chain()).unwrap();
    assert_eq!(faults(&mut node), [Fault::BrokenChain]);

    let mut node = Node::stopped();
    edit(&node.chain(), |bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
    });
    assert_eq!(faults(&mut node), [Fault::BrokenChain]);

    let mut node = Node::stopped();
    let store = node.start();
    let earlier = fs::read(node.chain()).unwrap();
    add(&store, USERS, 8, START + 4 * HOUR);
    store.flush();
    node.anchor(&store, OpenFiles::Complete);
    fs::remove_file(node.file(4)).unwrap();
    fs::write(node.chain(), earlier).unwrap();
    assert_eq!(faults(&mut node), [Fault::BrokenChain]);
}

#[test]
fn a_running_node_writes_its_lost_chain_again_and_finds_what_changes_under_it() {
    let mut node = Node::stopped();
    let store = node.start();
    add(&store, USERS, 8, START + 4 * HOUR);
    store.flush();
    fs::remove_file(node.chain()).unwrap();
    store.extend_chain(OpenFiles::Growing).unwrap();
    assert!(node.chain().exists());

    let changed = [node.file(4), node.file(1)];
    changed.iter().for_each(|file| forge(file, |lines| lines.replace("ALLOWED", "DENIED")));
    assert_eq!(node.check(&store).finding_count, 2);
    assert!(kinds(store.gaps()).contains(&(Data::Records, Cause::Tampering)));
    assert_eq!(node.faults(), changed.map(|file| (Fault::Changed, file)));
}

#[test]
fn a_kill_without_a_quorum_is_no_tampering_and_leaves_only_the_newest_records_unproven() {
    for is_forged in [false, true] {
        let mut node = Node::stopped();
        let store = node.start();
        add(&store, USERS, 8, START + 4 * HOUR);
        store.flush();
        store.extend_chain(OpenFiles::Growing).unwrap();
        add(&store, USERS, 9, START + 4 * HOUR);
        add(&store, USERS, 10, START + 5 * HOUR);
        store.flush();
        // Each time, a proposal is lost.
        for _ in 0..20 {
            store.next_anchor(node.anchor.as_ref().unwrap(), OpenFiles::Growing).unwrap();
        }
        add(&store, USERS, 11, START + 6 * HOUR);
        store.flush();
        store.free(1);
        edit(&node.chain(), |bytes| bytes.extend([90, 0, 0, 0, 1]));

        if is_forged {
            forge(&node.file(3), |lines| lines.replace("user1", "user5"));
        }
        let report = node.check(&node.start());
        assert_eq!((report.finding_count, report.evicted.count), (u64::from(is_forged), 1), "{report:?}");
        assert_eq!((report.late.count, report.late.last), (3 - u64::from(is_forged), START + 6 * HOUR));
    }
}

#[test]
fn retention_is_told_from_removal_and_ends_a_finding() {
    let mut node = Node::stopped();
    fs::remove_file(node.file(2)).unwrap();
    let store = node.start();
    let expire = |until: i64| {
        store.set_now(Now { wall: until + 30 * DAY, counted: until + 30 * DAY });
        store.maintain().unwrap();
    };

    expire(START + HOUR / 2);
    store.free(1);
    let report = node.check(&store);
    assert_eq!(
        [report.expired, report.evicted, report.intact].map(|it| (it.count, it.last - START)),
        [(1, 0), (1, HOUR), (1, 3 * HOUR)]
    );
    assert_eq!(
        Vec::from_iter(report.findings.iter().map(|it| (it.fault, it.first))),
        [(Fault::Missing, START + 2 * HOUR)]
    );

    expire(START + DAY);
    let report = node.check(&store);
    assert_eq!((report.expired.count, report.finding_count), (2, 0));
}

#[test]
fn files_from_before_the_chain_are_late_and_known_damage_is_named() {
    let mut node = Node::new();
    let store = node.start();
    (0..2).for_each(|id| add(&store, USERS, id, START + id as i64 * HOUR));
    store.close_now().unwrap();
    assert!(store.chain_report().is_none() && !node.chain().exists());
    edit(&node.file(0), |bytes| bytes[30] ^= 1);
    add(&store, USERS, 2, START + 2 * HOUR);
    store.flush();

    let report = node.check(&store);
    assert_eq!((report.intact.count, report.late.count, report.findings[0].fault), (2, 1, Fault::Damaged));
}

#[test]
fn a_handover_is_no_removal_and_hides_no_change() {
    let mut leaver = Node::stopped();
    let mut heir = Node::new();
    let from = leaver.start();
    let to = heir.start();
    heir.anchor(&to, OpenFiles::Growing);
    let forged = leaver.file(1);
    forge(&forged, |lines| lines.replace("user2", "user5"));
    assert!(from.export(forged.file_name().unwrap().to_str().unwrap()).is_err());
    from.close_now().unwrap();

    for file in from.files() {
        to.adopt(&file.name, &from.export(&file.name).unwrap()).unwrap();
        from.discard(&file.name).unwrap();
    }
    assert_eq!(leaver.check(&from).handed_over.count, 3);
    let report = heir.check(&to);
    assert_eq!((report.intact.count, report.late.count, find(&to, &[]).len()), (3, 0, 8));
    assert_eq!(heir.faults(), [(Fault::Changed, heir.file(1))]);
}

#[test]
fn the_chain_of_a_node_that_keeps_writing_and_deleting_stays_small() {
    let mut node = Node::stopped();
    let store = node.start();
    for id in 8..120 {
        add(&store, USERS, id, START + id as i64 * HOUR);
        store.flush();
        store.free(1);
        node.anchor(&store, OpenFiles::Complete);
        assert!(fs::metadata(node.chain()).unwrap().len() < 80 << 10);
    }
    assert_eq!(node.faults(), []);
}
