//! The listeners of the data plane: one single-threaded runtime for each core, each with accept queues of its own.

pub mod accept;
pub(crate) mod bind;
pub mod port_tls;
pub mod ports;
pub mod proxy_protocol;
pub mod throttled_warning;
pub mod tls;
pub mod worker;
