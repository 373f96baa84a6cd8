//! A node as its callers see it: real sockets, real TLS, real upstreams. One binary, so that it is linked once.
//! Tests of Kubernetes, Podman and other projects' clients and suites are in `node/tests/system`.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]

mod acceptance;
mod access_log;
mod access_matrix;
mod acme;
mod addresses;
mod approvals;
mod bad_input;
mod balancing;
mod bodies;
mod bootstrap;
mod cache;
mod certificates;
mod client_certificates;
mod clients;
mod clouds;
mod cluster;
mod compression;
mod console;
mod control_api;
mod cors;
mod direct;
mod documents;
mod doors;
mod events;
mod examples;
#[cfg(feature = "ext-proc")]
mod ext_proc;
mod external_authorization;
mod forward_headers;
mod forward_proxy;
mod gossip;
mod grpc;
mod headers;
mod health;
mod history;
mod hostnames;
mod http2;
mod identity;
mod interims;
mod issuers;
mod json_api;
mod keys;
mod listeners;
mod lists;
mod llm;
mod lockout;
mod log_in;
mod loops;
#[cfg(feature = "lua")]
mod lua;
mod mcp;
mod metrics;
mod mirrors;
mod moving;
mod nodes;
mod notifiers;
mod oauth2;
mod octeliumctl;
#[cfg(feature = "opa")]
mod opa;
mod openapi;
mod operating;
mod people;
mod plugin_order;
mod plugins;
mod policy;
mod policy_test;
mod ports;
mod process;
mod promises;
mod quickstart_ai;
mod rate_limit;
mod readings;
mod refusals;
mod regions;
mod replay;
mod rescue;
mod retries;
mod revocation;
mod rolling;
mod rotation;
mod routes;
mod routing;
mod secretless;
mod services;
mod shadow;
mod sigv4;
mod status;
mod streams;
mod support;
#[cfg(debug_assertions)]
mod tasks;
mod teams;
mod telemetry;
mod timeouts;
mod tracing;
mod tunnels;
mod upstream_tls;
mod upstream_tokens;
mod upstreams;
mod weights;
#[cfg(all(feature = "lua", feature = "opa"))]
mod why;
