//! Reading a document, and writing it for a consumer.

use octelium_openapi::{Document, visible};
use serde_json::{Value, json};

use crate::{read, text, verdict, with_body, with_head, yaml};

#[test]
fn yaml_keeps_its_texts() {
    let text = text(
        "
  /a:
    get: &get
      parameters: [{name: on, in: query, schema: {type: string, enum: [no, 2026-01-31, 007, 1_000, .inf]}}]
      responses: {200: {description: Fine}}
    put: {<<: *get, summary: Merged}
x-keys: {true: 1, 1.5: 2}",
    );
    let document = Document::read(&format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
    assert_eq!((document.title(), document.version()), ("Test", "1.5"));
    assert_eq!(document.reference(1).responses[0].status, "200");
    let check = |value: &str| {
        verdict(with_head(&format!("/a?on={value}"), &[], |head| document.operations()[1].check_head(head)))
    };
    ["no", "2026-01-31", "007", "1_000", ".inf"].iter().for_each(|value| assert_eq!(check(value), "ok", "{value}"));
    assert!(check("false").contains("must be one of"));
}

#[test]
fn the_base_path_is_that_of_the_first_server() {
    for (url, expected) in [
        ("https://api.example.com", ""),
        ("https://api.example.com:8443/v1/", "/v1"),
        ("{scheme}://{region}.example.com/{base}/x", "/v2/x"),
        ("//example.com/v1", "/v1"),
        ("api.example.com/v1", "/v1"),
        ("{{baseUrl}}/v1", "/v1"),
        ("/", ""),
        ("./v1", "/v1"),
        ("v1.2", "/v1.2"),
        ("/{unknown}", ""),
    ] {
        let document =
            read(&format!("servers: [{{url: '{url}', variables: {{base: {{default: v2}}}}}}, {{url: /other}}]"));
        assert_eq!(document.base_path(), expected, "{url}");
    }
}

#[test]
fn a_refusal_names_the_place_or_the_remedy() {
    let to = |n: usize| json!({"$ref": format!("#/components/schemas/s{n}")});
    let body = |schemas: Value| with_body("3.0.0", &to(0), &schemas);
    let doubling = (0..60)
        .map(|n| (format!("s{n}"), json!({"anyOf": [to(n + 1), to(n + 1)]})))
        .chain([("s60".to_owned(), json!({}))]);
    let level = |level: usize| format!("a{0}: &a{0} [{1}]\n", level + 1, format!("*a{level}, ").repeat(9));
    let bomb = |first: &str| format!("openapi: 3.1.0\na0: &a0 {first}\n{}", (0..12).map(level).collect::<String>());
    let repeated = (0..100).map(|n| (format!("/{n}"), json!({"$ref": "#/x-item"}))).collect::<Value>();
    let repeated =
        json!({"openapi": "3.1.0", "paths": repeated, "x-item": {"get": {"description": "x".repeat(1 << 20)}}});
    for (text, expected) in [
        ("swagger: '2.0'".to_owned(), "`octeliumctl import openapi FILE` converts it"),
        ("openapi: 4.0.0".to_owned(), "expected a document with `openapi: 3.0.x`"),
        ("[]".to_owned(), "expected a document"),
        ("{\"openapi\": \"3.1.0\"".to_owned(), "line 1"),
        ("openapi: 3.1.0\nopenapi: 3.0.0".to_owned(), "line 2"),
        (text("  a: {get: {}}"), "`paths.a` must begin with `/`"),
        (text("  /{a: {get: {}}"), "without its `}`"),
        (text("  /a: {get: 5}"), "`paths./a.get` must be an object"),
        (text("  /a: {get: {parameters: [{name: a, in: body}]}}"), "`paths./a.get.parameters[0]` needs a `name`"),
        (text("  /a: {$ref: '#/paths/~1a'}"), "`paths./a` leads into a circle"),
        (
            text("  /a: {get: {responses: {200: {$ref: 'https://example.com/a'}}}}"),
            "`$ref: https://example.com/a` points outside",
        ),
        (body(json!({"s0": {"$ref": "other.yaml#/a"}})), "bundles local files"),
        (
            body(json!({"s0": {"properties": {"a": to(1)}}})),
            "`components.schemas.s0.properties.a` refers to `#/components/schemas/s1`",
        ),
        (body(json!({"s0": to(1), "s1": to(0)})), "leads into a circle"),
        (body(json!({"s0": {"allOf": [to(1)]}, "s1": {"allOf": [to(0)]}})), "`s0` leads into a circle"),
        (body(doubling.collect()), "expands to more than 50000 schemas"),
        (bomb("x"), "its aliases expand too far"),
        (bomb(&"x".repeat(100_000)), "its aliases expand too far"),
        (repeated.to_string(), "its references expand its operations"),
    ] {
        let error = Document::read(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn references_are_resolved_against_the_schema_or_the_id_above_them() {
    let count = json!({"$anchor": "count", "type": "integer"});
    let other = json!({"$id": "https://example.com/schemas/other", "type": "integer", "$defs": {"count": count}});
    for reference in [
        "#/$defs/count",
        "#count",
        "../other",
        "/schemas/other#count",
        "https://example.com/schemas/other#/$defs/count",
        "#/components/schemas/Other",
    ] {
        let id = "https://example.com/schemas/shop/order";
        let order = json!({"$id": id, "$defs": {"count": count}, "properties": {"a": {"$ref": reference}}});
        let document =
            Document::read(&with_body("3.1.0", &json!({"$ref": id}), &json!({"Order": order, "Other": other})))
                .unwrap();
        let published = Document::read(&document.published("https://example.com", &|_| true).to_string()).unwrap();

        for document in [document, published] {
            let fits = [r#"{"a":1}"#, r#"{"a":"x"}"#]
                .map(|body| document.operations()[0].check_body(0, body.as_bytes()).is_ok());
            assert_eq!(fits, [true, false], "{reference}");
        }
    }
}

#[test]
fn any_number_of_comments_may_stand_together() {
    let comments = "      # - name: old\n".repeat(200);
    read(&format!("  /a:\n    get:\n      parameters:\n{comments}      - {{name: a, in: query}}"));
}

#[test]
fn what_is_not_checked_is_a_warning() {
    let document = read(
        "
  /a:
    get:
      servers: [{url: 'https://other.invalid'}]
      parameters: [{name: a, in: query, schema: {pattern: '(a)\\1', example: {$ref: only/data}}}]",
    );
    let expected = [
        "`paths./a.get` has another host in its `servers`; send it there with a rule in `dynamicConfig`",
        "`paths./a.get.parameters[0].schema.pattern` isn't checked: it is invalid, too large, or can't be searched in linear time",
    ];
    assert_eq!(document.warnings(), expected);
}

#[test]
fn version_3_2_anchors_and_very_many_parameters_are_read() {
    let many: String = (0..513).map(|n| format!("{{name: p{n}, in: query}}, ")).collect();
    let paths = "
  /a:
    query:
      parameters: [{name: all, in: querystring}]
      requestBody: {content: {application/json: {$ref: '#/components/mediaTypes/Count'}}}
    additionalOperations: {PURGE: {}}
  /b/{id}: {get: {parameters: [MANY {name: id, in: path, schema: {$ref: '#count'}}]}}
components:
  mediaTypes: {Count: {schema: {$ref: '#count'}}}
  schemas: {a/b%: {allOf: [{$anchor: count, type: integer}]}}";
    let document = Document::read(&text(paths).replace("3.1.0", "3.2.0").replace("MANY", &many)).unwrap();
    let published = Document::read(&document.published("https://example.com", &|_| true).to_string()).unwrap();
    for document in [&document, &published] {
        assert_eq!(document.find(&"QUERY".parse().unwrap(), "/a"), Ok(0));
        assert_eq!(verdict(document.operations()[0].check_body(0, b"{}")), "`body` must be an integer");
        assert_eq!(
            verdict(with_head("/b/x", &[], |head| document.operations()[1].check_head(head))),
            "`path.id` must be an integer"
        );
    }
    let warnings = document.warnings().join("\n");
    for expected in ["`additionalOperations`", "the whole query", "more than 512 parameters"] {
        assert!(warnings.contains(expected), "{warnings}");
    }
}

#[test]
fn a_consumer_gets_only_what_its_operations_reach() {
    let document = read(
        "
  /open:
    servers: [{url: 'http://other.secret/v1'}]
    parameters: [{$ref: '#/paths/~1secret/get/parameters/0'}, {name: X-Secret, in: header}]
    get:
      tags: [open]
      security: [{secret: []}]
      responses:
        200:
          links: {next: {operationId: secret}}
          content: {application/json: {schema: {$ref: '#/components/schemas/Open/properties/pet'}}}
    delete: {operationId: secret, tags: [secret]}
  /secret:
    get:
      parameters: [{name: limit, in: query}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Secret'}}}}
servers: [{url: 'http://secret/v1'}]
tags: [{name: open}, {name: secret}]
webhooks: {secret: {post: {}}}
x-secret: 1
components:
  securitySchemes: {secret: {type: apiKey, in: header, name: X-Secret}}
  schemas:
    Open: {properties: {pet: {discriminator: {propertyName: a, mapping: {cat: Cat}}, items: {$ref: '#/components/schemas/Open'}}}}
    Cat: {type: object}
    Secret: {type: object}",
    );
    let published = document.published("https://api.example.com/v1", &|index| index == 0);
    assert!(!published.to_string().to_lowercase().contains("secret"), "{published:#}");
    assert_eq!(published["components"]["securitySchemes"], yaml("{bearer: {type: http, scheme: bearer}}"));
    assert_eq!(published["components"]["schemas"]["Cat"], json!({"type": "object"}));
    assert_eq!(published["tags"], json!([{"name": "open"}]));
    let again = Document::read(&published.to_string()).unwrap();
    assert_eq!((again.operations().len(), again.server()), (1, Some("https://api.example.com/v1")));
    assert_eq!(again.reference(0).parameters[0].name, "limit");
}

#[test]
fn invisible_characters_become_text() {
    for same in ["a\tb\n", "می\u{200c}خواهم", "👩\u{200d}💻 ❤\u{fe0f}\u{200d}🔥 1\u{fe0f}\u{20e3}"] {
        assert_eq!(visible(same), same);
    }
    for (text, expected) in [
        ("a\u{202e}b\r\u{1b}", "a\\u{202e}b\\u{d}\\u{1b}"),
        ("pay\u{200d}pal\u{e0041}", "pay\\u{200d}pal\\u{e0041}"),
        ("é\u{200c}\u{200d}é", "é\\u{200c}\\u{200d}é"),
        ("❤\u{fe0f}\u{fe0f}a\u{fe0f}", "❤\u{fe0f}\\u{fe0f}a\\u{fe0f}"),
    ] {
        assert_eq!(visible(text), expected);
    }
}
