//! The strict check, against `serde_json`. The reader and the editor are tested in `api/formats/llm`, with the properties of its fuzz targets.

use octelium_json::strict::{Counts, Error, check};
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
    test_runner::{Config, RngSeed},
};
use serde_json::Value;

/// No change of one byte makes two keys equal.
fn texts() -> impl Strategy<Value = String> {
    let scalars = vec!["null", "true", "-0", "12.5", "1e308", "2E-999", r#""""#, r#""é\n\u00e9\"]""#];
    select(scalars).prop_map(String::from).prop_recursive(4, 32, 12, |inner| {
        (vec(inner, 0..12), any::<bool>()).prop_map(|(items, is_array)| {
            if is_array {
                return format!("[{}]", items.join(","));
            }
            let members = items.iter().zip('a'..).map(|(item, key)| format!(r#""{key}{key}": {item}"#));
            format!("{{{}}}", Vec::from_iter(members).join(",\n"))
        })
    })
}

fn assert_as_in_serde_json(text: &[u8]) {
    let expected = serde_json::from_slice::<Value>(text).err().map(|error| Error::Syntax(error.to_string()));
    assert_eq!(check(text, usize::MAX).err(), expected, "{}", text.escape_ascii());
}

proptest! {
    #![proptest_config(Config { cases: 1000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn verdicts_and_messages_are_those_of_serde_json(
        text in texts(),
        at in any::<Index>(),
        byte in select(&b"\"\\,:{}[]09-+.eu \t\x0c\0\xff"[..]),
    ) {
        assert_as_in_serde_json(text.as_bytes());
        let (before, after) = text.as_bytes().split_at(at.index(text.len()));
        assert_as_in_serde_json(before);
        for parts in [[before, &[byte], after], [before, &[byte], &after[1..]], [before, &[], &after[1..]]] {
            assert_as_in_serde_json(&parts.concat());
        }
    }
}

#[test]
fn depth_and_numbers_end_where_they_do_in_serde_json() {
    for depth in 126..130 {
        assert_as_in_serde_json(("[".repeat(depth) + &"]".repeat(depth)).as_bytes());
        assert_as_in_serde_json((r#"{"a":"#.repeat(depth) + "1" + &"}".repeat(depth)).as_bytes());
    }
    for number in ["1.7e308", "-1.8e308", "0e999", &"9".repeat(308), &"9".repeat(309)] {
        assert_as_in_serde_json(number.as_bytes());
    }
}

#[test]
fn a_repeated_key_is_named_with_its_places() {
    for others in [0, 20] {
        let others: String = (0..others).map(|key| format!(r#""{key}":0,"#)).collect();
        let error = check(format!("[{{\"a\":1,{others}\n\"\\u0061\": 2\n}}]").as_bytes(), 100).unwrap_err();
        assert_eq!(error.to_string(), r#"the key "a" appears twice at line 2 column 8"#);
        assert!(matches!(error, Error::RepeatedKey { object_end, .. } if object_end.to_string() == "line 3 column 1"));
    }
}

#[test]
fn all_values_are_counted_and_open_keys_are_bounded() {
    let text = br#"[{"a":{"b":[]}},{"c":1,"d":"\ud83d"}]"#;
    assert_eq!(check(text, 2), Ok(Counts { depth: 4, values: 7, objects: 3, members: 4 }));
    assert_eq!(check(text, 1).unwrap_err().to_string(), "more than 1 keys at line 1 column 10");
}
