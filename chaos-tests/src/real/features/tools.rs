//! Begins legacy MCP sessions at any node, and lets a stranger try them. Their owner's calls are the questions of `claims`.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    Features,
    claims::{self, Proof, Question},
};
use crate::{
    invariants::tool_calls::ToolCall,
    real::{
        client::{Answer, request},
        nodes::DOMAIN,
        servers::NOTED,
    },
    sim::Random,
};

const CALLED: &str = "results of a tool";
const TURNED_AWAY: &str = "strangers refused in an MCP session";
pub const DEEDS: [&str; 2] = [CALLED, TURNED_AWAY];
const VERSION: &str = "2025-11-25";

pub async fn run(features: Arc<Features>, mut random: Random) {
    loop {
        // Under a fault, any step may fail.
        session(&features, &mut random).await.ok();
        sleep(Duration::from_millis(1_000 + random.below(3_000))).await;
    }
}

async fn session(features: &Features, random: &mut Random) -> Result<()> {
    let info = json!({ "name": "chaos", "version": "1" });
    let params = json!({ "protocolVersion": VERSION, "capabilities": {}, "clientInfo": info });
    let answer =
        features.world.send(features.world.any(random), post(&features.member, "", "initialize", &params)).await?;
    let id = answer.message.header("mcp-session-id").context("no session")?;
    let proof = Proof { deeds: [CALLED; 2], question: Question::ToolCall(id.to_owned()), expected: NOTED.to_owned() };
    let number = claims::add(features, format!("the MCP session {id:.20}…"), false, proof).await;
    let answer = call(features, features.world.any(random), (number, id), true).await?;
    if answer.code.as_deref() == Some("MCP_SESSION_UNKNOWN") {
        features.world.history.did(TURNED_AWAY);
    }
    Ok(())
}

/// Calls the tool in the session of this claim and ID.
///
/// # Errors
/// Why there is no answer.
pub async fn call(
    features: &Features,
    node: usize,
    (session, id): (usize, &str),
    is_by_stranger: bool,
) -> Result<Answer> {
    let history = &features.world.history;
    let number = {
        let calls = &mut history.inner.lock().tool_calls;
        calls.push(ToolCall { session, is_by_stranger, ..ToolCall::default() });
        calls.len() - 1
    };
    let token = if is_by_stranger { &features.stranger } else { &features.member };
    let (header, params) =
        (format!("Mcp-Session-Id: {id}\r\n"), json!({ "name": "note", "arguments": { "number": number } }));
    let answer = features.world.send(node, post(token, &header, "tools/call", &params)).await?;
    history.inner.lock().tool_calls[number].has_result = answer.message.body.contains(NOTED);
    Ok(answer)
}

fn post(token: &str, more: &str, method: &str, params: &Value) -> String {
    let headers = format!(
        "Authorization: Bearer {token}\r\nAccept: application/json, text/event-stream\r\n\
         Content-Type: application/json\r\nMCP-Protocol-Version: {VERSION}\r\n{more}"
    );
    let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    request("POST /mcp", &format!("tools.{DOMAIN}"), &headers, &body.to_string())
}
