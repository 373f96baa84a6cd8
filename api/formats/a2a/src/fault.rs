//! The JSON-RPC errors that the gateway writes.

use std::borrow::Cow;

use bytes::Bytes;
use serde_json::json;

/// Why a request or response is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// JSON-RPC's code.
    pub code: i32,
    /// It has none of the body's text, which records must not hold.
    pub message: Cow<'static, str>,
}

impl Fault {
    /// The body isn't JSON.
    pub const PARSE_ERROR: i32 = -32700;
    /// The body isn't one JSON-RPC request.
    pub const INVALID_REQUEST: i32 = -32600;
    /// A2A has no such method.
    pub const METHOD_NOT_FOUND: i32 = -32601;
    /// The parameters don't fit the method.
    pub const INVALID_PARAMS: i32 = -32602;
    /// The gateway or the agent has failed.
    pub const INTERNAL_ERROR: i32 = -32603;
    /// A refusal for which A2A has no code.
    pub const REFUSED: i32 = -32000;
    /// The task doesn't exist, or is another's.
    pub const TASK_NOT_FOUND: i32 = -32001;
    /// The request configures push notifications.
    pub const PUSH_UNSUPPORTED: i32 = -32003;
    /// The gateway doesn't serve the operation.
    pub const UNSUPPORTED: i32 = -32004;
    /// The agent's response isn't A2A.
    pub const INVALID_RESPONSE: i32 = -32006;

    /// A fault with one of the codes above.
    pub fn new(code: i32, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into() }
    }

    /// The response that reports it. `id` is JSON, or empty for `null`. `reason` is the gateway's stable code.
    pub fn response(&self, id: &[u8], reason: &str) -> Bytes {
        let info =
            json!({ "@type": "type.googleapis.com/google.rpc.ErrorInfo", "reason": reason, "domain": "octelium" });
        let error = json!({ "code": self.code, "message": self.message, "data": [info] });
        let id = if id.is_empty() { "null".into() } else { String::from_utf8_lossy(id) };
        format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{error}}}"#).into()
    }
}
