//! A cluster gets over each partial failure or names its cause, and bugs in that are caught.

use octelium_chaos_tests::raft::partial::{Fault, fault_of, run};
use octelium_consensus::simulation::InjectedBug;

use crate::tier::by_tier;

#[test]
fn each_partial_failure_is_mended_or_named() {
    for seed in 0..by_tier(1, 4) * Fault::ALL.len() as u64 {
        let report = run(seed, None).unwrap();
        assert!(report.broken.is_empty(), "seed {seed}, {:?}: {:#?}", fault_of(seed), report.broken);
    }
}

/// Runs the seeds of a fault until one breaks this promise.
fn caught(bug: InjectedBug, fault: Fault, promise: &str) {
    let breaks = |seed| {
        let report = run(seed, Some(bug)).expect("there is room for the disks");
        report.broken.iter().any(|sentence| sentence.starts_with(promise))
    };
    assert!((0..400).filter(|seed| fault_of(*seed) == fault).any(breaks), "no run with {bug:?} breaks `{promise}`");
}

#[test]
fn a_deadline_that_ignores_size_is_noticed() {
    caught(InjectedBug::FixedDeadline, Fault::SlowLinks, "slow links");
}

#[test]
fn an_unreachable_leader_that_stays_is_noticed() {
    caught(InjectedBug::StubbornLeader, Fault::ClosedPort, "serves again");
}

#[test]
fn files_that_pass_unread_are_noticed() {
    caught(InjectedBug::SkippedReread, Fault::FlippedBit, "mends its files");
}

#[test]
fn a_node_that_serves_another_state_is_noticed() {
    caught(InjectedBug::IgnoredDifference, Fault::SpoiltState, "equal states");
}

/// With debug assertions, openraft may panic first. The judge must not need that.
#[test]
fn a_node_that_serves_another_history_is_noticed() {
    caught(InjectedBug::IgnoredDifference, Fault::ForkedHistory, "equal states");
}
