//! The crate through its public API.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod bodies;
mod dialects;
mod documents;
mod parameters;
mod public;
mod reference;
mod routes;
mod schema;
#[path = "../../../../.ci/skip.rs"]
mod skip;
mod tools;

use octelium_openapi::{Document, Head, Mismatch, Outgoing};
use serde_json::{Value, json};

/// A document of version 3.1 with these `paths`, and more members below them.
fn read(paths: &str) -> Document {
    Document::read(&text(paths)).unwrap_or_else(|error| panic!("{error}\n{paths}"))
}

fn text(paths: &str) -> String {
    format!("openapi: 3.1.0\ninfo: {{title: Test, version: 1.5}}\npaths:\n{paths}")
}

fn yaml(text: &str) -> Value {
    octelium_openapi::parse(text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// The text of a document whose one operation takes JSON of this schema.
fn with_body(version: &str, schema: &Value, schemas: &Value) -> String {
    let body = json!({"required": true, "content": {"application/json": {"schema": schema}}});
    json!({"openapi": version, "paths": {"/a": {"post": {"requestBody": body}}}, "components": {"schemas": schemas}})
        .to_string()
}

/// The refusal's sentence, or `ok`.
fn verdict<T>(result: Result<T, Mismatch>) -> String {
    result.map_or_else(|mismatch| mismatch.to_string(), |_| "ok".to_owned())
}

fn with_head<T>(target: &str, headers: &[(&str, &[u8])], look: impl FnOnce(&Head<'_>) -> T) -> T {
    let (path, query) = target.split_once('?').map_or((target, None), |(path, query)| (path, Some(query)));
    let headers = |name: &str| headers.iter().filter(|header| header.0 == name).map(|header| header.1).collect();
    look(&Head { path, query, headers: &headers })
}

/// What a gateway does with a request. Returns the index of its operation.
fn admit(document: &Document, request: &Outgoing) -> Result<usize, String> {
    let headers: Vec<_> = request.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
    request.target.parse::<http::uri::PathAndQuery>().map_err(|error| error.to_string())?;
    with_head(&request.target, &headers, |head| {
        let index = document.find(&request.method, head.path).map_err(|miss| format!("{miss:?}"))?;
        assert!(!document.rivals(&request.method, head.path, Some(index)), "{request:?}");
        let operation = &document.operations()[index];
        let content_type = (head.headers)("content-type").first().copied();
        let checked =
            operation.check_head(head).and_then(|()| operation.body_plan(content_type, !request.body.is_empty()));
        let checked = checked.and_then(|plan| plan.map_or(Ok(()), |plan| operation.check_body(plan, &request.body)));
        checked.map(|()| index).map_err(|mismatch| mismatch.to_string())
    })
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % end
    }

    fn pick<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len())]
    }
}
