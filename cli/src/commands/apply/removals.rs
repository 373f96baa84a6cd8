//! What manifests remove of other writers: it is named, and on a terminal confirmed.

use std::{collections::HashMap, path::Path};

use octelium_api::{
    Kind,
    control::{self, ApplyRequest, ApplyResponse, Removal, result::Operation},
    fields::Fields,
    manifest::Document,
};

use super::{Selection, count};
use crate::{
    UsageError,
    exit::{self, Exit},
    output,
    prompt::Terminal,
    rpc,
};

/// `ApplyRequest.files` for these manifests.
///
/// # Errors
/// If `--owner` is invalid.
pub fn files(selection: &Selection, documents: &[Document]) -> Result<Vec<String>, UsageError> {
    if let Some(owner) = selection.owner()? {
        return Ok(vec![format!("--owner {owner}"); documents.len()]);
    }
    let mut names = HashMap::new();
    if selection.reads_stdin() {
        names.insert("stdin", None);
    }
    let files = documents.iter().map(|document| {
        let source = &*document.at.source;
        names.entry(source).or_insert_with(|| file_name(Path::new(source))).clone().unwrap_or_else(|| "-".to_owned())
    });
    Ok(files.collect())
}

/// A name that is the same from any working directory, and wherever its Git repository is checked out. A pipe has none.
fn file_name(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok().filter(|path| path.is_file())?;
    let repository = path.ancestors().find(|directory| directory.join(".git").exists());
    let name = repository.and_then(|repository| path.strip_prefix(repository.parent()?).ok()).unwrap_or(&path);
    Some(name.to_string_lossy().replace(std::path::MAIN_SEPARATOR, "/"))
}

/// Whether a node of 0.4.0 or earlier has refused `ApplyRequest.files`.
pub fn is_unsupported(error: &anyhow::Error) -> bool {
    let refusal = "ApplyRequest: this server does not know field number 7;";
    error.downcast_ref::<rpc::Error>().is_some_and(|error| error.message().contains(refusal))
}

/// Completes the result of such a node. It knows no writers, so all that is removed may be another's.
pub fn complete(result: &mut control::Result) {
    let decoded = |bytes: &[u8]| result.kind.parse::<Kind>().ok()?.decode(bytes).ok();
    let (Some(before), Some(after)) = (decoded(&result.before), decoded(&result.after)) else { return };
    if result.operation() == Operation::Updated {
        result.removals = Fields::of(&before).removed_in(&Fields::of(&after), &|_| 0).into_values().collect();
    }
    result.expected_version = if result.before.is_empty() { "-" } else { before.resource_version() }.to_owned();
}

/// Prints a warning for each resource and writer. Returns how many fields and items they are about.
pub fn warn(response: &ApplyResponse, is_dry_run: bool) -> usize {
    let verb = if is_dry_run { "would remove" } else { "removed" };
    let mut total = 0;
    for result in &response.results {
        for removal in &result.removals {
            let more = if removal.omitted > 0 { format!(" and {} more", removal.omitted) } else { String::new() };
            let (paths, writer) = (removal.paths.join(", "), writer(removal));
            output::warning(&format!("{} {}: {verb} {paths}{more}, {writer}", result.kind, result.name));
            total += removal.paths.len() + removal.omitted as usize;
        }
    }
    if total > 0 {
        let undo = if is_dry_run { "" } else { "; to undo this, see `octeliumctl history` and `octeliumctl rollback`" };
        output::note(&format!(
            "a manifest replaces the whole resource, while `octeliumctl set` changes single fields{undo}"
        ));
    }
    total
}

fn writer(removal: &Removal) -> String {
    let Some(time) = &removal.written_at else { return "written by an unknown author".to_owned() };
    let means = format!("{} {}", removal.means, removal.file);
    match (removal.author.as_str(), means.trim()) {
        (only, "") | ("", only) => format!("written by {only} ({time})"),
        (author, means) => format!("written by {author} with {means} ({time})"),
    }
}

/// Asks if the dry run removes anything of another writer, and makes `request` fail if its resources have changed since.
///
/// # Errors
/// If the user declines.
pub fn confirm(terminal: Terminal, dry_run: ApplyResponse, request: &mut ApplyRequest) -> anyhow::Result<()> {
    let total = warn(&dry_run, true);
    if total > 0 && !terminal.confirmed(&format!("Remove {}?", count(total, "field")))? {
        return Err(exit::Error::new(Exit::Failed, "nothing was changed").into());
    }
    for (change, result) in request.changes.iter_mut().zip(dry_run.results) {
        if change.expected_version.is_empty() {
            change.expected_version = result.expected_version;
        }
    }
    Ok(())
}
