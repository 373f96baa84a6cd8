//! The MCP gateway, as real processes between clients and mock servers (`testkit/src/mcp/server.rs`).

mod bad_requests;
mod federation;
mod generations;
mod guards;
mod services;
