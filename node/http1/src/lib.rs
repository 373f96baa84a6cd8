//! The node's HTTP/1.1 engine: strict parsing, framing and connection handling for both sides of the gateway.
//!
//! It works over any byte stream and knows nothing of TLS, policy or resources. [`serve`] answers one downstream
//! connection through a [`Handler`]; [`Pool`] sends requests to upstreams and keeps their idle connections. Everything
//! belongs to one thread (`!Send`): a node runs one single-threaded runtime per core.
//!
//! Three rules hold everywhere: a message whose end could be read in two ways is refused, framing headers are made
//! here and never copied from one side to the other, and nothing is read before somebody asks for it.

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

mod chunked;
mod client;
pub mod clock;
mod date;
mod drain;
pub mod fair_share;
mod head;
mod lanes;
mod limits;
mod message_writer;
mod outbox;
mod pool;
mod server;
mod timer;
mod upgrade;
mod waker;
mod wire;
pub mod write_batch;

pub use client::{Connect, SendError, Stream};
pub use drain::{Drain, IN_FLIGHT_GRACE};
pub use head::request::offered_upgrade;
pub use lanes::Lane;
pub use limits::{Limits, PoolLimits};
pub use pool::Pool;
pub use server::{Handler, MalformedRequest, ServeError, serve, serve_with_cork};
pub use upgrade::TunnelTimeouts;
pub use upgrade::takeover::{Switched, Takeover};

/// What the HTTP/2 engine has in common with this one.
pub mod shared {
    pub use crate::date::now as date;
    pub use crate::head::framing::decimal;
    pub use crate::head::host;
    pub use crate::head::request::{check_method, check_target};
    pub use crate::head::trailers::is_allowed as trailer_is_allowed;
    pub use crate::lanes::{Found, Lanes, WIDEN_TIMEOUT};
    pub use crate::server::respond::described_length;
    pub use crate::timer::Timer;
    pub use crate::waker::keep as keep_waker;
}
