//! `import openapi`.

use std::fs;

use octelium_api::Kind;
use serde_json::{Value, json};

use crate::{
    imported::{Imported, import_in},
    log_in,
    server::Server,
};

const ORDERS: &str = "\
# Our orders.
openapi: 3.1.0
info: {title: Orders, version: '1'}
servers: [{url: 'https://orders.example.com/v1'}]

paths:
  /orders: {get: {operationId: list}}
";

/// Imports the first of the files, in the folder `work`.
fn import<T: AsRef<[u8]>>(files: &[(&str, T)], arguments: &[&str]) -> Result<Imported, String> {
    let directory = tempfile::tempdir().unwrap();
    let work = directory.path().join("work");
    for (name, text) in files {
        fs::create_dir_all(work.join(name).parent().unwrap()).unwrap();
        fs::write(work.join(name), text).unwrap();
    }
    import_in(&work, &[&[files[0].0], arguments].concat())
}

fn yaml(text: &str) -> Value {
    octelium_openapi::parse(text).unwrap()
}

#[test]
fn a_document_from_stdin_becomes_a_manifest_that_applies() {
    let server = Server::start();
    log_in(&server);
    let arguments = ["import", "openapi", "-", "--name", "orders", "--upstream", "http://10.0.0.5:8080"];
    let run = server.run_with(&arguments, &[], ORDERS.as_bytes());
    let expected = "\
kind: Config
metadata: {name: orders-openapi}
spec: {}
data:
  value: |
    # Our orders.
    openapi: 3.1.0
    info: {title: Orders, version: '1'}
    servers: [{url: 'https://orders.example.com/v1'}]

    paths:
      /orders: {get: {operationId: list}}
---
kind: Service
metadata: {name: orders}
spec:
  mode: HTTP
  isPublic: true
  config: {upstream: {url: \"http://10.0.0.5:8080\"}, http: {openapi: {fromConfig: orders-openapi, isLenient: true}}}
";
    assert_eq!(run.out, expected, "{}", run.err);
    assert_eq!(
        run.err,
        "note: the Service is closed; say who may call it with --allow-group, --allow-user, --allow-team or --policy\n"
    );
    let run = server.run_with(&["apply", "-"], &[], run.out.as_bytes());
    assert_eq!(run.code, 0, "{}", run.err);
    assert!(
        server.object(Kind::Config, "orders-openapi").is_some()
            && server.object(Kind::Service, "orders.default").is_some()
    );
}

#[test]
fn exceptions_and_the_level_survive_an_import() {
    let server = Server::start();
    log_in(&server);
    let import = |more: &[&str]| {
        server.run_with(&[&["import", "openapi", "-", "--name", "orders"], more].concat(), &[], ORDERS.as_bytes()).out
    };
    let edited = import(&[]).replace("isLenient: true", "exceptions: [{operation: list, fields: [query.page]}]");
    let run = server.run_with(&["apply", "-"], &[], edited.as_bytes());
    assert_eq!((run.code, server.count("WaitForIndex")), (0, 1), "a document takes time to compile: {}", run.err);
    let again = import(&[]);
    assert!(again.contains("query.page") && !again.contains("isLenient"), "{again}");
    assert_eq!(Some(&*import(&["--config-only"])), again.split("---\n").next());
}

#[test]
fn allow_gives_the_short_form_which_a_later_import_updates() {
    let server = Server::start();
    log_in(&server);
    let import = |line: &str, text: &str| {
        server.run_with(&format!("import {line}").split(' ').collect::<Vec<_>>(), &[], text.as_bytes())
    };
    let spec = |line: &str, text: &str| {
        let run = import(line, text);
        assert_eq!(run.code, 0, "{}", run.err);
        yaml(run.out.rsplit("---\n").next().unwrap())["spec"].take()
    };
    let apply = |name: &str, spec: &Value| {
        let service = json!({"kind": "Service", "metadata": {"name": name}, "spec": spec});
        let run = server.run_with(&["apply", "-"], &[], service.to_string().as_bytes());
        assert_eq!(run.code, 0, "{}", run.err);
    };
    let mut api = spec("openapi - --name orders --upstream http://a/shop/v1 --allow-group dev", ORDERS);
    let config = "config: {http: {openapi: {fromConfig: orders-openapi, isLenient: true}}}";
    assert_eq!(api, yaml(&format!("upstream: http://a/shop\nallow: {{groups: [dev]}}\n{config}")));
    api["routes"] = json!([{"path": "/v1/admin", "allow": {}}]);
    apply("orders", &api);
    assert_eq!(spec("openapi - --name orders", ORDERS), api);
    (api["upstream"], api["allow"]) = (json!("http://b"), json!({"users": ["ann"]}));
    assert_eq!(spec("openapi - --name orders --upstream http://b --allow-user ann", ORDERS), api);
    assert_eq!(import("openapi - --name orders --config-only --allow-user ann", ORDERS).code, 2);

    let models = "model_list: [{model_name: big, litellm_params: {model: openai/gpt-5, api_key: os.environ/KEY}}]";
    let mut ai = spec("litellm - --allow-team search", models);
    assert!(ai["mode"].is_null() && ai["isPublic"].is_null(), "{ai}");
    // With its mode it is private, and must stay so.
    ai["mode"] = json!("LLM");
    ai["config"]["llm"]["models"][0]["allow"] = json!({"users": ["ann"]});
    apply("litellm", &ai);
    assert_eq!(spec("litellm -", models), ai);
    assert!(import("litellm -", &models.replace("big", "large")).err.contains("`big` in `spec.config.llm.models`"));
    assert!(import("litellm - --name orders", models).err.contains("has mode HTTP"));

    let servers = r#"{"mcpServers": {"files": {"url": "https://a.example/mcp", "excludeTools": ["write"]}}}"#;
    let tools = spec("mcp - --allow-group dev", servers);
    let mut earlier = tools.clone();
    earlier.as_object_mut().unwrap().remove("authorization").unwrap();
    for current in [&earlier, &tools] {
        apply("mcp", current);
        assert_eq!(spec("mcp -", servers), tools);
    }
}

#[test]
fn wrong_responses_are_warnings_and_sudo_is_no_key() {
    let old = "
swagger: '2.0'
host: git.example.com
paths: {/a: {get: {responses: {200: {$ref: '#/definitions/Team'}, 404: {$ref: '#/responses/none'}}}}}
definitions: {Team: {type: object}}
securityDefinitions:
  a: {type: apiKey, in: header, name: Authorization}
  b: {type: apiKey, in: header, name: Sudo}
  c: {type: apiKey, in: header, name: X-GITEA-OTP}";
    let imported = import(&[("a.yaml", old)], &["--strict", "--shadow"]).unwrap();
    assert_eq!(imported.document()["components"]["schemas"], yaml("Team: {type: object}"));
    assert!(imported.err.contains("responses.200`") && imported.err.contains("responses.404`"), "{}", imported.err);
    let spec = &imported.service["spec"];
    assert_eq!(spec["authentication"]["keyHeader"], json!(null));
    assert_eq!(spec["config"]["http"]["openapi"], yaml("{fromConfig: orders-openapi, isShadow: true}"));
}

#[test]
fn the_text_stays_as_it_is_in_any_encoding() {
    let utf_16 = format!("\u{feff}{}", ORDERS.replace('\n', "\r\n"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect::<Vec<_>>();
    assert_eq!(import(&[("a.yaml", utf_16)], &[]).unwrap().text, ORDERS);
    for text in [format!("\n  # Indented.\n---\n{ORDERS}"), format!("{ORDERS}x-odd: 'a\u{202e}b\u{2028}c'\n")] {
        let imported = import(&[("a.yaml", &text)], &[]).unwrap();
        assert_eq!(imported.text, text);
        assert!(!imported.out.contains('\u{202e}'));
    }
}

#[test]
fn the_upstream_and_the_names_follow_the_flags() {
    for (upstream, url, path) in [
        (None, "https://orders.example.com", json!(null)),
        (Some("http://a:81/"), "http://a:81", json!(null)),
        (Some("http://a/v1/"), "http://a", json!(null)),
        (Some("http://a/shop/v1"), "http://a", json!({"addPrefix": "/shop"})),
        (Some("http://a/api"), "http://a", json!({"removePrefix": "/v1", "addPrefix": "/api"})),
    ] {
        let arguments: Vec<_> = upstream.into_iter().flat_map(|url| ["--upstream", url]).collect();
        let config = &import(&[("a.yaml", ORDERS)], &arguments).unwrap().service["spec"]["config"];
        assert_eq!((&config["upstream"]["url"], &config["http"]["path"]), (&json!(url), &path), "{upstream:?}");
    }
    let error = import(&[("a.yaml", ORDERS.replace("https://orders.example.com", ""))], &[]).unwrap_err();
    assert!(error.contains("--upstream URL"), "{error}");

    let name = format!("{}-b.team", "a".repeat(31));
    let imported =
        import(&[("a.yaml", ORDERS)], &["--name", &name, "--team", "--policy", "one", "--policy", "two"]).unwrap();
    let spec = &imported.service["spec"];
    assert_eq!(spec["config"]["http"]["openapi"]["fromConfig"], format!("{}-openapi.team", "a".repeat(31)));
    assert_eq!((&spec["authorization"]["policies"], &*imported.err), (&json!(["one", "two"]), ""));
}

#[test]
fn keys_warnings_and_missing_tools_are_told() {
    let more = "  /upload: {post: {operationId: upload, requestBody: {content: {multipart/related: {schema: {pattern: '(?=a)'}}}}}}
components:
  securitySchemes: {a: {type: apiKey, in: header, name: authorization}, b: {type: apiKey, in: header, name: X-Api-Key}}";
    let imported = import(&[("a.yaml", [ORDERS, more].concat())], &[]).unwrap();
    assert_eq!(imported.service["spec"]["authentication"]["keyHeader"], "X-Api-Key");
    for expected in ["schema.pattern` isn't checked", "`upload` can't be a tool", "`http.auth`"] {
        assert!(imported.err.contains(expected), "{}", imported.err);
    }
}

#[test]
fn a_key_in_a_header_that_cannot_exist_is_left_out_with_a_warning() {
    let with = |schemes: &str| {
        import(&[("a.yaml", format!("{ORDERS}components: {{securitySchemes: {{{schemes}}}}}"))], &[]).unwrap()
    };
    let invalid = "Shop API Key: {type: apiKey, in: header, name: Shop API Key}";

    let alone = with(invalid);
    assert!(alone.service["spec"]["authentication"].is_null(), "{}", alone.out);
    assert!(alone.err.contains("the header `Shop API Key`, which can't carry one"), "{}", alone.err);

    let beside = with(&format!("{invalid}, Other Key: {{type: apiKey, in: header, name: X-Secret}}"));
    assert_eq!(beside.service["spec"]["authentication"]["keyHeader"], "X-Secret");
}

#[test]
fn local_files_are_bundled_with_their_circles() {
    let root = format!(
        "{ORDERS}  /pets: {{$ref: 'paths/all%20pets.yaml'}}
components:
  schemas: {{Pet: {{$ref: ../shared/pet.yaml}}, Id: {{type: integer, example: {{$ref: no/file}}}}}}"
    );
    let files = [
        ("api/root.yaml", &*root),
        (
            "api/paths/all pets.yaml",
            "post: {parameters: [{$ref: '../../shared/more.json#/limit'}], requestBody: {content: {application/json: {schema: {$ref: ../../shared/pet.yaml}}}}}",
        ),
        (
            "shared/pet.yaml",
            "properties: {id: {$ref: '../api/root.yaml#/components/schemas/Id'}, owner: {$ref: 'more.json#/Id'}}",
        ),
        (
            "shared/more.json",
            r##"{"limit": {"name": "limit", "in": "query", "schema": {"$ref": "#/components/schemas/Id"}}, "Id": {"items": {"$ref": "pet.yaml"}}}"##,
        ),
    ];
    let imported = import(&files, &[]).unwrap();
    let expected = "
post:
  parameters: [{name: limit, in: query, schema: {$ref: '#/components/schemas/Id'}}]
  requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Pet'}}}}";
    assert_eq!(imported.document()["paths"]["/pets"], yaml(expected));
    let expected = "
Pet: {properties: {id: {$ref: '#/components/schemas/Id'}, owner: {$ref: '#/components/schemas/Id_2'}}}
Id: {type: integer, example: {$ref: no/file}}
Id_2: {items: {$ref: '#/components/schemas/Pet'}}";
    assert_eq!(imported.document()["components"]["schemas"], yaml(expected));
    assert!(imported.err.contains("bundled 3 files"), "{}", imported.err);
}

#[test]
fn what_can_not_be_bundled_is_refused_by_name() {
    for (reference, expected) in [
        ("https://example.com/a.yaml", "`$ref: https://example.com/a.yaml` is remote"),
        ("../private.yaml", "`$ref: ../private.yaml` leaves the document's folder"),
        (".keys.yaml", "`$ref: .keys.yaml` leads to a hidden file"),
        ("none.yaml", "`$ref: none.yaml` in"),
        ("circle.yaml#/none", "has no object at `#/none`"),
        ("circle.yaml", "lead into a circle"),
    ] {
        let root = format!("{ORDERS}  /a: {{$ref: '{reference}'}}");
        let files = [
            ("a.yaml", &*root),
            ("../private.yaml", "get: {summary: CANARY}"),
            (".keys.yaml", "get: {summary: CANARY}"),
            ("circle.yaml", "$ref: circle.yaml"),
        ];
        let error = import(&files, &[]).unwrap_err();
        assert!(error.contains(expected) && !error.contains("CANARY"), "{error}");
    }
    for (text, expected) in [
        ("kind: Service", "expected a document with `openapi"),
        ("a: [", "neither YAML nor JSON"),
        ("a:\u{a0}1\nb: 2", "U+00A0"),
        ("swagger: '1.2'", "only version 2.0"),
    ] {
        let error = import(&[("a.yaml", text)], &[]).unwrap_err();
        assert!(error.starts_with("error: a.yaml: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn common_mistakes_are_mended_with_a_warning() {
    let path = "  items:
    post:
      parameters: [{name: '', in: query}, {name: file, in: formData}, {$ref: '#/components/parameters/Gone'}]
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/Principal'}}}}";
    let imported = import(&[("a.yaml", format!("{ORDERS}{path}"))], &[]).unwrap();
    for warning in
        ["without a name", "`file` is left out", "Gone` isn't in", "Principal` isn't in", "taken for `/items`"]
    {
        assert!(imported.err.contains(warning), "{warning}: {}", imported.err);
    }
}

#[test]
fn swagger_2_is_converted() {
    let old = "
swagger: 2.0
info: {title: Old, version: '1'}
host: old.example.com
basePath: /v2
schemes: [http]
produces: [application/json]
securityDefinitions:
  basic: {type: basic}
  oauth: {type: oauth2, flow: application, tokenUrl: 'https://example.com/token', scopes: {}}
parameters: {id: {name: id, in: path, required: true, type: integer, minimum: 1}}
responses: {Pet: {description: A pet, schema: {$ref: '#/definitions/Pet'}, headers: {ETag: {type: string}}}}
paths:
  /pets/{id}:
    parameters: [{$ref: '#/parameters/id'}]
    put:
      parameters:
      - {name: pet, in: body, required: true, schema: {$ref: 'pet.yaml'}}
      - {name: tags, in: query, type: array, items: {type: string}}
      - {name: tabs, in: query, type: array, collectionFormat: tsv}
      responses: {200: {$ref: '#/responses/Pet'}}
    post:
      parameters: [{name: ids, in: formData, required: true, type: array, collectionFormat: multi}]
definitions:
  Pet: {discriminator: kind, properties: {name: {type: string, x-nullable: true}}}";
    let expected = "
openapi: 3.0.3
info: {title: Old, version: '1'}
servers: [{url: 'http://old.example.com/v2'}]
paths:
  /pets/{id}:
    put:
      parameters:
      - &id {name: id, in: path, required: true, schema: {type: integer, minimum: 1}}
      - {name: tags, in: query, style: form, explode: false, schema: {type: array, items: {type: string}}}
      - {name: tabs, in: query, schema: {type: string}}
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/pet'}}}}
      responses:
        200:
          description: A pet
          content: {application/json: {schema: {$ref: '#/components/schemas/Pet'}}}
          headers: {ETag: {schema: {type: string}}}
    post:
      parameters: [*id]
      requestBody:
        required: true
        content:
          application/x-www-form-urlencoded:
            schema: {type: object, required: [ids], properties: {ids: {type: array}}}
            encoding: {ids: {style: form, explode: true}}
      responses: {}
components:
  schemas:
    Pet: {discriminator: {propertyName: kind}, properties: {name: {type: string, nullable: true}}}
    pet: {type: object}
  securitySchemes:
    basic: {type: http, scheme: basic}
    oauth: {type: oauth2, flows: {clientCredentials: {tokenUrl: 'https://example.com/token', scopes: {}}}}";
    let imported = import(&[("old.yaml", old), ("pet.yaml", "type: object")], &[]).unwrap();
    assert_eq!(imported.document(), yaml(expected));
    assert!(imported.err.contains("OpenAPI 3 has no `tsv`"), "{}", imported.err);
}

#[test]
fn a_large_document_loses_only_what_it_must() {
    let large = "x".repeat(3 << 20);
    let document = |parameter: Value| {
        let get = json!({"parameters": [parameter], "x-owner": "us"});
        json!({"openapi": "3.0.0", "servers": [{"url": "http://a"}], "paths": {"/{a}": {"get": get}}}).to_string()
    };
    let imported = import(&[("a.json", document(json!({"name": "a", "in": "path", "example": large})))], &[]).unwrap();
    assert!(
        imported.err.contains("unused components; examples\n") && imported.text.contains("x-owner"),
        "{}",
        imported.err
    );
    let described = json!({"name": "a", "in": "path", "x-multi-segment": true, "description": large});
    let imported = import(&[("a.json", document(described))], &[]).unwrap();
    assert_eq!(
        imported.document()["paths"]["/{a}"]["get"],
        yaml("parameters: [{name: a, in: path, x-multi-segment: true}]")
    );
    let error = import(&[("a.json", document(json!({"name": "a", "in": "path", "schema": {"enum": [large]}})))], &[])
        .unwrap_err();
    assert!(error.contains("split it into several Services"), "{error}");
}
