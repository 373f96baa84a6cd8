//! Schemas that stand alone.

use std::sync::Arc;

use octelium_openapi::Schema;
use serde_json::{Value, json};

use crate::verdict;

fn check(schema: &str, value: &Value) -> String {
    verdict(Schema::of(schema).unwrap().check_json(value.to_string().as_bytes()))
}

fn fits(schema: &str, value: &Value) -> bool {
    check(schema, value) == "ok"
}

#[test]
fn values_that_fit_pass_and_others_are_told_why_not() {
    let schema =
        r#"{"type":"object","required":["name"],"properties":{"name":{"type":"string","pattern":"^[a-z]+$"}}}"#;
    for (value, expected) in [
        (json!({"name": "ann"}), "ok"),
        (json!([]), "`body` must be an object"),
        (json!({}), "`body.name` is required"),
        (json!({"name": 7}), "`body.name` must be a string"),
        (json!({"name": "Secret"}), "`body.name` must match `^[a-z]+$`"),
    ] {
        assert_eq!(check(schema, &value), expected);
    }
    let anchored = r##"{"$ref":"#a","$defs":{"a":{"$anchor":"a","type":"string"}}}"##;
    assert_eq!(check(anchored, &json!(1)), "`body` doesn't fit its schema");
    assert_eq!(verdict(Schema::of("true").unwrap().check_json(br#"{"a":1,"a":2}"#)), "`body.a` is given twice");
}

#[test]
fn a_draft_is_followed_that_is_named() {
    let tuple = |draft: &str| format!(r#"{{"$schema":"{draft}","items":[{{"type":"string"}}]}}"#);
    let draft_7 = tuple("http://json-schema.org/draft-07/schema#");
    assert!(fits(&draft_7, &json!(["a", 1])));
    assert_eq!(check(&draft_7, &json!([1])), "`body[0]` must be a string");
    assert!(Schema::of(&tuple("https://json-schema.org/draft/2020-12/schema")).is_err(), "a list is no schema");
    assert!(!fits(r#"{"type":"string","nullable":true}"#, &Value::Null), "only OpenAPI has `nullable`");
}

#[test]
fn what_is_no_schema_or_costs_too_much_is_refused() {
    let many = |what: &str| vec![what; 600].join(",");
    let patterns: Vec<String> = (0..65).map(|n| format!(r#"{{"pattern":"{n}"}}"#)).collect();
    let double =
        |n: usize| format!(r##""d{n}":{{"allOf":[{{"$ref":"#/$defs/d{0}"}},{{"$ref":"#/$defs/d{0}"}}]}},"##, n + 1);
    let exploding =
        format!(r##"{{"$ref":"#/$defs/d0","$defs":{{{}"d60":true}}}}"##, (0..60).map(double).collect::<String>());
    for (text, expected) in [
        ("{", "not JSON"),
        ("[]", "must be an object"),
        (r#"{"type":"strin"}"#, "/type"),
        (r#"{"$ref":"https://example.com/other.json"}"#, "example.com"),
        (r#"{"$ref":"file:///etc/passwd"}"#, "file"),
        (r##"{"$ref":"#/$defs/none"}"##, "none"),
        (r#"{"$schema":"https://example.com/dialect"}"#, "example.com"),
        (r#"{"pattern":"(?=a)b"}"#, "pattern"),
        (r#"{"pattern":"(a)\\1"}"#, "pattern"),
        (r#"{"pattern":"((a{1000}){1000}){1000}"}"#, "pattern"),
        (r#"{"$defs":{"a":{"$id":"urn:a"}}}"#, "at the top only"),
        (r#"{"not":{"$schema":"http://json-schema.org/draft-04/schema#"}}"#, "at the top only"),
        (r#"{"$schema":"http://json-schema.org/draft-04/schema#","not":{"id":"urn:a"}}"#, "at the top only"),
        (&format!(r#"{{"allOf":[{}]}}"#, many("{}")), "more than 512"),
        (&format!(r#"{{"allOf":[{}]}}"#, patterns.join(",")), "more than 64"),
        (&exploding, "expands to more than"),
    ] {
        let error = Schema::of(text).unwrap_err();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(fits(r#"{"examples":[{"id":"42"}]}"#, &json!({"id": "43"})), "not a keyword");
    assert!(fits(r#"{"properties":{"$id":{"type":"string"}}}"#, &json!({"$id": "x"})), "a member of that name");
}

/// 500 references one after the other, at each of 60 levels; and two alternatives at each of them, which a body that fits
/// neither could lead through 2^60 times.
#[test]
fn deep_ones_neither_overflow_a_stack_nor_take_for_ever() {
    let link = |n: usize| format!(r##""d{n}":{{"$ref":"#/$defs/d{}"}}"##, n + 1);
    let chain: Vec<String> = (0..500).map(link).collect();
    let last = r##""d500":{"properties":{"a":{"$ref":"#/$defs/d0"}}}"##;
    let long = format!(r##"{{"$ref":"#/$defs/d0","$defs":{{{},{last}}}}}"##, chain.join(","));
    let both = r##"{"anyOf":[{"$ref":"#/$defs/n"},{"$ref":"#/$defs/n"}],"$defs":{"n":{"properties":
        {"a":{"anyOf":[{"$ref":"#/$defs/n"},{"$ref":"#/$defs/n"}]},"b":{"type":"string"}}}}}"##;
    let deep = |levels: usize, inner: Value| (0..levels).fold(inner, |value, _| json!({ "a": value }));
    assert!(fits(&long, &deep(60, json!({}))));
    assert_eq!(check(&long, &deep(64, json!({}))), "`body` nests deeper than 64");
    assert!(fits(both, &deep(60, json!({"b": "x"}))));
    assert_eq!(check(both, &deep(60, json!({"b": 1}))), format!("`body{}.b` must be a string", ".a".repeat(60)));
}

/// All of them look alike to a hash that doesn't know how they nest.
#[test]
fn items_are_found_unique_in_time() {
    fn nested(bits: u32) -> String {
        (0..16)
            .fold("[]".to_owned(), |inner, bit| format!("[{inner}{}]", if bits >> bit & 1 == 1 { ",[]" } else { "" }))
    }
    let schema = Schema::of(r#"{"items":{"type":"array"},"uniqueItems":true}"#).unwrap();
    let items = (0..20_000).map(nested).collect::<Vec<_>>().join(",");
    assert!(schema.check_json(format!("[{items}]").as_bytes()).is_ok());
    assert!(schema.check_json(format!("[{items},{}]", nested(7)).as_bytes()).is_err());
    assert!(Schema::of(r#"{"uniqueItems":"yes"}"#).is_err());
    assert!(fits(r#"{"uniqueItems":false}"#, &json!([1, 1])));
}

#[test]
fn what_is_there_twice_is_found_however_it_is_written() {
    let schema = Schema::of(r#"{"uniqueItems":true}"#).unwrap();
    for (items, expected) in [
        ("[]", true),
        (r#"[1, "1", [1], {"1": 1}, true, null, 1.5, [], {}, "", [[]], 0, false]"#, true),
        (r#"["ab", "c", ["a", "bc"], ["ab", "c"]]"#, true),
        ("[[[], []], [[[]]], [[], [[]]], [[[]], []]]", true),
        ("[18446744073709551615, 18446744073709551614, -9223372036854775808, 1e300, -1e300]", true),
        ("[1, 1.0]", false),
        ("[0.0, -0.0]", false),
        ("[[1, 2], [2, 1], [1, 2.0]]", false),
        (r#"[{"a": 1, "b": [null]}, {"b": [null], "a": 1}]"#, false),
    ] {
        assert_eq!(schema.check_json(items.as_bytes()).is_ok(), expected, "{items}");
    }
}

#[test]
fn schemas_in_use_are_shared_and_others_forgotten() {
    let text = r#"{"const":"schemas_in_use_are_shared"}"#;
    let first = Schema::of(text).unwrap();
    assert!(Arc::ptr_eq(&first, &Schema::of(text).unwrap()));
    let witness = Arc::downgrade(&first);
    drop(first);
    assert!(witness.upgrade().is_none());
}
