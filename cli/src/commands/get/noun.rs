//! What `get` and `describe` print besides resources.

use clap::{Arg, ArgAction};

use super::{certificate, event, members, model, team};
use crate::{
    commands::{
        approval, batch, cache, cluster as nodes, connection, join, mcp::tools, price, rate_limit, task, upstream,
        usage,
    },
    listing::Verb,
    session::Cluster,
};

#[derive(Debug, clap::Subcommand)]
pub enum Noun {
    /// Teams, with their owners and shared Services
    #[command(alias = "team")]
    Teams(team::Arguments),
    /// The people in a Group or team
    #[command(alias = "member", args = defaults())]
    Members(members::Arguments),
    /// The teams that have invited you
    #[command(alias = "invitation")]
    Invitations(join::Get),
    /// The models that callers can ask for, with their targets or prices
    #[command(alias = "model")]
    Models(model::Models),
    /// The accounts and servers that offer models
    #[command(alias = "provider")]
    Providers(model::Arguments),
    /// The requests, tokens and cost of models
    Usage(Box<usage::Get>),
    /// US dollars for a million tokens, and for a request
    #[command(alias = "price")]
    Prices(price::Get),
    /// The batches at providers that aren't charged yet
    #[command(alias = "batch")]
    Batches(batch::Get),
    /// The tools that you, or another User, would see at a Service
    #[command(alias = "tool")]
    Tools(tools::Arguments),
    /// The accounts that people have connected at upstreams
    #[command(alias = "connection")]
    Connections(connection::Get),
    /// The requests that wait for a person
    #[command(alias = "approval")]
    Approvals(approval::Get),
    /// Agents' tasks, with their calls and cost
    #[command(alias = "task")]
    Tasks(task::Get),
    /// What needs attention now
    #[command(alias = "event")]
    Events(event::Arguments),
    /// The health of a Service's endpoints and targets
    #[command(alias = "upstream")]
    Upstreams(upstream::Get),
    /// The counters of strict rate limits and budgets, fullest first
    #[command(aliases = rate_limit::ALIASES)]
    Ratelimits(rate_limit::Get),
    /// The size of the caches, and their hits and misses
    #[command(alias = "caches")]
    Cache(cache::Get),
    /// The certificates for callers, with their expiry
    #[command(aliases = ["certificate", "cert", "certs"], args = defaults())]
    Certificates(certificate::Arguments),
    /// The nodes' roles and health, and the state of backups
    #[command(aliases = ["node", "cluster"])]
    Nodes(nodes::Get),
}

/// Flags of `get` that ask for what these lists do anyway, and that scripts may pass.
fn defaults() -> [Arg; 2] {
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).hide(true);
    [flag("all-namespaces").short('A'), flag("order-by-name")]
}

impl Noun {
    /// Whether the command runs until it is interrupted.
    pub fn watches(&self) -> bool {
        matches!(self, Self::Nodes(arguments) if arguments.watch)
    }

    /// Prints what the arguments select.
    ///
    /// # Errors
    /// If something that they name doesn't exist, or the server refuses.
    pub async fn print(&self, cluster: &mut Cluster, verb: Verb) -> anyhow::Result<()> {
        match self {
            Self::Teams(arguments) => Box::pin(team::run(cluster, arguments, verb)).await,
            Self::Members(arguments) => Box::pin(members::run(cluster, arguments, verb)).await,
            Self::Invitations(arguments) => Box::pin(join::get(cluster, arguments, verb)).await,
            Self::Models(arguments) => Box::pin(model::models(cluster, arguments, verb)).await,
            Self::Providers(arguments) => Box::pin(model::providers(cluster, arguments, verb)).await,
            Self::Usage(arguments) => Box::pin(usage::get(cluster, arguments, verb)).await,
            Self::Prices(arguments) => Box::pin(price::get(cluster, arguments, verb)).await,
            Self::Batches(arguments) => Box::pin(batch::get(cluster, arguments, verb)).await,
            Self::Tools(arguments) => Box::pin(tools::run(cluster, arguments, verb)).await,
            Self::Connections(arguments) => Box::pin(connection::get(cluster, arguments, verb)).await,
            Self::Approvals(arguments) => Box::pin(approval::get(cluster, arguments, verb)).await,
            Self::Tasks(arguments) => Box::pin(task::get(cluster, arguments, verb)).await,
            Self::Events(arguments) => Box::pin(event::run(cluster, arguments, verb)).await,
            Self::Upstreams(arguments) => Box::pin(upstream::get(cluster, arguments, verb)).await,
            Self::Ratelimits(arguments) => Box::pin(rate_limit::get(cluster, arguments, verb)).await,
            Self::Cache(arguments) => Box::pin(cache::get(cluster, arguments, verb)).await,
            Self::Certificates(arguments) => Box::pin(certificate::run(cluster, arguments, verb)).await,
            Self::Nodes(arguments) => Box::pin(nodes::get(cluster, arguments, verb)).await,
        }
    }
}
