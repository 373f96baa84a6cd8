use octelium_chaos_tests::invariants::certified::*;

#[test]
fn a_node_without_the_certificate_and_an_order_too_many_are_seen() {
    let count = |second: Shown, orders| {
        broken(&Certificates { served: vec![(String::new(), vec![Ok(vec![1]), second])], orders, invalid: 1 }).len()
    };
    assert_eq!(count(Ok(vec![1]), 3), 0);
    assert_eq!([count(Ok(vec![1]), 4), count(Ok(vec![2]), 1), count(Err(String::new()), 1)], [1; 3]);
}
