//! A mock MCP server of both generations, without sessions. It has two tools at `/few/mcp`, and 501 at `/many/mcp`.
//! At `/old/mcp` it has the two as a server of 2025-11-25, with sessions.

use std::{
    net::SocketAddr,
    sync::{
        LazyLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{client::content_length, upstream};

/// The Secret of `compare/mcp.yaml`, as a header.
const AUTHORIZATION: &[u8] = b"Bearer key-of-the-server";
/// The text of each call's result.
pub const RESULT: &str = "Created issue 4711";

/// How many calls of tools it has served.
pub static CALLS: AtomicU64 = AtomicU64::new(0);
static SESSIONS: AtomicU64 = AtomicU64::new(0);
static FEW: LazyLock<String> = LazyLock::new(|| list(["create_issue".to_owned()]));
static MANY: LazyLock<String> = LazyLock::new(|| list((0..500).map(|number| format!("tool_{number:03}"))));

/// These tools, and one that the gateways hide.
fn list(names: impl IntoIterator<Item = String>) -> String {
    let tool = |name| {
        let text = |description| json!({ "type": "string", "description": description });
        let properties =
            json!({ "owner": text("The repository's owner"), "title": text("The title"), "body": text("The text") });
        json!({
            "name": name,
            "description": "Creates an issue in a repository, and returns its number.",
            "inputSchema": { "type": "object", "properties": properties, "required": ["owner", "title"] },
            "annotations": { "readOnlyHint": false },
        })
    };
    let tools: Value = names.into_iter().chain(["delete_repo".to_owned()]).map(tool).collect();
    format!(r#""ttlMs":300000,"cacheScope":"public","tools":{tools}"#)
}

/// Starts on a free port.
pub fn start() -> Result<SocketAddr> {
    upstream::listen(0, serve)
}

/// It closes the connection of a request without its key, which fails the benchmark.
async fn serve(mut stream: TcpStream) -> Result<()> {
    let mut received = Vec::with_capacity(2048);
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head) = request.parse(&received)? else { continue };
        let Some(body) = received.get(head..head + content_length(request.headers).unwrap_or(0)) else { continue };
        ensure!(request.headers.iter().any(|header| header.value == AUTHORIZATION), "a wrong key");
        let path = request.path.unwrap_or_default();
        let has_session = request.headers.iter().any(|header| header.name.eq_ignore_ascii_case("mcp-session-id"));
        let (mut session, is_old) = (String::new(), path.starts_with("/old"));
        let (status, body) = match request.method {
            Some("POST") => {
                let message: Value = serde_json::from_slice(body)?;
                let is_start = message["method"] == "initialize";
                if is_old && is_start {
                    session = format!("Mcp-Session-Id: session-{}\r\n", SESSIONS.fetch_add(1, Relaxed));
                }
                if is_old && !is_start && !has_session {
                    ("400 Bad Request", String::new())
                } else {
                    respond(path, &message)
                }
            }
            Some("DELETE") if has_session => ("200 OK", String::new()),
            _ => ("405 Method Not Allowed", String::new()),
        };
        let head =
            format!("HTTP/1.1 {status}\r\n{session}Content-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        received.clear();
    }
    Ok(())
}

fn respond(path: &str, request: &Value) -> (&'static str, String) {
    const CAPABILITIES: &str = r#""capabilities":{"tools":{}}"#;
    let Some(id) = request.get("id") else { return ("202 Accepted", String::new()) };
    let members = match request["method"].as_str().unwrap_or_default() {
        "server/discover" => {
            format!(r#"{CAPABILITIES},"supportedVersions":["2026-07-28"],"ttlMs":300000,"cacheScope":"public""#)
        }
        "initialize" => {
            format!(r#"{CAPABILITIES},"protocolVersion":"2025-11-25","serverInfo":{{"name":"mock","version":"1"}}"#)
        }
        "tools/list" => String::clone(if path.starts_with("/many") { &MANY } else { &FEW }),
        "tools/call" => {
            CALLS.fetch_add(1, Relaxed);
            format!(r#""content":[{{"type":"text","text":"{RESULT}"}}],"isError":false"#)
        }
        _ => {
            return (
                "200 OK",
                format!(r#"{{"jsonrpc":"2.0","id":{id},"error":{{"code":-32601,"message":"unknown"}}}}"#),
            );
        }
    };
    ("200 OK", format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{{"resultType":"complete",{members}}}}}"#))
}
