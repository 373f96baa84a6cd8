//! `create user` and `create group`.

use clap::ValueEnum;
use octelium_api::core::{Group, User, group, user};

use super::{named, tell};
use crate::{UsageError, output::Format, rpc::perhaps_done, session::Cluster};

/// The User to create.
#[derive(Debug, clap::Args)]
pub struct UserArguments {
    /// The name of the User
    name: String,
    /// Whether the User is a person or a program
    #[arg(short, long, value_enum, ignore_case = true, default_value = "human")]
    r#type: Type,
    /// Add the User to this Group. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    group: Vec<String>,
    /// The email address of a person
    #[arg(long)]
    email: Option<String>,
    /// Attach this Policy to the User. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    policy: Vec<String>,
    /// Print the User in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Type {
    Human,
    Workload,
}

/// The Group to create.
#[derive(Debug, clap::Args)]
pub struct GroupArguments {
    /// The name of the Group
    name: String,
    /// Attach this Policy to the Group. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    policy: Vec<String>,
    /// Print the Group in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Creates the User.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn user(cluster: &mut Cluster, arguments: &UserArguments) -> anyhow::Result<()> {
    if arguments.name.contains('@') {
        return Err(UsageError(
            "a User's name can't be an address: run `octeliumctl create user NAME --email ADDRESS`".into(),
        )
        .into());
    }
    let r#type = match arguments.r#type {
        Type::Human => user::spec::Type::Human,
        Type::Workload => user::spec::Type::Workload,
    };
    let spec = user::Spec {
        r#type: r#type.into(),
        groups: arguments.group.clone(),
        email: arguments.email.clone().unwrap_or_default(),
        authorization: (!arguments.policy.is_empty())
            .then(|| user::spec::Authorization { policies: arguments.policy.clone(), ..Default::default() }),
        ..Default::default()
    };
    let user = User { metadata: Some(named(&arguments.name)), spec: Some(spec), ..Default::default() };
    let created = cluster.core(async |core| core.create_user(user.clone()).await).await;
    tell(&created.map_err(perhaps_done)?.into(), arguments.out)
}

/// Creates the Group.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn group(cluster: &mut Cluster, arguments: &GroupArguments) -> anyhow::Result<()> {
    let spec = group::Spec {
        authorization: (!arguments.policy.is_empty())
            .then(|| group::spec::Authorization { policies: arguments.policy.clone(), ..Default::default() }),
        ..Default::default()
    };
    let group = Group { metadata: Some(named(&arguments.name)), spec: Some(spec), ..Default::default() };
    let created = cluster.core(async |core| core.create_group(group.clone()).await).await;
    tell(&created.map_err(perhaps_done)?.into(), arguments.out)
}
