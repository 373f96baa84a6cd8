use octelium_chaos_tests::invariants::answered_window::*;

fn spans(times: &[(u64, u64)]) -> Vec<Span> {
    times.iter().map(|(sent, answered)| Span { sent: *sent, answered: *answered }).collect()
}

#[test]
fn one_too_many_is_seen_and_what_could_lie_outside_is_not_held_against_anybody() {
    let window = 100;
    assert_eq!(broken(&spans(&[(0, 1), (50, 51), (100, 101)]), window, 2), None, "the first has left the window");
    assert!(broken(&spans(&[(0, 1), (50, 51), (98, 99)]), window, 2).is_some());
    assert_eq!(broken(&spans(&[(0, 1), (50, 51), (98, 150)]), window, 2), None, "admitted at 120, perhaps");
    assert_eq!(fullest(&spans(&[(60, 61), (0, 1), (90, 91), (150, 155)]), window), 3);
    assert_eq!(fullest(&[], window), 0);
}
