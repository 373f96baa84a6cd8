//! A node with other projects' software: Kubernetes, Podman, real clients and servers, and public test suites.
//! The scripts in `.ci/tools` install it.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]

mod auth_request;
mod cache;
mod containers;
mod docker;
// Tests start in the order of their names. This is the longest, and would run alone if it started late.
mod exchanges;
mod grpc;
mod health;
#[cfg(feature = "kubernetes")]
mod kubernetes;
mod llm;
mod mcp;
mod mcp_peers;
mod model;
mod openapi;
mod published;
mod sdk;
mod transparency;

#[path = "../it"]
#[allow(dead_code, reason = "the tests in `it` use the rest")]
mod it {
    pub mod ext_proc {
        pub mod mock;
    }
    pub mod ports;
    pub mod support;
}

use it::support;
