//! The comparison with Go and OPA, as a binary of its own. `cargo test-full` runs it.

#![cfg(feature = "opa")]
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod dialects;
#[path = "../../../.ci/skip.rs"]
mod skip;
#[allow(dead_code, reason = "the tests of `main.rs` use the rest")]
mod support;
