//! The nouns that are items of a Service, such as routes, providers and requirements.

use clap::builder::NonEmptyStringValueParser;
use octelium_api::{Kind, Object, name};
use octelium_nouns::{Draft, MODEL, Noun, Outcome, PROVIDER};

use super::{change, fields, flags::Deletion, model_service};
use crate::{
    UsageError,
    exit::{self, Exit},
    session::Cluster,
};

/// `--service`
#[derive(Debug, Default, clap::Args)]
pub struct Holder {
    /// The Service that has it. Default for a provider or model: the only one with models outside teams, or else `ai`. `create`
    /// makes a missing one for a server, provider or model
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub service: Option<String>,
}

impl Holder {
    /// The Service's full name.
    pub async fn name(&self, cluster: &mut Cluster, noun: &Noun) -> anyhow::Result<String> {
        match &self.service {
            Some(service) => Ok(name::canonical_service(service)),
            None if *noun == MODEL || *noun == PROVIDER => model_service::by_default(cluster).await,
            None => Err(UsageError(format!("name the {}'s Service with --service", noun.title)).into()),
        }
    }
}

/// The Service, to be written back.
pub(crate) async fn service(cluster: &mut Cluster, name: &str) -> anyhow::Result<Option<Object>> {
    change::editable(cluster, Kind::Service, name).await.map_err(with_advice)
}

/// For the error from reading such a Service.
pub fn with_advice(error: anyhow::Error) -> anyhow::Error {
    let advice = "cannot read the Service; a team's owner names one with --service NAME.TEAM";
    if exit::of(&error) == Exit::Denied { error.context(advice) } else { error }
}

/// The items to remove.
#[derive(Debug, clap::Args)]
pub struct DeleteArguments {
    /// Its name, or a route's path
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    holder: Holder,
    #[command(flatten)]
    deletion: Deletion,
}

/// Removes all of them, or none.
///
/// # Errors
/// If one is missing or still needed, or the server refuses.
pub(crate) async fn delete(
    cluster: &mut Cluster,
    noun: &'static Noun,
    arguments: &DeleteArguments,
) -> anyhow::Result<()> {
    let DeleteArguments { names, holder, deletion } = arguments;
    let holder = holder.name(cluster, noun).await?;

    let mut removed: Vec<(String, Outcome)> = Vec::new();
    change::edit(cluster, &deletion.dry_run, async |cluster: &mut Cluster| {
        removed.clear();
        let stored = service(cluster, &holder).await?;
        for name in names {
            let current = removed.last().map(|(_, outcome)| outcome.own()).or(stored.as_ref());
            match current.and_then(|service| Draft::open_part(noun, service, name).ok()) {
                Some(draft) => removed.push((name.clone(), draft.remove().map_err(fields::error)?)),
                None => deletion.missing(format!("Service `{holder}` has no {} `{name}`", noun.name))?,
            }
        }
        Ok(Vec::from_iter(removed.last().map(|(_, outcome)| change::put(stored.as_ref(), outcome.own()))))
    })
    .await?;

    for (name, outcome) in &removed {
        change::say(&deletion.dry_run, &[format!("{} {name} deleted from Service {holder}", noun.name)])?;
        fields::warn(outcome);
    }
    Ok(())
}
