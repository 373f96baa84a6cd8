use octelium_chaos_tests::invariants::log_time::*;

#[test]
fn a_step_back_is_seen() {
    let mut times = LogTime::default();
    for (index, time) in [(5, 50), (3, 30), (9, 50), (5, 50)] {
        times.seen(index, time);
    }
    assert!(times.broken.0.is_empty());
    times.seen(6, 40);
    assert_eq!(times.broken.0.len(), 1);
}
