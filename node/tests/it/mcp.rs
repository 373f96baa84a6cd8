//! The MCP gateway, as real processes between clients and mock servers (`support/mcp/server.rs`).

mod access;
mod bad_requests;
mod bad_servers;
mod bridge;
mod changes;
mod federation;
mod generations;
mod guards;
mod many_servers;
mod odd_servers;
mod pins;
mod preview;
mod search;
mod services;
mod sessions;

use serde_json::{Value, json};

use crate::support::{
    llm::Gateway,
    mcp::{Client, LEGACY, MODERN, server::Server, service},
    until,
};

/// One node with the Service `tools`, and its servers `m0` (legacy), `m1` and `m2`.
struct Federation {
    gateway: Gateway,
    m0: Server,
    m1: Server,
    m2: Server,
}

impl Federation {
    async fn start() -> Self {
        Self::on(Gateway::start().await, json!({})).await
    }

    /// `mcp` is laid over the Service's.
    async fn on(gateway: Gateway, mcp: Value) -> Self {
        let (m0, m1, m2) =
            tokio::join!(Server::start("m0", LEGACY), Server::start("m1", MODERN), Server::start("m2", MODERN));
        let this = Self { gateway, m0, m1, m2 };
        this.gateway.apply(&[this.service(mcp)]).await;
        this
    }

    fn servers(&self) -> [&Server; 3] {
        [&self.m0, &self.m1, &self.m2]
    }

    fn service(&self, mcp: Value) -> Value {
        service(&self.servers().map(Server::config), mcp)
    }

    async fn ann(&self, version: &'static str) -> Client {
        ann(&self.gateway, version).await
    }

    /// Calls of tools at all servers.
    fn calls(&self) -> usize {
        self.servers().iter().map(|server| server.count("tools/call")).sum()
    }

    #[track_caller]
    fn assert_no_violations(&self) {
        for server in self.servers() {
            server.assert_no_violations();
        }
    }
}

async fn ann(gateway: &Gateway, version: &'static str) -> Client {
    Client::connect(gateway.nodes[0].http, version, Some(&gateway.ann)).await
}

async fn bob(gateway: &Gateway, version: &'static str) -> Client {
    Client::connect(gateway.nodes[0].http, version, Some(&gateway.bob)).await
}

/// Waits until the client's node has heard a leader. A refusal before that may lack the request's id.
async fn ready(client: &Client) {
    let is_ready = async || client.send(&client.request("ping", json!({}))).await.header("x-octelium-error").is_none();
    until("the node to be ready", async || is_ready().await.then_some(())).await;
}

/// Arguments of `add`, whose sum is 3.
fn one_and_two() -> Value {
    json!({ "a": 1, "b": 2 })
}

/// The names of the mocks' tools under these prefixes.
fn tools_of(prefixes: &[&str]) -> Vec<String> {
    let tools = crate::support::mcp::server::TOOLS;
    prefixes.iter().flat_map(|prefix| tools.map(|tool| format!("{prefix}{tool}"))).collect()
}
