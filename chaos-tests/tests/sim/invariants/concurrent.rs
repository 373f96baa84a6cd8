use octelium_chaos_tests::invariants::concurrent::*;

#[test]
fn one_call_too_many_is_seen() {
    let arrivals = [1, 2, 3, 2].map(|running| Arrival { at: 0, node: 0, running });
    assert!(broken(&arrivals, 3).is_empty());
    assert_eq!(broken(&arrivals, 2).len(), 1);
}
