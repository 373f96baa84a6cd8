use octelium_chaos_tests::invariants::confined::*;

#[test]
fn a_write_outside_or_after_a_removal_or_a_lost_one_is_seen() {
    let count = |act, removed, is_accepted, is_stored| {
        broken(&[TeamCall { act, sent: 100, removed, is_accepted, is_stored, ..TeamCall::default() }], 50).len()
    };
    let outcomes = [(false, false), (false, true), (true, false), (true, true)];
    let counts = |act, removed| outcomes.map(|(accepted, stored)| count(act, removed, accepted, stored));
    assert_eq!([counts(Act::Inside, None), counts(Act::Inside, Some(50))], [[0, 0, 1, 0]; 2]);
    assert_eq!([counts(Act::Outside, None), counts(Act::Inside, Some(49))], [[0, 1, 1, 1]; 2]);
    assert_eq!([None, Some(49)].map(|removed| count(Act::Read, removed, true, false)), [0, 1]);
}
