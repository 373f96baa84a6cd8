//! Flags that several nouns of `create` share.

use std::{
    io::{self, IsTerminal},
    path::PathBuf,
};

use clap::builder::NonEmptyStringValueParser;
use octelium_api::{
    Kind,
    control::Change,
    core::{
        Secret,
        secret::{Data, Spec, data},
        service::spec::Allow,
    },
    text,
};

use super::{change, named, secret::VALUE_BYTES_MAX};
use crate::{
    UsageError,
    commands::apply::DryRun,
    exit::{self, Exit},
    input, names,
    session::Cluster,
};

/// The callers of an `allow`.
#[derive(Debug, clap::Args)]
pub struct Audience {
    /// Allow the members of this Group. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',', value_name = "GROUP")]
    allow_group: Vec<String>,
    /// Allow this User, by name or address. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',', value_name = "USER")]
    allow_user: Vec<String>,
    /// Allow this team. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',', value_name = "TEAM")]
    allow_team: Vec<String>,
}

impl Audience {
    /// `None` without any of the flags.
    pub async fn allow(&self, cluster: &mut Cluster) -> anyhow::Result<Option<Allow>> {
        let users = user_names(cluster, &self.allow_user).await?;
        let allow = Allow { groups: self.allow_group.clone(), users, teams: self.allow_team.clone() };
        Ok((allow != Allow::default()).then_some(allow))
    }
}

/// The names of Users that are given by name or address, each once.
pub(crate) async fn user_names(cluster: &mut Cluster, given: &[String]) -> anyhow::Result<Vec<String>> {
    let mut all = Vec::new();
    for one in given {
        let name = names::user(cluster, one).await?;
        if !all.contains(&name) {
            all.push(name);
        }
    }
    Ok(all)
}

/// Where the secret value of a new resource comes from.
#[derive(Debug, clap::Args)]
pub struct SecretSource {
    /// Read the secret value from this file, or from stdin for `-`, and store it as a Secret. Default: ask for it
    #[arg(long, value_name = "PATH|-", value_hint = clap::ValueHint::FilePath)]
    secret_file: Option<PathBuf>,
    /// Use this existing Secret instead
    #[arg(long, value_name = "NAME", conflicts_with = "secret_file", value_parser = NonEmptyStringValueParser::new())]
    secret: Option<String>,
}

impl SecretSource {
    /// Whether a flag says it.
    pub fn is_given(&self) -> bool {
        self.secret.is_some() || self.secret_file.is_some()
    }

    /// The Secret's name, and the change that creates it as `name` if it is new. `what` is its meaning, such as "API key".
    pub async fn read(
        &self,
        cluster: &mut Cluster,
        name: String,
        what: &str,
    ) -> anyhow::Result<(String, Option<Change>)> {
        if let Some(existing) = &self.secret {
            return Ok((existing.clone(), None));
        }
        if change::stored(cluster, Kind::Secret, &name).await.is_ok_and(|found| found.is_some()) {
            let text = format!(
                "Secret `{name}` exists already: pass `--secret {name}` to use it, and run \
                 `octeliumctl update secret {name}` to replace its value"
            );
            return Err(exit::Error::new(Exit::Conflict, text).into());
        }
        let value = match &self.secret_file {
            Some(path) => input::read(path, VALUE_BYTES_MAX)?,
            None if io::stdin().is_terminal() => input::typed(&format!("The {what}: "), VALUE_BYTES_MAX)?,
            None => {
                let ways = "pass --secret-file PATH, --secret-file - for stdin, or --secret NAME";
                return Err(UsageError(format!("the {what} is missing: {ways}")).into());
            }
        };
        let data = Some(Data { r#type: Some(data::Type::ValueBytes(text::plain(value))) });
        let secret = Secret { metadata: Some(named(&name)), spec: Some(Spec::default()), data, ..Secret::default() };
        Ok((name, Some(change::put(None, &secret.into()))))
    }
}

/// Parses `NAME=VALUE`.
pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() && !value.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected two parts with `=` between them".to_owned()),
    }
}

/// The options of `delete` for what isn't one resource.
#[derive(Debug, clap::Args)]
pub struct Deletion {
    /// Succeed even if it doesn't exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    pub dry_run: DryRun,
}

impl Deletion {
    /// `None` for something that is missing and may be.
    pub fn unless_missing<T>(&self, found: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        match found {
            Err(error) if self.ignore_not_found && exit::of(&error) == Exit::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Fails with this sentence, unless what is to be deleted may be missing.
    pub fn missing(&self, text: String) -> Result<(), exit::Error> {
        if self.ignore_not_found { Ok(()) } else { Err(exit::Error::new(Exit::NotFound, text)) }
    }
}
