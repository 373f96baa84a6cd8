//! The verbs that apply to only a few nouns, and act on what no manifest describes.

use clap::Subcommand;

use super::{
    batch,
    cluster::{self as nodes, rotate, upgrade},
    create::key,
    price, rate_limit,
    run::finish_sandboxes,
    session,
};
use crate::session::Cluster;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Reset a Budget, rate limits or prices
    #[command(subcommand)]
    Reset(Reset),
    /// Free what is held of budgets, and keep what was spent
    #[command(subcommand)]
    Release(Release),
    /// End a Session
    #[command(subcommand)]
    Revoke(Revoke),
    /// Hand over the leadership and vote of a node before you stop or delete it
    #[command(subcommand)]
    Drain(Node),
    /// Undo `drain`
    #[command(subcommand)]
    Undrain(Node),
    /// Replace an API key, or the cluster's keys
    #[command(subcommand)]
    Rotate(Rotate),
    /// Finish an upgrade, or a sandbox whose `run` was killed
    #[command(subcommand)]
    Finish(Finish),
}

#[derive(Debug, Subcommand)]
pub enum Reset {
    /// Set what was spent of a Budget in this period to zero
    #[command(alias = "budgets")]
    Budget(rate_limit::OfBudget),
    /// Set the counters of strict rate limits to zero
    #[command(aliases = rate_limit::ALIASES)]
    Ratelimits(rate_limit::Counters),
    /// Remove the loaded prices, so that the built-in ones apply
    #[command(alias = "price")]
    Prices,
}

#[derive(Debug, Subcommand)]
pub enum Release {
    /// Free what nodes hold of a Budget after a crash
    #[command(alias = "budgets")]
    Budget(rate_limit::OfBudget),
    /// Free what nodes hold of any budget's counters after a crash
    #[command(aliases = rate_limit::ALIASES)]
    Ratelimits(rate_limit::Counters),
    /// Free what a batch holds. It keeps running, and is charged if it has results
    #[command(alias = "batches")]
    Batch(batch::Release),
}

#[derive(Debug, Subcommand)]
pub enum Revoke {
    /// End a Session. Its requests are rejected and its open streams are closed
    #[command(aliases = ["sess", "sessions"])]
    Session(session::SessionArguments),
}

#[derive(Debug, Subcommand)]
pub enum Node {
    /// A node. While it is drained, it serves, but others lead and vote where they can
    #[command(alias = "nodes")]
    Node(nodes::NodeArguments),
}

#[derive(Debug, Subcommand)]
pub enum Rotate {
    /// Give an API key a new value, which is shown only once. Its scope and budget stay
    #[command(aliases = ["keys", "apikey"])]
    Key(key::Rotation),
    /// Replace the cluster's keys while it serves
    Cluster(rotate::Arguments),
}

#[derive(Debug, Subcommand)]
pub enum Finish {
    /// Turn on all features of the nodes' version. The cluster then can't go back to an earlier release
    Upgrade(upgrade::Arguments),
    /// After `run --sandbox` was killed, disarm what its command has left for git to run. Works offline, in any directory
    #[command(alias = "sandboxes")]
    Sandbox {
        /// Forget the sandboxes that still can't be searched or disarmed, such as that of a deleted project
        #[arg(long)]
        discard: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// If what it names doesn't exist, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::Reset(Reset::Budget(budget)) => rate_limit::reset(cluster, &budget.into()).await,
        Command::Reset(Reset::Ratelimits(counters)) => rate_limit::reset(cluster, counters).await,
        Command::Reset(Reset::Prices) => price::reset(cluster).await,
        Command::Release(Release::Budget(budget)) => rate_limit::release(cluster, &budget.into()).await,
        Command::Release(Release::Ratelimits(counters)) => rate_limit::release(cluster, counters).await,
        Command::Release(Release::Batch(which)) => batch::release(cluster, which).await,
        Command::Revoke(Revoke::Session(which)) => {
            Box::pin(session::run(cluster, &session::Command::Revoke(which.clone()))).await
        }
        Command::Drain(Node::Node(which)) => nodes::drain(cluster, which, true).await,
        Command::Undrain(Node::Node(which)) => nodes::drain(cluster, which, false).await,
        Command::Finish(Finish::Upgrade(arguments)) => upgrade::finish(cluster, arguments).await,
        Command::Finish(Finish::Sandbox { discard }) => finish_sandboxes(*discard),
        Command::Rotate(Rotate::Key(rotation)) => Box::pin(key::rotate(cluster, rotation)).await,
        Command::Rotate(Rotate::Cluster(arguments)) => Box::pin(rotate::run(cluster, arguments)).await,
    }
}
