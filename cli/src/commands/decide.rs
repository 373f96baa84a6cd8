//! `approve` and `reject`: of a request that waits for a person, a Device or an Authenticator.

use octelium_api::Kind;

use super::{approval, update};
use crate::{output::Format, session::Cluster};

/// What to decide. `R` has the arguments for a request, which needs no noun.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Arguments<R: clap::Args> {
    #[command(subcommand)]
    noun: Option<Noun<R>>,
    #[command(flatten)]
    request: R,
}

#[derive(Debug, clap::Subcommand)]
enum Noun<R: clap::Args> {
    /// A request that waits for a person
    #[command(hide = true, aliases = ["approvals", "request"])]
    Approval(R),
    /// A Device
    #[command(aliases = ["dev", "devices"])]
    Device(update::Which),
    /// An Authenticator
    #[command(aliases = ["authn", "authenticators"])]
    Authenticator(update::Which),
}

#[derive(Debug, clap::Args)]
struct Request {
    /// The approval's ID, a beginning that no other has, or its link
    #[arg(required = true, value_parser = approval::parse_id)]
    id: Option<String>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

#[derive(Debug, clap::Args)]
pub struct Approve {
    #[command(flatten)]
    request: Request,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
}

#[derive(Debug, clap::Args)]
pub struct Reject {
    #[command(flatten)]
    request: Request,
    /// What the caller is told
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

/// Approves it.
///
/// # Errors
/// If it doesn't exist, or the server refuses.
pub(crate) async fn approve(cluster: &mut Cluster, arguments: &Arguments<Approve>) -> anyhow::Result<()> {
    let Approve { request, yes } = match &arguments.noun {
        Some(Noun::Device(which)) => return update::decide(cluster, Kind::Device, which, true).await,
        Some(Noun::Authenticator(which)) => return update::decide(cluster, Kind::Authenticator, which, true).await,
        Some(Noun::Approval(request)) => request,
        None => &arguments.request,
    };
    approval::approve(cluster, request.id.as_deref().unwrap_or_default(), *yes, request.out).await
}

/// Rejects it.
///
/// # Errors
/// If it doesn't exist, or the server refuses.
pub(crate) async fn reject(cluster: &mut Cluster, arguments: &Arguments<Reject>) -> anyhow::Result<()> {
    let Reject { request, reason } = match &arguments.noun {
        Some(Noun::Device(which)) => return update::decide(cluster, Kind::Device, which, false).await,
        Some(Noun::Authenticator(which)) => return update::decide(cluster, Kind::Authenticator, which, false).await,
        Some(Noun::Approval(request)) => request,
        None => &arguments.request,
    };
    approval::reject(cluster, request.id.as_deref().unwrap_or_default(), reason.as_deref(), request.out).await
}
