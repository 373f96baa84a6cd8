use octelium_chaos_tests::invariants::queued::*;

#[test]
fn a_call_that_hangs_fails_or_is_sent_after_its_refusal_is_seen() {
    let counts = |arrivals: &[u64], ended, end: End| {
        let calls = [QueuedCall { node: 1, sent: 10, arrivals: arrivals.to_vec(), end: Some((ended, end)) }];
        // Only the second excuse is of its node and time.
        [(0, 0, 99), (1, 11, 12)].map(|excuse| broken(&calls, &[excuse], 5).len())
    };
    let good = [counts(&[15], 90, End::Answered), counts(&[], 15, End::Refused), counts(&[11], 90, End::Unavailable)];
    assert_eq!(good, [[0, 0]; 3]);
    let failed = End::Failed("502".to_owned());
    let excusable = [counts(&[16], 90, End::Answered), counts(&[], 16, End::Refused), counts(&[], 12, failed)];
    assert_eq!(excusable, [[1, 0]; 3]);
    assert_eq!([counts(&[11], 15, End::Refused), counts(&[11, 12], 15, End::Answered)], [[1, 1]; 2]);
}
