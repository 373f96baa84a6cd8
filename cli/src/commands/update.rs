//! `update`: what is changed by a command rather than by a manifest. All else of the resource stays.

use clap::Subcommand;
use clap_complete::ArgValueCompleter;
use octelium_api::{
    Kind, Object,
    control::UnlinkUserRequest,
    core::{Authenticator, Config, Device, Secret, authenticator, device},
};
use tonic::{Code, Request, Status, metadata::MetadataValue};

use super::{
    create::{config, secret},
    price,
};
use crate::{
    input, kinds, names,
    output::{self, Format, plain},
    rpc::{self, perhaps_done},
    session::Cluster,
};

/// What to update.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Replace the value of a Secret
    #[command(visible_aliases = ["sec", "secrets"])]
    Secret(SecretArguments),
    /// Replace the data of a Config
    #[command(visible_aliases = ["cfg", "conf"])]
    Config(ConfigArguments),
    /// Load the prices and limits of models over the built-in ones, in place of those loaded before
    #[command(alias = "price")]
    Prices(price::Load),
    /// Approve or reject a Device
    #[command(hide = true, alias = "dev")]
    Device(Decision),
    /// Approve or reject an Authenticator
    #[command(hide = true, alias = "authn")]
    Authenticator(Decision),
    /// Remove a User's link to their account at an IdentityProvider
    #[command(visible_alias = "usr")]
    User {
        /// The name of the resource
        #[arg(add = ArgValueCompleter::new(names::complete))]
        name: String,
        /// The IdentityProvider. The User's Sessions from it end, and the next log-in can link another account
        #[arg(long, value_name = "PROVIDER")]
        unlink: String,
    },
}

#[derive(Debug, clap::Args)]
struct SecretArguments {
    /// The name of the resource
    #[arg(add = ArgValueCompleter::new(names::complete))]
    name: String,
    #[command(flatten)]
    content: secret::Content,
    /// Print the Secret in this format, without its value
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

#[derive(Debug, clap::Args)]
struct ConfigArguments {
    /// The name of the resource
    #[arg(add = ArgValueCompleter::new(names::complete))]
    name: String,
    #[command(flatten)]
    source: input::Source,
    /// Print the Config in this format, without its data
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

#[derive(Debug, clap::Args)]
struct Decision {
    #[command(flatten)]
    which: Which,
    /// Allow its use
    #[arg(long, conflicts_with = "reject")]
    approve: bool,
    /// Forbid its use
    #[arg(long)]
    reject: bool,
}

/// Which Device or Authenticator.
#[derive(Debug, clap::Args)]
pub struct Which {
    /// The name of the resource
    #[arg(add = ArgValueCompleter::new(names::complete))]
    name: String,
    /// Print the resource in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Reads the resource, changes that one thing of it and writes it back, unless somebody else changed it meanwhile.
///
/// # Errors
/// If there is no such resource, the input can't be read, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Secret(arguments) => {
            let (public, data) = arguments.content.read(&arguments.name, cluster.settings())?;
            let (mut secret, read): (Secret, _) = get(cluster, Kind::Secret, &arguments.name).await?;
            secret.data = Some(data);
            let spec = secret.spec.get_or_insert_default();
            spec.data = public.or(spec.data.take());
            let updated = cluster.core(async |core| core.update_secret(read.matching(secret.clone())?).await).await;
            tell(&updated.map_err(|error| read.explain(error))?.into(), arguments.out)
        }
        Command::Config(arguments) => {
            let data = config::data(&arguments.source)?;
            let (mut config, read): (Config, _) = get(cluster, Kind::Config, &arguments.name).await?;
            config.data = Some(data);
            config.spec.get_or_insert_default();
            let updated = cluster.core(async |core| core.update_config(read.matching(config.clone())?).await).await;
            tell(&updated.map_err(|error| read.explain(error))?.into(), arguments.out)
        }
        Command::User { name, unlink } => {
            let request = UnlinkUserRequest { user: name.clone(), identity_provider: unlink.clone() };
            cluster.control(async |control| control.unlink_user(request.clone()).await).await.map_err(perhaps_done)?;
            Ok(output::result(&format!("User `{}` unlinked from `{}`\n", plain(name), plain(unlink)))?)
        }
        Command::Device(arguments) => arguments.run(cluster, Kind::Device).await,
        Command::Authenticator(arguments) => arguments.run(cluster, Kind::Authenticator).await,
        Command::Prices(arguments) => price::load(cluster, arguments).await,
    }
}

impl Decision {
    async fn run(&self, cluster: &mut Cluster, kind: Kind) -> anyhow::Result<()> {
        // Scripts may count on this being no failure.
        if !self.approve && !self.reject {
            output::note("nothing to change: pass --approve or --reject");
            return Ok(());
        }
        Box::pin(decide(cluster, kind, &self.which, self.approve)).await
    }
}

/// Approves or rejects a Device or an Authenticator.
///
/// # Errors
/// If there is no such resource, or the server refuses.
pub(crate) async fn decide(cluster: &mut Cluster, kind: Kind, which: &Which, is_approved: bool) -> anyhow::Result<()> {
    if kind == Kind::Device {
        use device::spec::State;
        let (mut device, read): (Device, _) = get(cluster, kind, &which.name).await?;
        device.spec.get_or_insert_default().set_state(if is_approved { State::Active } else { State::Rejected });
        let updated = cluster.core(async |core| core.update_device(read.matching(device.clone())?).await).await;
        tell(&updated.map_err(|error| read.explain(error))?.into(), which.out)
    } else {
        use authenticator::spec::State;
        let (mut authenticator, read): (Authenticator, _) = get(cluster, kind, &which.name).await?;
        authenticator.spec.get_or_insert_default().set_state(if is_approved { State::Active } else { State::Rejected });
        let updated =
            cluster.core(async |core| core.update_authenticator(read.matching(authenticator.clone())?).await).await;
        tell(&updated.map_err(|error| read.explain(error))?.into(), which.out)
    }
}

async fn get<T: TryFrom<Object>>(cluster: &mut Cluster, kind: Kind, name: &str) -> anyhow::Result<(T, Read)> {
    let object = match Box::pin(cluster.core(async |core| kinds::get(core, kind, name).await)).await {
        Ok(object) => object,
        Err(error) => return Err(names::with_hint(cluster, kind, name, error).await),
    };
    let read = Read { kind, name: object.name().to_owned(), version: object.resource_version().to_owned() };
    let object = T::try_from(object)
        .map_err(|_| rpc::Error::from(Status::internal("the server returned another kind of resource")))?;
    Ok((object, read))
}

/// What was read before it is written.
struct Read {
    kind: Kind,
    name: String,
    version: String,
}

impl Read {
    /// A request that is only granted while the resource is still what was read.
    fn matching<T>(&self, message: T) -> Result<Request<T>, Status> {
        let version = MetadataValue::try_from(self.version.as_str())
            .map_err(|_| Status::internal("the resourceVersion can't be sent back"))?;
        let mut request = Request::new(message);
        request.metadata_mut().insert("if-match", version);
        Ok(request)
    }

    /// Says so where it isn't any more.
    fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        match error.downcast_ref::<rpc::Error>() {
            Some(rpc_error) if rpc_error.code() != Code::OutOfRange => error,
            // Then it was perhaps this program.
            Some(rpc_error) if rpc_error.is_repeated() => perhaps_done(error),
            Some(_) => error.context(format!(
                "{} {} was changed by somebody else meanwhile; nothing was updated",
                self.kind, self.name
            )),
            None => error,
        }
    }
}

/// Says that `object` was updated, or shows it in the form asked for.
fn tell(object: &Object, out: Option<Format>) -> anyhow::Result<()> {
    let text = match out {
        Some(format) => output::resource(object, format)?,
        None => format!("{} `{}` successfully updated\n", object.kind(), plain(object.name())),
    };
    Ok(output::result(&text)?)
}
