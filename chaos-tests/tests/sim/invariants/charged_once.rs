use octelium_chaos_tests::invariants::answered_budget::Books;
use octelium_chaos_tests::invariants::charged_once::*;

#[test]
fn a_wrong_charge_held_money_or_a_stranger_is_seen() {
    let count = |batch: Batch, budget, usage: &[(u64, u64)]| {
        let usage = usage.iter().map(|sums| ((7, 0), *sums)).collect();
        broken(&[batch], &Books { budgets: [(0, budget)].into(), usage }).len()
    };
    let asked = || Batch { owner: 7, cost: 5, is_asked: true, ..Batch::default() };
    let run = || Batch { created: vec![1], shown_to: [7].into(), ..asked() };
    assert_eq!([count(run(), (10, 0), &[(2, 10)]), count(asked(), (0, 99), &[])], [0; 2]);
    let bad = [
        count(run(), (0, 0), &[(2, 10)]),
        count(run(), (20, 0), &[(2, 10)]),
        count(run(), (10, 1), &[(2, 10)]),
        count(run(), (10, 0), &[(4, 20)]),
        count(run(), (10, 0), &[]),
        count(asked(), (10, 0), &[]),
        count(Batch::default(), (0, 1), &[]),
        count(Batch { created: vec![1, 2], ..run() }, (20, 0), &[(2, 10)]),
        count(Batch { shown_to: [7, 8].into(), ..run() }, (10, 0), &[(2, 10)]),
        count(Batch { is_missed: true, ..run() }, (10, 0), &[(2, 10)]),
    ];
    assert_eq!(bad, [1; 10]);
}
