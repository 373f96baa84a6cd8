//! `create`: creates a resource without a manifest.

pub mod change;
pub mod config;
pub mod credential;
mod described;
pub mod exception;
pub mod fields;
mod flags;
pub mod key;
pub mod member;
pub mod model_service;
pub mod part;
pub mod secret;
mod service;
pub mod team;

use clap::Subcommand;
use octelium_api::{Object, meta::Metadata};

use self::change::Options;
use crate::{
    output::{self, plain},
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
    #[command(flatten)]
    Described(Box<described::Arguments>),
    /// Create an API key for a model, a Service or a User
    #[command(visible_aliases = ["keys", "apikey"])]
    Key(Box<key::Arguments>),
    /// Add people to a Group or a team
    #[command(alias = "members")]
    Member(member::Arguments),
    /// Give one person another amount in a Budget, until a day
    #[command(alias = "exceptions")]
    Exception(exception::Arguments),
    /// Create a Secret
    #[command(visible_aliases = ["sec", "secrets"])]
    Secret(secret::Arguments),
    /// Create a Config
    #[command(visible_aliases = ["cfg", "conf"])]
    Config(config::Arguments),
    /// Create a Credential and its token
    #[command(visible_aliases = ["cred", "creds", "credentials"])]
    Credential(credential::Arguments),
}

/// Creates it.
///
/// # Errors
/// If the input can't be read, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Described(arguments) => Box::pin(described::run(cluster, arguments)).await,
        Command::Key(arguments) => Box::pin(key::run(cluster, arguments)).await,
        Command::Member(arguments) => Box::pin(member::create(cluster, arguments)).await,
        Command::Exception(arguments) => Box::pin(exception::create(cluster, arguments)).await,
        Command::Secret(arguments) => Box::pin(secret::run(cluster, arguments)).await,
        Command::Config(arguments) => Box::pin(config::run(cluster, arguments)).await,
        Command::Credential(arguments) => Box::pin(credential::run(cluster, arguments)).await,
    }
}

/// Metadata with only this name.
pub fn named(name: &str) -> Metadata {
    Metadata { name: name.to_owned(), ..Default::default() }
}

/// Creates one resource by the method for its kind, which a Policy may allow alone, and reports it.
async fn alone(cluster: &mut Cluster, object: &Object, options: &Options) -> anyhow::Result<()> {
    macro_rules! call {
        ($method:ident, $resource:ident) => {
            Box::pin(cluster.core(async |core| core.$method($resource.clone()).await)).await.map(Object::from)
        };
    }
    // Those methods have no dry run.
    let created = match (!options.dry_run.is_set()).then_some(object) {
        Some(Object::User(user)) => call!(create_user, user),
        Some(Object::Group(group)) => call!(create_group, group),
        Some(Object::Namespace(namespace)) => call!(create_namespace, namespace),
        Some(Object::Secret(secret)) => call!(create_secret, secret),
        Some(Object::Config(config)) => call!(create_config, config),
        _ => return options.commit(cluster, vec![change::put(None, object)]).await,
    };

    let created = created.map_err(perhaps_done)?;
    let text = match options.out {
        Some(format) => output::resource(&created, format)?,
        None => sentence(&created),
    };
    Ok(output::result(&text)?)
}

fn sentence(object: &Object) -> String {
    format!("{} `{}` successfully created\n", object.kind(), plain(object.name()))
}
