//! The commands, one file for each verb.

pub mod apply;
pub mod approval;
mod auth;
mod backup;
mod batch;
mod cache;
mod check;
mod cluster;
mod clusters;
mod completion;
mod connection;
mod console;
mod content;
mod create;
mod decide;
mod delete;
mod describe;
mod diagnose;
mod diff;
mod edit;
mod explain;
mod export;
mod get;
mod history;
mod import;
mod invite;
mod join;
mod lock;
pub mod login;
pub mod logout;
mod logs;
mod marks;
mod mcp;
mod migrate;
mod offboard;
mod openapi;
mod operate;
mod passphrase;
mod price;
mod rate_limit;
mod restore;
mod rollback;
mod run;
mod session;
mod set;
mod task;
mod test;
mod token;
mod top;
mod traffic;
mod update;
mod upstream;
mod usage;
mod version;
pub mod whoami;
mod why;

use anyhow::Context;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand, parser::ValueSource};
use clap_complete::ArgValueCandidates;
use octelium_files::Manifests;

use crate::{
    UsageError,
    config::{self, ClusterFlags, Settings},
    exit, help, names, nouns,
    session::Cluster,
    tips,
};

/// What `octeliumctl` is asked to do.
#[derive(Debug, Parser)]
#[command(name = "octeliumctl", version, about = "Administer an Octelium cluster", propagate_version = true)]
#[command(after_help = exit::HELP, next_help_heading = "Global options")]
pub struct Arguments {
    #[command(flatten)]
    cluster: ClusterOptions,

    /// Log out after a successful command [env: OCTELIUM_LOGOUT=]
    #[arg(long, global = true)]
    logout: bool,

    #[command(subcommand)]
    command: Command,

    /// The options that come from the command line and not from the environment.
    #[arg(skip)]
    given: ClusterFlags,
}

/// The options that choose a cluster.
#[derive(Debug, clap::Args)]
pub struct ClusterOptions {
    /// The domain of the cluster. Default: currentDomain in config.yaml
    #[arg(long, env = "OCTELIUM_DOMAIN", global = true, add = ArgValueCandidates::new(names::domains))]
    domain: Option<String>,

    /// The directory for config.yaml and the Session. `mem` stores nothing
    #[arg(long, env = "OCTELIUM_HOME", global = true, value_name = "PATH", value_hint = clap::ValueHint::DirPath)]
    homedir: Option<String>,

    /// Connect to this address instead of octelium-api.<domain>:443
    #[arg(long, env = "OCTELIUM_ADDRESS", global = true, value_name = "HOST[:PORT]")]
    address: Option<String>,

    /// Trust the CA certificates in this PEM file instead of the system's
    #[arg(long, env = "OCTELIUM_CA_FILE", global = true, value_name = "PATH", value_hint = clap::ValueHint::FilePath)]
    ca_file: Option<String>,
}

impl ClusterOptions {
    /// Their values.
    pub fn flags(&self) -> ClusterFlags {
        ClusterFlags {
            home: self.homedir.clone(),
            domain: self.domain.clone(),
            address: self.address.clone(),
            ca_file: self.ca_file.as_ref().map(Into::into),
        }
    }

    /// The values that the command line gives itself, and not the environment.
    pub fn given(&self, matches: &ArgMatches) -> ClusterFlags {
        let given = |id: &str, value: &Option<String>| {
            value.clone().filter(|_| matches.value_source(id) != Some(ValueSource::EnvVariable))
        };
        ClusterFlags {
            home: self.homedir.clone(),
            domain: given("domain", &self.domain),
            address: given("address", &self.address),
            ca_file: given("ca_file", &self.ca_file).map(Into::into),
        }
    }
}

// The hidden commands are earlier spellings, which scripts may still use. `help.rs` lists the others.
#[derive(Debug, Subcommand)]
enum Command {
    /// Create or update resources from manifests, as one change
    Apply(apply::Arguments),
    /// Show what `apply` would change, and who would gain or lose access
    Diff(diff::Arguments),
    /// Run PolicyTests against the cluster, with the manifests beside them planned but not applied
    Test(test::Arguments),
    /// List resources, or print one
    Get(Box<get::Arguments>),
    /// Show the details of resources
    Describe(describe::Arguments),
    /// Change a resource in an editor
    Edit(edit::Arguments),
    /// Change what `create` has made, with the same flags, or any field by its path
    #[command(
        override_usage = "octeliumctl set <NOUN> <NAME> [OPTIONS] [FIELD=VALUE]...\n       octeliumctl set [OPTIONS] <KIND> [NAME] <PATH=VALUE>..."
    )]
    Set(set::Arguments),
    /// Remove values, by the names of their flags or by their paths
    #[command(override_usage = "octeliumctl unset [OPTIONS] <KIND> [NAME] <FIELD>...")]
    Unset(Box<set::Line>),
    /// Create a Service, model, key, Budget, User, team or member, among others
    Create(create::Arguments),
    /// Replace the data of a Secret or Config, load prices, or unlink a User
    Update(update::Arguments),
    /// Delete resources by name or from manifests, or remove members and models
    #[command(aliases = ["del", "rm"])]
    Delete(delete::Arguments),
    /// Show a request that waits for a person and let it through once, or approve a Device or Authenticator
    Approve(decide::Arguments<decide::Approve>),
    /// Refuse a request that waits for a person, a Device or an Authenticator
    Reject(decide::Arguments<decide::Reject>),
    #[command(flatten)]
    Operate(operate::Command),
    /// Suspend a User, Session, Credential, Device, IdentityProvider or a team's Namespace immediately
    Lock(lock::Arguments),
    /// Lift a suspension
    Unlock(lock::Arguments),
    /// Show all that a User has and has made for others, and rotate those keys
    Offboard(offboard::Arguments),
    /// Show who changed what, and when
    History(history::Arguments),
    /// Undo a revision of the history, as one change
    Rollback(rollback::Arguments),
    /// Write resources as manifests for `apply`
    Export(export::Arguments),
    /// Turn another program's configuration into a manifest, or move a LiteLLM proxy here
    Import(import::Arguments),
    /// Save the whole configuration, including Secrets, encrypted with a passphrase
    Backup(backup::Arguments),
    /// Restore the configuration from a backup
    Restore(restore::Arguments),
    /// Show the documentation of a kind or field. Works offline
    Explain(explain::Arguments),
    /// Print a link that opens the console in a browser, with your rights
    Console,
    /// Print a link with which a person registers a passkey and logs in
    Invite(invite::Arguments),
    /// Accept a team's invitation, after which the team pays for your calls there and sees them
    Join(join::Join),
    /// Leave a team that you have joined, or decline its invitation
    Leave(join::Leave),
    /// Probe the KMS, the archive, identity providers, guards and MCP servers, or test one thing
    Check(check::Arguments),
    /// Log in to a cluster
    Login(login::Arguments),
    /// Log out and end the Session
    Logout,
    /// Show the current User and Session
    Whoami(whoami::Arguments),
    /// Print an access token for other programs, such as curl. With any of these options, it is a new task's
    Token(task::Limits),
    /// Run an agent or another program as a task: with some of your rights, and a budget of its own
    Run(run::Arguments),
    /// Revoke, lock or unlock a Session
    #[command(hide = true)]
    Session(session::Arguments),
    /// Search or follow the access records of all nodes
    Logs(logs::Arguments),
    /// Explain why a request was allowed or refused, or would be
    Why(Box<why::Arguments>),
    /// Erase a User's recorded prompts and stored conversations
    #[command(hide = true)]
    Content(content::Arguments),
    /// Write an archive for a bug report, without secrets or prompts
    Diagnose(diagnose::Arguments),
    /// Show the traffic of the last minute by Service, User and error
    Top(top::Arguments),
    /// Show the requests, errors and latency of up to 13 months by Service and tool, and unhealthy Services
    Traffic(traffic::Arguments),
    /// Show, drain or remove nodes
    #[command(hide = true)]
    Cluster(cluster::Arguments),
    /// Show, reset or release the counters of strict rate limits and budgets
    #[command(name = "ratelimit", hide = true)]
    RateLimit(rate_limit::Arguments),
    /// Show the tokens and the cost of requests to language models
    #[command(hide = true)]
    Usage(usage::Arguments),
    /// Show or load the prices of language models
    #[command(hide = true)]
    Price(price::Arguments),
    /// Show how a Service's endpoints and the providers of its models are doing
    #[command(hide = true)]
    Upstream(upstream::Arguments),
    /// List, approve or reject the requests that wait for a person
    #[command(alias = "approvals", hide = true)]
    Approval(approval::Arguments),
    /// List or end the tokens that people have given the gateway for upstreams
    #[command(hide = true)]
    Connection(connection::Arguments),
    /// Pin the tools of an MCP Service, or serve an MCP server that speaks stdio over HTTP
    Mcp(mcp::Arguments),
    /// Propose exceptions to a Service's OpenAPI document, from what shadow mode has recorded
    #[command(alias = "openapi")]
    Propose(openapi::Arguments),
    /// List the batches at model providers that are not charged yet, or free what one holds
    #[command(hide = true)]
    Batch(batch::Arguments),
    /// Purge cached responses, or show cache statistics
    #[command(hide = true)]
    Cache(cache::Arguments),
    /// Ask who may do what; manage your own Device and Authenticators
    Auth(auth::Arguments),
    /// Manage the clusters in config.yaml
    Config(clusters::Arguments),
    /// Show the version of this program
    Version(version::Arguments),
    /// Print the completion script for a shell
    Completion(completion::Arguments),
}

impl Command {
    /// Whether the command calls a cluster.
    fn needs_cluster(&self) -> bool {
        match self {
            Self::Version(_) | Self::Completion(_) | Self::Config(_) | Self::Explain(_) => false,
            Self::Operate(operate::Command::Finish(operate::Finish::Sandbox { .. })) => false,
            Self::Import(arguments) => arguments.needs_cluster(),
            Self::Mcp(arguments) => arguments.serve().is_none(),
            Self::Check(arguments) => arguments.ingress().is_none(),
            _ => true,
        }
    }

    /// Whether the command handles Ctrl-C itself.
    fn handles_interrupts(&self) -> bool {
        match self {
            Self::Get(arguments) => arguments.watches(),
            Self::Describe(arguments) => arguments.watches(),
            Self::Cluster(arguments) => arguments.watches(),
            Self::Logs(arguments) => arguments.follow,
            Self::Top(arguments) => arguments.is_live(),
            Self::Edit(_) | Self::Backup(_) | Self::Import(_) => true,
            _ => false,
        }
    }
}

/// Parses the command line. If it is invalid, the process exits with code 2.
pub fn parse() -> Arguments {
    let command = Arguments::command();
    let words = nouns::after_verb(&command, std::env::args_os().collect());
    let matches = command.try_get_matches_from(&words).unwrap_or_else(|error| {
        let mut command = help::add(Arguments::command());
        if error.use_stderr() {
            // Otherwise the usage line would show options from the environment as if they were required.
            command = command.mut_args(|argument| argument.env(clap::builder::Resettable::Reset));
        }
        tips::revise(command.try_get_matches_from(&words).err().unwrap_or(error)).exit()
    });
    let mut arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    crate::writer::begin(matches.subcommand_name().unwrap_or_default());
    arguments.given = arguments.cluster.given(&matches);
    arguments
}

/// Runs the command.
///
/// # Errors
/// If any part of it failed or was refused.
pub(crate) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let done = dispatch(&arguments).await;
    done.map_err(|error| match &arguments.command {
        Command::Diff(_) => exit::apart_from_one(error, "cannot compare"),
        Command::Test(arguments) => test::failure(arguments, error),
        _ => error,
    })
}

async fn dispatch(arguments: &Arguments) -> anyhow::Result<()> {
    let flags = arguments.cluster.flags();
    let open = || Cluster::new(Settings::resolve(&flags)?);
    if arguments.logout && !arguments.command.needs_cluster() {
        return Err(UsageError("--logout: this command does not use a Session".into()).into());
    }
    // These need no cluster, or end the Session themselves.
    match &arguments.command {
        Command::Version(arguments) => return version::run(arguments),
        Command::Completion(arguments) => return completion::run(arguments),
        // Only the command line is written to config.yaml, never the environment.
        Command::Config(of_config) => return clusters::run(&arguments.given, of_config).await,
        Command::Explain(arguments) => return explain::run(arguments),
        Command::Import(arguments) if !arguments.needs_cluster() => {
            let current = Box::pin(names::current_service(&flags, arguments.updated_service())).await;
            let is_team = Box::pin(names::is_team(&flags, arguments.possible_team())).await;
            let features = match arguments.is_of_litellm() {
                true => Box::pin(migrate::features(&flags)).await,
                false => import::Features::ALL,
            };
            return import::run(arguments, is_team, current.as_ref(), features);
        }
        Command::Mcp(arguments) if let Some(arguments) = arguments.serve() => return mcp::serve::run(arguments).await,
        Command::Check(arguments) if let Some(arguments) = arguments.ingress() => {
            return check::ingress::run(arguments);
        }
        Command::Operate(operate::Command::Finish(operate::Finish::Sandbox { discard })) => {
            return run::finish_sandboxes(*discard);
        }
        Command::Logout => return logout::run(&mut open()?).await,
        _ => {}
    }
    // Manifests are validated before any cluster is selected.
    let manifests = match &arguments.command {
        Command::Apply(arguments) => arguments.selection.read()?,
        Command::Diff(arguments) => arguments.selection.read()?,
        Command::Test(arguments) => test::read(arguments)?,
        _ => Manifests::default(),
    };
    let mut cluster = open()?;
    let logout = arguments.logout || config::flag("OCTELIUM_LOGOUT")?;
    if logout {
        cluster.needs_kept_session()?;
    }
    // What these print needs their Session.
    if matches!(arguments.command, Command::Token(_) | Command::Console) {
        if logout {
            return Err(UsageError("logging out would invalidate the printed token".into()).into());
        }
        return match &arguments.command {
            Command::Token(limits) => Box::pin(token::run(&mut cluster, limits)).await,
            _ => Box::pin(console::run(&mut cluster)).await,
        };
    }
    // `run` passes signals on, and waits for its command.
    if !matches!(arguments.command, Command::Run(_)) {
        cluster.end_with_process(arguments.command.handles_interrupts())?;
    }
    let done = Box::pin(command(&mut cluster, arguments, manifests, logout)).await;
    cluster.end_temporary_session().await;
    done
}

/// Runs a command that calls the cluster.
async fn command(
    cluster: &mut Cluster,
    arguments: &Arguments,
    manifests: Manifests,
    logout: bool,
) -> anyhow::Result<()> {
    let mut differs = false;
    let mut code = 0;
    match &arguments.command {
        Command::Run(arguments) => code = Box::pin(run::run(cluster, arguments)).await?,
        Command::Diff(arguments) => differs = Box::pin(diff::run(cluster, arguments, manifests.documents)).await?,
        Command::Test(arguments) => differs = Box::pin(test::run(cluster, arguments, manifests)).await?,
        Command::Import(arguments) if let Some(migration) = arguments.migration() => {
            Box::pin(migrate::run(cluster, &migration)).await?;
        }
        Command::Import(arguments) if let Some(keys) = arguments.keys() => {
            Box::pin(migrate::keys::run(cluster, keys)).await?;
        }
        Command::Describe(arguments) => Box::pin(describe::run(cluster, arguments)).await?,
        Command::Apply(arguments) => Box::pin(apply::run(cluster, arguments, manifests.documents)).await?,
        Command::Get(arguments) => Box::pin(get::run(cluster, arguments)).await?,
        Command::Set(arguments) => Box::pin(set::set(cluster, arguments)).await?,
        Command::Unset(arguments) => Box::pin(set::unset(cluster, arguments)).await?,
        Command::Edit(arguments) => Box::pin(edit::run(cluster, arguments)).await?,
        Command::Create(arguments) => Box::pin(create::run(cluster, arguments)).await?,
        Command::Update(arguments) => Box::pin(update::run(cluster, arguments)).await?,
        Command::Delete(arguments) => Box::pin(delete::run(cluster, arguments)).await?,
        Command::Approve(arguments) => Box::pin(decide::approve(cluster, arguments)).await?,
        Command::Reject(arguments) => Box::pin(decide::reject(cluster, arguments)).await?,
        Command::Operate(command) => Box::pin(operate::run(cluster, command)).await?,
        Command::Lock(arguments) => Box::pin(lock::run(cluster, arguments, true)).await?,
        Command::Unlock(arguments) => Box::pin(lock::run(cluster, arguments, false)).await?,
        Command::Offboard(arguments) => Box::pin(offboard::run(cluster, arguments)).await?,
        Command::History(arguments) => Box::pin(history::run(cluster, arguments)).await?,
        Command::Rollback(arguments) => Box::pin(rollback::run(cluster, arguments)).await?,
        Command::Export(arguments) => Box::pin(export::run(cluster, arguments)).await?,
        Command::Backup(arguments) => Box::pin(backup::run(cluster, arguments)).await?,
        Command::Restore(arguments) => Box::pin(restore::run(cluster, arguments)).await?,
        Command::Login(of_login) => Box::pin(login::run(cluster, of_login, &arguments.given)).await?,
        Command::Invite(arguments) => Box::pin(invite::run(cluster, arguments)).await?,
        Command::Join(arguments) => Box::pin(join::join(cluster, arguments)).await?,
        Command::Leave(arguments) => Box::pin(join::leave(cluster, arguments)).await?,
        Command::Check(arguments) => Box::pin(check::run(cluster, arguments)).await?,
        Command::Whoami(arguments) => Box::pin(whoami::run(cluster, arguments)).await?,
        Command::Session(arguments) => Box::pin(session::run(cluster, &arguments.command)).await?,
        Command::Cluster(arguments) => Box::pin(cluster::run(cluster, arguments)).await?,
        Command::Logs(arguments) => Box::pin(logs::run(cluster, arguments)).await?,
        Command::Traffic(arguments) => Box::pin(traffic::run(cluster, arguments)).await?,
        Command::Why(arguments) => Box::pin(why::run(cluster, arguments)).await?,
        Command::Content(arguments) => Box::pin(content::run(cluster, arguments)).await?,
        Command::Diagnose(arguments) => Box::pin(diagnose::run(cluster, arguments)).await?,
        Command::Top(arguments) => Box::pin(top::run(cluster, arguments)).await?,
        Command::RateLimit(arguments) => Box::pin(rate_limit::run(cluster, arguments)).await?,
        Command::Price(arguments) => Box::pin(price::run(cluster, arguments)).await?,
        Command::Upstream(arguments) => Box::pin(upstream::run(cluster, arguments)).await?,
        Command::Approval(arguments) => Box::pin(approval::run(cluster, arguments)).await?,
        Command::Connection(arguments) => Box::pin(connection::run(cluster, arguments)).await?,
        Command::Usage(arguments) => Box::pin(usage::run(cluster, arguments)).await?,
        Command::Propose(arguments) => Box::pin(openapi::run(cluster, arguments)).await?,
        Command::Batch(arguments) => Box::pin(batch::run(cluster, arguments)).await?,
        Command::Cache(arguments) => Box::pin(cache::run(cluster, arguments)).await?,
        Command::Mcp(arguments) => Box::pin(mcp::run(cluster, arguments)).await?,
        Command::Auth(arguments) => Box::pin(auth::run(cluster, arguments)).await?,
        Command::Logout
        | Command::Token(_)
        | Command::Console
        | Command::Config(_)
        | Command::Version(_)
        | Command::Completion(_)
        | Command::Import(_)
        | Command::Explain(_) => {}
    }
    if logout {
        cluster.logout().await.context("the command succeeded, but logging out did not")?;
    }
    if code != 0 {
        return Err(exit::OfCommand(code).into());
    }
    if differs { Err(exit::Differences.into()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }
}
