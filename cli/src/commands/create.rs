//! `create`: creates a resource without a manifest.

mod budget;
pub mod change;
pub mod config;
pub mod credential;
mod flags;
mod identity_provider;
pub mod key;
pub mod member;
pub mod model;
pub mod model_service;
mod notifier;
mod policy;
pub mod provider;
pub mod secret;
mod service;
pub mod team;
mod user;

use clap::Subcommand;
use octelium_api::{Object, core, meta::Metadata};

use crate::{
    output::{self, Format, plain},
    rpc::perhaps_done,
    session::Cluster,
};

/// What to create.
#[derive(Debug, clap::Args)]
#[command(after_help = "To create resources from manifests, run `octeliumctl apply -f FILE`.")]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Publish an API, a web application or MCP servers
    #[command(visible_alias = "svc", alias = "services")]
    Service(Box<service::Arguments>),
    /// Add a provider of language models, with its API key
    #[command(alias = "providers")]
    Provider(Box<provider::Arguments>),
    /// Add a model that callers can ask for, with its fallbacks
    #[command(alias = "models")]
    Model(Box<model::Arguments>),
    /// Create or rotate an API key for a model, a Service or a User
    #[command(visible_aliases = ["keys", "apikey"])]
    Key(Box<key::Arguments>),
    /// Limit the spending on models
    #[command(alias = "budgets")]
    Budget(Box<budget::Arguments>),
    /// Create a User
    #[command(visible_alias = "usr")]
    User(user::UserArguments),
    /// Create a Group
    #[command(visible_alias = "grp")]
    Group(user::GroupArguments),
    /// Create a team, whose owners manage its resources
    #[command(alias = "teams")]
    Team(Box<team::Arguments>),
    /// Add people to a Group or a team
    #[command(alias = "members")]
    Member(member::Arguments),
    /// Set up single sign-on
    #[command(name = "identityprovider", visible_alias = "idp", aliases = ["identityproviders", "identity-provider"])]
    IdentityProvider(Box<identity_provider::Arguments>),
    /// Create a Policy from expressions
    #[command(visible_alias = "pol", alias = "policies")]
    Policy(policy::Arguments),
    /// Create a Namespace
    #[command(visible_alias = "ns")]
    Namespace(Namespace),
    /// Create a Secret
    #[command(visible_aliases = ["sec", "secrets"])]
    Secret(secret::Arguments),
    /// Create a Config
    #[command(visible_aliases = ["cfg", "conf"])]
    Config(config::Arguments),
    /// Create a Credential and its token
    #[command(visible_aliases = ["cred", "creds", "credentials"])]
    Credential(credential::Arguments),
    /// Send notifications to Slack or another webhook
    #[command(alias = "notifiers")]
    Notifier(Box<notifier::Arguments>),
}

#[derive(Debug, clap::Args)]
struct Namespace {
    /// The name of the Namespace
    name: String,
    /// Print the Namespace in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Creates it.
///
/// # Errors
/// If the input can't be read, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Namespace(arguments) => {
            let namespace = core::Namespace {
                metadata: Some(named(&arguments.name)),
                spec: Some(core::namespace::Spec::default()),
                ..Default::default()
            };
            let created = cluster.core(async |core| core.create_namespace(namespace.clone()).await).await;
            tell(&created.map_err(perhaps_done)?.into(), arguments.out)
        }
        Command::User(arguments) => user::user(cluster, arguments).await,
        Command::Group(arguments) => user::group(cluster, arguments).await,
        Command::Secret(arguments) => secret::run(cluster, arguments).await,
        Command::Config(arguments) => config::run(cluster, arguments).await,
        Command::Credential(arguments) => credential::run(cluster, arguments).await,
        Command::Key(arguments) => Box::pin(key::run(cluster, arguments)).await,
        Command::Service(arguments) => Box::pin(service::run(cluster, arguments)).await,
        Command::Provider(arguments) => Box::pin(provider::create(cluster, arguments)).await,
        Command::Model(arguments) => Box::pin(model::create(cluster, arguments)).await,
        Command::Budget(arguments) => Box::pin(budget::run(cluster, arguments)).await,
        Command::Team(arguments) => Box::pin(team::create(cluster, arguments)).await,
        Command::Member(arguments) => Box::pin(member::create(cluster, arguments)).await,
        Command::IdentityProvider(arguments) => Box::pin(identity_provider::run(cluster, arguments)).await,
        Command::Policy(arguments) => Box::pin(policy::run(cluster, arguments)).await,
        Command::Notifier(arguments) => Box::pin(notifier::run(cluster, arguments)).await,
    }
}

/// Metadata with only this name.
pub fn named(name: &str) -> Metadata {
    Metadata { name: name.to_owned(), ..Default::default() }
}

/// Reports that `object` was created, or prints it in the requested format.
fn tell(object: &Object, out: Option<Format>) -> anyhow::Result<()> {
    let text = match out {
        Some(format) => output::resource(object, format)?,
        None => sentence(object),
    };
    Ok(output::result(&text)?)
}

fn sentence(object: &Object) -> String {
    format!("{} `{}` successfully created\n", object.kind(), plain(object.name()))
}
