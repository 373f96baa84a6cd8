//! The node's HTTP/2 engine: [`serve`] answers callers' connections behind the same
//! [`Handler`](octelium_http1::Handler) as HTTP/1.1, [`Pool`] sends requests to upstreams as its namesake does there.
//!
//! Frames, header compression, flow control and stream states are those of the `h2` crate. This crate adds what a
//! gateway needs beside them: strict checks of requests (`request.rs`), a guard that ends connections that flood
//! (`flood_guard.rs`), and a stream that writes once for each turn (`wire.rs`).
//!
//! A connection and all of its streams are one task of one thread. Memory is bounded by named [`Limits`]: a response's
//! body is pulled only as fast as its caller gives window, and window is given back only for what a handler has taken.

mod accepted_streams;
mod body_writer;
mod client;
mod flood_guard;
mod frames;
mod header_map;
mod incoming;
mod limits;
mod request;
mod response;
mod send_budget;
mod server;
mod stream;
mod unread_body;
mod window_tuner;
mod wire;

pub use client::Pool;
pub use flood_guard::Flood;
pub use header_map::header_map;
pub use limits::Limits;
pub use server::{ServeError, serve};

/// The preface: the first bytes that a client sends on a connection (RFC 9113 §3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
