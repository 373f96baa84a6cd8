//! The promises hold in many runs, a seed gives the same run each time, and each promise is seen to break.

use octelium_actors::rate_limiter::leases;
use octelium_chaos_tests::sim::{InjectedBug, STEPS, Scenario, run, run_as};
use octelium_consensus::state::grants;

use crate::tier::by_tier;

#[test]
fn many_seeds_keep_every_promise() {
    // Ten seeds in a row have every scenario.
    for seed in 0..by_tier(10, 50) {
        let report = run(seed, STEPS, None);
        assert!(report.broken.is_empty(), "seed {seed}: {report:#?}");
        assert!(report.admitted > 10, "seed {seed} tells nothing: {report:#?}");
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for seed in by_tier(vec![1, 9], vec![1, 7, 8, 9]) {
        let (first, second) = (run(seed, STEPS, None), run(seed, STEPS, None));
        assert_eq!((first.trace, first.admitted, first.entries), (second.trace, second.admitted, second.entries));
        assert_ne!(first.trace, run(seed + 10, STEPS, None).trace);
    }
}

/// Runs seeds until one breaks the promise whose sentences begin so.
fn caught(bug: InjectedBug, scenario: Scenario, promise: &str) {
    // A rare bug begins with the seed that is known to catch it.
    let known = matches!(bug, InjectedBug::ForgottenPart).then_some(13);
    for seed in known.into_iter().chain(0..60) {
        let report = run_as(scenario, seed, STEPS, Some(bug));
        if report.broken.iter().any(|broken| broken.starts_with(promise)) {
            return;
        }
    }
    panic!("no run with {bug:?} breaks `{promise}`");
}

#[test]
fn stamps_of_the_wall_clock_break_the_window() {
    caught(InjectedBug::WallClock, Scenario::Faults, "window");
}

#[test]
fn stamps_of_a_former_term_break_the_window() {
    caught(InjectedBug::FormerTerm, Scenario::Faults, "window");
}

#[test]
fn validity_from_the_arrival_breaks_the_window() {
    caught(InjectedBug::Holder(leases::InjectedBug::ValidFromArrival), Scenario::Faults, "window");
}

#[test]
fn capacity_that_is_back_after_one_window_breaks_it() {
    caught(InjectedBug::Log(grants::InjectedBug::BackAfterWindow), Scenario::Faults, "window");
}

#[test]
fn a_grant_of_more_than_is_free_breaks_the_window() {
    caught(InjectedBug::Log(grants::InjectedBug::GrantBeyondFree), Scenario::Load, "window");
}

#[test]
fn a_part_that_is_too_large_or_renewed_by_a_restart_is_noticed() {
    caught(InjectedBug::UndividedPart, Scenario::Parts, "within part");
    caught(InjectedBug::ForgottenPart, Scenario::Parts, "within part");
}

#[test]
fn a_refund_that_counts_twice_breaks_the_window() {
    caught(InjectedBug::Log(grants::InjectedBug::RefundTwice), Scenario::Parts, "window");
}

#[test]
fn a_return_that_counts_again_is_noticed() {
    caught(InjectedBug::Log(grants::InjectedBug::ReportTwice), Scenario::Faults, "credited once");
}

#[test]
fn a_return_before_the_end_of_spending_is_noticed() {
    caught(InjectedBug::Holder(leases::InjectedBug::ReportBeforeStop), Scenario::Faults, "spent of granted");
}

#[test]
fn a_node_that_applies_at_its_own_time_is_noticed() {
    caught(InjectedBug::OwnTime, Scenario::Faults, "equal states");
}

#[test]
fn a_client_that_hops_notices_that_nothing_is_recalled() {
    caught(InjectedBug::Log(grants::InjectedBug::NoRecall), Scenario::Hop, "sequential client");
}

#[test]
fn reports_that_are_not_used_cost_more_than_two_percent() {
    caught(InjectedBug::Log(grants::InjectedBug::LateReports), Scenario::Load, "load admitted");
}
