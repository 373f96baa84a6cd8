use octelium_chaos_tests::invariants::one_leadership::*;

#[test]
fn a_leadership_that_goes_on_after_a_start_is_seen() {
    let mut leaderships = OneLeadership::default();
    for (term, node, start) in [(1, 7, 1), (1, 7, 1), (2, 7, 2), (2, 8, 1)] {
        leaderships.leads(term, node, start);
    }
    assert!(leaderships.broken.0.is_empty());
    leaderships.leads(2, 7, 3);
    assert_eq!(leaderships.broken.0.len(), 1);
}

#[test]
fn a_node_that_is_back_before_a_term_that_it_has_led_is_caught() {
    let mut judge = OneLeadership::default();
    judge.leads(3, 7, 1);
    judge.is_in(3, 7);
    judge.is_in(2, 8);
    assert!(judge.broken.0.is_empty());
    judge.is_in(2, 7);
    assert_eq!(judge.broken.0.len(), 1);
}
