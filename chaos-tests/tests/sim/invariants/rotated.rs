use octelium_chaos_tests::invariants::rotated::*;

#[test]
fn a_rotation_that_hangs_or_leaves_an_old_key_is_seen() {
    let count = |is_done, after: [&str; 2]| {
        let file = KeyFile { name: "", before: vec!["old\n".to_owned(); 2], after: after.map(str::to_owned).into() };
        broken(&[Rotated { is_done, files: vec![file], ..Rotated::default() }]).len()
    };
    assert_eq!([count(true, ["new"; 2]), count(false, ["new"; 2])], [0, 1]);
    for after in [["old"; 2], ["old\nnew"; 2], ["new", "other"], [""; 2]] {
        assert_eq!(count(true, after), 1, "{after:?}");
    }
}
