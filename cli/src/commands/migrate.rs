//! `import litellm` with `--url` or `--keys`: reads an installation whole, and only then changes the cluster. So does [`keys`].

mod client;
pub mod keys;
mod proxy;
mod transaction;

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result};
use octelium_api::{
    Kind, Object,
    control::{ImportKeysRequest, ImportKeysResponse, ImportedKey, ImportedKeyResult, imported_key_result::State},
    level::Level,
    meta::CommonListOptions,
    name, text,
    user::{GetStatusRequest, get_status_response},
};
use prost_types::Timestamp;

use self::transaction::{Transaction, is_creation};
use super::{
    apply::{ANSWER_BYTES_MAX, count},
    create::change,
    import::{
        self,
        installation::{Destination, Installation, KINDS, Migration, Outcome},
    },
};
use crate::{
    config::{ClusterFlags, Settings},
    input, output, pages,
    progress::Stages,
    session::Cluster,
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
const EXPORT_BYTES_MAX: u64 = 512 << 20;

/// Imports the installation, and says what is left to do.
///
/// # Errors
/// If it can't be read whole, the cluster refuses, or Ctrl-C is pressed.
pub(crate) async fn run(cluster: &mut Cluster, migration: &Migration<'_>) -> Result<()> {
    let dry_run = migration.options.dry_run;
    cluster.authenticated().await?;
    let mut stages = Stages::default();
    let mut outcome = Box::pin(plan(cluster, migration, &mut stages)).await.context("nothing was changed")?;
    let summary = summary(&outcome, dry_run);

    let mut transaction = Transaction::new(cluster, &mut stages, outcome.keys);
    outcome.steps.extend(match dry_run {
        true => Box::pin(transaction.check(outcome.changes)).await?,
        false => Box::pin(transaction.run(outcome.changes)).await?,
    });
    drop(stages);

    output::result(&summary)?;
    if !outcome.commands.is_empty() {
        output::warning("LiteLLM hides its providers' keys, so give these Secrets their values:");
        outcome.commands.iter().for_each(|command| output::diagnostic(command));
    }
    outcome.steps.iter().for_each(|step| output::warning(step));
    outcome
        .notes
        .push("the master key isn't imported; if callers use it, add it with `create key --from-file`".to_owned());
    outcome.notes.push("a custom key of fewer than 20 characters never works here".to_owned());
    import::print_apart(&outcome.notes);
    Ok(())
}

/// What a printed manifest may use. That is everything, unless the cluster says soon that it is older, or can still go back.
pub(crate) async fn features(flags: &ClusterFlags) -> import::Features {
    let Some(cluster) = Box::pin(status(flags)).await else { return import::Features::ALL };
    import::Features {
        // Nodes without editions send 0.
        has_dialect: cluster.edition > 0 && !cluster.has_way_back,
        has_estimates: Level(cluster.usable_level) >= Level::ESTIMATES,
    }
}

/// No Session is started for this.
async fn status(flags: &ClusterFlags) -> Option<get_status_response::Cluster> {
    let mut cluster = Settings::resolve(flags).and_then(Cluster::new).ok()?;
    if !cluster.settle_for_what_is_here().unwrap_or(false) {
        return None;
    }
    let lookup = Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await));
    tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok()?.ok()?.cluster
}

async fn plan(cluster: &mut Cluster, migration: &Migration<'_>, stages: &mut Stages) -> Result<Outcome> {
    let options = migration.options;
    let installation = match (options.proxy()?, &options.master_key_file, &options.keys) {
        (Some(url), Some(key), _) => Box::pin(proxy::read(client::Client::new(url, key)?, stages)).await?,
        (.., export) => {
            let path = export.as_ref().context("pass --url or --keys")?;
            let export =
                text::decode(input::read(path, EXPORT_BYTES_MAX)?).with_context(|| path.display().to_string())?;
            Installation::from_export(export.as_bytes()).with_context(|| path.display().to_string())?
        }
    };

    stages.say("comparing with the cluster".to_owned());
    let known = Box::pin(known_keys(cluster, &installation)).await?;
    let service = change::editable(cluster, Kind::Service, &name::canonical_service(migration.name)).await?;
    let resources = resources(cluster).await?;

    let level = Box::pin(crate::keys::usable_level(cluster)).await?;

    let now_unix = Timestamp::from(SystemTime::now()).seconds;
    let destination = Destination { domain: cluster.domain(), now_unix, level, service, resources: &resources, known };
    migration.plan(&installation, &destination)
}

/// All resources of the [`KINDS`].
async fn resources(cluster: &mut Cluster) -> Result<Vec<Object>> {
    let mut resources = Vec::new();
    for kind in KINDS {
        let common = CommonListOptions { items_per_page: 1_000, ..CommonListOptions::default() };
        resources.extend(Box::pin(pages::all(cluster, kind, common, None)).await?.items);
    }
    Ok(resources)
}

/// Asking also shows whether the caller may import keys, and whether all nodes can.
async fn known_keys(cluster: &mut Cluster, installation: &Installation) -> Result<HashMap<String, ImportedKeyResult>> {
    let digests = || installation.table("keys").keys().cloned();
    let keys = digests().enumerate().map(|(index, sha256)| ImportedKey { name: format!("litellm-{index}"), sha256 });
    let results = import_keys(cluster, keys.collect(), true).await?.results;
    Ok(digests().zip(results).filter(|(_, result)| matches!(result.state(), State::Present | State::Ended)).collect())
}

async fn import_keys(cluster: &mut Cluster, keys: Vec<ImportedKey>, dry_run: bool) -> Result<ImportKeysResponse> {
    let request = ImportKeysRequest { keys, dry_run, ..ImportKeysRequest::default() };
    let call = cluster.control_patiently(async |control| {
        control.clone().max_decoding_message_size(ANSWER_BYTES_MAX).import_keys(request.clone()).await
    });
    call.await.map_err(|error| match pages::code(&error) {
        Some(tonic::Code::Unimplemented) => error.context("this cluster can't import keys; upgrade all nodes first"),
        _ => error,
    })
}

fn summary(outcome: &Outcome, dry_run: bool) -> String {
    if outcome.changes.is_empty() && outcome.keys.is_empty() {
        return "Nothing has changed\n".to_owned();
    }
    let mut counts = BTreeMap::<_, [usize; 2]>::new();
    for change in &outcome.changes {
        counts.entry(&change.kind).or_default()[usize::from(!is_creation(change))] += 1;
    }

    let end = if dry_run { " (dry run)" } else { "" };
    let lines =
        counts.iter().map(|(kind, [created, updated])| format!("{kind}: {created} created, {updated} updated{end}\n"));
    lines.chain([format!("{} imported{end}\n", count(outcome.keys.len(), "key"))]).collect()
}
