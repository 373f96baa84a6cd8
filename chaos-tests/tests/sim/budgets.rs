//! Budgets hold in many runs, a seed gives the same run each time, and each promise is seen to break.

use octelium_chaos_tests::sim::budgets::{run, run_with_nodes};
use octelium_consensus::state::budgets::InjectedBug;

use crate::tier::by_tier;

#[test]
fn fifty_seeds_keep_every_promise() {
    let mut refused = 0;
    for seed in 0..50 {
        let report = run(seed, None);
        assert!(report.broken.is_empty(), "seed {seed}: {report:#?}");
        assert!(report.admitted > 3, "seed {seed} tells nothing: {report:#?}");
        assert!(!report.is_quiet || report.entries * 10 <= report.admitted, "seed {seed}: {report:#?}");
        refused += report.refused;
    }
    assert!(refused > 1_000, "budgets are hardly ever reached");
}

#[test]
fn many_nodes_keep_every_promise() {
    for seed in by_tier(19..20, 0..20) {
        let report = run_with_nodes(seed, Some(by_tier(9, 50)), None);
        assert!(report.broken.is_empty(), "seed {seed}: {report:#?}");
    }
}

#[test]
fn calls_that_wait_for_two_budgets_do_not_swap_them_for_ever() {
    assert_eq!(run(1805, None).broken, [""; 0]);
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    assert_eq!(run(1, None), run(1, None));
    assert_ne!(run(1, None).trace, run(3, None).trace);
}

/// Runs seeds until one breaks the promise whose sentences begin so. The first catches the two rarest bugs.
fn caught(bug: InjectedBug, promise: &str) {
    caught_among(111..400, bug, promise);
}

fn caught_in_a_partition(bug: InjectedBug, promise: &str) {
    caught_among((0..1000).filter(|seed| matches!(seed % 10, 6..=8)), bug, promise);
}

fn caught_among(seeds: impl Iterator<Item = u64>, bug: InjectedBug, promise: &str) {
    // A rare bug begins with the seed that is known to catch it.
    let known = match bug {
        InjectedBug::RenewPart => Some(38),
        InjectedBug::EndlessPart => Some(66),
        InjectedBug::UndividedPart => Some(67),
        InjectedBug::NoRecall => Some(114),
        InjectedBug::ApplyTwice => Some(122),
        InjectedBug::NoFlush => Some(143),
        _ => None,
    };
    let mut seeds = known.into_iter().chain(seeds);

    let breaks = |seed| run(seed, Some(bug)).broken.iter().any(|broken| broken.starts_with(promise));
    let seed = seeds.find(|seed| breaks(*seed)).unwrap_or_else(|| panic!("no run with {bug:?} breaks `{promise}`"));
    println!("seed {seed} catches {bug:?}");
}

#[test]
fn reservations_that_do_not_count_break_the_ceiling() {
    caught(InjectedBug::ForgetInFlight, "ceiling");
}

#[test]
fn a_share_that_lapses_early_breaks_the_ceiling() {
    caught(InjectedBug::LapseWithoutWindow, "ceiling");
}

#[test]
fn a_report_that_counts_twice_is_noticed() {
    caught(InjectedBug::ApplyTwice, "charged once");
}

#[test]
fn spare_that_is_not_recalled_is_missed() {
    caught(InjectedBug::NoRecall, "last cent");
}

#[test]
fn trusting_a_damaged_journal_breaks_the_ceiling() {
    caught(InjectedBug::TrustAnyJournal, "ceiling");
}

#[test]
fn a_final_refusal_for_held_money_is_noticed() {
    caught(InjectedBug::HeldIsSpent, "room");
}

#[test]
fn a_share_that_is_not_handed_back_stays_held() {
    caught(InjectedBug::NoHandBack, "held");
}

#[test]
fn a_share_that_never_lapses_is_noticed() {
    caught(InjectedBug::NoLapse, "lapse");
}

#[test]
fn calls_that_a_restart_drops_are_missed() {
    caught(InjectedBug::ForgetUnsent, "lost");
}

#[test]
fn a_flush_that_is_only_promised_loses_calls() {
    caught(InjectedBug::NoFlush, "lost");
}

#[test]
fn a_node_without_a_part_refuses_calls() {
    caught_in_a_partition(InjectedBug::NoPart, "served");
}

#[test]
fn a_part_that_is_not_divided_breaks_the_bound() {
    caught_in_a_partition(InjectedBug::UndividedPart, "both sides");
}

#[test]
fn a_part_that_a_restart_renews_is_noticed() {
    caught_in_a_partition(InjectedBug::RenewPart, "part");
}

#[test]
fn a_part_that_outlasts_the_view_is_noticed() {
    caught_in_a_partition(InjectedBug::EndlessPart, "age");
}

#[test]
fn an_outage_that_is_charged_to_one_window_is_noticed() {
    caught_in_a_partition(InjectedBug::ReportExpired, "window");
}

#[test]
fn allowances_that_do_not_count_break_the_limit() {
    caught_among((19..100).step_by(20), InjectedBug::ForgetAllowances, "ceiling");
}

#[test]
fn a_rare_caller_who_waits_is_noticed() {
    caught_among(19..20, InjectedBug::NoAdvance, "rare");
}

#[test]
fn evicting_an_account_with_calls_loses_their_charges() {
    caught_among(19..20, InjectedBug::EvictInFlight, "lost");
}
