//! What the page of an operation shows.

use octelium_openapi::{Document, Field};
use serde_json::json;

use crate::{admit, read, with_body, yaml};

fn rows(fields: &[Field]) -> Vec<String> {
    let row = |it: &Field| {
        format!(
            "{}{}{}: {} {}",
            "  ".repeat(it.depth),
            it.name,
            if it.is_required { "*" } else { "" },
            it.kind,
            it.description
        )
    };
    fields.iter().map(|field| row(field).trim_end().to_owned()).collect()
}

#[test]
fn an_operation_has_its_parameters_fields_and_example() {
    let document = read(
        r##"
  /orders/all: {put: {}}
  /orders/{id}:
    put:
      parameters:
      - {name: id, in: path, example: all, schema: {type: string, format: uuid}}
      - {name: limit, in: query, description: "At\u200Bmost", schema: {type: integer, maximum: 100, default: 20}}
      - {name: X-Tenant, in: header, required: true, examples: {a: {value: acme}}}
      requestBody: {content: {application/xml: {}, application/json: {example: {}, schema: {$ref: '#/components/schemas/Order'}}}}
      responses:
        200: {description: Done, content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/Order'}}}}}
        404: {$ref: '#/components/responses/Missing'}
components:
  schemas:
    Order:
      type: object
      required: [id, items]
      properties:
        id: {type: integer, readOnly: true}
        items: {type: array, minItems: 1, items: {properties: {price: {type: number, example: 9.5}}, required: [price]}}
        parent: {anyOf: [{$ref: '#/components/schemas/Order'}, {type: 'null'}], description: The one before.}
        pay: {writeOnly: true, oneOf: [{enum: [cash]}, {type: object, properties: {iban: {type: string}}}]}
"##,
    );
    let reference = document.reference(1);
    let parameters = reference
        .parameters
        .iter()
        .map(|it| format!("{}.{} {} {} {:?}", it.place, it.name, it.kind, it.description, it.example));
    let expected = [
        "path.id string (uuid)  Some(\"all\")",
        "query.limit integer, at most 100, default 20 At\\u{200b}most None",
        "header.X-Tenant anything  Some(\"acme\")",
    ];
    assert_eq!(parameters.collect::<Vec<_>>(), expected);
    let body = reference.body.unwrap();
    assert_eq!(
        (&*body.media_type, &*body.kind, &*body.other_media_types[0]),
        ("application/json", "Order", "application/xml")
    );
    let expected = [
        "items*: array of object, at least 1 item",
        "  price*: number",
        "parent: Order or null The one before.",
        "pay: string or object",
        "  option 1: string, one of \"cash\"",
        "  option 2: object",
        "    iban: string",
    ];
    assert_eq!(rows(&body.fields), expected);
    let [done, missing] = &reference.responses[..] else { panic!("{:?}", reference.responses) };
    assert_eq!((&*done.kind, &*done.description, &*missing.status), ("array of Order", "Done", "404"));
    assert_eq!(rows(&done.fields), [&["id*: integer"], &expected[..3]].concat());
    assert_eq!((admit(&document, &reference.example), reference.is_example_valid), (Ok(1), true));
    assert_eq!(reference.example.target, "/orders/3fa85f64-5717-4562-b3fc-2c963f66afa6");
    assert_eq!(reference.example.body, br#"{"items":[{"price":9.5}]}"#);
}

#[test]
fn an_example_is_made_up_within_the_bounds() {
    for (schema, expected) in [
        ("{type: integer, minimum: 7, multipleOf: 5}", "10"),
        ("{type: number, exclusiveMinimum: 0, exclusiveMaximum: 1}", "0.5"),
        ("{type: string, pattern: '^[A-Z]+$', minLength: 3, example: wrong}", "\"AAA\""),
        ("{type: string, maxLength: 2}", "\"st\""),
        ("{type: array, minItems: 2, uniqueItems: true, items: {enum: [a, b]}}", r#"["a","b"]"#),
        ("{type: object, minProperties: 1, additionalProperties: {type: boolean}}", r#"{"key1":true}"#),
        (
            "{properties: {a: {type: boolean}, b: {type: boolean}}, oneOf: [{required: [a]}, {required: [b]}]}",
            r#"{"a":true}"#,
        ),
    ] {
        let reference = Document::read(&with_body("3.1.0", &yaml(schema), &json!({}))).unwrap().reference(0);
        assert_eq!(
            (&*String::from_utf8_lossy(&reference.example.body), reference.is_example_valid),
            (expected, true),
            "{schema}"
        );
    }
}

#[test]
fn a_schema_without_an_end_gives_a_bounded_page() {
    let to = |n: usize| json!({"$ref": format!("#/components/schemas/s{}", n % 30)});
    let names: Vec<_> = (0..30).map(|n| format!("m{n}")).collect();
    let record = json!({"type": "object", "required": names, "properties": (0..30).map(|n| (&*names[n], to(n))).collect::<serde_json::Value>()});
    let schemas = (0..30).map(|n| (format!("s{n}"), record.clone())).collect();
    let reference = Document::read(&with_body("3.1.0", &to(0), &schemas)).unwrap().reference(0);
    assert_eq!((reference.body.unwrap().fields.len(), reference.is_example_valid), (30, false));
}
