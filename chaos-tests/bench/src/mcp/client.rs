//! The requests of an MCP client of either generation.

use serde_json::{Value, json};

use crate::client::post;

pub struct Client {
    pub host: String,
    pub path: String,
    pub key: String,
    /// Whether it speaks 2026-07-28, or else 2025-11-25.
    pub is_modern: bool,
    pub session: Option<String>,
}

impl Client {
    /// A call of 1 KiB.
    pub fn call(&self, tool: &str) -> String {
        let arguments =
            json!({ "owner": "example-org", "title": "The order is late", "body": "It hasn't arrived. ".repeat(38) });
        self.request("tools/call", json!({ "name": tool, "arguments": arguments }))
    }

    pub fn list(&self) -> String {
        self.request("tools/list", json!({}))
    }

    /// Ends its session.
    pub fn end(&self) -> String {
        format!("DELETE {} HTTP/1.1\r\nHost: {}\r\n{}\r\n", self.path, self.host, self.headers())
    }

    pub fn request(&self, method: &str, mut params: Value) -> String {
        let mut headers = self.headers();
        if self.is_modern {
            headers += &format!("Mcp-Method: {method}\r\n");
            headers.extend(params["name"].as_str().map(|name| format!("Mcp-Name: {name}\r\n")));
            params["_meta"] = json!({
                "io.modelcontextprotocol/protocolVersion": "2026-07-28",
                "io.modelcontextprotocol/clientCapabilities": {},
            });
        }
        let mut message = json!({ "jsonrpc": "2.0", "method": method, "params": params });
        if !method.starts_with("notifications/") {
            message["id"] = 1.into();
        }
        post(&self.host, &self.path, &(headers + "Content-Type: application/json"), &message.to_string())
    }

    fn headers(&self) -> String {
        let version = if self.is_modern { "2026-07-28" } else { "2025-11-25" };
        let session = self.session.as_ref().map(|id| format!("Mcp-Session-Id: {id}\r\n")).unwrap_or_default();
        format!(
            "User-Agent: bench\r\nAuthorization: Bearer {}\r\nAccept: application/json, text/event-stream\r\n\
             MCP-Protocol-Version: {version}\r\n{session}",
            self.key
        )
    }
}
