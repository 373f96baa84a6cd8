//! The crate through its public API.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod bodies;
mod candidates;
mod dialects;
mod documents;
mod gateway;
mod multipart;
mod parameters;
mod reference;
mod routes;
mod schema;
mod tolerance;
mod tools;

use octelium_openapi::{Document, Mismatch};
use serde_json::{Value, json};

use crate::gateway::{admit, with_head};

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
