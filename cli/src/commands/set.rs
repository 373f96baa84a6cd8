//! `set` and `unset`: change single fields of a resource, and leave the others as they are.

mod key;
pub mod stored;

use std::time::Duration;

use clap_complete::{ArgValueCandidates, ArgValueCompleter};
use octelium_api::{
    Kind,
    backoff::Backoff,
    control::{ApplyRequest, Change, change},
    manifest::assignment::{self, Assignment},
};
use prost::Message;

use super::apply::{self, DryRun, report::Target};
use crate::{
    UsageError, kinds,
    lockout::{self, Forced},
    names,
    output::{self, Format},
    rpc,
    session::Cluster,
    targets::{Id, Namespace, Words},
};

/// Each failed attempt means that another writer's has succeeded.
const ATTEMPTS_MAX: usize = 64;

#[derive(Clone, Copy)]
enum Verb {
    Set,
    Unset,
}

/// What to change.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The kind, such as service, user or clusterconfig; or a resource, such as service/orders
    #[arg(value_name = "KIND[/NAME]", add = ArgValueCandidates::new(kinds::candidates))]
    first: String,
    /// The name, which the ClusterConfig doesn't need, and then the fields. For `set`, each is PATH=VALUE, or for a list PATH+=ITEM or
    /// PATH-=ITEM. For `unset`, each is a PATH. A path picks an item by its name or index, as in spec.routes[/admin].upstream. A key
    /// also has the lists services, models, tools and grants, and administer=true
    #[arg(required = true, value_name = "NAME FIELD", add = ArgValueCompleter::new(names::complete))]
    rest: Vec<String>,
    #[command(flatten)]
    namespace: Namespace,
    #[command(flatten)]
    dry_run: DryRun,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
    #[command(flatten)]
    lockout: lockout::Force,
}

impl Arguments {
    /// The resource, and the words after its name.
    fn resource(&self) -> Result<(Id, &[String]), UsageError> {
        let is_config = kinds::parse(&self.first) == Ok(Kind::ClusterConfig);
        let (name, fields) = match self.rest.as_slice() {
            [name, fields @ ..] if is_config && name == octelium_api::name::CLUSTER_CONFIG => (None, fields),
            [name, fields @ ..] if !is_config && !self.first.contains('/') && !name.contains('=') => {
                (Some(name), fields)
            }
            fields => (None, fields),
        };
        let id = Words::of(&self.first, name.map(String::as_str), &self.namespace).one()?;
        if fields.is_empty() {
            return Err(UsageError(format!(
                "expected a name and then a field; `octeliumctl explain {}` lists the fields",
                id.0
            )));
        }
        Ok((id, fields))
    }
}

/// Sets the fields as one change, and prints the difference.
///
/// # Errors
/// If there is no such resource, field or item, a value doesn't fit, or the server refuses.
pub(crate) async fn set(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    run(cluster, arguments, Verb::Set).await
}

/// Removes the fields as one change, and prints the difference.
///
/// # Errors
/// As [`set`].
pub(crate) async fn unset(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    run(cluster, arguments, Verb::Unset).await
}

async fn run(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let ((kind, name), fields) = arguments.resource()?;
    let usage = |error: assignment::Error| UsageError(error.to_string());
    let mut assignments = Vec::new();
    let mut edits = Vec::new();
    for field in fields {
        let edit = if kind == Kind::Credential { key::Edit::parse(verb, field)? } else { None };
        match (edit, verb) {
            (Some(edit), _) => edits.push(edit),
            (None, Verb::Set) => assignments.push(Assignment::parse(kind, field).map_err(usage)?),
            (None, Verb::Unset) => assignments.push(Assignment::unset(kind, field).map_err(usage)?),
        }
    }

    let dry_run = arguments.dry_run.is_set();
    cluster.force(arguments.lockout.forced().map(|forced| Forced { dry_run, ..forced }));
    let mut backoff = Backoff::jittered(Duration::from_millis(20), Duration::from_millis(500));
    let mut attempts = 0;
    let mut edited = None;
    let report = loop {
        attempts += 1;
        let stored = match cluster.call(async |channel| stored::get(channel, kind, &name).await).await {
            Ok(stored) => stored,
            Err(error) => return Err(names::with_hint(cluster, kind, &name, error).await),
        };
        let before = kind.decode(&stored)?;
        let mut changed = assignment::apply(kind, &stored, &assignments).map_err(usage)?;
        if !edits.is_empty() {
            let key = Box::pin(key::Edited::new(cluster, &changed, &edits)).await?;
            changed = key.key().encode_to_vec();
            edited = Some(key);
        }

        let change = Change {
            kind: kind.name().to_owned(),
            change: Some(change::Change::Put(changed)),
            expected_version: before.resource_version().to_owned(),
        };
        let mut request = ApplyRequest { dry_run, changes: vec![change], ..ApplyRequest::default() };
        let targets = vec![Target::from(&before)];
        match apply::send(cluster, &mut request).await {
            Ok(response) => break apply::report(response, targets, dry_run)?,
            // The pause keeps writers that have met from meeting again.
            Err(error) if is_outdated(&error) && attempts < ATTEMPTS_MAX => tokio::time::sleep(backoff.pause()).await,
            Err(error) => return Err(apply::explain(error, &[], &targets, false)),
        }
    };

    output::result(&match arguments.out {
        Some(format) => report.document(format)?,
        None => report.lines(output::coloured()),
    })?;
    if let Some(edited) = edited {
        Box::pin(edited.report(cluster, &name, &edits, dry_run)).await;
    }
    Ok(())
}

/// Whether another change came between reading and writing.
fn is_outdated(error: &anyhow::Error) -> bool {
    error.downcast_ref::<rpc::Error>().is_some_and(|error| error.code() == tonic::Code::OutOfRange)
}
