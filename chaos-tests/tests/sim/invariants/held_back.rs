use octelium_chaos_tests::invariants::held_back::*;

#[test]
fn a_feature_that_comes_too_early_or_never_or_without_a_reason_is_seen() {
    let count = |old, refusals: &[Option<&str>]| {
        let attempt = |why: &Option<&str>| Attempt { feature: "MCP", old, refusal: why.map(str::to_owned) };
        broken(&refusals.iter().map(attempt).collect::<Vec<_>>()).len()
    };
    let (told, failed) = (Some("node 7 runs an older version"), Some("no leader"));
    assert_eq!([count(1, &[told, failed]), count(0, &[told, None])], [0; 2]);
    assert_eq!([count(1, &[None, told]), count(1, &[failed]), count(0, &[told])], [1; 3]);
}
