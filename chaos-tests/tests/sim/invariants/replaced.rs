use octelium_chaos_tests::invariants::replaced::*;

#[test]
fn an_old_token_that_works_a_new_one_that_fails_or_a_silent_node_is_seen() {
    let counts = |is_old| {
        let count = |works| broken(&[Check { what: String::new(), node: 0, is_old, works }]).len();
        [Ok(true), Ok(false), Err("no leader".to_owned())].map(count)
    };
    assert_eq!([counts(true), counts(false)], [[1, 0, 1], [0, 1, 1]]);
}
