//! The messages of MCP as JSON values, which the bridge edits, and the checks of a caller's request.

use hyper::{HeaderMap, StatusCode, Uri};
use octelium_mcp::{
    Fault, Message, Version,
    headers::{METHOD, NAME, Sent, VERSION},
};
use serde_json::{Value, json};

/// The newest version that begins with `initialize`.
pub const LEGACY: Version = Version::November2025;

/// An HTTP status, and the member `error` of its body.
pub struct Refusal(pub StatusCode, pub Value);

impl Refusal {
    pub fn new(status: StatusCode, code: i32, text: &str) -> Self {
        Self(status, json!({ "code": code, "message": text }))
    }

    pub fn bad(code: i32, text: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, text)
    }
}

impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        let mut refusal = Self::bad(fault.code, &fault.message);
        if let Ok(data) = serde_json::from_str(&fault.data) {
            refusal.1["data"] = data;
        }
        refusal
    }
}

pub fn request(id: u64, method: &str, params: Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params })
}

pub fn notification(method: &str, params: Value) -> Value {
    json!({ "jsonrpc": "2.0", "method": method, "params": params })
}

pub fn result(id: &Value, result: Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "result": result })
}

pub fn error(id: &Value, code: i32, text: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": text } })
}

/// Whether `params` and its `_meta` are objects or absent. Setting a member of anything else would panic.
pub fn has_valid_params(message: &Value) -> bool {
    [&message["params"], &message["params"]["_meta"]].iter().all(|value| value.is_object() || value.is_null())
}

/// The rank of a log level (RFC 5424), with 0 for `debug`.
pub fn severity(level: &Value) -> Option<usize> {
    let levels = ["debug", "info", "notice", "warning", "error", "critical", "alert", "emergency"];
    levels.iter().position(|name| level == name)
}

pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Whether the request comes from a web page of another machine, as it does after DNS rebinding.
pub fn has_foreign_origin(headers: &HeaderMap) -> bool {
    let is_local = |uri: Uri| uri.scheme().is_some() && matches!(uri.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
    headers.get_all("origin").iter().any(|origin| !Uri::try_from(origin.as_bytes()).is_ok_and(is_local))
}

/// The version of this name, if it begins with `initialize`.
pub fn legacy_version(name: &str) -> Option<Version> {
    Version::named(name.as_bytes()).filter(|version| !version.is_modern())
}

pub fn is_modern(headers: &HeaderMap, message: &Message) -> bool {
    message.meta().version.is_set() || header(headers, VERSION).is_some_and(|name| legacy_version(name).is_none())
}

/// Checks the `_meta` of a modern request, and that its headers say what its body does.
pub fn check_modern(headers: &HeaderMap, message: &Message) -> Result<(), Fault> {
    let [version, method, name] = [VERSION, METHOD, NAME].map(|key| header(headers, key).map(str::as_bytes));
    let sent = Sent { version, method, name, session: None };
    sent.check(message, &Version::ALL)?;
    // `check` ignores the header's version in an `initialize`.
    sent.version(&Version::ALL).map(drop)
}
