//! What else a server may take a request for, and operations that their paths don't tell apart.

use http::Method;
use octelium_openapi::{Deployment, Document};
use serde_json::json;

use crate::{admit, read, text, with_head};

const PATHS: &str = "
  /orders/: {get: {operationId: list}}
  /orders/export/: {get: {operationId: export}}
  /orders/{id}/: {get: {operationId: order}, post: {operationId: touch}, delete: {operationId: remove}}
  /orders/{id}/items/: {get: {operationId: items}}
  /repos/{repo}: {get: {operationId: repo}}
  /repos/{repo}/files/{path}: {get: {operationId: file}}
  /repos/{repo}/files/{path}/log: {get: {operationId: log}}
  /jobs/{name}:cancel: {post: {operationId: cancel}}
  /issues/{n}: {get: {operationId: issue, parameters: [{name: n, in: path, schema: {type: integer}}]}}
  /commits/{sha}: {get: {operationId: commit}}
  /commits/{sha}.{type}: {get: {operationId: diff, parameters: [{name: type, in: path, schema: {enum: [diff]}}]}}
  /#Drop: {post: {operationId: drop, parameters: [{name: X-Target, in: header, required: true, schema: {enum: [Drop]}}]}}
  /#Scan: {post: {operationId: scan, parameters: [{name: X-Target, in: header, required: true, schema: {enum: [Scan]}}]}}
  /box: {get: {operationId: box}}
  /box#acl: {get: {operationId: acl, parameters: [{name: acl, in: query, required: true, allowEmptyValue: true}]}}
  /box?comp=list: {get: {operationId: blobs}}
";

/// The operation of `METHOD TARGET NAME:VALUE…`, and then its candidates.
fn taken_for(document: &Document, request: &str) -> String {
    let words: Vec<_> = request.split(' ').collect();
    let method: Method = words[0].parse().unwrap();
    let headers = words[2..].iter().map(|line| line.split_once(':').unwrap());
    let headers: Vec<_> = headers.map(|(name, value)| (name, value.as_bytes())).collect();
    with_head(words[1], &headers, |head| {
        let found = document.find(&method, head.path).ok().and_then(|found| document.choose(found, head));
        let others = document.candidates(&method, head, found);
        assert!(others.is_empty() || !found.is_some_and(|found| document.is_certain(head, found)), "{request}");
        let all = [found].into_iter().chain(others.iter().map(|other| Some(other.operation)));
        all.map(|at| at.map_or("-", |at| &*document.operations()[at].id)).collect::<Vec<_>>().join(" ")
    })
}

#[test]
fn a_request_has_the_candidates_that_servers_choose_and_no_others() {
    let document = read(PATHS);
    for (request, expected) in [
        ("GET /health", "-"),
        ("GET /orders.json", "- list"),
        ("GET /orders/export.json", "order export"),
        ("HEAD /orders/export%2etsv/", "order export"),
        ("GET /orders/EXPORT", "export order"),
        ("GET /orders/7.json", "order order"),
        ("GET /orders/7.1/", "order"),
        ("GET /orders/7/items.json", "- items"),
        ("GET /orders/7%2Fitems.json", "order items order"),
        ("GET /orders/a%2Fb/items/", "items"),
        ("POST /orders/7/ x-http-method-override:delete", "touch remove"),
        ("POST /orders/7/?%5Fmethod=DELETE", "touch remove"),
        ("GET /repos/a/files/docs/a.md", "- file"),
        ("GET /repos/a/files/docs/a/log", "- file log"),
        ("GET /repos//files/a", "- repo file"),
        ("GET /repos/a%2Ffiles%2Fb%2Fc", "repo file"),
        ("POST /jobs/a/b:cancel", "- cancel"),
        ("GET /issues/7/undocumented", "-"),
        ("GET /commits/a.diff", "diff"),
        ("GET /commits/v1.0", "diff commit"),
        ("POST / x-target:Scan", "scan"),
        ("POST / x-target:Drop", "drop"),
        ("POST / x-target:Scan x-target:Drop", "scan drop"),
        ("POST / x-target:drop", "- drop scan"),
        ("GET /box?other", "box"),
        ("GET /box?acl", "acl"),
        ("GET /box?ACL", "box acl"),
        ("GET /box?comp=list", "blobs"),
        ("GET /box?comp=list&acl", "blobs acl"),
    ] {
        assert_eq!(taken_for(&document, request), expected, "{request}");
    }
}

#[test]
fn the_names_of_parameters_suggest_which_span_segments() {
    assert_eq!(read("  /{branch}/{filePath}: {get: {}}").likely_multi_segment(), ["filePath"]);
    assert_eq!(read("  /{branch}/{sha}: {get: {}}").likely_multi_segment(), ["branch"]);
    assert!(read(crate::routes::PATHS).likely_multi_segment().is_empty());
}

#[test]
fn each_variant_is_a_tool() {
    let document = read(PATHS);
    for (name, arguments, target) in [
        ("scan", r#"{"X-Target":"Scan"}"#, "/"),
        ("blobs", "", "/box?comp=list"),
        ("acl", r#"{"acl":""}"#, "/box?acl="),
    ] {
        let tool = document.tools().named(name).unwrap();
        let request = document.call(tool, arguments.as_bytes()).unwrap();
        assert_eq!((admit(&document, &request), &*request.target), (Ok(tool.operation), target));
    }
}

#[test]
fn an_operation_is_at_the_path_of_its_own_servers() {
    let text = text(
        "
  /a: {get: {operationId: usual}, put: {operationId: beta, servers: [{url: /api/v1/beta}]}}
  /b: {servers: [{url: /api/v2}], get: {operationId: newer}}
servers: [{url: /api/v1}]",
    );
    assert_eq!(taken_for(&Document::read(&text).unwrap(), "GET /v1/b"), "- newer");
    for (base_path, expected) in
        [(None, ["/api/v1/a", "/api/v1/beta/a", "/api/v2/b"]), (Some("/x"), ["/x/a", "/x/beta/a", "/x/b"])]
    {
        let deployment = Deployment { base_path: base_path.map(str::to_owned), ..Deployment::default() };
        let document = Document::read_with(&text, &deployment).unwrap();
        let published = document.published(&format!("https://a.invalid{}", document.root()), &|_| true);
        assert_eq!(
            published["servers"],
            json!([{"url": format!("https://a.invalid{}", base_path.unwrap_or("/api/v1"))}])
        );
        for document in [document, Document::read(&published.to_string()).unwrap()] {
            let target = |name| document.call(document.tools().named(name).unwrap(), b"").unwrap().target;
            assert_eq!(["usual", "beta", "newer"].map(|name| [document.root(), &target(name)].concat()), expected);
        }
    }
}
