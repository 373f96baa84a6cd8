use octelium_chaos_tests::invariants::kept::*;

#[test]
fn what_is_lost_or_comes_back_is_seen() {
    let is_broken = |claim: &Claim, sent, works: bool, is_settled| {
        let probe = Probe { node: 0, sent, answered: sent + 5, is_settled, refusal: (!works).then(String::new) };
        !broken(&[Claim { probes: vec![probe], ..claim.clone() }], 50).is_empty()
    };
    let cookie = Claim { acknowledged: 100, ..Claim::default() };
    assert!(is_broken(&cookie, 101, false, false) && !is_broken(&cookie, 101, true, false));
    let token = Claim { may_lag: true, ..cookie.clone() };
    assert!(!is_broken(&token, 150, false, false));
    assert!(is_broken(&token, 151, false, false) && is_broken(&token, 101, false, true));

    let unsure = Claim { ending: Some(200), ..cookie };
    assert!(is_broken(&unsure, 190, false, false));
    assert!(!is_broken(&unsure, 196, false, false) && !is_broken(&unsure, 900, true, true));
    let ended = Claim { ended: Some(210), ..unsure };
    assert!(!is_broken(&ended, 260, true, false) && !is_broken(&ended, 900, false, true));
    assert!(is_broken(&ended, 261, true, false) && is_broken(&ended, 211, true, true));
}
