//! Decoding and checking parameters.

use octelium_openapi::Document;
use serde_json::{Value, json};

use crate::{read, verdict, with_head, yaml};

const LIST: &str = "schema: {type: array, items: {type: integer}}";
const COLOUR: &str = "schema: {type: object, properties: {r: {type: integer}, g: {type: boolean}}}";
const CITIES: &str = "schema: {type: array, maxItems: 2, items: {enum: ['Paris, TX', Rome]}}";
const OPTIONAL: &str = "schema: {anyOf: [{type: integer, maximum: 100.0}, {type: 'null'}]}";

pub fn with_parameter(parameter: &str) -> Document {
    let parameter = parameter
        .replace("LIST", LIST)
        .replace("COLOUR", COLOUR)
        .replace("OPTIONAL", OPTIONAL)
        .replace("CITIES", CITIES);
    let path = if parameter.contains("in: path") { "/a/{p}" } else { "/a" };
    read(&format!("  {path}: {{get: {{parameters: [{{name: p, {parameter}}}]}}}}"))
}

/// The parameter's value as JSON, or the refusal. `input` is a target, or header lines.
fn decoded(parameter: &str, input: &str) -> String {
    let document = with_parameter(parameter);
    let headers: Vec<_> =
        input.lines().filter_map(|line| line.split_once(": ")).map(|(name, value)| (name, value.as_bytes())).collect();
    let operation = &document.operations()[0];
    with_head(if headers.is_empty() { input } else { "/a" }, &headers, |head| match operation.check_head(head) {
        Ok(()) => operation.parameters(head).unwrap().get("p").map_or("absent".to_owned(), Value::to_string),
        Err(mismatch) => mismatch.to_string(),
    })
}

#[test]
fn a_header_may_have_a_date_of_http() {
    let fits = |schema: &str, date: &str| {
        decoded(&format!("in: header, schema: {schema}"), &format!("p: {date}")) == format!("{date:?}")
    };
    let date = "Sun, 06 Nov 1994 08:49:37 GMT";
    assert!(fits("{type: string, format: date-time}", date));
    assert!(fits("{anyOf: [{type: string, format: date}, {type: 'null'}]}", date));
    assert!(!fits("{type: string, format: uuid}", date));
    assert!(!fits("{type: string, format: date-time}", &date.replace("06", "36")));
}

/// Each style, with how it writes `[1,2]` or `{"g":true,"r":1}`.
pub const STYLES: [(&str, &str); 25] = [
    ("in: path, LIST", "/a/1,2"),
    ("in: path, COLOUR", "/a/g,true,r,1"),
    ("in: path, explode: true, COLOUR", "/a/g=true,r=1"),
    ("in: path, style: label, LIST", "/a/.1,2"),
    ("in: path, style: label, explode: true, LIST", "/a/.1.2"),
    ("in: path, style: label, explode: true, COLOUR", "/a/.g=true.r=1"),
    ("in: path, style: matrix, LIST", "/a/;p=1,2"),
    ("in: path, style: matrix, COLOUR", "/a/;p=g,true,r,1"),
    ("in: path, style: matrix, explode: true, LIST", "/a/;p=1;p=2"),
    ("in: path, style: matrix, explode: true, COLOUR", "/a/;g=true;r=1"),
    ("in: query, LIST", "/a?p=1&p=2"),
    ("in: query, COLOUR", "/a?g=true&r=1"),
    ("in: query, explode: false, LIST", "/a?p=1,2"),
    ("in: query, explode: false, COLOUR", "/a?p=g,true,r,1"),
    ("in: query, style: spaceDelimited, LIST", "/a?p=1%202"),
    ("in: query, style: pipeDelimited, LIST", "/a?p=1%7C2"),
    ("in: query, style: pipeDelimited, COLOUR", "/a?p=g%7Ctrue%7Cr%7C1"),
    ("in: query, style: deepObject, COLOUR", "/a?p%5Bg%5D=true&p%5Br%5D=1"),
    ("in: query, style: deepObject, LIST", "/a?p%5B%5D=1&p%5B%5D=2"),
    ("in: query, content: {application/json: {LIST}}", "/a?p=%5B1%2C2%5D"),
    ("in: header, LIST", "p: 1,2"),
    ("in: header, COLOUR", "p: g,true,r,1"),
    ("in: header, explode: true, COLOUR", "p: g=true,r=1"),
    ("in: cookie, explode: false, LIST", "cookie: other=x; p=1,2"),
    ("in: cookie, COLOUR", "cookie: g=true\ncookie: r=1"),
];

pub fn value_of(parameter: &str) -> Value {
    if parameter.contains("LIST") { json!([1, 2]) } else { json!({"g": true, "r": 1}) }
}

#[test]
fn each_style_is_decoded() {
    for (parameter, input) in STYLES {
        assert_eq!(decoded(parameter, input), value_of(parameter).to_string(), "{parameter}");
    }
}

#[test]
fn texts_get_their_types_and_faults_their_names() {
    const NESTED: &str = "in: query, style: deepObject, schema: {type: object, additionalProperties: \
                          {type: array, items: {type: object, properties: {n: {type: number}}}}}";
    for (parameter, input, expected) in [
        ("in: path, schema: {type: integer}", "/a/007", "7"),
        ("in: path, schema: {type: integer}", "/A/7/", "7"),
        ("in: path, schema: {type: integer}", "/a/1e3", "`path.p` must be an integer"),
        ("in: path, schema: {type: string}", "/a/a+b%20c", r#""a+b c""#),
        ("in: path, schema: {type: string}", "/a/%FF", "`path.p` must be UTF-8"),
        ("in: path, x-multi-segment: true", "/a/b/c%20d", r#""b/c d""#),
        ("in: path, style: label, schema: {type: number}", "/a/.1.5", "1.5"),
        (
            "in: path, style: matrix, schema: {type: integer}",
            "/a/;q=1",
            "`path.p` must begin with `;`, its name and `=`",
        ),
        ("in: path, COLOUR", "/a/r", "`path.p` must be an object"),
        ("in: query, schema: {type: string}", "/a?p=a+b%26&other=%FF", r#""a b&""#),
        ("in: query, schema: {type: string}", "/a?p", r#""""#),
        ("in: query, schema: {type: string}", "/a?p=a&%70=b", "`query.p` is given twice"),
        ("in: query, required: true", "/a?q=1", "`query.p` is required"),
        ("in: query, schema: {minimum: 5}", "/a?p=1", r#""1""#),
        ("in: query, schema: {enum: [1, 2]}", "/a?p=2", "2"),
        ("in: query, schema: {type: integer, default: 20}", "/a", "20"),
        ("in: query, schema: {type: integer}", "/a?p=", "`query.p` must be an integer"),
        ("in: query, allowEmptyValue: true, schema: {type: integer}", "/a?p=", "absent"),
        ("in: query, schema: {type: integer}", "/a?p=18446744073709551615", "18446744073709551615"),
        (
            "in: query, schema: {type: integer, format: int32}",
            "/a?p=2147483648",
            "`query.p` must be an integer of 32 bits",
        ),
        ("in: query, schema: {type: number}", "/a?p=-1.5e2", "-150.0"),
        ("in: query, schema: {type: number}", "/a?p=NaN", "`query.p` must be a number"),
        ("in: query, schema: {type: boolean}", "/a?p=True", "true"),
        ("in: query, schema: {type: boolean}", "/a?p=0", "false"),
        ("in: query, schema: {type: boolean}", "/a?p=maybe", "`query.p` must be a boolean"),
        ("in: query, OPTIONAL", "/a?p=5", "5"),
        ("in: query, OPTIONAL", "/a?p=null", "null"),
        ("in: query, OPTIONAL", "/a?p=101", "`query.p` must be at most 100"),
        ("in: query, OPTIONAL", "/a?p=x", "`query.p` must be an integer"),
        ("in: query, schema: {allOf: [{type: integer}], nullable: true}", "/a?p=5", "5"),
        ("in: query, schema: {oneOf: [{type: integer, minimum: 9}, {type: string}]}", "/a?p=5", r#""5""#),
        ("in: query, schema: {anyOf: [{type: boolean}, {type: array, items: {type: integer}}]}", "/a?p=5", "[5]"),
        ("in: query, schema: {anyOf: [{type: array, items: {type: integer}}, {type: 'null'}]}", "/a?p=1&p=2", "[1,2]"),
        ("in: query, LIST", "/a?p[]=1&p[]=x", "`query.p[1]` must be an integer"),
        ("in: query, explode: false, LIST", "/a?p=1%2C2&p=3", "[1,2,3]"),
        ("in: query, explode: false, LIST", "/a?p=", "[]"),
        ("in: query, explode: false, CITIES", "/a?p=Paris%2C%20TX,Rome", r#"["Paris, TX","Rome"]"#),
        ("in: query, explode: false, CITIES", "/a?p=Rome%2CRome&other=a,b", r#"["Rome","Rome"]"#),
        (
            "in: query, explode: false, CITIES",
            "/a?p=Paris%2C%20TX,Oslo",
            r#"`query.p[1]` must be one of "Paris, TX", "Rome""#,
        ),
        (
            "in: query, explode: false, schema: {type: array, maxItems: 2}",
            "/a?p=a%2Cb%2Cc",
            "`query.p` must have at most 2 items",
        ),
        ("in: path, CITIES", "/a/Paris%2c%20TX,Rome", r#"["Paris, TX","Rome"]"#),
        ("in: query, COLOUR", "/a?r=x", "`query.p.r` must be an integer"),
        ("in: query, COLOUR", "/a?other=1", "absent"),
        ("in: query, required: true, COLOUR", "/a", "{}"),
        ("in: query, schema: {type: object, additionalProperties: {type: integer}}", "/a?x=1", r#"{"x":1}"#),
        ("in: query, style: deepObject, COLOUR", "/a?p[r]=1&p[r]=2", "`query.p.r` is given twice"),
        (NESTED, "/a?p[a][1][n]=2&p[a][0][n]=1", r#"{"a":[{"n":1},{"n":2}]}"#),
        (NESTED, "/a?p[a][0][n]=x", "`query.p.a[0].n` must be a number"),
        ("in: query, content: {application/json: {COLOUR}}", r#"/a?p={"r":1,"r":2}"#, "`query.p.r` is given twice"),
        ("in: header, LIST", "p: 1, 2\np: 3", "[1,2,3]"),
        ("in: header, schema: {type: string}", "p: a\np: b", "`header.p` is given twice"),
        ("in: header, required: true", "other: a", "`header.p` is required"),
        ("in: cookie, schema: {type: integer}", "cookie: p=\"5\"", "5"),
        ("in: cookie, schema: {type: integer}", "cookie: p=5; p=6", "`cookie.p` is given twice"),
    ] {
        assert_eq!(decoded(parameter, input), expected, "{parameter} with {input}");
    }
}

#[test]
fn parameters_are_inherited_referred_to_and_ranked() {
    let document = read(
        "
  /a/{id}/{base}...{head}:
    parameters:
    - {name: id, in: path, schema: {type: string}}
    - {name: X-Tenant, in: header, required: true, schema: {type: integer}}
    - {$ref: '#/components/parameters/a~1b%20c'}
    get:
      parameters:
      - {name: id, in: path, schema: {type: integer}}
      - {name: id, in: query}
      - {name: limit, in: header}
      - {name: Authorization, in: header, required: true}
      - {name: x-key, in: header, required: true}
  /b/{id}/{base}...{head}: {$ref: '#/paths/~1a~1%7Bid%7D~1%7Bbase%7D...%7Bhead%7D'}
components:
  parameters: {a/b c: {name: limit, in: query, schema: {type: integer, maximum: 9}}}
  securitySchemes: {key: {type: apiKey, in: header, name: X-Key}}",
    );
    let headers: [(&str, &[u8]); 2] = [("x-tenant", b"3"), ("limit", b"1")];
    for operation in document.operations() {
        let target = format!("{}/7/a.b...c?id=other", &operation.path[..2]);
        assert_eq!(
            verdict(with_head(&target, &[], |head| operation.check_head(head))),
            "`header.x-tenant` is required"
        );
        assert_eq!(verdict(with_head(&target, &headers, |head| operation.check_head(head))), "ok");
        let seen = |query: &str| {
            Value::from(with_head(&format!("{target}{query}"), &headers, |head| operation.parameters(head)).unwrap())
        };
        assert_eq!(seen(""), yaml("{id: 7, base: a.b, head: c, x-tenant: 3}"));
        assert_eq!((&seen("&limit=10")["limit"], &seen("&limit=x")["limit"]), (&json!(10), &json!("x")));
    }
}
