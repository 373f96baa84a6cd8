//! `rollback`: undoes a revision of the history, as one change.

use octelium_api::control::RollbackRequest;
use serde_json::json;

use super::{apply::DryRun, history};
use crate::{
    access,
    lockout::{self, Forced},
    output::{self, Format, plain},
    session::Cluster,
};

/// What to undo.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The revision, as `history` lists it
    #[arg(value_parser = history::parse_id)]
    revision: String,
    /// Undo only its changes of this kind
    kind: Option<String>,
    /// Undo only its change of this resource
    name: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    lockout: lockout::Force,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Undoes the revision, and prints what that changed.
///
/// # Errors
/// If the server refuses. Nothing is changed then.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let (kind, name) = history::selection(arguments.kind.as_deref(), arguments.name.as_deref())?;
    let (id, dry_run) = (&arguments.revision, arguments.dry_run.is_set());
    cluster.force(arguments.lockout.forced().map(|forced| Forced { dry_run, ..forced }));
    let request = RollbackRequest { id: id.clone(), dry_run, kind, name };
    let done = cluster.control(async |control| control.rollback(request.clone()).await).await?;
    access::keep(done.access);
    done.warnings.iter().for_each(|warning| output::warning(&plain(warning)));
    let (revision, coloured) = (done.revision.unwrap_or_default(), output::coloured());
    Ok(output::result(&match arguments.out {
        Some(format) => {
            let result = json!({ "dryRun": dry_run, "index": done.index, "revision": history::document(&revision) });
            output::document(&result, format)?
        }
        None if dry_run => history::changes(&revision, "would be ", coloured) + "dry run: nothing was changed\n",
        None => {
            let changes = history::changes(&revision, "", coloured);
            format!("{changes}rolled back {id} as revision {}\n", plain(&revision.id))
        }
    })?)
}
