//! A node as its callers see it: real sockets, real TLS, real upstreams. One binary, so that it is linked once.
//! These tests are quick, and need neither root nor an outside program. The others are in `cluster`, `system` and `extended`.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]

mod acceptance;
mod access_log;
mod addresses;
mod allow;
mod bad_input;
mod cache;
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
mod external_authorization;
mod forward_headers;
mod grpc;
mod headers;
mod http2;
mod id_jag;
mod identity;
mod interims;
mod issuers;
mod json_api;
mod key_places;
mod llm;
mod log_in;
mod loops;
#[cfg(feature = "lua")]
mod lua;
mod manual;
mod mcp;
mod metrics;
mod mirrors;
mod namespace_defaults;
mod nodes;
mod oauth2;
mod octeliumctl;
#[cfg(feature = "opa")]
mod opa;
mod openapi;
mod outliers;
mod people;
mod plugin_order;
mod plugins;
mod policy;
mod public_ca;
mod rate_limit;
mod readings;
mod refusals;
mod registration;
mod replay;
mod retries;
mod routes;
mod routing;
mod secretless;
mod services;
mod short_form;
mod short_readers;
mod sigv4;
mod streams;
#[cfg(debug_assertions)]
mod tasks;
mod token_exchange;
mod tracing;
mod upstream_tls;
mod upstream_tokens;
mod upstreams;
mod writers;

use octelium_testkit::{self as support, fixtures, ports};
