//! The caller's side: connections, their limits, and the one form in which a request's path and body are read.

pub mod admission;
pub mod body;
pub mod canonicalize;
pub mod client_address;
pub(crate) mod compress;
pub(crate) mod connection;
pub(crate) mod cors;
pub(crate) mod deadline;
pub mod downstream;
pub(crate) mod egress;
mod form_body;
pub(crate) mod git;
mod json_body;
pub mod readings;
pub(crate) mod redirect;
pub mod routed;
pub mod shed;
