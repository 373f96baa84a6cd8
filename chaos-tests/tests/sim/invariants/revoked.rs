use octelium_chaos_tests::invariants::revoked::*;

#[test]
fn who_is_let_in_too_late_is_seen() {
    let calm = Revocation { began: 100, acknowledged: 110, until: 200, is_disturbed: false };
    let disturbed = Revocation { is_disturbed: true, ..calm };
    let at = |sent| [LetIn { node: 1, sent: 50 }, LetIn { node: 2, sent }, LetIn { node: 0, sent: 205 }];
    assert!(broken(&[calm], &at(115), 10, 50).is_empty());
    assert_eq!(broken(&[calm], &at(121), 10, 50).len(), 1);
    assert!(broken(&[disturbed], &at(121), 10, 50).is_empty());
    assert_eq!(broken(&[disturbed], &at(161), 10, 50).len(), 1);
    assert_eq!(delays(&[calm], &at(121)), [(calm, 21)]);
    assert_eq!(delays(&[calm], &at(90)), [(calm, 0)]);
}
