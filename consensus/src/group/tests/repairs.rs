//! Closed blocks of usage are in no node's memory, so only another node can repair one.

use std::{fs::File, os::unix::fs::FileExt};

use super::*;
use crate::state::usage::{Labels, Row, Sums, UsageBatch};

/// 2026-01-01.
const JANUARY: u32 = 20_454;

/// Saves a snapshot, and flips a bit in the data of its last block.
async fn damage_a_block(cluster: &Cluster, number: usize) {
    let replica = &cluster.replicas[&number];
    within(replica.snapshot(replica.state().index())).await.unwrap();

    let path = cluster.directories[number].path().join("snapshot");
    let bytes = std::fs::read(&path).unwrap();
    let block = replica.state().usage().closed_blocks().last().unwrap().read().unwrap();
    let at = memchr::memmem::rfind(&bytes, &block.data).unwrap();
    File::options().write(true).open(path).unwrap().write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
    assert!(!reads_all_blocks(replica));
}

fn reads_all_blocks(replica: &Replica) -> bool {
    replica.state().usage().closed_blocks().all(|block| block.read().is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_usage_is_fetched_or_named() {
    let mut cluster = Cluster::of(2).await;
    let leader = cluster.replicas[&0].clone();
    within(leader.require(Level::LEDGER)).await.unwrap();
    for day in 0..10 {
        let labels = Labels { day: JANUARY + day, user: "ann".to_owned(), ..Labels::default() };
        let rows = vec![Row { labels, sums: Sums { requests: 1, ..Sums::default() } }];
        let batch = UsageBatch { sender: 1, sequence: u64::from(day) + 1, rows };
        within(leader.account(Accounting::Usage(batch))).await.unwrap();
    }
    cluster.equal().await;
    let rows = leader.state().usage().rows().unwrap();
    let last_damage = || leader.check_report().damage.pop().unwrap();

    damage_a_block(&cluster, 0).await;
    within(leader.check_files()).await.unwrap();
    assert!(last_damage().contains("has fetched it"), "{}", last_damage());
    assert!(reads_all_blocks(&leader));
    assert_eq!(leader.state().usage().rows().unwrap(), rows);

    cluster.stop(1).await;
    damage_a_block(&cluster, 0).await;
    within(leader.check_files()).await.unwrap();
    assert!(leader.check_report().damage.iter().any(|text| text.contains("no other node has it")));

    cluster.stop(0).await;
    cluster.restart(0).await;
    assert!(!reads_all_blocks(&cluster.replicas[&0]), "it starts, and the block still counts as damaged");
}
