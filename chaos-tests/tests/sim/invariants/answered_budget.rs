use octelium_chaos_tests::invariants::answered_budget::*;

fn call(end: End) -> ModelCall {
    let arrivals = u64::from(end != End::Refused);
    ModelCall { sent: 10, arrived: 11, ended: 20, cost: 40, cost_max: 50, arrivals, end, ..ModelCall::default() }
}

fn books(used: u64, requests: u64, cost: u64) -> Books {
    Books { budgets: [(0, (used, 0))].into(), usage: [((0, 0), (requests, cost))].into() }
}

fn run<'a>(limit: u64, calls: &'a [ModelCall], books: &'a Books) -> Run<'a> {
    Run { promise: Promise { limit, journaled_within: 5 }, calls, crashes: &[], upgrades: &[], books }
}

#[test]
fn a_ceiling_that_is_overspent_is_seen_even_if_a_crash_took_the_answer() {
    let count = |last, limit| {
        let calls = [End::Answered, last].map(|end| ModelCall { is_ceiling: true, ..call(end) });
        run(limit, &calls, &books(80, 2, 80)).broken().len()
    };
    assert_eq!([count(End::Answered, 80), count(End::Left, 79)], [0, 0]);
    assert_eq!([count(End::Answered, 79), count(End::Broke, 79)], [1, 1]);
}

#[test]
fn an_early_refusal_is_seen_unless_an_old_node_gave_it() {
    let count = |limit, ended, upgrades: &[u64]| {
        let calls = [call(End::Answered), ModelCall { ended, ..call(End::Refused) }];
        Run { upgrades, ..run(limit, &calls, &books(40, 1, 40)) }.broken().len()
    };
    assert_eq!([count(42, 20, &[]), count(43, 20, &[30])], [0, 0]);
    assert_eq!([count(43, 20, &[]), count(43, 20, &[5]), count(42, 10, &[])], [1, 1, 1]);
}

#[test]
fn a_call_that_is_forgotten_or_counted_twice_is_seen() {
    let count = |books: Books, crashes: &[Crash], upgrades: &[u64]| {
        Run { crashes, upgrades, ..run(100, &[call(End::Answered)], &books) }.broken().len()
    };
    for wrong in [books(39, 1, 40), books(41, 1, 40), books(40, 1, 39), books(40, 1, 41), books(40, 2, 40)] {
        assert_eq!(count(wrong, &[], &[]), 1);
    }
    let estimated = |crash| count(books(45, 1, 45), &[crash], &[]);
    assert_eq!([(0, 25, 30), (0, 26, 30), (1, 25, 30), (0, 1, 9)].map(estimated), [0, 2, 2, 2]);
    assert_eq!([0, 2].map(|requests| count(books(0, requests, 0), &[(0, 25, 30)], &[])), [1, 1]);
    assert_eq!([99, 50].map(|upgraded| count(books(0, 0, 0), &[(0, 60, 70)], &[upgraded])), [0, 2]);
}

#[test]
fn held_money_is_seen_unless_an_old_node_has_served_the_budget() {
    let books = Books { budgets: [(0, (40, 7))].into(), ..Books::default() };
    assert_eq!([5, 30].map(|upgraded| still_held(&[call(End::Answered)], &[upgraded], &books).len()), [1, 0]);
}
