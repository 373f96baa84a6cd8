//! The commands, one file for each verb.

mod apply;
mod auth;
mod backup;
mod cache;
mod cluster;
mod clusters;
mod completion;
mod create;
mod delete;
mod edit;
mod explain;
mod export;
mod get;
mod lock;
pub mod login;
pub mod logout;
mod logs;
mod passphrase;
mod rate_limit;
mod restore;
mod session;
mod token;
mod top;
mod update;
mod version;
pub mod whoami;

use anyhow::Context;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand, parser::ValueSource};
use clap_complete::ArgValueCandidates;
use octelium_api::manifest::Document;

use crate::{
    UsageError,
    config::{self, ClusterFlags, Settings},
    exit, names,
    session::Cluster,
};

/// What `octeliumctl` is asked to do.
#[derive(Debug, Parser)]
#[command(name = "octeliumctl", version, about = "Administers an Octelium cluster", propagate_version = true)]
#[command(after_help = exit::HELP, next_help_heading = "Global options")]
pub struct Arguments {
    #[command(flatten)]
    cluster: ClusterOptions,

    /// Log out after a successful command [env: OCTELIUM_LOGOUT=]
    #[arg(long, global = true)]
    logout: bool,

    #[command(subcommand)]
    command: Command,

    /// What of the above the command line says itself, and not the environment.
    #[arg(skip)]
    given: ClusterFlags,
}

/// The options that choose a cluster.
#[derive(Debug, clap::Args)]
pub struct ClusterOptions {
    /// The cluster's domain; default: currentDomain of <home>/config.yaml
    #[arg(long, env = "OCTELIUM_DOMAIN", global = true, add = ArgValueCandidates::new(names::domains))]
    domain: Option<String>,

    /// Where configuration and state are; `mem`: keep no state
    #[arg(long, env = "OCTELIUM_HOME", global = true, value_name = "PATH", value_hint = clap::ValueHint::DirPath)]
    homedir: Option<String>,

    /// Where to connect, instead of octelium-api.<domain>:443
    #[arg(long, env = "OCTELIUM_ADDRESS", global = true, value_name = "HOST[:PORT]")]
    address: Option<String>,

    /// PEM certificates of the authorities to trust, instead of the system's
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

#[derive(Debug, Subcommand)]
enum Command {
    /// Create, update and, with --prune, delete resources by manifests, as one change
    Apply(apply::Arguments),
    /// Show one resource, or list those of a kind, once or with --watch as they change
    Get(get::Arguments),
    /// Change a resource in an editor
    Edit(edit::Arguments),
    /// Create a Secret, Config, Credential or Namespace
    Create(create::Arguments),
    /// Replace the data of a Secret or Config, or decide about a Device or Authenticator
    Update(update::Arguments),
    /// Delete resources
    #[command(visible_aliases = ["del", "rm"])]
    Delete(delete::Arguments),
    /// Suspend a User, Session, Credential, Device or IdentityProvider at once
    Lock(lock::Arguments),
    /// End a suspension
    Unlock(lock::Arguments),
    /// Write resources as manifests that `apply` takes back
    Export(export::Arguments),
    /// Save the whole configuration with its Secrets, sealed under a passphrase
    Backup(backup::Arguments),
    /// Make the configuration what a backup says: up to 12 MiB as one change, a larger one as several that can be made
    /// again
    Restore(restore::Arguments),
    /// Show what the members of a kind mean; needs no cluster
    Explain(explain::Arguments),
    /// Start a Session
    Login(login::Arguments),
    /// End the Session
    Logout,
    /// Show who is logged in
    Whoami(whoami::Arguments),
    /// Print an access token for other programs: curl -H "Authorization: Bearer $(octeliumctl token)"
    Token,
    /// End or suspend somebody's Session, and wait until no node lets it pass
    Session(session::Arguments),
    /// Print the recent access records of all nodes, or with --follow new ones as they come
    Logs(logs::Arguments),
    /// Show the last minute's traffic by Service, User and error, live
    Top(top::Arguments),
    /// The cluster's nodes: how they are, and how they leave
    Cluster(cluster::Arguments),
    /// Who is near or over which strict rate limit, now
    #[command(name = "ratelimit")]
    RateLimit(rate_limit::Arguments),
    /// Purge stored responses, or show what the caches hold
    Cache(cache::Arguments),
    /// The Session's own Device and Authenticators
    Auth(auth::Arguments),
    /// The clusters that this program knows
    Config(clusters::Arguments),
    /// Show the version of this program
    Version(version::Arguments),
    /// Write a shell's completion script
    Completion(completion::Arguments),
}

impl Command {
    /// Whether it is about a cluster at all.
    fn needs_cluster(&self) -> bool {
        !matches!(self, Self::Version(_) | Self::Completion(_) | Self::Config(_) | Self::Explain(_))
    }

    /// Whether Ctrl-C is an ordinary end of it, or meant for another program.
    fn handles_interrupts(&self) -> bool {
        match self {
            Self::Get(arguments) => arguments.watches(),
            Self::Cluster(arguments) => arguments.watches(),
            Self::Logs(arguments) => arguments.follow,
            Self::Top(arguments) => arguments.is_live(),
            Self::Edit(_) | Self::Backup(_) => true,
            _ => false,
        }
    }
}

/// Reads the command line; what can't be understood ends the process with code 2.
pub fn parse() -> Arguments {
    let matches = Arguments::command().try_get_matches().unwrap_or_else(|error| {
        if error.use_stderr() {
            // With what the environment gives, the usage line would show that as if it were needed.
            let plain = Arguments::command().mut_args(|argument| argument.env(clap::builder::Resettable::Reset));
            plain.try_get_matches().err().unwrap_or(error).exit()
        }
        error.exit()
    });
    let mut arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    arguments.given = arguments.cluster.given(&matches);
    arguments
}

/// Runs the command; `Ok` only if everything asked for was done.
///
/// # Errors
/// What was refused or failed.
pub async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let flags = arguments.cluster.flags();
    let open = || Cluster::new(Settings::resolve(&flags)?);
    if arguments.logout && !arguments.command.needs_cluster() {
        return Err(UsageError("--logout: this command has no Session that could end".into()).into());
    }
    // These need no cluster, or end the Session themselves.
    match &arguments.command {
        Command::Version(arguments) => return version::run(arguments),
        Command::Completion(arguments) => return completion::run(arguments),
        // What config.yaml is to say is said on the command line alone.
        Command::Config(of_config) => return clusters::run(&arguments.given, of_config).await,
        Command::Explain(arguments) => return explain::run(arguments),
        Command::Logout => return logout::run(&mut open()?).await,
        _ => {}
    }
    // Manifests are judged without any cluster.
    let documents = match &arguments.command {
        Command::Apply(arguments) => apply::read(arguments)?,
        _ => Vec::new(),
    };
    let mut cluster = open()?;
    let logout = arguments.logout || config::flag("OCTELIUM_LOGOUT")?;
    if logout {
        cluster.needs_kept_session()?;
    }
    if matches!(arguments.command, Command::Token) {
        if logout {
            return Err(UsageError("logging out would end the token that is printed".into()).into());
        }
        return token::run(&mut cluster).await;
    }
    cluster.end_with_process(arguments.command.handles_interrupts())?;
    let done = Box::pin(command(&mut cluster, &arguments, documents, logout)).await;
    cluster.end_temporary_session().await;
    done
}

/// Runs a command that calls the cluster.
async fn command(
    cluster: &mut Cluster,
    arguments: &Arguments,
    documents: Vec<Document>,
    logout: bool,
) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Apply(arguments) => Box::pin(apply::run(cluster, arguments, documents)).await?,
        Command::Get(arguments) => Box::pin(get::run(cluster, arguments)).await?,
        Command::Edit(arguments) => Box::pin(edit::run(cluster, arguments)).await?,
        Command::Create(arguments) => Box::pin(create::run(cluster, arguments)).await?,
        Command::Update(arguments) => Box::pin(update::run(cluster, arguments)).await?,
        Command::Delete(arguments) => Box::pin(delete::run(cluster, arguments)).await?,
        Command::Lock(arguments) => Box::pin(lock::run(cluster, arguments, true)).await?,
        Command::Unlock(arguments) => Box::pin(lock::run(cluster, arguments, false)).await?,
        Command::Export(arguments) => Box::pin(export::run(cluster, arguments)).await?,
        Command::Backup(arguments) => Box::pin(backup::run(cluster, arguments)).await?,
        Command::Restore(arguments) => Box::pin(restore::run(cluster, arguments)).await?,
        Command::Login(of_login) => Box::pin(login::run(cluster, of_login, &arguments.given)).await?,
        Command::Whoami(arguments) => Box::pin(whoami::run(cluster, arguments)).await?,
        Command::Session(arguments) => Box::pin(session::run(cluster, arguments)).await?,
        Command::Cluster(arguments) => Box::pin(cluster::run(cluster, arguments)).await?,
        Command::Logs(arguments) => Box::pin(logs::run(cluster, arguments)).await?,
        Command::Top(arguments) => Box::pin(top::run(cluster, arguments)).await?,
        Command::RateLimit(arguments) => Box::pin(rate_limit::run(cluster, arguments)).await?,
        Command::Cache(arguments) => Box::pin(cache::run(cluster, arguments)).await?,
        Command::Auth(arguments) => Box::pin(auth::run(cluster, arguments)).await?,
        Command::Logout
        | Command::Token
        | Command::Config(_)
        | Command::Version(_)
        | Command::Completion(_)
        | Command::Explain(_) => {}
    }
    if logout {
        cluster.logout().await.context("the command succeeded, but logging out did not")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }
}
