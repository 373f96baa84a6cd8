//! The control plane over a real replica and real actors, called through its gRPC services.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::large_futures,
    reason = "a test that fails ends, and with it all that it started"
)]

mod apply;
mod approvals;
mod backup;
mod bootstrap;
mod clocks;
mod credentials;
mod introspection;
mod keys;
mod kinds;
mod lists;
mod locks;
mod notifiers;
mod oauth2;
mod owned;
mod policies;
mod preconditions;
mod replay;
mod rotation;
mod secrets;
mod services;
mod sessions;
mod support;
mod throttle;
#[path = "../../../../.ci/tier.rs"]
mod tier;
mod tokens;
mod tools;
mod usage;
mod user_api;
mod users;
mod waiting;
mod wire;
