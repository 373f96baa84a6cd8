//! Media types, JSON and forms.

use octelium_openapi::{Document, MismatchKind, Operation};
use serde_json::json;

use crate::{read, verdict, with_body};

const PATHS: &str = "
  /form:
    post:
      requestBody:
        required: true
        content:
          application/x-www-form-urlencoded:
            schema:
              type: object
              properties:
                amount: {type: integer}
                tags: {type: array, items: {type: integer}}
                ids: {type: array, items: {type: integer}}
                address: {type: object, required: [zip], properties: {zip: {type: integer}}}
                a[b]: {type: boolean}
              additionalProperties: false
            encoding: {ids: {explode: false}}
  /json:
    post:
      requestBody: {$ref: '#/components/requestBodies/Json'}
  /none: {post: {}}
  /wild:
    post:
      requestBody:
        content:
          image/*: {}
          application/*+json: {schema: {type: array}}
          multipart/form-data: {schema: {type: object, required: [file]}}
          application/json: {schema: {type: string, format: binary}}
components:
  requestBodies:
    Json: {required: true, content: {Application/JSON; charset=utf-8: {schema: {type: object}}}}";

/// `unchecked`, `ok` or the refusal.
fn outcome(document: &Document, path: &str, content_type: &str, body: &[u8]) -> String {
    let operation = &document.operations()[document.find(&http::Method::POST, path).unwrap()];
    match operation.body_plan(Some(content_type.as_bytes()).filter(|name| !name.is_empty()), !body.is_empty()) {
        Ok(None) => "unchecked".to_owned(),
        plan => verdict(plan.and_then(|plan| operation.check_body(plan.unwrap(), body))),
    }
}

#[test]
fn the_media_type_decides_what_is_checked() {
    const WRONG: &str = "`header.content-type` must be application/json";
    let document = read(PATHS);
    for (path, content_type, body, expected) in [
        ("/json", "application/json", "{}", "ok"),
        ("/json", "APPLICATION/Json ; charset=\"UTF-8\"", "[]", "`body` must be an object"),
        ("/json", "application/merge-patch+json", "[]", "`body` must be an object"),
        ("/json", "application/json; charset=utf-7", "{}", "`header.content-type` must have the charset UTF-8"),
        ("/json", "text/plain", "{}", WRONG),
        ("/json", "text/plain,application/x+json", "{}", WRONG),
        ("/json", "", "{}", WRONG),
        ("/json", "application/json", "", "`body` is required"),
        ("/none", "application/json", "{", "unchecked"),
        ("/wild", "", "", "unchecked"),
        ("/wild", "image/png", "x", "unchecked"),
        ("/wild", "multipart/form-data; boundary=x", "--x--", "`body.file` is required"),
        ("/wild", "application/json", "x", "unchecked"),
        ("/wild", "application/problem+json", "{}", "`body` must be an array"),
        ("/form", "", "", "`body` is required"),
    ] {
        assert_eq!(outcome(&document, path, content_type, body.as_bytes()), expected, "{path} {content_type} {body}");
    }
    let json = &document.operations()[1];
    assert_eq!(json.body_plan(None, true).unwrap_err().kind, MismatchKind::MediaType);
    assert_eq!(verdict(json.check_body(0, b"")), "`body` is required", "a chunked body may turn out empty");
}

#[test]
fn a_form_is_decoded_by_its_schema() {
    let document = read(PATHS);
    for (body, expected) in [
        ("", "ok"),
        ("amount=5&tags=1&tags=2&ids=1,2&a%5Bb%5D=true", "ok"),
        ("tags=1&address[zip]=5", "ok"),
        ("address=%7B%22zip%22:5%7D", "ok"),
        ("amount=x", "`body.amount` must be an integer"),
        ("amount=5&amount=6", "`body.amount` is given twice"),
        ("amount=5&amount[]=6", "`body.amount` is given twice"),
        ("amount[gt]=6", "`body.amount` must be an integer"),
        ("ids=1,x", "`body.ids[1]` must be an integer"),
        ("address[city]=x", "`body.address.zip` is required"),
        ("other=1", "`body.other` isn't allowed"),
        ("amount=%FF", "`body.amount` must be UTF-8"),
        (&"tags=1&".repeat(10_001), "`body` has more than 10000 fields"),
        (&format!("x{}=1", "[a]".repeat(99)), &format!("`body.x{}` nests deeper than 16", ".a".repeat(16))),
    ] {
        assert_eq!(outcome(&document, "/form", "application/x-www-form-urlencoded", body.as_bytes()), expected);
    }
}

#[test]
fn json_has_one_reading_and_refusals_quote_no_value() {
    let document = read(PATHS);
    let wide =
        |last: &str| format!("{{{}\"{last}\":[1]}}", (0..99).map(|n| format!("\"k{n}\":{{}},")).collect::<String>());
    let nested = |levels: usize| format!("{{\"a\":{}{}}}", "[".repeat(levels - 1), "]".repeat(levels - 1));
    let long = format!("{{\"{0}\":1,\"{0}\":1}}", "é".repeat(99));
    for (body, expected) in [
        (r#"{"a":[1,{"b":{"c":1},"c":2,"\u0062":3}]}"#, "`body.a[1].b` is given twice"),
        (r#"{"":1,"":2}"#, "`body.` is given twice"),
        (r#"{"\n\u202e":1,"\n\u202e":2}"#, "`body.\\n\\u{202e}` is given twice"),
        (&long, &format!("`body.{}…` is given twice", "é".repeat(64))),
        (&wide("other"), "ok"),
        (&wide("k70"), "`body.k70` is given twice"),
        (&nested(64), "ok"),
        (&nested(65), "`body` nests deeper than 64"),
        (r#"{"a":SECRET}"#, "`body` must be JSON, and isn't at line 1, column 6"),
        ("{} {}", "`body` must be JSON, and isn't at line 1, column 4"),
    ] {
        assert_eq!(outcome(&document, "/json", "application/json", body.as_bytes()), expected);
    }
    assert_eq!(outcome(&document, "/json", "application/json", b"{\"a\":\"\xff\"}"), "`body` must be UTF-8");
}

#[test]
fn the_memory_of_a_check_grows_with_its_items() {
    let (text, numbers) = (format!("\"{}\"", "a".repeat(1 << 20)), format!("[{}1]", "1,".repeat(1 << 19)));
    assert!(Operation::memory_for(text.as_bytes()) < 9 << 20);
    assert!(Operation::memory_for(numbers.as_bytes()) > 72 << 19);
}

/// The thread has half of the stack of a worker.
#[test]
fn no_pair_of_schema_and_body_takes_unbounded_time_or_stack() {
    let check = |schemas: serde_json::Value, body: String| {
        let document = Document::read(&with_body("3.1.0", &to("s0"), &schemas)).unwrap();
        let thread = std::thread::Builder::new().stack_size(1 << 20);
        thread.spawn(move || verdict(document.operations()[0].check_body(0, body.as_bytes()))).unwrap().join().unwrap()
    };
    fn to(name: &str) -> serde_json::Value {
        json!({"$ref": format!("#/components/schemas/{name}")})
    }
    const COSTLY: &str = "`body` takes too many steps to check against its schema";
    let deep = |inner: &str| format!("{}{inner}{}", "{\"a\":".repeat(63), "}".repeat(63));
    let chain = |len: usize, link: &dyn Fn(serde_json::Value) -> serde_json::Value, last: serde_json::Value| {
        (0..len)
            .map(|n| (format!("s{n}"), link(to(&format!("s{}", n + 1)))))
            .chain([(format!("s{len}"), last)])
            .collect()
    };

    // The tag comes last, so each of ten alternatives goes all the way down, at each level.
    let variants: Vec<_> = (0..10).map(|n| json!({"properties": {"a": to("s0"), "z": {"const": n}}})).collect();
    let tree = |tag: u8| format!("{}{{\"z\":{tag}}}{}", "{\"a\":".repeat(60), ",\"z\":9}".repeat(60));
    assert_eq!(check(json!({"s0": {"oneOf": variants}}), tree(9)), "ok");
    assert_eq!(
        check(json!({"s0": {"oneOf": variants}}), tree(10)),
        format!("`body{}.z` is none of the allowed values", ".a".repeat(60))
    );

    let recursive = json!({"properties": {"a": to("s0")}});
    assert_eq!(check(chain(3, &|next| json!({"anyOf": [next]}), recursive.clone()), deep("{}")), "ok");
    for link in ["anyOf", "allOf"] {
        assert_eq!(check(chain(200, &|next| json!({link: [next]}), recursive.clone()), deep("{}")), COSTLY);
    }
    let unevaluated = |next| json!({"if": next, "unevaluatedProperties": true});
    assert_eq!(check(chain(200, &unevaluated, recursive), deep("{}")), COSTLY);

    let mut doubling: serde_json::Value = chain(14, &|next| json!({"allOf": [next, next]}), json!({"minimum": 0}));
    doubling["s0"] = json!({"not": {"items": to("s1")}});
    assert_eq!(check(doubling, format!("[{}1]", "1,".repeat(1000))), COSTLY, "`not` doesn't turn it into a pass");
}

#[test]
fn another_spelling_of_a_name_or_a_media_type_avoids_no_check() {
    let document = crate::read(
        "  /a:
    post:
      parameters: [{name: limit, in: query, schema: {type: integer, maximum: 9}}]
      requestBody: {content: {'*/*': {schema: {properties: {cents: {maximum: 9}}}}}}",
    );
    let verdict = |target: &str, media_type: &'static str, body: &str| {
        let headers = vec![(http::header::CONTENT_TYPE, http::HeaderValue::from_static(media_type))];
        let request = octelium_openapi::Outgoing {
            method: http::Method::POST,
            target: target.into(),
            headers,
            body: body.into(),
        };
        crate::admit(&document, &request).err().unwrap_or_default()
    };
    assert_eq!(verdict("/a?limit=1&limits=99", "application/json", r#"{"Cents":9,"other":99}"#), "");
    for target in ["/a?Limit=99", "/a?limit[]=99", "/a?limit=1&LIMIT%5B0%5D=99"] {
        assert_eq!(verdict(target, "application/json", "{}"), "`query.limit` must be spelled as in the document");
    }
    for (media_type, body) in [
        ("application/json", r#"{"cents":1,"Cents":99}"#),
        ("application/json", r#"{"centſ":99}"#),
        ("text/plain", r#"{"cents":99}"#),
    ] {
        assert!(verdict("/a", media_type, body).ends_with("must be at most 9"), "{body}");
    }
}
