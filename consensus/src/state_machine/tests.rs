use std::{path::Path, pin::pin, sync::mpsc};

use futures_util::{FutureExt, stream};
use openraft::vote::RaftLeaderId;

use super::*;
use crate::{
    Accounting, Write,
    directory::Directory,
    log_store::disk::Disk,
    raft::{Entry, LeaderId},
    state::usage::{BATCH_ROWS_MAX, Labels, Row, Sums, UsageBatch},
    testing::{command, create, update, user},
};

fn machine(directory: &Path) -> StateMachine {
    let lock = Directory::open(&Disk::default(), directory).unwrap().lock();
    let snapshots = Snapshots::open(Disk::default(), directory, lock.clone()).unwrap();
    let log = log_store::open(Disk::default(), directory, lock, 1 << 10).unwrap();
    let published = watch::Sender::default();
    StateMachine::new(snapshots, Default::default(), log.shared, published, Arc::default(), Metrics::default())
}

fn entry(index: u64, command: Command) -> io::Result<EntryResponder<TypeConfig>> {
    let payload = EntryPayload::Normal(Proposal::new(command).unwrap());
    Ok((Entry { log_id: LogId::new(LeaderId::new(1, 1), index), payload }, None))
}

/// What a node reports after a flood of rare callers.
fn large_report() -> Command {
    let row = |number| Row {
        labels: Labels { day: 1, user: format!("{number:0150}"), ..Labels::default() },
        sums: Sums { requests: 1, ..Sums::default() },
    };
    let rows = (0..BATCH_ROWS_MAX).map(row).collect();
    Command::of_accounting(Accounting::Usage(UsageBatch { sender: 1, sequence: 1, rows }))
}

/// Heartbeats share that thread. While it applied such entries, they were late until an election.
#[test]
fn a_large_entry_leaves_the_thread_of_raft_free() {
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
    runtime.block_on(async {
        let directory = tempfile::tempdir().unwrap();
        let mut machine = machine(directory.path());
        let published = machine.published.subscribe();
        // Work for the only blocking thread now takes as long as the test wants.
        let (release, released) = mpsc::sync_channel::<()>(0);
        let _busy = crate::spawn::spawn_blocking(move || released.recv().ok());

        let small = entry(1, command(vec![create(user("u1", "ann", "v1"))]));
        machine.apply(stream::iter([small])).now_or_never().expect("a small entry needs no other thread").unwrap();
        let mut applying = pin!(machine.apply(stream::iter([entry(2, large_report())])));
        assert!(applying.as_mut().now_or_never().is_none(), "the large entry was applied on this thread");

        drop(release);
        applying.await.unwrap();
        assert_eq!(published.borrow().index(), 2);
    });
}

#[tokio::test]
async fn a_refused_entry_leaves_nothing_and_keeps_those_before_it() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = machine(directory.path());
    let person = |number: u64| user(&format!("u{number}"), &format!("name-{number}"), "v1");
    let large = Write::PutKey { name: "large".to_owned(), sealed: vec![7; INLINE_BYTES_MAX] };
    let mut model = State::default();
    let mut entries = Vec::new();
    for index in 0..PUBLISH_AFTER as u64 + 30 {
        let writes = match index % 50 {
            3 | 4 | 9 | 25 => vec![create(person(index)), update(person(0), "outdated")],
            20 => vec![large.clone()],
            _ => vec![create(person(index))],
        };
        let command = Command { request_id: (index % 270).to_string(), ..command(writes) };
        apply(&mut model, index, &command);
        entries.push(entry(index, command));
    }

    machine.apply(stream::iter(entries)).await.unwrap();
    assert_eq!(machine.published.borrow().hash(), model.hash());
}
