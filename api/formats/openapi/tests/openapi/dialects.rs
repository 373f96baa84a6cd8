//! What schemas mean, and which reason a refusal gives.

use octelium_openapi::{Document, Schema};
use serde_json::{Map, Value, json};

use crate::{Random, verdict, with_body, yaml};

const SCHEMAS: &str = "
Id: {type: integer, readOnly: true}
Name: {type: string}
Base: {type: object, properties: {id: {$ref: '#/components/schemas/Id'}, name: {type: string}}}
Item: {type: object, required: [price], properties: {price: {type: number, minimum: 0}}}
Card: {type: object, required: [number], properties: {kind: {const: card}, number: {type: string}, note: {type: string}}}
Bank: {type: object, required: [iban], properties: {kind: {const: bank}, iban: {type: string}, note: {type: string}}}
Pet:
  oneOf: [{$ref: '#/components/schemas/Cat'}, {$ref: '#/components/schemas/Dog'}]
  discriminator: {propertyName: type, mapping: {cat: '#/components/schemas/Cat'}}
Cat: {allOf: [{$ref: '#/components/schemas/Pet'}, {properties: {lives: {type: integer}}}]}
Dog: {allOf: [{$ref: '#/components/schemas/Pet'}, {properties: {bark: {type: string}}}]}";

/// In `schema`, `@Name` is a reference.
fn judge(version: &str, schema: &str, body: &str) -> String {
    let schema =
        ["Id", "Name", "Base", "Item", "Card", "Bank", "Pet", "Cat"].iter().fold(schema.to_owned(), |schema, name| {
            schema.replace(&format!("@{name}"), &format!("$ref: '#/components/schemas/{name}'"))
        });
    let document = Document::read(&with_body(version, &yaml(&schema), &yaml(SCHEMAS))).unwrap();
    verdict(document.operations()[0].check_body(0, body.as_bytes()))
}

#[test]
fn the_keywords_of_openapi_count() {
    for (schema, body, expected) in [
        ("{type: string}", "null", "`body` must be a string"),
        ("{type: string, nullable: true, enum: [a]}", "null", "ok"),
        ("{type: string, nullable: true, enum: [a, b]}", "\"c\"", "`body` must be one of \"a\", \"b\""),
        ("{allOf: [{@Name}], nullable: true}", "null", "ok"),
        ("{@Name, nullable: true}", "null", "ok"),
        ("{oneOf: [{type: string, nullable: true}, {type: integer, nullable: true}]}", "null", "ok"),
        ("{minimum: 1, exclusiveMinimum: true}", "1", "`body` must be greater than 1"),
        ("{maximum: 1, exclusiveMaximum: false}", "1", "ok"),
        ("{exclusiveMaximum: 1.5}", "1.5", "`body` must be less than 1.5"),
        ("{maximum: 9007199254740992}", "9007199254740993", "`body` must be at most 9007199254740992"),
        ("{multipleOf: 0.01}", "19.99", "ok"),
        ("{multipleOf: 0.01}", "19.995", "`body` must be a multiple of 0.01"),
        ("{maxLength: 2}", "\"éé\"", "ok"),
        ("{minItems: 1}", "[]", "`body` must have at least 1 item"),
        ("{required: [id], properties: {id: {@Id}}}", "{}", "ok"),
        ("{required: [id], properties: {id: {@Id}}}", "{\"id\":1}", "ok"),
        ("{allOf: [{@Base}, {required: [id, name]}]}", "{}", "`body.name` is required"),
        ("{properties: {a: {type: string}}}", "[1]", "ok"),
        ("{@Base}", "{\"other\":1}", "ok"),
        ("{pattern: '^\\d+$'}", "\"٣\"", "`body` must match `^\\d+$`"),
        ("{type: string, enum: [1, 2]}", "\"1\"", "ok"),
        ("{type: text, minLength: one, required: true}", "1", "ok"),
        ("{pattern: '(?=a)b'}", "\"x\"", "ok"),
        ("{not: {pattern: '(?=a)b'}}", "\"x\"", "ok"),
        ("{oneOf: [{pattern: '(?=a)b'}, {format: phone}, {format: date}]}", "\"2026-01-01\"", "ok"),
        ("{patternProperties: {'^(?!x)': {}}, additionalProperties: false}", "{\"a\":1}", "ok"),
        ("{@Pet}", "{\"type\":\"cat\",\"lives\":9}", "ok"),
        ("{@Pet}", "{\"type\":\"cat\",\"lives\":\"9\"}", "`body.lives` must be an integer"),
        ("{@Pet}", "{\"type\":\"Dog\",\"bark\":1}", "`body.bark` must be a string"),
        ("{@Cat}", "{\"type\":\"cat\"}", "ok"),
    ] {
        for version in ["3.0.3", "3.1.0"] {
            assert_eq!(judge(version, schema, body), expected, "{schema} with {body}");
        }
    }
    assert_eq!(judge("3.0.3", "{@Name, maxLength: 1}", "\"ab\""), "ok");
    assert_eq!(judge("3.1.0", "{@Name, maxLength: 1}", "\"ab\""), "`body` must have at most 1 character");
}

#[test]
fn a_refusal_names_the_field_of_the_nearest_alternative() {
    const PAYMENT: &str = "{oneOf: [{type: string}, {@Card}, {@Bank}]}";
    const ITEMS: &str = "{properties: {items: {anyOf: [{type: array, items: {@Item}}, {type: 'null'}]}}}";
    for (schema, body, expected) in [
        (ITEMS, r#"{"items":[{"price":1},{"price":2},{"price":-1}]}"#, "`body.items[2].price` must be at least 0"),
        (ITEMS, r#"{"items":[{}]}"#, "`body.items[0].price` is required"),
        (ITEMS, r#"{"items":5}"#, "`body.items` must be an array"),
        (PAYMENT, r#"{"note":"x","kind":"bank"}"#, "`body.iban` is required"),
        (PAYMENT, r#"{"number":5,"kind":"bank"}"#, "`body.iban` is required"),
        (PAYMENT, r#"{"iban":5}"#, "`body.iban` must be a string"),
        (PAYMENT, r#"{"kind":"cash"}"#, "`body.kind` is none of the allowed values"),
        (PAYMENT, r#"{"iban":"x","number":"y"}"#, "`body` must fit only one of its alternatives"),
        (PAYMENT, "5", "`body` must be a string or an object"),
        ("{additionalProperties: false}", r#"{"x":1}"#, "`body.x` isn't allowed"),
        ("{@Base, unevaluatedProperties: false}", r#"{"name":"a","x":1}"#, "`body.x` isn't allowed"),
        ("{dependentRequired: {a: [b]}}", r#"{"a":1}"#, "`body.b` is required"),
    ] {
        assert_eq!(judge("3.1.0", schema, body), expected, "{schema} with {body}");
    }
}

#[test]
fn formats_take_what_clients_send() {
    for (format, good, bad) in [
        ("date", "2024-02-29 2026-12-31", "2026-02-29 2026-00-01 2026-1-1 2026-01-01T00:00:00Z ٢٠٢٦-01-01"),
        (
            "date-time",
            "2026-01-31T12:00:00Z 2026-01-31t12:00:00.123456 2026-01-31T12:00+0100",
            "2026-01-31 2026-01-31T24:00:00Z 0",
        ),
        ("time", "12:00:00+01:00 23:59:60Z 12:00", "12 12:00:00. 12:00:00+1"),
        ("duration", "P1DT2H PT0.5S -P3W", "P PT 1D P1H"),
        (
            "uuid",
            "3FA85F64-5717-4562-b3fc-2c963f66afa6 3fa85f6457174562b3fc2c963f66afa6",
            "3fa85f64-5717-4562-b3fc-2c963f66afa",
        ),
        ("email", "a+b@example.com é@bücher.de a@localhost", "a @b a@ a..b@c a@b@c a@-b"),
        ("hostname", "example.com a-1", "-a a..b a_b"),
        ("ipv4", "192.0.2.1", "192.0.2 192.0.2.256 ::1"),
        ("ipv6", "::1", "192.0.2.1"),
        ("uri", "https://example.com/é mailto:a@b", "/relative 1:2"),
        ("byte", "YQ== YQ _-8=", "Y Y*Q="),
    ] {
        let document = Document::read(&with_body("3.0.3", &json!({"format": format}), &json!({}))).unwrap();
        let fits = |text: &str| document.operations()[0].check_body(0, json!(text).to_string().as_bytes()).is_ok();
        good.split(' ').for_each(|text| assert!(fits(text), "{format}: {text}"));
        bad.split(' ').for_each(|text| assert!(!fits(text), "{format}: {text}"));
    }
}

const KEYS: [&str; 4] = ["a", "b", "ab", "c"];

pub fn value(random: &mut Random, depth: usize) -> Value {
    match random.below(if depth == 0 { 4 } else { 8 }) {
        0 => random.pick(&[json!(null), json!(true), json!(false)]).clone(),
        1 | 2 => {
            random.pick(&[json!(0), json!(1), json!(1.0), json!(-3), json!(2.5), json!(6), json!(u64::MAX)]).clone()
        }
        3 => json!(random.pick(&["", "a", "ab", "éé", "b1"])),
        4 | 5 => (0..random.below(4)).map(|_| value(random, depth - 1)).collect(),
        _ => (0..random.below(4)).map(|_| (*random.pick(&KEYS), value(random, depth - 1))).collect(),
    }
}

pub fn schema(random: &mut Random, depth: usize) -> Value {
    if random.below(12) == 0 {
        return json!(random.below(2) == 0);
    }
    let mut keywords = Map::new();
    for _ in 0..=random.below(3) {
        let inner = |random: &mut Random| schema(random, depth - 1);
        let (keys, value): (&[&str], _) = match random.below(if depth == 0 { 8 } else { 18 }) {
            0 => (
                &["type"],
                random
                    .pick(&[
                        json!("integer"),
                        json!("number"),
                        json!(["string", "null"]),
                        json!("object"),
                        json!("array"),
                    ])
                    .clone(),
            ),
            1 if keywords.is_empty() => return json!({"enum": [value(random, 1), "a"]}),
            1 | 2 => (
                &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"],
                random.pick(&[json!(1), json!(2.5)]).clone(),
            ),
            3 => (
                &[
                    "minLength",
                    "maxLength",
                    "minItems",
                    "maxItems",
                    "minProperties",
                    "maxProperties",
                    "minContains",
                    "maxContains",
                ],
                json!(random.below(3)),
            ),
            4 => (&["multipleOf"], json!(2 + random.below(2))),
            5 => (&["pattern"], json!(random.pick(&["^a", "\\d$"]))),
            6 => (&["required"], json!([random.pick(&KEYS)])),
            7 => random
                .pick(&[(&["uniqueItems"][..], json!(true)), (&["dependentRequired"], json!({"a": ["b"]}))])
                .clone(),
            8..=10 => {
                (&["properties", "properties", "dependentSchemas"], json!({"a": inner(random), "b": inner(random)}))
            }
            11 => (&["patternProperties"], json!({"^a": inner(random)})),
            12 | 13 => (&["allOf", "anyOf", "oneOf", "prefixItems"], json!([inner(random), inner(random)])),
            14 => (&["unevaluatedProperties", "unevaluatedItems"], inner(random)),
            15 => {
                keywords.insert("if".to_owned(), inner(random));
                (&["then", "else"], inner(random))
            }
            _ => (&["items", "contains", "additionalProperties", "propertyNames", "not"], inner(random)),
        };
        keywords.insert((*random.pick(keys)).to_owned(), value);
    }
    keywords.into()
}

#[test]
fn the_verdicts_are_those_of_the_library() {
    let (mut random, mut passed) = (Random(59), 0);
    for _ in 0..1500 {
        let schema = schema(&mut random, 2);
        let (library, document) = (
            Schema::of(&schema.to_string()).unwrap(),
            Document::read(&with_body("3.1.0", &schema, &json!({}))).unwrap(),
        );
        for body in (0..30).map(|_| value(&mut random, 2).to_string()) {
            let ours = document.operations()[0].check_body(0, body.as_bytes());
            assert_eq!(ours, library.check_json(body.as_bytes()), "{schema} with {body}");
            passed += usize::from(ours.is_ok());
        }
    }
    assert!((10_000..35_000).contains(&passed), "{passed} of 45,000 passed");
}
