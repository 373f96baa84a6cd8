//! The demo MCP server: three tools without effects. It speaks only version 2026-07-28, which the gateway translates for
//! older clients.

use http::StatusCode;
use octelium_http::{Request, Response};
use serde_json::{Value, json};

use super::demo_model::json_response;

/// The name under which the quickstart's node finds it.
pub const HOST: &str = "demo-tools.internal";
const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) async fn respond(request: Request) -> Response {
    let body = request.body.collect(BODY_BYTES_MAX).await.ok();
    let request: Value = body.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    let Some(id) = request.get("id") else { return Response::new(StatusCode::ACCEPTED) };
    let mut result = match request["method"].as_str().unwrap_or_default() {
        "server/discover" => json!({
            "supportedVersions": ["2026-07-28"],
            "capabilities": {"tools": {}},
            "ttlMs": 60_000,
            "cacheScope": "public",
        }),
        "tools/list" => json!({"tools": tools(), "ttlMs": 60_000, "cacheScope": "public"}),
        "tools/call" => {
            let text = call(request["params"]["name"].as_str().unwrap_or_default(), &request["params"]["arguments"]);
            let is_error = text.is_none();
            let text =
                text.unwrap_or_else(|| "There is no such tool, or its arguments don't fit its schema.".to_owned());
            json!({"content": [{"type": "text", "text": text}], "isError": is_error})
        }
        _ => {
            let error = json!({"code": -32601, "message": "the demo server has only tools"});
            return json_response(StatusCode::NOT_FOUND, &json!({"jsonrpc": "2.0", "id": id, "error": error}));
        }
    };
    result["resultType"] = "complete".into();
    json_response(StatusCode::OK, &json!({"jsonrpc": "2.0", "id": id, "result": result}))
}

fn tools() -> [Value; 3] {
    let tool = |name: &str, description: &str, kind: &str, arguments: &[&str], is_read_only: bool| {
        let properties: Value = arguments.iter().map(|name| (*name, json!({"type": kind}))).collect();
        json!({
            "name": name,
            "description": description,
            "inputSchema": {"type": "object", "properties": properties, "required": arguments},
            "annotations": {"readOnlyHint": is_read_only, "destructiveHint": !is_read_only},
        })
    };
    [
        tool("add", "Adds two numbers", "number", &["a", "b"], true),
        tool("delete_file", "Pretends to delete a file", "string", &["path"], false),
        tool("echo", "Repeats a text", "string", &["text"], true),
    ]
}

fn call(tool: &str, arguments: &Value) -> Option<String> {
    match tool {
        "add" => Some((arguments["a"].as_f64()? + arguments["b"].as_f64()?).to_string()),
        "delete_file" => Some(format!("Pretended to delete {}", arguments["path"].as_str()?)),
        "echo" => arguments["text"].as_str().map(str::to_owned),
        _ => None,
    }
}
