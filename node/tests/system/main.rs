//! A node with other projects' software: Kubernetes, Chromium, Pebble, real clients and servers, and public test suites.
//! The scripts in `.ci/tools` install it, and `cargo test-gate` runs the tests.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]

mod acme;
mod approvals {
    mod portal;
}
mod auth_request;
mod console {
    mod chromium;
}
mod docker;
mod exchanges;
mod forward_proxy;
mod grpc;
mod health;
#[cfg(feature = "kubernetes")]
mod kubernetes;
mod llm;
mod manual;
mod mcp;
mod notifiers;
mod people {
    #[cfg(feature = "passkeys")]
    mod chromium;
    mod documentation;
    mod tools;
}
mod published;
mod quickstart_ai;
mod sandbox;
mod teams {
    mod reports;
}
mod transparency;
mod tunnels {
    mod nat;
}
mod voice;

use octelium_testkit::{self as support, fixtures, ports};
