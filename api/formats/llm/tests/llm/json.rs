//! The JSON reader and editor, against `serde_json`.

use octelium_llm::{
    edit::{self, Change},
    json::{Json, check, resembles},
};
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::{Value, json};

use crate::{properties, support::seeded};

fn values() -> impl Strategy<Value = Value> {
    let text = || vec(select(vec!['a', '"', '\\', '\n', '\u{1}', 'é', '😀', '{', ']', ',', ':', ' ']), 0..24);
    let text = move || text().prop_map(String::from_iter);
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i32>().prop_map(|number| json!(f64::from(number) / 4.0)),
        any::<u32>().prop_map(Value::from),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(4, 32, 5, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..5).prop_map(Value::from),
            vec((text(), inner), 0..5).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn valid_json_reads_as_in_serde_json(value in values()) {
        let escaped = value.to_string().replace('é', "\\u00E9").replace('😀', "\\ud83d\\ude00");
        for text in [value.to_string(), format!(" {value:#}\r\n"), escaped] {
            prop_assert_eq!(check(text.as_bytes()), Ok(()));
            properties::json(text.as_bytes());
        }
    }

    #[test]
    fn damaged_json_is_judged_as_in_serde_json(
        value in values(),
        at in any::<prop::sample::Index>(),
        byte in select(&b"\"\\,:{}[]0-+.eEu \t\x0c\0\xff"[..]),
    ) {
        let text = value.to_string().into_bytes();
        let (before, after) = text.split_at(at.index(text.len()));
        properties::json(before);
        for parts in [[before, &[byte], after], [before, &[byte], &after[1..]], [before, &[], &after[1..]]] {
            properties::json(&parts.concat());
        }
    }

    #[test]
    fn edits_give_the_expected_value(members in vec((select(vec!["a", "b", "c", "d", "e"]), values()), 0..6)) {
        let mut expected = Value::from_iter(members);
        let texts = [expected.to_string(), format!("{expected:#}")];
        let changes = vec![
            ("a", Change::Remove),
            ("b", Change::Replace("1".into())),
            ("c", Change::Within(vec![("x", Change::Set("2".into()))])),
            ("e", Change::Remove),
        ];
        let object = expected.as_object_mut().unwrap();
        object.retain(|key, _| key != "a" && key != "e");
        object.entry("b").and_modify(|value| *value = json!(1));
        let inner = object.entry("c").or_insert(Value::Null);
        if !inner.is_object() {
            *inner = json!({});
        }
        inner["x"] = json!(2);
        for text in texts {
            let object = Json::new(text.as_bytes());
            prop_assert_eq!(edit::apply::<&str>(object, &vec![]), text.as_bytes());
            let edited = edit::apply(object, &changes);
            prop_assert_eq!(&serde_json::from_slice::<Value>(&edited).unwrap(), &expected);
            prop_assert_eq!(Json::new(&edited).get("d"), object.get("d"));
        }
    }
}

#[test]
fn escapes_and_brackets_count_at_every_place_of_a_block() {
    let pieces =
        [r#"\\"#, r#"\""#, r#"\\\""#, r"\n", r"\u00e9", r"\/", "é", "]}", "[{", r"\x", r"\", "\"", "\n", "\\\n"];
    for (before, length) in ["", r"\t"].into_iter().flat_map(|before| (0..200).map(move |length| (before, length))) {
        for piece in pieces {
            let text = format!(r#"{{"a":["{before}{}{piece}"#, "x".repeat(length));
            properties::json(text.as_bytes());
            properties::json(format!(r#"{text}",{{"{piece}":[]}}],"b":1}}"#).as_bytes());
            // Only whole blocks are skipped.
            properties::json(format!(r#"{text}{:130}"],"b":1}}"#, "").as_bytes());
        }
    }
}

#[test]
fn a_key_resembles_a_name_whatever_its_case_and_underscores() {
    let padded = format!("max{}tokens", "_".repeat(100));
    for key in ["max_tokens", "MAXTOKENS", "_max__Tokens_", "max_to\u{212a}en\u{17f}", &padded] {
        assert!(resembles(key.as_bytes(), "max_tokens"), "{key}");
    }
    for key in ["", "_", "max_token", "max_tokenss", "max\x7ftokens", "max-tokens", "máx_tokens"] {
        assert!(!resembles(key.as_bytes(), "max_tokens"), "{key}");
    }
    assert!(resembles(b"Meta", "_meta"));
}

#[test]
fn duplicate_keys_are_refused_however_they_are_written() {
    for text in [r#"{"a":1,"b":2,"a":1}"#, r#"{"a":1,"\u0061":2}"#, r#"[{"a":{"😀":1,"\ud83d\ude00":2}}]"#] {
        assert!(check(text.as_bytes()).unwrap_err().to_string().contains("duplicate key"), "{text}");
    }
    let many: String = (0..20).map(|key| format!(r#""{key}":0,"#)).collect();
    assert!(check(format!(r#"{{{many}"7":0}}"#).as_bytes()).unwrap_err().to_string().contains("duplicate key"));
    assert_eq!(check(br#"{"a":{"a":1},"b":[{"a":1},{"a":1}]}"#), Ok(()));
}

#[test]
fn huge_numbers_and_half_a_surrogate_pair_are_accepted() {
    assert_eq!(check(br#"[1e999, "\ud83d"]"#), Ok(()));
    assert_eq!(Json::new(br#""\ud83d\u0041\ude00""#).text().unwrap(), "\u{fffd}A\u{fffd}");
}

#[test]
fn depth_and_keys_are_bounded() {
    let nested = |depth| check(("[".repeat(depth) + &"]".repeat(depth)).as_bytes());
    assert!(nested(128).is_ok() && nested(129).is_err() && nested(1 << 20).is_err());
    let keys = format!("{{{}", r#""":0,"#.repeat(1 << 20));
    assert!(check(keys.as_bytes()).unwrap_err().to_string().contains("more than 524288 keys"));
}
