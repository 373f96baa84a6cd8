//! What Kubernetes' objects become, and that every manifest passes the gateway's validation.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod cases;
mod changes;
mod ingress;
mod limits;
mod support;
