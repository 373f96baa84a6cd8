//! The gRPC services. They read a request, call the layers below, and build the response.

pub(crate) mod control_service;
pub(crate) mod core_service;
pub(crate) mod grpc;
pub(crate) mod serve;
pub(crate) mod user_service;
