//! Whether a request may go on, now and while it lasts, and with which configuration.

pub(crate) mod anonymous;
pub(crate) mod approval;
pub mod authorize;
pub(crate) mod candidates;
pub(crate) mod closed;
pub mod configure;
pub mod context;
pub(crate) mod destination;
pub mod in_flight;
pub(crate) mod marks;
pub mod newer_routes;
pub(crate) mod openapi;
pub(crate) mod shadow;
