//! `mcp`: commands for the Model Context Protocol.

pub mod config;
mod pin;
pub mod serve;
pub mod tools;

use clap::Subcommand;

use crate::{listing::Verb, session::Cluster};

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serve MCP servers that speak stdio over streamable HTTP, with a process for each caller
    Serve(serve::Arguments),
    /// List the tools that you, or another User, would see at a Service
    #[command(hide = true)]
    Tools(tools::Arguments),
    /// Print a Config that pins the definitions of a Service's tools, and show how they differ from the pinned ones
    Pin(pin::Arguments),
}

impl Arguments {
    /// The arguments of `serve`, which needs no cluster.
    pub fn serve(&self) -> Option<&serve::Arguments> {
        match &self.command {
            Command::Serve(arguments) => Some(arguments),
            Command::Tools(_) | Command::Pin(_) => None,
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Those of the subcommand.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Serve(arguments) => serve::run(arguments).await,
        Command::Tools(arguments) => tools::run(cluster, arguments, Verb::Get).await,
        Command::Pin(arguments) => pin::run(cluster, arguments).await,
    }
}
