use std::{fs, os::unix::fs::FileExt};

use octelium_api::{Kind, Object};
use openraft::vote::RaftLeaderId;

use super::*;
use crate::{
    command::{Command, Outcome, Write},
    raft::{LeaderId, LogId},
    state::{Term, apply},
    testing::{command, create, update, user},
};

/// A state with something of everything.
fn state() -> State {
    let mut state = State::default();
    let secret = octelium_api::core::Secret {
        metadata: Some(crate::testing::metadata("s1", "token", "v1")),
        ..octelium_api::core::Secret::default()
    };
    let sealed =
        Write::Put { object: Arc::new(secret.into()), expected: crate::Expected::Absent, sealed: Some(vec![1, 2, 3]) };
    let commands = [
        command(vec![create(user("u2", "zoe", "v1")), create(user("u1", "alice", "v1")), sealed]),
        command(vec![
            Write::PutKey { name: "token".to_owned(), sealed: vec![9; 40] },
            Write::RaiseLevel(crate::Level::CURRENT),
        ]),
        Command { request_id: "first".to_owned(), ..command(vec![update(user("u1", "alice", "v2"), "v1")]) },
        Command { request_id: "again".to_owned(), ..command(vec![create(user("u1", "alice", "v1"))]) },
    ];
    for (index, command) in (10..).zip(&commands) {
        apply(&mut state, index, command);
    }
    state
}

fn meta(index: u64) -> SnapshotMeta {
    let log_id = |index| LogId::new(LeaderId::new(3, 7), index);
    let nodes = std::collections::BTreeMap::from([(7, openraft::BasicNode::new("a:1"))]);
    let membership = Membership::new(vec![[7].into()], nodes).unwrap();
    SnapshotMeta {
        last_log_id: Some(log_id(index)),
        last_membership: StoredMembership::new(Some(log_id(0)), membership),
    }
}

fn open(directory: &Path) -> Result<Snapshots, Error> {
    Snapshots::open(Disk::default(), directory, Arc::new(File::create(directory.join("lock")).unwrap()))
}

#[tokio::test]
async fn a_snapshot_keeps_all_of_the_state() {
    let directory = tempfile::tempdir().unwrap();
    let snapshots = open(directory.path()).unwrap();
    assert!(snapshots.newest().is_none());
    snapshots.save(meta(13), state()).await.unwrap();

    let (meta_read, mut read) = open(directory.path()).unwrap().load().unwrap().unwrap();
    assert_eq!(meta_read, meta(13));
    assert_eq!(read.hash(), state().hash());
    let (_, written) = snapshots.load().unwrap().unwrap();
    assert_eq!(written.hash(), state().hash());
    assert_eq!(snapshots.bytes(), fs::metadata(directory.path().join("snapshot")).unwrap().len());
    assert_eq!(read.index(), 13);
    let names: Vec<_> = read.list(octelium_api::Kind::User).map(|stored| stored.object.name()).collect();
    assert_eq!(names, ["zoe", "alice"], "the order of creation");
    assert_eq!(read.list(octelium_api::Kind::User).map(|stored| stored.created_index).max(), Some(10));
    let again = Command { request_id: "first".to_owned(), ..command(Vec::new()) };
    assert_eq!(apply(&mut read, 20, &again), Outcome::Applied { index: 12 });
    let again = Command { request_id: "again".to_owned(), ..command(Vec::new()) };
    assert!(matches!(apply(&mut read, 21, &again), Outcome::Conflict { name, .. } if name == "alice"));
}

#[tokio::test]
async fn an_older_snapshot_does_not_replace_a_newer_one() {
    let directory = tempfile::tempdir().unwrap();
    let snapshots = open(directory.path()).unwrap();
    snapshots.save(meta(13), state()).await.unwrap();
    snapshots.save(meta(5), State::default()).await.unwrap();
    assert_eq!(snapshots.newest().unwrap(), meta(13));
    assert_eq!(open(directory.path()).unwrap().newest().unwrap(), meta(13));
}

#[tokio::test]
async fn any_damage_to_a_snapshot_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    open(directory.path()).unwrap().save(meta(13), state()).await.unwrap();
    let path = directory.path().join("snapshot");
    let bytes = fs::read(&path).unwrap();
    let refused = || matches!(open(directory.path()), Err(Error::Corrupt { .. }));
    let file = File::options().write(true).open(&path).unwrap();
    for (offset, byte) in (0..).zip(&bytes) {
        file.write_all_at(&[byte ^ 4], offset).unwrap();
        assert!(refused(), "byte {offset}");
        file.write_all_at(&[*byte], offset).unwrap();
    }
    file.write_all_at(&[0], bytes.len() as u64).unwrap();
    assert!(refused(), "a byte too much");
    for length in (0..bytes.len() as u64).rev() {
        file.set_len(length).unwrap();
        assert!(refused(), "cut to {length}");
    }
}

#[tokio::test]
async fn a_snapshot_without_room_leaves_the_old_one_until_there_is_some() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Disk::default();
    let lock = Arc::new(File::create(directory.path().join("lock")).unwrap());
    let snapshots = Snapshots::open(disk.clone(), directory.path(), lock).unwrap();
    snapshots.save(meta(5), State::default()).await.unwrap();
    *disk.faults.bytes_left.lock() = Some(20);
    assert!(!snapshots.fits());
    let mut saving = std::pin::pin!(snapshots.save(meta(13), state()));
    let soon = std::time::Duration::from_millis(50);
    assert!(tokio::time::timeout(soon, &mut saving).await.is_err());
    assert_eq!(snapshots.newest().unwrap(), meta(5));
    assert_eq!(open(directory.path()).unwrap().newest().unwrap(), meta(5));
    *disk.faults.bytes_left.lock() = None;
    saving.await.unwrap();
    assert_eq!(open(directory.path()).unwrap().newest().unwrap(), meta(13));
}

#[tokio::test]
async fn a_snapshot_is_sent_from_its_file_and_shares_what_its_receiver_has() {
    let directory = tempfile::tempdir().unwrap();
    let snapshots = open(directory.path()).unwrap();
    let known = state();
    let mut newer = known.clone();
    apply(&mut newer, 14, &command(vec![update(user("u1", "alice", "longer"), "v2")]));
    snapshots.save(meta(14), newer.clone()).await.unwrap();
    let send = |sink: &mut dyn io::Write| {
        let (meta, data) = snapshots.open_newest().unwrap().unwrap();
        data.send(&meta, sink).map(|()| meta)
    };

    let mut sent = Vec::new();
    assert_eq!(send(&mut sent).unwrap(), meta(14));
    let (_, received) = read_from(Path::new("sent"), sent.as_slice(), &known).unwrap();
    assert_eq!(received.hash(), newer.hash());
    assert_eq!(received.footprint(), newer.footprint());
    let zoe = |state: &State| state.row(octelium_api::Kind::User, "u2").unwrap();
    assert!(zoe(&received).ptr_eq(&zoe(&known)));
    assert!(Arc::ptr_eq(received.key("token").unwrap(), known.key("token").unwrap()));

    assert!(send(&mut [0_u8; 9].as_mut_slice()).is_ok(), "a receiver that leaves is no damage");
    fs::write(directory.path().join("snapshot"), &sent[..sent.len() - 1]).unwrap();
    assert!(matches!(send(&mut io::sink()), Err(Error::Corrupt { .. })));
}

#[test]
fn what_the_receiver_had_before_does_not_change_a_snapshot() {
    let delete = |uid: &str, version: &str| Write::Delete {
        kind: octelium_api::Kind::User,
        uid: uid.to_owned(),
        expected: crate::Expected::Version(version.to_owned()),
    };
    let mut states = vec![State::default(), state()];
    let steps = [
        vec![create(user("u3", "bob", "v1")), update(user("u1", "alice", "v3"), "v2")],
        vec![delete("u2", "v1"), create(user("u4", "zoe", "v1"))],
        vec![delete("u3", "v1"), delete("u4", "v1")],
        vec![delete("u1", "v3")],
    ];
    for (index, writes) in (14..).zip(steps) {
        let mut next = states.last().unwrap().clone();
        assert_eq!(apply(&mut next, index, &command(writes)), Outcome::Applied { index });
        states.push(next);
    }

    let directory = tempfile::tempdir().unwrap();
    for state in &states {
        let mut sent = Vec::new();
        write_to(&mut sent, &meta(state.index()), state).unwrap();
        for known in &states {
            let received = receive(Path::new("sent"), sent.as_slice(), known, &Disk::default(), directory.path());
            let received = received.unwrap().1.into_state().unwrap();
            assert_eq!((received.hash(), received.footprint()), (state.hash(), state.footprint()));
            assert!(received.names(octelium_api::Kind::User).eq(state.names(octelium_api::Kind::User)));
        }
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_received_snapshot_is_stored_even_if_the_disk_was_full_as_it_arrived() {
    let mut sent = Vec::new();
    write_to(&mut sent, &meta(13), &state()).unwrap();
    for room in [None, Some(20)] {
        let directory = tempfile::tempdir().unwrap();
        let snapshots = open(directory.path()).unwrap();
        let disk = Disk::default();
        *disk.faults.bytes_left.lock() = room;

        let (_, data) =
            receive(Path::new("sent"), sent.as_slice(), &State::default(), &disk, directory.path()).unwrap();
        assert_eq!(matches!(data, SnapshotData::Received(..)), room.is_none());
        assert_eq!(snapshots.install(meta(13), data).await.unwrap().hash(), state().hash());
        assert_eq!((snapshots.newest(), snapshots.bytes()), (Some(meta(13)), sent.len() as u64));
        assert_eq!(fs::read(directory.path().join("snapshot")).unwrap(), sent);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2, "the lock and the snapshot");
    }
}

fn member(number: usize) -> Object {
    let mut object = user(&format!("u{number}"), &format!("name-{number}"), "v1");
    let Object::User(user) = &mut object else { unreachable!() };
    user.spec.get_or_insert_default().groups = vec![format!("group-{}", number % 40)];
    object
}

#[test]
fn resources_that_are_read_in_many_parts_are_all_found() {
    let mut known = State::default();
    apply(&mut known, 1, &command((0..100).map(member).map(create).collect()));
    let mut state = known.clone();
    apply(&mut state, 2, &command((100..300).map(member).map(create).collect()));
    let mut sent = Vec::new();
    write_to(&mut sent, &meta(2), &state).unwrap();

    for known in [State::default(), known] {
        let (_, read) = read_from(Path::new("sent"), sent.as_slice(), &known).unwrap();
        assert_eq!((read.hash(), read.footprint()), (state.hash(), state.footprint()));
        for object in (0..300).map(member) {
            assert_eq!(read.get(Kind::User, object.uid()).unwrap().object, object);
            assert_eq!(read.by_name(Kind::User, object.name()).unwrap().object, object);
        }
        for (group, count) in [("group-0", 8), ("group-39", 7)] {
            let term = Term::Names(Kind::Group, group);
            assert_eq!([read.count_users_with(term), read.users_with(term, 0).count()], [count; 2]);
        }
    }
}

#[test]
fn a_resource_that_is_there_twice_is_refused() {
    let known = State::default();
    for twin in [user("u0", "other", "v1"), user("other", "name-0", "v1")] {
        let mut loader = Loader::new(0, &known);
        for (index, object) in (1..).zip((0..60).map(member).chain([twin])) {
            let mut state = State::default();
            apply(&mut state, index, &command(vec![create(object)]));
            state.records().for_each(|record| loader.add(0, record).unwrap());
        }
        assert!(loader.finish().unwrap_err().reason.contains("twice"));
    }
}
