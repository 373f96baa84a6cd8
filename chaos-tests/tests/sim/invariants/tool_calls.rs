use octelium_chaos_tests::invariants::tool_calls::*;

#[test]
fn a_call_that_is_repeated_invented_or_in_the_wrong_session_is_seen() {
    let call = |session, arrivals: &[&str]| ToolCall {
        session,
        arrivals: arrivals.iter().map(ToString::to_string).collect(),
        ..ToolCall::default()
    };
    let after_one = |second: ToolCall| broken(&[call(0, &["a"]), second]).len();
    let by_stranger = |call| ToolCall { is_by_stranger: true, ..call };
    for good in [call(0, &["a"]), call(1, &["b"]), call(0, &[]), by_stranger(call(0, &[]))] {
        assert_eq!(after_one(good), 0);
    }
    let invented = ToolCall { has_result: true, ..call(0, &[]) };
    for bad in [call(0, &["a", "a"]), call(0, &["b"]), call(1, &["a"]), by_stranger(call(0, &["a"])), invented] {
        assert_eq!(after_one(bad), 1);
    }
}
