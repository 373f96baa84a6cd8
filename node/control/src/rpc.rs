//! The gRPC services. They read a request, call the layers below, and build the response.

mod auth_service;
mod call;
mod control_service;
mod core_service;
pub(crate) mod grpc;
mod login_service;
pub(crate) mod questions;
mod serve;
mod user_service;
