//! Tools, and the requests that their calls become.

use octelium_openapi::{Deployment, Document, Outgoing, Schema};
use serde_json::{Value, json};

use crate::{Random, admit, dialects, parameters, read, routes, with_body, with_head, yaml};

const PATHS: &str = r##"
  /orders/{id}:
    parameters: [{name: id, in: path, schema: {type: string}}]
    get:
      operationId: orders/get
      summary: "Get an\u202E order"
      description: <b>All</b> of it.
      parameters:
      - {name: id, in: query, schema: {type: integer}}
      - {name: 'page[size]', in: query, description: Per page., schema: {type: number, nullable: true}}
      - {name: filter, in: query, schema: {type: object}}
      - {name: tags, in: query, explode: false, schema: {type: array}}
      - {name: X-Tenant, in: header}
      - {name: X_Forwarded_For, in: header}
      - {name: X-Octelium-Auth, in: header}
      - {name: X-HTTP-Method-Override, in: header}
      - {name: Host, in: header}
      - {name: Cookie, in: header}
      - {name: X_Key, in: header}
      - {name: api_key, in: query}
      - {name: session, in: cookie}
      responses: {200: {content: {application/xml: {}, application/json: {}}}}
    put:
      operationId: orders_get
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/Order'}}}}
  /orders/all: {get: {}}
  /form: {post: {operationId: form, requestBody: {content: {application/x-www-form-urlencoded: {schema: {properties: {a: {}, b: {}}}}}}}}
  /list: {post: {operationId: list, requestBody: {content: {application/json: {schema: {type: array}}}}}}
  /text: {post: {operationId: text, requestBody: {content: {text/csv: {}}}}}
  /image: {post: {operationId: image, requestBody: {content: {image/png: {}}}}}
  /upload: {post: {operationId: upload, requestBody: {content: {multipart/related: {}}}}}
  /visit: {get: {operationId: visit, parameters: [{name: session, in: cookie, required: true}]}, trace: {}}
components:
  securitySchemes: {a: {type: apiKey, in: query, name: api_key}, b: {type: apiKey, in: header, name: X-Key}}
  schemas:
    Order:
      type: object
      required: [amount, created]
      properties:
        id: {type: integer}
        created: {type: string, readOnly: true}
        amount: {type: number, minimum: 0, exclusiveMinimum: true}
        note: {type: string, nullable: true, enum: [gift]}
        parent: {$ref: '#/components/schemas/Order'}
"##;

fn call(document: &Document, tool: &str, arguments: &str) -> Result<Outgoing, String> {
    document.call(document.tools().named(tool).unwrap(), arguments.as_bytes()).map_err(|mismatch| mismatch.to_string())
}

fn definition(document: &Document, tool: &str) -> Value {
    serde_json::from_str(&document.tools().named(tool).unwrap().definition).unwrap()
}

#[test]
fn operations_become_tools_or_say_why_not() {
    let document = read(PATHS);
    let names: Vec<_> = document.tools().all.iter().map(|tool| &*tool.name).collect();
    assert_eq!(names, ["form", "image", "list", "GET_orders_all", "orders_get_2", "orders_get", "text"]);
    let left_out: Vec<_> = document.tools().left_out.iter().map(|(id, why)| format!("{id}: {why}")).collect();
    let expected = [
        "upload: its body is `multipart/related`",
        "visit: it needs `session` in the cookie, which no argument may set",
        "TRACE /visit: TRACE would return the upstream's credential",
    ];
    assert_eq!(left_out, expected);
    let expected = r"
name: orders_get_2
title: Get an\u{202e} order
description: |-
  Get an\u{202e} order

  <b>All</b> of it.
annotations: {readOnlyHint: true, destructiveHint: false, idempotentHint: true}
inputSchema:
  type: object
  additionalProperties: false
  required: [id]
  properties:
    id: {type: string}
    id_query: {type: integer}
    page_size: {type: [number, 'null'], description: Per page.}
    filter: {type: object}
    tags: {type: array, items: {}}
    X-Tenant: {}";
    assert_eq!(definition(&document, "orders_get_2"), yaml(expected));
    let expected = "
type: object
additionalProperties: false
required: [id, amount]
properties:
  id: {type: string}
  id_body: &id {type: integer}
  amount: &amount {type: number, exclusiveMinimum: 0}
  note: &note {type: [string, 'null'], enum: [gift, null]}
  parent: &order {$ref: '#/$defs/Order'}
$defs:
  Order: {type: object, required: [amount], properties: {id: *id, amount: *amount, note: *note, parent: *order}}";
    assert_eq!(definition(&document, "orders_get")["inputSchema"], yaml(expected));
}

#[test]
fn a_call_becomes_a_request_or_is_refused() {
    const GET: &str = "orders_get_2";
    const SEPARATOR: &str = "`path.id` must have no escaped slash, backslash or control character";
    const DOTS: &str = "`path.id` must not be empty, `.` or `..`";
    let document = read(PATHS);
    for (tool, arguments, expected) in [
        (GET, r#"{"id":"a b?c#é%","id_query":null}"#, "GET /orders/a%20b%3Fc%23%C3%A9%25 accept=application/json "),
        (
            GET,
            r#"{"id":1,"id_query":123456789012345678901234567890,"page_size":0.10,"X-Tenant":"x"}"#,
            "GET /orders/1?id=123456789012345678901234567890&page%5Bsize%5D=0.10 x-tenant=x accept=application/json ",
        ),
        (GET, r#"{"id":1,"filter":{"a&b":"=c"}}"#, "GET /orders/1?a%26b=%3Dc accept=application/json "),
        (GET, r#"{"id":1,"filter":{"API_KEY":"x"}}"#, "`query.filter.API_KEY` is a name that this parameter can't set"),
        (
            GET,
            r#"{"id":1,"filter":{"_method":"DELETE"}}"#,
            "`query.filter._method` is a name that this parameter can't set",
        ),
        (GET, r#"{"id":1,"filter":{"id":5}}"#, "`query.filter.id` is a name that this parameter can't set"),
        (GET, r#"{"id":1,"tags":["a,b"]}"#, "`query.tags` must not have `,` within an item"),
        (GET, r#"{"id":1,"X-Tenant":"a\r\nHost: b"}"#, "`header.x-tenant` must have no control character"),
        (GET, r#"{"id":1,"id_query":"x"}"#, "`query.id` must be an integer"),
        (
            GET,
            r#"{"id":1,"Host":"b"}"#,
            "`arguments.Host` is unknown; the tool has id, id_query, page_size, filter, tags, X-Tenant",
        ),
        (GET, r#"{"id":1,"id":2}"#, "`arguments.id` is given twice"),
        (GET, "[]", "`arguments` must be an object"),
        (GET, "", "`path.id` is required"),
        (GET, r#"{"id":"../admin"}"#, DOTS),
        (GET, r#"{"id":"a/../b"}"#, DOTS),
        (GET, r#"{"id":"docs/a.md"}"#, "GET /orders/docs%2Fa.md accept=application/json "),
        (GET, r#"{"id":"all.json"}"#, "`path.id` leads to another operation"),
        (GET, r#"{"id":"a\\b"}"#, SEPARATOR),
        (GET, r#"{"id":"a\nb"}"#, SEPARATOR),
        (GET, r#"{"id":"a%252Fb"}"#, SEPARATOR),
        (GET, r#"{"id":""}"#, DOTS),
        (GET, r#"{"id":[]}"#, DOTS),
        (GET, r#"{"id":".."}"#, DOTS),
        (GET, r#"{"id":"%2e%2E"}"#, DOTS),
        (GET, r#"{"id":"..;x"}"#, DOTS),
        (GET, r#"{"id":"all"}"#, "`path.id` leads to another operation"),
        (GET, r#"{"id":"ALL"}"#, "`path.id` leads to another operation"),
        (
            "orders_get",
            r#"{"id":"a","id_body":12345678901234567890123,"amount":0.10,"note":null,"parent":null}"#,
            r#"PUT /orders/a content-type=application/json {"amount":0.10,"id":12345678901234567890123,"note":null}"#,
        ),
        ("orders_get", r#"{"id":"a"}"#, "`body.amount` is required"),
        (
            "form",
            r#"{"a":[1,"x y"],"b":{"c":1}}"#,
            "POST /form content-type=application/x-www-form-urlencoded a=1&a=x%20y&b=%7B%22c%22%3A1%7D",
        ),
        ("form", "{}", "POST /form "),
        ("list", r#"{"body":[1e2]}"#, "POST /list content-type=application/json [1e2]"),
        ("text", r#"{"body":"a,b\n"}"#, "POST /text content-type=text/csv a,b\n"),
        ("image", r#"{"body":"UE5H"}"#, "POST /image content-type=image/png PNG"),
        ("image", r#"{"body":"*"}"#, "`body` must be Base64"),
    ] {
        let shown = call(&document, tool, arguments).map(|request| {
            let headers: String =
                request.headers.iter().map(|(name, value)| format!("{name}={} ", value.to_str().unwrap())).collect();
            format!("{} {} {headers}{}", request.method, request.target, String::from_utf8_lossy(&request.body))
        });
        assert_eq!(shown.unwrap_or_else(|refusal| refusal), expected, "{arguments}");
    }
}

#[test]
fn each_style_is_encoded() {
    for (parameter, expected) in parameters::STYLES.into_iter().filter(|(parameter, _)| !parameter.contains("cookie")) {
        let document = parameters::with_parameter(parameter);
        let arguments = json!({"p": parameters::value_of(parameter)}).to_string();
        let request = document.call(&document.tools().all[0], arguments.as_bytes()).unwrap();
        let header = request.headers.first().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
        assert_eq!(header.unwrap_or(request.target), expected, "{parameter}");
    }
}

#[test]
fn no_path_argument_reaches_another_operation_or_changes_on_its_way() {
    const PIECES: [&str; 24] = [
        "a",
        "7",
        "é",
        "me",
        "ME",
        "new",
        "keys",
        "block",
        "protection",
        "teams",
        "json",
        ".",
        "..",
        "...",
        "/",
        "/",
        "\\",
        "%",
        "%2F",
        "%2e",
        "?",
        "#",
        ";",
        "\n",
    ];
    let (document, mut random, mut sent) = (read(routes::PATHS), Random(59), 0);
    let tools = document
        .tools()
        .all
        .iter()
        .map(|tool| (tool, definition(&document, &tool.name)["inputSchema"]["properties"].clone()));
    let tools: Vec<_> = tools.filter(|(_, properties)| *properties != json!({})).collect();
    for _ in 0..10_000 {
        let (tool, properties) = random.pick(&tools);
        let mut text = || (0..=random.below(3)).map(|_| *random.pick(&PIECES)).collect::<String>();
        let arguments: Value = properties.as_object().unwrap().keys().map(|name| (name.clone(), text())).collect();
        let Ok(request) = document.call(tool, arguments.to_string().as_bytes()) else { continue };
        sent += 1;
        assert_eq!(admit(&document, &request), Ok(tool.operation), "{arguments}");
        assert!(
            request.target[1..].split('/').all(|segment| !matches!(segment, "" | "." | "..")),
            "{}",
            request.target
        );
        let seen = with_head(&request.target, &[], |head| document.operations()[tool.operation].parameters(head));
        assert_eq!(Value::from(seen.unwrap()), arguments);
    }
    assert!(sent > 3000, "{sent}");
}

#[test]
fn arguments_that_fit_the_operation_fit_the_tool_and_pass() {
    let (mut random, mut sent) = (Random(60), 0);
    for _ in 0..400 {
        let schema = json!({"properties": {"a": dialects::schema(&mut random, 2)}, "required": ["a"]});
        let document = Document::read(&with_body("3.1.0", &schema, &json!({}))).unwrap();
        let offered = Schema::of(&definition(&document, "POST_a")["inputSchema"].to_string()).unwrap();
        for arguments in (0..20).map(|_| json!({"a": dialects::value(&mut random, 2)}).to_string()) {
            let (fits, request) =
                (document.operations()[0].check_body(0, arguments.as_bytes()), call(&document, "POST_a", &arguments));
            assert_eq!(request.is_ok(), fits.is_ok(), "{schema} with {arguments}");
            if let Ok(request) = request {
                assert_eq!((admit(&document, &request), &request.body[..]), (Ok(0), arguments.as_bytes()));
                assert_eq!(offered.check_json(arguments.as_bytes()), Ok(()), "{schema} with {arguments}");
                sent += 1;
            }
        }
    }
    assert!(sent > 2000, "{sent}");
}

#[test]
fn a_large_schema_loses_its_deep_parts() {
    let to = |n: usize| json!({"$ref": format!("#/components/schemas/s{n}")});
    let children = |n: usize| json!({"a": to((2 * n + 1) % 999), "b": to((2 * n + 2) % 999)});
    let record = |n: usize| json!({"type": "object", "description": "x".repeat(500), "properties": children(n)});
    let schemas = (0..999).map(|n| (format!("s{n}"), record(n))).collect();
    let definition = definition(&Document::read(&with_body("3.1.0", &to(0), &schemas)).unwrap(), "POST_a");
    assert!((20_000..40_000).contains(&definition.to_string().len()));
    assert_eq!(definition["inputSchema"]["properties"]["b"]["properties"]["b"]["description"], "x".repeat(500));
}

#[test]
fn a_schema_has_nothing_that_providers_refuse() {
    let many: Vec<_> = (0..9000).map(|number| json!([number])).collect();
    let schema = json!({"properties": {
        "large": {"type": "array", "enum": many},
        "twice": {"enum": ["a", 1, "a", 1.0]},
        "letters": {"pattern": r"^\p{L}+$"},
        "digits": {"pattern": r"^(?:\d|\\p)+$"},
    }});
    let definition = definition(&Document::read(&with_body("3.1.0", &schema, &json!({}))).unwrap(), "POST_a");
    let expected = json!({
        "large": {"type": "array", "items": {}},
        "twice": {"enum": ["a", 1]},
        "letters": {},
        "digits": schema["properties"]["digits"],
    });
    assert_eq!(definition["inputSchema"]["properties"], expected);
}

#[test]
fn a_call_uploads_files_and_chooses_its_kind_of_patch() {
    let document = read(
        "
  /a:
    post:
      operationId: upload
      requestBody:
        content:
          multipart/form-data:
            schema: {properties: {count: {type: integer}, files: {type: array, items: {type: string, format: binary}}}}
    patch:
      operationId: patch
      requestBody:
        content:
          application/apply-patch+yaml: &any {schema: {type: object}}
          application/json-patch+json: *any
          application/merge-patch+json: *any
          application/strategic-merge-patch+json: *any",
    );
    assert_eq!(
        definition(&document, "upload")["inputSchema"]["properties"]["files"]["items"]["required"],
        json!(["filename"])
    );
    let arguments = r#"{"count":2,"files":[{"filename":"a.png","base64":"UE5H","contentType":"image/png"}]}"#;
    let request = call(&document, "upload", arguments).unwrap();
    let boundary = request.headers[0].1.to_str().unwrap().strip_prefix("multipart/form-data; boundary=").unwrap();
    let expected = "--B\r\nContent-Disposition: form-data; name=\"count\"\r\n\r\n2\r\n\
        --B\r\nContent-Disposition: form-data; name=\"files\"; filename=\"a.png\"\r\nContent-Type: image/png\r\n\r\nPNG\r\n--B--\r\n";
    assert_eq!(String::from_utf8_lossy(&request.body).replace(boundary, "B"), expected);
    assert_eq!(call(&document, "upload", arguments).as_ref(), Ok(&request), "an approved call can be repeated");
    assert_eq!(call(&document, "upload", r#"{"count":"x"}"#).unwrap_err(), "`body.count` must be an integer");
    for filename in ["a\r\nX: y", "a\"; name=\"b", "../a"] {
        let arguments = json!({"files": [{"filename": filename, "text": ""}]}).to_string();
        assert!(call(&document, "upload", &arguments).unwrap_err().starts_with("`body.files.filename`"));
    }

    let offered = Schema::of(&definition(&document, "patch")["inputSchema"].to_string()).unwrap();
    for (arguments, expected) in [
        (r#"{"body":{"a":1}}"#, "application/strategic-merge-patch+json"),
        (r#"{"body":[{"op":"remove","path":"/a"}]}"#, "application/json-patch+json"),
        (r#"{"body":{},"contentType":"application/apply-patch+yaml"}"#, "application/apply-patch+yaml"),
    ] {
        assert_eq!(offered.check_json(arguments.as_bytes()), Ok(()));
        assert_eq!(call(&document, "patch", arguments).unwrap().headers[0].1, expected);
    }
    assert!(call(&document, "patch", r#"{"contentType":"a/b"}"#).unwrap_err().starts_with("`arguments.contentType`"));
}

#[test]
fn a_former_definition_stands_for_todays_unless_that_shows_more_of_the_document() {
    let former = |operation: &str| {
        let supplied = vec![("header", "x-request-id".to_owned())];
        let text = crate::text(&format!("  /a: {{patch: {operation}}}"));
        let document = Document::read_with(&text, &Deployment { supplied, ..Deployment::default() }).unwrap();
        document.former_definition(&document.tools().all[0]).map(|definition| yaml(&definition)["inputSchema"].take())
    };
    let of_parameter = |schema: &str| former(&format!("{{parameters: [{{name: a, in: query, schema: {schema}}}]}}"));
    assert_eq!(of_parameter("{type: string}"), None);
    for schema in ["{type: array}", "{enum: [a, a]}", r"{pattern: '\p{L}'}", "{type: string, format: int-or-string}"] {
        assert_eq!(of_parameter(schema).unwrap()["properties"]["a"], yaml(schema));
    }
    let file = of_parameter("{type: string, contentMediaType: image/png}").unwrap();
    assert_eq!(file["properties"]["a"], json!({"type": "string"}));

    let supplied = former("{parameters: [{name: X-Request-Id, in: header, required: true}]}").unwrap();
    assert_eq!(supplied["required"], json!(["X-Request-Id"]));

    let patches = |second: &str| {
        former(&format!("{{requestBody: {{content: {{application/json-patch+json: {{}}, {second}}}}}}}"))
    };
    assert_eq!(patches("application/merge-patch+json: {}").unwrap()["properties"], json!({"body": {}}));
    assert_eq!(patches("application/merge-patch+json: {schema: {description: Unseen.}}"), None);
    assert_eq!(patches("application/unseen-patch+json: {}"), None);
}
