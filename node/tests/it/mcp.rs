//! The MCP gateway, as real processes between clients and mock servers (`testkit/src/mcp/server.rs`).

mod bad_requests;
mod changes;
mod federation;
mod generations;
mod guards;
mod odd_servers;
mod pins;
mod preview;
mod search;
mod services;
