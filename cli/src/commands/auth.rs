//! `auth`: who has which rights, and the Device and the Authenticators of the Session's own User.

pub mod authenticator;
mod can_i;
pub mod device;
mod review;
pub mod totp;

use clap::{Subcommand, ValueEnum};
use octelium_api::auth::authenticator::status::Type;

use crate::{
    output::{self, Format, plain},
    session::Cluster,
};

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Say whether you may do something to a resource, and why
    CanI(can_i::Arguments),
    /// List who can call a Service or administer, and by which rule
    WhoCan(review::WhoCan),
    /// List everybody's access, last log-in and keys
    Review(review::Review),
    /// Register this machine as a Device of your User
    #[command(visible_alias = "dev")]
    Device(Device),
    /// Authenticate this Session with a second factor
    #[command(visible_alias = "authn")]
    Authenticator {
        /// The name of the Authenticator
        name: String,
    },
    /// Create an Authenticator
    Create(Create),
    /// List your Authenticators
    Get(Get),
    /// Delete an Authenticator
    #[command(visible_aliases = ["del", "rm"])]
    Delete(Delete),
}

#[derive(Debug, clap::Args)]
struct Device {
    #[command(subcommand)]
    command: Option<DeviceCommand>,
}

#[derive(Debug, Subcommand)]
enum DeviceCommand {
    /// Register this machine. This is the default
    Register,
}

#[derive(Debug, clap::Args)]
struct Create {
    #[command(subcommand)]
    command: CreateCommand,
}

#[derive(Debug, Subcommand)]
enum CreateCommand {
    /// Create an Authenticator, and register it with a code of your app
    #[command(visible_alias = "authn")]
    Authenticator {
        /// The type of the Authenticator
        #[arg(long, value_enum)]
        r#type: Factor,
        /// A name for people to read
        #[arg(long, default_value = "", hide_default_value = true)]
        display_name: String,
        /// Print the Authenticator in this format
        #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
        out: Option<Format>,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Factor {
    Totp,
    Tpm,
}

#[derive(Debug, clap::Args)]
struct Get {
    #[command(subcommand)]
    command: GetCommand,
}

#[derive(Debug, Subcommand)]
enum GetCommand {
    /// List your Authenticators, or print one
    #[command(visible_aliases = ["authn", "authen", "authenticators"])]
    Authenticator {
        /// The name of an Authenticator
        name: Option<String>,
        /// Output format. Default: a table, or YAML for a single Authenticator
        #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
        out: Option<Format>,
    },
}

#[derive(Debug, clap::Args)]
struct Delete {
    #[command(subcommand)]
    command: DeleteCommand,
}

#[derive(Debug, Subcommand)]
enum DeleteCommand {
    /// Delete an Authenticator
    #[command(visible_aliases = ["authn", "authen"])]
    Authenticator {
        /// The name of the Authenticator
        name: String,
    },
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no Session of our own, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::CanI(arguments) => can_i::run(cluster, arguments).await,
        Command::WhoCan(arguments) => review::who_can(cluster, arguments).await,
        Command::Review(arguments) => review::run(cluster, arguments).await,
        Command::Device(Device { command: None | Some(DeviceCommand::Register) }) => {
            device::register(cluster).await?;
            Ok(output::result("This machine is registered as a Device\n")?)
        }
        Command::Authenticator { name } => authenticator::pass(cluster, name).await,
        Command::Create(Create { command: CreateCommand::Authenticator { r#type, display_name, out } }) => {
            let r#type = match r#type {
                Factor::Totp => Type::Totp,
                Factor::Tpm => Type::Tpm,
            };
            authenticator::create(cluster, r#type, display_name, *out).await
        }
        Command::Get(Get { command: GetCommand::Authenticator { name: Some(name), out } }) => {
            authenticator::show(cluster, name, out.unwrap_or(Format::Yaml)).await
        }
        Command::Get(Get { command: GetCommand::Authenticator { name: None, out } }) => {
            authenticator::list(cluster, *out).await
        }
        Command::Delete(Delete { command: DeleteCommand::Authenticator { name } }) => {
            authenticator::delete(cluster, name).await?;
            Ok(output::result(&format!("Authenticator {} deleted\n", plain(name)))?)
        }
    }
}
