//! The files of access records.

use std::{
    fs,
    ops::ControlFlow,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use chrono::{DateTime, SecondsFormat};
use octelium_records::{
    access::{Archiving, Now, Order, Owner, QUEUE_BYTES_MAX, Query, Searched, Settings, Share, Store, Term},
    gaps::{Cause, Data},
    handover::Movable,
    versioned::Format,
};
use tempfile::tempdir;

use crate::{gaps::kinds, sealed::Node};

pub const SECOND: i64 = 1_000_000_000;
pub const HOUR: i64 = 3600 * SECOND;
pub const DAY: i64 = 24 * HOUR;
/// 2024-10-04T00:00:00Z.
pub const START: i64 = 20_000 * DAY;
pub const USERS: Share = share(Owner::Users);

const fn share(owner: Owner) -> Share {
    Share { owner, is_excess: false }
}

/// `info` and `more` are the members of `entry.info`, and those after `entry`.
fn record(id: u128, ended: i64, info: &str, more: &str) -> String {
    let (ended, user) = (DateTime::from_timestamp_nanos(ended).to_rfc3339_opts(SecondsFormat::Micros, true), id % 7);
    let references = format!(
        r#""userRef":{{"uid":"u","name":"user{user}"}},"serviceRef":{{"uid":"s","name":"ai.default"}},"namespaceRef":{{"uid":"n"}}"#
    );
    let common = format!(r#""endedAt":"{ended}","status":"ALLOWED",{references}"#);
    format!(
        r#"{{"metadata":{{"id":"{id:032x}"}},"entry":{{"common":{{{common}}},"info":{{{info}}}}},"clientAddress":"::1"{more}}}"#
    ) + "\n"
}

pub fn add(store: &Store, share: Share, id: u128, ended: i64) {
    store.push(share, record(id, ended, "", "").as_bytes());
}

fn padded(id: u128, ended: i64, bytes: usize) -> String {
    record(id, ended, "", &format!(r#","host":"{}""#, "x".repeat(bytes)))
}

fn open(directory: &Path) -> Store {
    open_with(Settings::new(directory))
}

fn open_with(settings: Settings) -> Store {
    let store = Store::new(settings);
    store.close_now().unwrap();
    store
}

fn page(store: &Store, query: &Query<'_>, records_max: usize) -> (Vec<u128>, Searched) {
    let mut ids = Vec::new();
    let searched = store.search(query, &mut |position, _| {
        ids.push(position.id);
        if ids.len() < records_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    (ids, searched)
}

/// The IDs of all pages, and how many pages there were.
fn pages(store: &Store, mut query: Query<'_>, records_max: usize) -> (Vec<u128>, usize) {
    let mut all = Vec::new();
    for count in 1..1000 {
        let (ids, searched) = page(store, &query, records_max);
        all.extend(ids);
        query.after = searched.next;
        if searched.next.is_none() {
            return (all, count);
        }
    }
    panic!("the search makes no progress");
}

fn oldest_first<'a>(terms: &[Term<'a>]) -> Query<'a> {
    Query { terms: terms.iter().map(|term| vec![*term]).collect(), order: Order::OldestFirst, ..Query::default() }
}

pub fn find(store: &Store, terms: &[Term<'_>]) -> Vec<u128> {
    pages(store, oldest_first(terms), usize::MAX).0
}

pub fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut all: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    all.retain(|path| path.to_str().unwrap().ends_with(extension));
    all.sort();
    all
}

pub fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

#[test]
fn records_are_found_by_key_and_older_files_are_told_apart() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    add(&store, USERS, 1, START);
    store.close_now().unwrap();

    let body = r#""http":{"bodyMap":{"key":{"name":"other"}}}"#;
    let line = record(2, START + SECOND, body, r#","key":{"name":"ci","scope":{}},"task":{"name":"job"}"#);
    store.push(USERS, line.replacen('{', r#"{"recordVersion":"2","#, 1).as_bytes());
    store.close_now().unwrap();

    let store = open(directory.path());
    assert_eq!(find(&store, &[Term::Key("ci"), Term::Task("job")]), [2]);
    assert!(find(&store, &[Term::Key("other")]).is_empty());
    assert_eq!(store.keyless_until(), Some(START));
}

#[test]
fn files_of_version_1_are_searched_with_their_index() {
    let (directory, fixture) =
        (tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/access-1"));
    for file in files(&fixture, "") {
        fs::copy(&file, directory.path().join(file.file_name().unwrap())).unwrap();
    }
    let inode = || files(directory.path(), "index")[0].metadata().unwrap().ino();
    let before = inode();
    // Keeps a rebuilt index from getting the same inode.
    let _held = fs::File::open(&files(directory.path(), "index")[0]).unwrap();
    let store = open(directory.path());
    let terms = [
        Term::Id("req_ccbf076fd926480137564fe887db6163"),
        Term::User("user7"),
        Term::Service("ai.default"),
        Term::Team("b95793ee-b47d-4bd1-a8fd-e87744e18b9f"),
        Term::Model("gpt-5"),
        Term::ModelPrefix("gpt"),
        Term::Ordinary,
    ];
    assert_eq!(find(&store, &terms), [0x8ad7_f04c_cb92_44e1_0000_0000_0000_04b1]);
    assert_eq!((find(&store, &[]).len(), inode()), (2, before));
    assert_eq!(
        store.coverage().evicted,
        [(Share { owner: Owner::Anonymous, is_excess: true }, 1_798_675_200 * SECOND)]
    );
}

#[test]
fn pages_have_each_record_once_and_in_order_whatever_the_limits() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    // Some end at the same time, and some before an earlier one.
    let ended = |id: u128| START + (id as i64 / 2 * 100 + id as i64 % 5 / 4 * 130) * SECOND;
    for id in 0..200 {
        add(&store, share(Owner::Team(id as u64 % 3)), id, ended(id));
        if id % 11 == 0 {
            store.flush();
        }
    }
    let mut all: Vec<u128> = (0..200).collect();
    all.sort_by_key(|id| (ended(*id), *id));
    let check = |store: &Store| {
        for (work_bytes_max, records_max) in [(0, usize::MAX), (u64::MAX, 9)] {
            let (since, until) = (ended(20), ended(170));
            let mut expected = all.clone();
            expected.retain(|id| id % 7 < 2 && (since..=until).contains(&ended(*id)));
            for order in [Order::OldestFirst, Order::NewestFirst] {
                let terms = vec![vec![Term::User("user0"), Term::User("user1")], vec![Term::Ordinary]];
                let query = Query { terms, since: Some(since), until: Some(until), order, after: None, work_bytes_max };
                let (ids, count) = pages(store, query, records_max);
                assert_eq!(ids, expected);
                assert!(count > 2);
                expected.reverse();
            }
        }
    };
    check(&store);
    // The files are rewritten under a search.
    let mut ids = Vec::new();
    let searched = store.search(&oldest_first(&[]), &mut |position, _| {
        ids.push(position.id);
        if ids.len() == 5 {
            store.close_now().unwrap();
        }
        ControlFlow::Continue(())
    });
    assert_eq!((&ids, searched), (&all, Searched::default()));
    check(&open(directory.path()));
    assert_eq!(store.coverage().oldest, Some(START));
}

#[test]
fn terms_select_records_and_a_recorded_body_hides_none() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    let body = r#""http":{"request":{"bodyMap":{"userRef":{"name":"eve"},"team":{"uid":"x"},"task":{"id":"x"},"response":{"code":200}}},"response":{"code":502}}"#;
    let lines = [
        record(
            0,
            START,
            r#""llm":{"model":{"requested":"fast","effective":"claude-4"},"budgets":[{"plugin":"b"}]}"#,
            r#","upstreamRequestId":"req_1""#,
        ),
        record(1, START, r#""llm":{"attempts":[{"cause":"SERVER","error":{"requestID":"req_2"}}]}"#, ""),
        record(
            2,
            START,
            body,
            r#","team":{"name":"red","uid":"r"},"task":{"id":"b","name":"fix","parents":[{"id":"a"}]}"#,
        ),
        record(3, START, "", r#","shadow":[{}]"#).replace("ALLOWED", "DENIED"),
        record(4, START, "", r#","grpcStatus":5,"task":{"id":"a","start":{}}"#)
            .replace("ai.default", "default.octelium-api"),
        record(5, START, r#""http":{"request":{"path":"/assets/a.css"}}"#, "").replace("serviceRef", "regionRef"),
        record(6, START, r#""http":{"request":{"path":"/assets/a.css"}}"#, r#","plugin":"p""#),
    ];
    store.push(USERS, lines.concat().as_bytes());
    for _ in ["open", "closed"] {
        for (term, expected) in [
            (Term::Id("req_1"), &[0][..]),
            (Term::Id("req_2"), &[1]),
            (Term::User("user2"), &[2]),
            (Term::User("eve"), &[]),
            (Term::Service("default.octelium-api"), &[4]),
            (Term::Team("r"), &[2]),
            (Term::Team("n"), &[0, 1, 2, 3, 4, 5, 6]),
            (Term::Model("fast"), &[0]),
            (Term::ModelPrefix("claude-"), &[0]),
            (Term::ModelPrefix(""), &[0, 1]),
            (Term::Task("a"), &[2, 4]),
            (Term::Task("fix"), &[2]),
            (Term::TaskStart, &[4]),
            (Term::Denied, &[3]),
            (Term::Shadow, &[3]),
            (Term::Failed, &[1, 2, 4, 6]),
            (Term::Administration, &[4, 5]),
        ] {
            assert_eq!(find(&store, &[term]), expected, "{term:?}");
        }
        store.close_now().unwrap();
    }
}

#[test]
fn an_id_is_found_without_reading_other_frames() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    (0..2000).for_each(|id| store.push(USERS, padded(id, START + id as i64 * SECOND, 2000).as_bytes()));
    store.close_now().unwrap();
    for (id, expected) in [(0, &[0][..]), (1000, &[1000]), (1999, &[1999]), (2000, &[])] {
        let text = format!("{id:032x}");
        let query = Query { work_bytes_max: 100_000, ..oldest_first(&[Term::Id(&text)]) };
        assert_eq!(page(&store, &query, 9), (expected.to_vec(), Searched::default()));
    }
}

#[test]
fn a_search_of_many_overlapping_files_holds_a_bounded_part() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    for id in 0..20 {
        store.push(share(Owner::Team(id as u64)), padded(id, START, 1 << 20).as_bytes());
        store.flush();
    }
    assert_eq!(pages(&store, oldest_first(&[]), usize::MAX), ((0..20).collect(), 2));
}

#[test]
fn closed_files_are_compact_private_plain_zstd_and_never_share_a_name() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("records");
    let lines: Vec<_> = (0..300).map(|id| record(id, START + id as i64 * SECOND, "", "")).collect();
    let store = open(&path);
    for line in &lines {
        store.push(USERS, line.as_bytes());
        store.flush();
    }
    store.set_now(Now { wall: START + HOUR - SECOND, counted: START });
    store.maintain().unwrap();
    assert_eq!(store.closed_files(), []);
    store.set_now(Now { wall: START + HOUR + 9 * SECOND, counted: START });
    store.maintain().unwrap();
    let file = store.closed_files().remove(0);
    assert!(file.bytes < 300 * 20 && file.date == "2024-10-04" && !file.is_uploaded, "{file:?}");
    assert_eq!(zstd::decode_all(&store.read_closed(&file.name).unwrap()[..]).unwrap(), lines.concat().as_bytes());
    store.mark_uploaded(&file.name).unwrap();
    assert!(open(&path).closed_files()[0].is_uploaded);
    assert!(
        files(&path, "").iter().chain([&path]).all(|path| path.metadata().unwrap().permissions().mode() & 0o77 == 0)
    );

    fs::remove_dir_all(&path).unwrap();
    let store = open(&path);
    add(&store, USERS, 1, START);
    store.flush();
    assert!(!path.join(&file.name).exists());
    // It may also be emptied under an open file.
    fs::remove_dir_all(&path).unwrap();
    add(&store, USERS, 2, START);
    store.close_now().unwrap();
    assert_eq!(find(&store, &[]), [2]);
}

#[test]
fn a_torn_file_or_damaged_frame_loses_only_itself() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    for id in 0..5 {
        add(&store, USERS, id, START);
        store.flush();
    }
    let file = files(directory.path(), "zst").remove(0);
    let whole = fs::read(&file).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 0xff;
    for (bytes, expected, damaged) in [
        (whole[..whole.len() - 9].to_vec(), &[0, 1, 2, 3][..], 0),
        ([&whole[..], &[0; 4096]].concat(), &[0, 1, 2, 3, 4], 0),
        (whole[9..].to_vec(), &[1, 2, 3, 4], 1),
        (flipped, &[0, 1, 3, 4], 1),
    ] {
        files(directory.path(), "index").iter().for_each(|index| fs::remove_file(index).unwrap());
        fs::write(&file, bytes).unwrap();
        let store = open(directory.path());
        assert_eq!(
            page(&store, &oldest_first(&[]), 9),
            (expected.to_vec(), Searched { damaged, ..Searched::default() })
        );
        assert_eq!(store.stats().repaired_files, 1);
        assert_eq!(kinds(store.gaps()), vec![(Data::Records, Cause::Damage); damaged]);
        zstd::decode_all(&fs::read(&file).unwrap()[..]).unwrap();
    }
    // Damage of a closed file isn't handed on.
    let store = open(directory.path());
    edit(&file, |bytes| bytes[30] ^= 0xff);
    assert!(store.read_closed(&store.closed_files()[0].name).is_err());
    assert_eq!(store.closed_files(), []);
    store.close_now().unwrap();
    assert_eq!(kinds(store.gaps()), [(Data::Records, Cause::Damage)], "the gap outlasts the file");
}

#[test]
fn any_flipped_bit_in_the_last_frame_is_damage_and_any_cut_is_a_torn_write() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    add(&store, USERS, 0, START);
    store.flush();
    let file = files(directory.path(), "zst").remove(0);
    let last_frame = fs::read(&file).unwrap().len();
    add(&store, USERS, 1, START);
    store.flush();
    let whole = fs::read(&file).unwrap();

    let outcome = |bytes: &[u8]| {
        files(directory.path(), "index").iter().for_each(|index| fs::remove_file(index).unwrap());
        fs::write(&file, bytes).unwrap();
        let store = open(directory.path());
        (find(&store, &[]).len(), kinds(store.gaps()))
    };
    for bit in 0..8 * 12 {
        let mut flipped = whole.clone();
        flipped[last_frame + bit / 8] ^= 1 << (bit % 8);
        let (records, gaps) = outcome(&flipped);
        // The format ignores one bit.
        assert!(gaps == [(Data::Records, Cause::Damage)] || records == 2, "bit {bit}");
    }
    for end in (last_frame + 1..last_frame + 12).chain(whole.len() - 5..whole.len()) {
        assert_eq!(outcome(&whole[..end]), (1, vec![]), "{end} bytes");
    }
}

#[test]
fn a_lost_or_damaged_index_is_rebuilt_and_unknown_versions_are_left_alone() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    (0..4).for_each(|id| add(&store, USERS, id, START + id as i64 * HOUR));
    store.close_now().unwrap();
    let indexes = files(directory.path(), "index");
    fs::remove_file(&indexes[0]).unwrap();
    edit(&indexes[1], |bytes| bytes[20] ^= 1);
    edit(&indexes[2], |bytes| *bytes.last_mut().unwrap() ^= 1);
    let query = oldest_first(&[Term::Ordinary]);
    assert_eq!(page(&store, &query, 9), (vec![3], Searched { unindexed: 3, ..Searched::default() }));
    store.close_now().unwrap();
    assert_eq!(page(&store, &query, 9), (vec![0, 1, 2, 3], Searched::default()));

    let head = Format { magic: *b"OCTRECIX", version: 2 }.encode(b"");
    fs::write(&indexes[0], [&(head.len() as u32).to_be_bytes()[..], &head].concat()).unwrap();
    fs::write(indexes[1].to_str().unwrap().replace(".v1.index", ".v2.jsonl.zst"), "later").unwrap();
    let store = open(directory.path());
    assert_eq!(find(&store, &[]), [1, 2, 3]);
    store.set_now(Now { wall: START + 99 * DAY, counted: START + 99 * DAY });
    store.maintain().unwrap();
    assert_eq!(files(directory.path(), "").len(), 3);
}

#[test]
fn a_wrong_clock_neither_deletes_records_nor_keeps_them_for_ever() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    for (id, days) in [(0, 0), (1, 365), (2, -365), (3, 0)] {
        store.set_now(Now { wall: START + days * DAY, counted: START });
        add(&store, USERS, id, START + days * DAY);
        store.close_now().unwrap();
    }
    let store = open(directory.path());
    for (wall, counted, kept) in [(29, 29, 4), (31, 29, 4), (29, 31, 4), (31, 31, 0)] {
        store.set_now(Now { wall: START + wall * DAY, counted: START + counted * DAY });
        store.maintain().unwrap();
        assert_eq!((find(&store, &[]).len(), files(directory.path(), "").len()), (kept, 2 * kept));
    }
}

#[test]
fn a_flood_evicts_only_its_own_files_even_from_a_full_store() {
    let directory = tempdir().unwrap();
    // Each record gets a file and an index, of a block each, so there is room for 16.
    let settings = Settings { bytes_max: 16 * 8192, ..Settings::new(directory.path()) };
    let store = open_with(settings.clone());
    let write = |share: Share, ids: std::ops::Range<u128>| {
        ids.for_each(|id| add(&store, share, id, START + id as i64 * HOUR));
        store.close_now().unwrap();
    };
    write(share(Owner::Anonymous), 0..17);
    assert_eq!(find(&store, &[]).len(), 16, "unused space is lent");
    write(USERS, 100..102);
    write(Share { is_excess: true, ..USERS }, 110..120);
    write(share(Owner::team("blue")), 200..201);
    write(share(Owner::team("red")), 300..308);
    write(share(Owner::Administration), 400..404);
    write(share(Owner::Anonymous), 500..504);
    assert_eq!(find(&store, &[]), [100, 101, 112, 113, 114, 115, 116, 117, 118, 119, 200, 305, 306, 307, 403, 503]);
    assert_eq!(store.stats().bytes, settings.bytes_max);
    let of_teams = store.gaps().list(&|gap| matches!(gap.owner(), Some(Owner::Team(_))));
    let of_teams: Vec<_> = of_teams.iter().map(|gap| (gap.owner(), gap.cause(), gap.since, gap.until)).collect();
    assert_eq!(of_teams, [(Some(Owner::team("red")), Cause::Limit, START + 300 * HOUR, START + 304 * HOUR)]);
    let evicted = open_with(settings).coverage().evicted;
    assert!(evicted.len() == 4 && evicted.contains(&(share(Owner::team("red")), START + 304 * HOUR)), "{evicted:?}");
}

#[test]
fn a_flood_loses_only_its_own_records_in_the_queue() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    for id in 0..20 {
        store.push(share(Owner::Anonymous), padded(100 + id, START + HOUR, 1 << 20).as_bytes());
        add(&store, USERS, id, START);
        assert!(store.stats().queued_bytes <= QUEUE_BYTES_MAX);
    }
    assert_eq!(page(&store, &Query { until: Some(START), ..Query::default() }, 99).0.len(), 20);
    assert_eq!((store.stats().written, store.stats().lost), (35, 5));
    assert_eq!(kinds(store.gaps()), [(Data::Records, Cause::Slow)]);
}

#[test]
fn records_wait_for_a_failing_disk_and_an_error_is_not_damage() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("records");
    let aside = directory.path().join("aside");
    let store = open(&path);
    add(&store, USERS, 1, START);
    store.flush();

    fs::rename(&path, &aside).unwrap();
    fs::write(&path, "in the way").unwrap();
    add(&store, USERS, 2, START);
    assert_eq!(page(&store, &Query::default(), 9).1, Searched { unreadable: 1, ..Searched::default() });
    assert!(store.close_now().is_err() && store.stats().is_failing);

    fs::remove_file(&path).unwrap();
    fs::rename(&aside, &path).unwrap();
    store.close_now().unwrap();
    assert_eq!((find(&store, &[]), kinds(store.gaps()), store.stats().lost), (vec![1, 2], vec![], 0));
}

#[test]
fn a_file_outlasts_an_unreachable_archive_and_archived_ones_make_room_first() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    (0..4).for_each(|id| add(&store, USERS, id, START + id as i64 * HOUR));
    store.close_now().unwrap();
    let closed = store.closed_files();
    store.mark_uploaded(&closed[3].name).unwrap();

    store.set_now(Now { wall: START + 99 * DAY, counted: START + 99 * DAY });
    for archiving in [Archiving::Unknown, Archiving::On] {
        store.set_archiving(archiving);
        store.maintain().unwrap();
        assert_eq!((find(&store, &[]), kinds(store.gaps())), (vec![0, 1, 2], vec![]));
    }

    store.mark_uploaded(&closed[1].name).unwrap();
    for left in [&[0, 2][..], &[2]] {
        store.free(1);
        assert_eq!(find(&store, &[]), left);
    }
    assert_eq!(kinds(store.gaps()), [Data::ArchivedRecords, Data::UnarchivedRecords].map(|it| (it, Cause::RaftLog)));
}

#[test]
fn bodies_are_sealed_in_the_files_and_open_for_searches_and_the_archive() {
    let directory = tempdir().unwrap();
    let node = Node::new();
    let start = || {
        let store = open(directory.path());
        store.set_keys(Arc::new(node.start()));
        store.expect_bodies();
        store
    };
    let found = |store: &Store| {
        let mut all = String::new();
        store.search(&oldest_first(&[]), &mut |_, line| {
            all += &format!("{}\n", String::from_utf8_lossy(line));
            ControlFlow::Continue(())
        });
        all
    };
    let members = r#","headers":{"a":"a plum"},"body":"a plum","bodyMap":{"a":"a plum\"}","sealed":"x","body":[{}]}"#;
    let info = format!(r#""http":{{"request":{{"path":"/"{members}}},"response":{{"code":200{members}}}}}"#);
    let lines = [record(0, START, &info, ""), record(1, START + HOUR, &info, "") + &record(2, START + HOUR, "", "")];

    // The first file is as release 0.5.0 writes it.
    for (store, lines) in [open(directory.path()), start()].iter().zip(&lines) {
        store.push(USERS, lines.as_bytes());
        store.close_now().unwrap();
    }
    let file = files(directory.path(), "zst").remove(1);
    let stored = String::from_utf8(zstd::decode_all(&fs::read(&file).unwrap()[..]).unwrap()).unwrap();
    assert!(!stored.contains("a plum") && stored.lines().all(|line| line.parse::<serde_json::Value>().is_ok()));

    node.key.store(1, Relaxed);
    node.start().reseal().unwrap();
    node.oldest_key.store(1, Relaxed);
    let store = start();
    assert_eq!(found(&store), lines.concat());
    for (file, lines) in store.closed_files().iter().zip(&lines) {
        assert_eq!(zstd::decode_all(&store.read_closed(&file.name).unwrap()[..]).unwrap(), lines.as_bytes());
    }
    assert_eq!(kinds(store.gaps()), []);

    fs::remove_file(node.path("key")).unwrap();
    let store = start();
    assert_eq!(found(&store), lines[0].clone() + &lines[1].replace(members, ""));
    assert_eq!(kinds(store.gaps()), [(Data::Bodies, Cause::Key)]);
}

#[test]
fn many_teams_share_files_and_one_that_floods_gets_its_own() {
    let directory = tempdir().unwrap();
    let store = open(directory.path());
    for id in 0..1500 {
        add(&store, share(Owner::Team(1 + id as u64 % 500)), id, START + id as i64 / 500 * HOUR);
    }
    for id in 1500..1504 {
        store.push(share(Owner::Team(0xabc)), padded(id, START + 2 * HOUR, 1 << 20).as_bytes());
    }
    store.close_now().unwrap();

    let closed = store.closed_files();
    let count = |owner| closed.iter().filter(|file| file.name.contains(&share(owner).to_string())).count();
    assert_eq!((count(Owner::TEAMS), count(Owner::Team(0xabc)), closed.len()), (3, 1, 3 + 1 + 17));
    assert_eq!(find(&store, &[]), Vec::from_iter(0..1504));
}

#[test]
fn the_outlook_tells_how_many_days_fit_also_while_records_are_evicted() {
    // Each hour takes two blocks, and Users get ten sixteenths.
    for hours in [10, 240] {
        let directory = tempdir().unwrap();
        let store = open_with(Settings { bytes_max: hours / 10 * 16 * 8192, ..Settings::new(directory.path()) });
        assert_eq!((store.outlook().fits(), store.outlook().is_settled), (None, false));

        (0..=25).for_each(|id| add(&store, USERS, id, START + id as i64 * HOUR));
        store.flush();
        store.set_now(Now { wall: START + 25 * HOUR, counted: START + 25 * HOUR });
        store.close_now().unwrap();
        let outlook = store.outlook();
        assert!(outlook.is_settled && outlook.fits().unwrap().as_secs().abs_diff(hours * 3600) < 60, "{outlook:?}");
    }
}

#[test]
fn a_file_moves_once_through_crashes_and_gets_the_keys_of_its_heir() {
    let nodes = [(); 2].map(|()| (tempdir().unwrap(), Node::new()));
    let start = |index: usize| {
        let (directory, node) = &nodes[index];
        let store = open(directory.path());
        store.set_keys(Arc::new(node.start()));
        store.expect_bodies();
        store
    };
    let line = record(1, START, r#""http":{"request":{"path":"/","body":"a plum"}}"#, "");
    let leaver = start(0);
    leaver.push(USERS, line.as_bytes());
    leaver.close_now().unwrap();
    let name = leaver.assign(&leaver.files()[0].name, 7).unwrap();
    leaver.mark_uploaded(&name).unwrap();

    let exported = leaver.export(&name).unwrap();
    assert!(start(1).adopt(&name, &exported[..exported.len() - 5]).is_err());
    assert!(start(1).adopt(&format!("../{name}"), &exported).is_err() && !start(1).has_adopted(&name));
    for _ in ["the first try", "the one after a crash"] {
        let leaver = start(0);
        assert_eq!((leaver.files()[0].heir, leaver.remainder()[0].data()), (Some(7), Data::ArchivedRecords));
        assert!(leaver.read_closed(&name).is_err() && !leaver.has_adopted(&name));
        start(1).adopt(&name, &leaver.export(&name).unwrap()).unwrap();
    }
    leaver.discard(&name).unwrap();
    assert!(leaver.remainder().is_empty() && files(nodes[0].0.path(), "").is_empty());

    let heir = start(1);
    assert!(heir.has_adopted(&name) && heir.closed_files()[0].is_uploaded);
    assert_eq!(find(&heir, &[Term::User("user1")]), [1]);
    let text = |file: Vec<u8>| String::from_utf8(zstd::decode_all(&file[..]).unwrap()).unwrap();
    assert_eq!(text(heir.read_closed(&name).unwrap()), line);
    assert!(!text(fs::read(nodes[1].0.path().join(&name)).unwrap()).contains("a plum"));
}
