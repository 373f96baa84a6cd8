//! `diff`: prints what `apply` would change.

use octelium_api::manifest::Document;

use super::apply::{self, Selection};
use crate::{
    exit::{self, Exit},
    lockout::Forced,
    output,
    session::Cluster,
};

/// The text below the help.
const EXIT_CODES: &str = "Exit codes: 0 if nothing differs, 1 if something differs, 2 or more if the command failed.";

/// What to compare.
#[derive(Debug, clap::Args)]
#[command(after_help = EXIT_CODES)]
pub struct Arguments {
    #[command(flatten)]
    pub selection: Selection,
}

/// Prints the differences and returns whether there are any.
///
/// # Errors
/// If the server rejects the manifests or is unreachable.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments, documents: Vec<Document>) -> anyhow::Result<bool> {
    if documents.is_empty() {
        return Ok(false);
    }
    // Nothing is changed, so a lockout is only a warning.
    cluster.force(Some(Forced { yes: false, dry_run: true }));
    let pruned = apply::prune::find(cluster, &arguments.selection, &documents).await?;
    let report = apply::change(cluster, &arguments.selection, &documents, &pruned, true).await?;
    let text = report.differences(output::coloured());
    output::result(&text)?;
    Ok(!text.is_empty())
}

/// Keeps exit code 1 for "something differs": a failure that would have it gets 2.
pub fn failure(error: anyhow::Error) -> anyhow::Error {
    match exit::of(&error) {
        Exit::Failed if !error.is::<exit::Differences>() => {
            error.context(exit::Error::new(Exit::Usage, "cannot compare"))
        }
        _ => error,
    }
}
