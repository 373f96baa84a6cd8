//! Raft keeps its promises in many runs, a seed gives the same run each time, and injected bugs are caught.

use octelium_chaos_tests::raft::{run, run_in_zones, run_spread};
use octelium_consensus::simulation::InjectedBug;

use crate::tier::by_tier;

#[test]
fn some_seeds_keep_every_promise() {
    for seed in 1..5 {
        let report = run(seed, 5, None).unwrap();
        assert!(report.broken.is_empty(), "seed {seed}: {:#?}", report.broken);
        assert!(report.writes > 0, "seed {seed} tells nothing");
    }
}

#[test]
fn nodes_on_several_continents_elect_serve_and_heal() {
    for seed in 1..5 {
        let report = run_spread(seed, 10).unwrap();
        assert!(report.broken.is_empty(), "seed {seed}: {:#?}", report.broken);
        assert!(report.writes > 0, "seed {seed} tells nothing");
    }
}

#[test]
fn votes_spread_and_each_zone_can_be_lost() {
    for seed in 1..=by_tier(1, 2) {
        let report = run_in_zones(seed, 5, by_tier(4, 50), None).unwrap();
        assert!(report.broken.is_empty(), "seed {seed}: {:#?}", report.broken);
    }
}

#[test]
fn voters_that_ignore_zones_are_noticed() {
    let breaks = |seed| {
        let broken = run_in_zones(seed, 0, 4, Some(InjectedBug::UntoldZone)).unwrap().broken;
        ["spread voters", "survives a zone"].iter().all(|promise| broken.iter().any(|one| one.starts_with(promise)))
    };
    assert!((0..20).any(breaks));
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for seed in [1, 2] {
        let (first, second) = (run(seed, 5, None).unwrap(), run(seed, 5, None).unwrap());
        assert_eq!(first.lines, second.lines);
        assert_eq!(first.trace, second.trace);
        assert_ne!(first.trace, run(seed + 10, 5, None).unwrap().trace);
    }
}

#[test]
fn a_restart_goes_on_from_the_stored_age() {
    let report = (0..60).map(|seed| run(seed, 10, None).unwrap()).find(|report| report.aged_starts > 0).unwrap();
    assert!(report.broken.is_empty(), "{:#?}", report.broken);
}

/// Runs seeds until one breaks this promise.
fn caught(bug: InjectedBug, promise: &str) {
    let breaks = |seed| {
        let report = run(seed, 20, Some(bug)).expect("there is room for the disks");
        report.broken.iter().any(|sentence| sentence.starts_with(promise))
    };
    assert!((0..200).any(breaks), "no run with {bug:?} breaks `{promise}`");
}

#[test]
fn a_flush_that_lies_is_noticed() {
    caught(InjectedBug::LyingSync, "starts again");
}

#[test]
fn a_vote_that_is_not_saved_is_noticed() {
    caught(InjectedBug::ForgottenVote, "one leadership");
}

#[test]
fn a_request_that_is_obeyed_again_is_noticed() {
    caught(InjectedBug::ForgottenRequests, "one effect");
}

#[test]
fn a_restart_that_renews_the_age_is_noticed() {
    caught(InjectedBug::RenewedAge, "true age");
}

#[test]
fn a_start_from_uncommitted_entries_is_noticed() {
    caught(InjectedBug::AssumedCommit, "only committed");
}
