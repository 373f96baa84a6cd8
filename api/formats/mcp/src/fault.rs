//! JSON-RPC errors, and their codes.

use crate::{Version, string};

/// The body isn't JSON.
pub const PARSE_ERROR: i32 = -32700;
/// It is no request.
pub const INVALID_REQUEST: i32 = -32600;
/// Nobody serves the method.
pub const METHOD_NOT_FOUND: i32 = -32601;
/// Its parameters are wrong, or name nothing.
pub const INVALID_PARAMS: i32 = -32602;
/// A server failed.
pub const INTERNAL_ERROR: i32 = -32603;
/// What legacy servers say of an unknown resource.
pub const RESOURCE_NOT_FOUND: i32 = -32002;
/// A header is missing, or disagrees with the body.
pub const HEADER_MISMATCH: i32 = -32020;
/// The version isn't served.
pub const UNSUPPORTED_VERSION: i32 = -32022;
/// The caller has no valid token. This code and those below are the gateway's own.
pub const UNAUTHENTICATED: i32 = -40001;
/// Policies deny the request.
pub const DENIED: i32 = -40002;
/// The HTTP request has the wrong path, method, media type or size.
pub const TRANSPORT: i32 = -40003;
/// The request comes from a foreign web page.
pub const ORIGIN_DENIED: i32 = -40004;
/// A rate limit is reached.
pub const RATE_LIMITED: i32 = -40005;

/// An error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// One of the constants here.
    pub code: i32,
    /// What is wrong.
    pub message: String,
    /// JSON, or nothing.
    pub data: String,
}

impl Fault {
    /// An error without data.
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), data: String::new() }
    }

    /// The error for a version that isn't among `served`.
    pub fn unsupported(requested: &str, served: &[Version]) -> Self {
        let requested = string(&requested[..requested.floor_char_boundary(64)]);
        let data = format!(r#"{{"supported":{},"requested":{requested}}}"#, Version::list(served));
        Self { data, ..Self::new(UNSUPPORTED_VERSION, format!("the protocol version {requested} isn't supported")) }
    }

    /// The response to the request whose ID is this JSON; to none if it is empty.
    pub fn response(&self, id: &str) -> String {
        let (id, data) =
            (if id.is_empty() { "null" } else { id }, if self.data.is_empty() { "" } else { r#","data":"# });
        let (code, message) = (self.code, string(&self.message));
        format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{{"code":{code},"message":{message}{data}{}}}}}"#, self.data)
    }
}
