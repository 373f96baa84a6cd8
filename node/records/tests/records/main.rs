//! The formats and stores, on real disks.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, reason = "tests are the edge of their program")]

mod access;
mod chain;
mod gaps;
mod last_uses;
mod reserve;
mod sealed;
mod statistics;
