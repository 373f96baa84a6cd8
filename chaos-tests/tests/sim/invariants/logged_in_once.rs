use octelium_chaos_tests::invariants::logged_in_once::*;

#[test]
fn a_second_use_is_seen_however_late() {
    let of = |logins: [u64; 3]| broken(&logins.map(|login| Redeemed { login, ..Redeemed::default() }));
    assert!(of([1, 2, 3]).is_none() && of([1, 2, 1]).is_some());
}

#[test]
fn only_a_first_log_in_at_two_versions_at_once_is_excused() {
    let old = Redeemed { sent: 1, answered: 5, is_first: true, ..Redeemed::default() };
    let new = Redeemed { is_node_upgraded: true, ..old };
    assert!(broken(&[old, new]).is_none());
    let (later, known) = (Redeemed { sent: 6, answered: 9, ..new }, |one| Redeemed { is_first: false, ..one });
    for wrong in [&[old, old][..], &[new, new], &[old, later], &[known(old), known(new)], &[old, new, new]] {
        assert!(broken(wrong).is_some(), "{wrong:?}");
    }
}
