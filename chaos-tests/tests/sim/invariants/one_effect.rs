use octelium_chaos_tests::invariants::one_effect::*;

#[test]
fn a_second_effect_is_seen() {
    let mut effects = OneEffect::default();
    for (request, index) in [("a", 1), ("b", 2), ("a", 1)] {
        effects.acknowledged(request, index);
    }
    assert!(effects.broken.0.is_empty());
    effects.acknowledged("b", 3);
    assert_eq!(effects.broken.0.len(), 1);
}
