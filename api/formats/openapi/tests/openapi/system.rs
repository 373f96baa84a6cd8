//! Public documents, as a binary of its own. `cargo test-gate` runs it.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod gateway;
mod public;
#[path = "../../../../../.ci/skip.rs"]
mod skip;
