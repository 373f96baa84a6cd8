use octelium_chaos_tests::invariants::approved_once::{Reply::*, *};

#[test]
fn a_second_use_a_use_without_approval_or_a_lost_decision_is_seen() {
    let count = |decision, is_acknowledged, replies: &[Reply], arrivals| {
        let (approval, replies) = ("first".to_owned(), replies.to_vec());
        broken(&[Refund { approval, decision, is_acknowledged, replies, arrivals }]).len()
    };
    let (yes, no) = (Some(Decision::Approve), Some(Decision::Reject));
    let (first, next) = (|| Asked("first".to_owned()), || Asked("next".to_owned()));
    let good = [
        count(yes, true, &[Passed, next()], 1),
        count(yes, true, &[Unknown, next()], 0),
        count(yes, false, &[first(), Passed], 1),
        count(no, true, &[Unknown, Rejected], 0),
        count(None, false, &[first()], 0),
    ];
    assert_eq!(good, [0; 5]);
    let bad = [
        count(yes, true, &[Passed, Unknown], 2),
        count(yes, true, &[Passed, Passed], 1),
        count(no, false, &[Unknown], 1),
        count(None, false, &[], 1),
        count(yes, true, &[Rejected], 0),
        count(yes, true, &[Unknown, first()], 0),
        count(yes, true, &[next()], 0),
        count(no, true, &[Unknown, next()], 0),
    ];
    assert_eq!(bad, [1; 8]);
}
