use octelium_chaos_tests::invariants::register::*;

fn write(value: u64, began: u64, ended: u64) -> Operation {
    Operation { does: Action::Write(value), began, ended: Some(ended) }
}

fn unknown(value: u64, began: u64) -> Operation {
    Operation { does: Action::Write(value), began, ended: None }
}

fn read(value: u64, began: u64, ended: u64) -> Operation {
    Operation { does: Action::Read(value), began, ended: Some(ended) }
}

#[test]
fn what_can_be_put_in_an_order_is_fine() {
    for history in [
        vec![],
        vec![read(0, 5, 6), write(1, 7, 9), read(1, 10, 11)],
        vec![write(1, 0, 10), read(0, 2, 3), read(1, 4, 5)],
        // Written at once: either may be the last.
        vec![write(1, 1, 10), write(2, 2, 9), read(1, 11, 12)],
        vec![write(1, 1, 10), write(2, 2, 9), read(2, 11, 12)],
        // An unknown write may have come late, or never.
        vec![write(1, 1, 2), unknown(2, 3), read(1, 10, 11)],
        vec![write(1, 1, 2), unknown(2, 3), read(1, 10, 11), read(2, 20, 21)],
    ] {
        assert_eq!(broken(&history), None, "{history:?}");
    }
}

#[test]
fn each_break_is_seen() {
    for (history, sentence) in [
        (vec![read(7, 1, 2)], "nobody wrote it"),
        (vec![read(1, 1, 2), write(1, 3, 4)], "before its write began"),
        (vec![write(1, 1, 2), read(0, 3, 4)], "lost"),
        (vec![write(1, 1, 2), write(2, 3, 4), read(1, 5, 6)], "lost"),
        (vec![write(1, 1, 2), read(1, 3, 4), write(2, 5, 6), read(2, 7, 8), read(1, 9, 10)], "both there"),
        (vec![write(1, 1, 2), unknown(2, 3), read(2, 10, 11), read(1, 20, 21)], "lost"),
        (vec![write(1, 1, 2), write(1, 3, 4)], "written twice"),
    ] {
        let found = broken(&history);
        assert!(found.as_ref().is_some_and(|found| found.contains(sentence)), "{history:?}: {found:?}");
    }
}
