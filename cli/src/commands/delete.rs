//! `delete`: deletes resources by name, or those that manifests describe.

mod noun;

use std::{collections::BTreeSet, path::PathBuf};

use anyhow::bail;
use octelium_api::{
    Kind, Object,
    control::{ApplyRequest, Change},
};

use super::{
    apply::{self, count, prune, report::Target},
    create,
};
use crate::{
    UsageError,
    exit::{self, Exit, Failures},
    keys::{
        self,
        own::{self, Meant},
    },
    kinds::{self, full_name},
    lockout::{self, Forced},
    manifests::{self, DotFiles},
    names,
    output::{self, plain},
    pages,
    rpc::perhaps_done,
    session::Cluster,
    targets::{Id, Words},
};

/// What to delete.
#[derive(Debug, clap::Args)]
#[command(mut_arg("first", |first| first.required(false).required_unless_present("filename")))]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Arguments {
    #[command(subcommand)]
    noun: Option<noun::Noun>,
    #[command(flatten)]
    words: Words,
    /// Delete the resources that this file, directory or `-` (stdin) describes, as one change. Repeatable
    #[arg(short, long, value_name = "FILE|DIR|-", conflicts_with = "first", value_hint = clap::ValueHint::AnyPath)]
    filename: Vec<PathBuf>,
    /// Revoke your own keys, by the names that you gave them. This needs no permission
    #[arg(long, conflicts_with = "filename")]
    mine: bool,
    /// Succeed even if a resource doesn't exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    dry_run: apply::DryRun,
    #[command(flatten)]
    lockout: lockout::Force,
}

/// Deletes the resources. A missing resource doesn't stop the others from being deleted.
///
/// # Errors
/// If any resource wasn't deleted.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(noun) = &arguments.noun {
        return noun::run(cluster, noun).await;
    }
    if arguments.words.means_team() {
        return Err(UsageError("delete teams in a command of their own: `delete team NAME NAME`".into()).into());
    }
    let from_manifests = !arguments.filename.is_empty();
    let mut ids = if from_manifests { described(arguments)? } else { arguments.words.named()? };
    if !from_manifests && let Some(names) = Box::pin(own_keys(cluster, arguments)).await? {
        return Box::pin(own::revoke(cluster, &names, arguments.dry_run.is_set(), arguments.ignore_not_found)).await;
    }
    for (_, name) in ids.iter_mut().filter(|(kind, _)| *kind == Kind::User && !from_manifests) {
        match names::user(cluster, name).await {
            // It is reported with the others that are missing.
            Err(error) if matches!(exit::of(&error), Exit::NotFound | Exit::Denied) => {}
            found => *name = found?,
        }
    }
    if let Some((kind, _)) = ids.iter().find(|(kind, _)| *kind == Kind::ClusterConfig || kind.is_read_only()) {
        return Err(UsageError(format!("a {kind} cannot be deleted")).into());
    }
    for (kind, name) in ids.iter().filter(|(kind, _)| *kind == Kind::Credential && arguments.words.means_keys()) {
        // Whatever keeps it from being read must not keep a key from being revoked.
        if let Ok(object) = names::get(cluster, *kind, name).await {
            keys::check(&object)?;
        }
    }
    let dry_run = arguments.dry_run.is_set();
    cluster.force(arguments.lockout.forced().map(|forced| Forced { dry_run, ..forced }));
    let mut failures = Failures::default();
    if from_manifests || dry_run {
        together(cluster, arguments, &ids, &mut failures).await?;
    } else {
        one_by_one(cluster, arguments, &ids, &mut failures).await?;
    }
    let summary = format!("{} of {} not deleted", failures.len(), ids.len());
    failures.finish(&summary)
}

/// The names on the command line, if they are those of the caller's own keys.
async fn own_keys(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Option<Vec<String>>> {
    match own::names(&arguments.words, &arguments.words.targets()?) {
        None if arguments.mine => {
            Err(UsageError("--mine applies to keys: write `delete key NAME --mine`".into()).into())
        }
        Some(names) if arguments.mine || matches!(own::meant(cluster, "delete", &names).await?, Meant::Own) => {
            Ok(Some(names))
        }
        _ => Ok(None),
    }
}

/// The resources in the manifests. They only have to be readable: an expired Credential can be deleted, for example.
fn described(arguments: &Arguments) -> anyhow::Result<Vec<Id>> {
    let read = manifests::read(&arguments.filename, DotFiles::Skip, &arguments.words.namespace)?;
    manifests::reject(&read.errors)?;
    manifests::note_tests(&read);
    if let Some(path) = read.empty.first() {
        bail!("{path} contains no manifests; nothing was deleted");
    }
    let id = |object: &Object| (object.kind(), full_name(object.kind(), object.name()));
    let mut ids: Vec<_> = read.documents.iter().map(|document| id(&document.object)).collect();
    if ids.iter().any(|(kind, _)| *kind == Kind::ClusterConfig) {
        output::note("the ClusterConfig cannot be deleted and is skipped");
        ids.retain(|(kind, _)| *kind != Kind::ClusterConfig);
    }
    Ok(ids)
}

async fn one_by_one(
    cluster: &mut Cluster,
    arguments: &Arguments,
    ids: &[Id],
    failures: &mut Failures,
) -> anyhow::Result<()> {
    for (kind, name) in ids {
        match cluster.core(async |core| kinds::delete(core, *kind, name).await).await {
            Ok(()) => {
                output::result(&format!("{kind} {} deleted\n", plain(name)))?;
                if *kind == Kind::User {
                    super::offboard::warn_of_tokens(cluster, name).await;
                }
            }
            Err(error) if arguments.ignore_not_found && exit::of(&error) == Exit::NotFound => {}
            // No "did you mean": a similar name is another resource, and a deletion can't be undone.
            Err(error) => failures.report(&perhaps_done(error).context(format!("{kind} {name}"))),
        }
    }
    Ok(())
}

/// Those of the resources that exist, and perhaps others. A few are read one by one, since a list may have a hundred pages.
async fn candidates(cluster: &mut Cluster, ids: &[Id]) -> anyhow::Result<Vec<Object>> {
    const FEW: usize = 20;

    let mut found = Vec::new();
    for (kind, name) in ids.iter().take_while(|_| ids.len() <= FEW) {
        // A Policy may allow only lists.
        let Ok(stored) = create::change::stored(cluster, *kind, name).await else { break };
        found.push(stored);
    }
    if found.len() == ids.len() {
        found.sort_by_key(|stored| stored.as_ref().map(Object::kind));
        return Ok(found.into_iter().flatten().collect());
    }

    let kinds = Vec::from_iter(BTreeSet::from_iter(ids.iter().map(|(kind, _)| *kind)));
    Ok(pages::every(cluster, &kinds, |_| ()).await?.into_iter().filter_map(|(_, objects)| objects).flatten().collect())
}

/// Deletes the existing resources as one change, so that their order and their references to each other don't matter.
async fn together(
    cluster: &mut Cluster,
    arguments: &Arguments,
    ids: &[Id],
    failures: &mut Failures,
) -> anyhow::Result<()> {
    let mut missing: BTreeSet<_> = ids.iter().cloned().collect();
    let stored = Box::pin(candidates(cluster, ids)).await?.into_iter();
    let found: Vec<_> = stored.filter(|object| missing.remove(&(object.kind(), object.name().to_owned()))).collect();
    for (kind, name) in missing.iter().filter(|_| !arguments.ignore_not_found) {
        failures.report(&exit::Error::new(Exit::NotFound, format!("{kind} {name}: not found")).into());
    }
    if found.is_empty() {
        return Ok(());
    }
    let dry_run = arguments.dry_run.is_set();
    // The user named the resources, so they are deleted in whatever version they have by now.
    let changes = found.iter().map(|object| Change { expected_version: String::new(), ..prune::change(object) });
    let request = ApplyRequest { dry_run, changes: changes.collect(), ..ApplyRequest::default() };
    let report = apply::submit(cluster, request, &[], found.iter().map(Target::from).collect())
        .await
        .map_err(|error| error.context(format!("cannot delete {}", count(found.len(), "resource"))))?;
    Ok(output::result(&report.lines(output::coloured()))?)
}
