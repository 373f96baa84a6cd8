//! MCP clients of both generations, at a Service with a server of each.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::caller::{Caller, Callers};
use crate::{
    gateways::DOMAIN,
    mcp::{client::Client, server::RESULT},
};

pub fn start(callers: &mut Callers) {
    callers.add("tools: a client of 2026-07-28", 300, modern);
    callers.add("tools: a session of 2025-11-25", 500, legacy);
    callers.add("tools: from an API", 500, from_api);
}

fn client(caller: &Caller, is_modern: bool) -> Client {
    let host = format!("tools.{DOMAIN}");
    let key = caller.soak.token.clone();
    Client { host, path: "/mcp".to_owned(), key, is_modern, session: None }
}

async fn modern(caller: &mut Caller) -> Result<()> {
    work(caller, &client(caller, true)).await
}

async fn from_api(caller: &mut Caller) -> Result<()> {
    let client = Client { host: format!("shop-tools.{DOMAIN}"), ..client(caller, true) };
    // The request to the API's Service has a record too.
    caller.member().owe(1);
    caller.expect(&client.call("shop_createIssue"), 200, "The order is late").await.map(drop)
}

/// Every fourth session is abandoned, as agents do.
async fn legacy(caller: &mut Caller) -> Result<()> {
    let mut client = client(caller, false);
    let about = json!({ "name": "soak", "version": "1" });
    let hello = json!({ "protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": about });
    let response = caller.expect(&client.request("initialize", hello), 200, "serverInfo").await?;
    client.session = Some(response.headers("mcp-session-id").next().context("no session")?.to_owned());
    caller.expect(&client.request("notifications/initialized", json!({})), 202, "").await?;
    caller.move_on();
    work(caller, &client).await?;
    if caller.round % 4 != 3 {
        caller.expect(&client.end(), 204, "").await?;
        caller.expect(&client.list(), 404, "").await?;
    }
    Ok(())
}

/// Lists the tools, calls one of each server, and then one that a rule denies.
async fn work(caller: &mut Caller, client: &Client) -> Result<()> {
    let list = caller.expect(&client.list(), 200, "").await?;
    for tool in ["few-create_issue", "old-create_issue"] {
        ensure!(list.body.contains(tool) && !list.body.contains("delete_repo"), "the list is {list}");
        caller.expect(&client.call(tool), 200, RESULT).await?;
    }
    // A legacy client gets its errors with status 200.
    let status = if client.is_modern { 403 } else { 200 };
    caller.expect(&client.call("old-delete_repo"), status, "-40002").await.map(drop)
}
