use octelium_chaos_tests::invariants::happened::*;

#[test]
fn a_workload_that_never_works_or_stops_early_is_seen() {
    let mut deeds = Deeds::default();
    deeds.expect(&["log-ins"], 100);
    assert_eq!(deeds.broken(200).len(), 1);
    deeds.add("log-ins", 149);
    assert_eq!(deeds.broken(200).len(), 1);
    deeds.add("log-ins", 150);
    assert!(deeds.broken(200).is_empty());
}
