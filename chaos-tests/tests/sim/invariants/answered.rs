use octelium_chaos_tests::invariants::answered::*;

#[test]
fn only_a_fault_of_that_node_at_that_time_excuses() {
    let failed = |node, sent, ended| Failed { node, sent, ended, why: String::new() };
    let all = [failed(0, 5, 15), failed(1, 5, 15), failed(0, 21, 30), failed(0, 1, 9)];
    let left: Vec<_> = unexcused(&all, &[(0, 10, 20)]).into_iter().cloned().collect();
    assert_eq!(left, [failed(1, 5, 15), failed(0, 21, 30), failed(0, 1, 9)]);
}
