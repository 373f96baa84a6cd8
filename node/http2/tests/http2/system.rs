//! h2spec, as a binary of its own. `cargo test-gate` runs it.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]

mod h2spec;
#[path = "../../../../.ci/skip.rs"]
mod skip;
#[allow(dead_code, reason = "the tests of `main.rs` use the rest")]
mod support;
