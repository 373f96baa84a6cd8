//! `octelium`: the program for hosts that serve or reach Services. It needs no privileges and changes nothing on its
//! host: the tunnel's IP stack is inside the process.

mod connect;
mod host;
mod link;
mod publish;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use octelium_api::user::DisconnectRequest;

use crate::{
    commands::{ClusterOptions, approval, login, logout, whoami},
    config::Settings,
    exit,
    help::manual::Manual,
    output,
    session::Cluster,
    tips,
};

/// What `octelium` is asked to do.
#[derive(Debug, Parser)]
#[command(name = "octelium", version, about = "Serve and reach the Services of an Octelium cluster through a tunnel")]
#[command(after_help = exit::HELP, next_help_heading = "Global options")]
struct Arguments {
    #[command(flatten)]
    cluster: ClusterOptions,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Open a tunnel to serve upstreams from this host or to publish Services on it
    Connect(connect::Arguments),
    /// Close the tunnel of this Session. Its `octelium connect` exits
    Disconnect,
    /// Show the current User and whether the Session is connected
    Status(whoami::Arguments),
    /// List, approve or reject the requests that wait for a person
    Approval(approval::Arguments),
    /// Log in to a cluster
    Login(login::Arguments),
    /// Log out and close the tunnel
    Logout,
}

/// Runs the command that the process was started with.
///
/// # Errors
/// What was refused or failed.
pub(crate) async fn run() -> anyhow::Result<()> {
    let matches = Arguments::command().try_get_matches().unwrap_or_else(|error| {
        let after = format!("{}\n\nManual: {}", exit::HELP, Manual::find().link("tunnels.md"));
        tips::revise(Arguments::command().after_help(after).try_get_matches().err().unwrap_or(error)).exit()
    });
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let mut cluster = Cluster::new(Settings::resolve(&arguments.cluster.flags())?)?;
    let done = match arguments.command {
        Command::Connect(arguments) => Box::pin(connect::run(&mut cluster, arguments)).await,
        Command::Disconnect => disconnect(&mut cluster).await,
        Command::Status(arguments) => whoami::run(&mut cluster, &arguments).await,
        Command::Approval(arguments) => Box::pin(approval::run(&mut cluster, &arguments)).await,
        Command::Login(of_login) => login::run(&mut cluster, &of_login, &arguments.cluster.given(&matches)).await,
        Command::Logout => logout::run(&mut cluster).await,
    };
    cluster.end_temporary_session().await;
    done
}

async fn disconnect(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.user(async |user| user.disconnect(DisconnectRequest {}).await).await?;
    Ok(output::result(&format!("Disconnected from {}\n", cluster.domain()))?)
}
