//! The node's HTTP/2 engine: [`serve`] answers callers' connections behind the same
//! [`Handler`](octelium_http1::Handler) as HTTP/1.1, [`Pool`] sends requests to upstreams as its namesake does there.
//!
//! Both roles share one frame layer (`connection.rs`), which has no I/O of its own. It parses frames where the read put
//! them, decodes headers straight into [`Headers`](octelium_http::Headers), and collects what a turn sends for one write.
//!
//! A connection and its streams belong to one thread. Memory is bounded by named [`Limits`]: a body is pulled only as fast
//! as its recipient gives window, and window is given back only for what a reader has taken.

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

mod body_writer;
mod client;
mod connection;
mod error;
mod fields;
mod flood_guard;
mod frame;
mod hpack;
mod incoming;
mod limits;
mod outbox;
mod server;
mod stream;
mod window;
mod window_tuner;
mod wire;

pub use client::{Pool, SendOptions};
pub use flood_guard::Flood;
pub use limits::Limits;
pub use server::{ServeError, serve};
pub use window_tuner::grown_window_bytes;

/// The preface: the first bytes that a client sends on a connection (RFC 9113 §3.4).
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
