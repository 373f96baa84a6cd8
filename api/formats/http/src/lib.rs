//! HTTP messages as every part of the gateway sees them: headers, bodies, requests and responses.
//!
//! The engines read and write them, the pipeline and the plugins work on them. Nothing here knows a connection or a runtime.

mod body;
pub mod buffer_pool;
pub mod challenge;
pub mod client;
mod headers;
mod interim;
mod live;
pub mod memory;
mod message;
pub mod occupancy;
mod rejection;
mod sniff;
mod timeouts;
pub mod urls;

pub use body::{Body, BodyError, CollectError, Source, Transform};
pub use headers::{HeaderKind, Headers, is_header_value, normalized_name, printable_length};
pub use interim::{Expectation, InterimSink, Interims};
pub use message::{FixedResponse, Observe, Request, Response, Upgrade};
pub use rejection::{Code, ConfiguredResponse, Detail, Rejection};
pub use sniff::Sniffed;
pub use timeouts::{LimitName, TimeLimit, Timeouts};
