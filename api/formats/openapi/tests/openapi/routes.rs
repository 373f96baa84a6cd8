//! Which operation a request is.

use http::Method;
use octelium_openapi::{Document, Miss};

use crate::read;

pub const PATHS: &str = "
  /: {get: {operationId: root}}
  /users: {get: {operationId: list}, post: {operationId: create}}
  /users/me: {get: {operationId: me}}
  /users/me/keys/new: {get: {operationId: newKey}}
  /users/{id}: {get: {operationId: user}, delete: {operationId: remove}}
  /users/{id}/keys/{key}: {get: {operationId: key}, head: {operationId: hasKey}}
  /users/{id}/block: {get: {operationId: block}}
  /files/{id}.json: {get: {operationId: json}}
  /files/{name}.{type}: {get: {operationId: typed}}
  /files/{name}: {get: {operationId: file}}
  /compare/{base}...{head}: {get: {operationId: compare}}
  /caf%C3%A9/Menu/: {get: {operationId: menu}}
  /both: {get: {operationId: bare}}
  /both/: {get: {operationId: slashed}}
  /branches/{branch}:
    parameters: [{name: branch, in: path, x-multi-segment: true}]
    get: {operationId: branch}
  /branches/{branch}/protection:
    parameters: [{name: branch, in: path, x-multi-segment: true}]
    get: {operationId: protection}
  /branches/{branch}/protection/teams/{team}:
    parameters: [{name: branch, in: path, x-multi-segment: true}]
    get: {operationId: team}
";

/// The ID, with `!` if it has a rival.
fn found(document: &Document, request: &str) -> String {
    let (method, path) = request.split_once(' ').unwrap();
    let method: Method = method.parse().unwrap();
    let found = document.find(&method, path);
    let rival = if document.rivals(&method, path, found.as_ref().ok().copied()) { "!" } else { "" };
    match found {
        Ok(index) => format!("{}{rival}", document.operations()[index].id),
        Err(Miss::Path) => format!("404{rival}"),
        Err(Miss::Method { allowed }) => format!("{allowed:?}{rival}"),
    }
}

#[test]
fn each_spelling_finds_its_operation_and_its_rivals() {
    let document = read(PATHS);
    for (request, expected) in [
        ("GET /", "root"),
        ("GET ", "root"),
        ("GET users", "404"),
        ("GET /users", "list"),
        ("HEAD /users", "list"),
        ("PUT /users", "[GET, HEAD, POST]"),
        ("GET /users/me", "me"),
        ("GET /users/%6De", "me"),
        ("DELETE /users/me", "remove"),
        ("PUT /users/me", "[DELETE, GET, HEAD]"),
        ("GET /users/me/keys/new", "newKey"),
        ("GET /users/me/keys/7", "key"),
        ("HEAD /users/me/keys/7", "hasKey"),
        ("GET /users/Ann", "user"),
        ("GET /users//block", "404"),
        ("GET /users/7/none", "404"),
        ("GET /USERS/", "list"),
        ("GET /u%C5%BFers", "list"),
        ("GET /users/7/BLOCK/", "block"),
        ("GET /users/me/", "me"),
        ("GET /users/ME", "user!"),
        ("DELETE /users/ME", "remove"),
        ("GET /users/a%2Fb", "user"),
        ("GET /users/7%2fblock", "user!"),
        ("GET /users%2F7", "404!"),
        ("GET /files/7.json", "json"),
        ("GET /files/7%2Ejson", "json"),
        ("GET /files/7.JSON", "typed!"),
        ("GET /files/7.tar.gz", "typed"),
        ("GET /files/.json", "file"),
        ("GET /compare/a...b", "compare"),
        ("GET /compare/a...", "404"),
        ("GET /caf%c3%a9/Menu/", "menu"),
        ("GET /CAF%C3%89/menu", "menu"),
        ("GET /both", "bare"),
        ("GET /both/", "slashed"),
        ("GET /BOTH", "bare!"),
        ("GET /branches/a", "branch"),
        ("GET /branches/a/b/c/d/e/f", "branch"),
        ("GET /branches/protection", "branch"),
        ("GET /branches/a/b/c/d/protection", "protection"),
        ("GET /branches/a/b/protection/teams/x", "team"),
        ("GET /branches/a/Protection", "branch!"),
    ] {
        assert_eq!(found(&document, request), expected, "{request}");
    }
}

#[test]
fn a_document_in_lower_case_has_the_same_rivals() {
    let document = read("  /users/me: {get: {operationId: me}}\n  /users/{id}: {get: {operationId: user}}");
    for (request, expected) in [("GET /users/me", "me"), ("GET /users/mE", "user!"), ("GET /Users/me/", "me")] {
        assert_eq!(found(&document, request), expected, "{request}");
    }
}

#[test]
fn operations_stay_distinguishable() {
    let document =
        read("  /a/{x}: {get: {operationId: same}, put: {}}\n  /a/{y}: {get: {}}\n  /b: {get: {operationId: same}}");
    let ids: Vec<_> = document.operations().iter().map(|operation| &*operation.id).collect();
    assert_eq!(ids, ["same", "PUT /a/{x}", "GET /a/{y}", "GET /b"]);
    assert_eq!(found(&document, "GET /a/1"), "same");
    let warnings = document.warnings().join("\n");
    assert!(warnings.contains("`paths./a/{y}.get` is never found"), "{warnings}");
    assert!(warnings.contains("`paths./b.get` is known as `GET /b`"), "{warnings}");
}
