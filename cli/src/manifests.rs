//! Reads the manifests that a command line names.

mod list;
mod sources;

use std::path::{Path, PathBuf};

use anyhow::bail;
use octelium_api::{
    Kind,
    manifest::{self, Document, Limits},
};

use crate::{
    UsageError,
    commands::apply::{check::located, count},
    output,
    targets::Namespace,
};
pub use sources::DotFiles;

/// The most changes in one request to the server.
pub const DOCUMENTS_MAX: usize = 100_000;
/// The most skipped files that a note lists.
const SKIPPED_SHOWN: usize = 10;

/// The content of the files.
#[derive(Debug, Default)]
pub struct Manifests {
    /// The manifests that could be read.
    pub documents: Vec<Document>,
    /// The errors in the others, as `file:line:column: path: message`.
    pub errors: Vec<String>,
    /// The arguments that contain no manifest.
    pub empty: Vec<String>,
}

/// Reads files, directories and stdin (`-`). Services without a Namespace are put into `namespace`.
///
/// # Errors
/// If a file can't be read, or there are too many manifests.
pub fn read(paths: &[PathBuf], dot_files: DotFiles, namespace: &Namespace) -> anyhow::Result<Manifests> {
    check(paths)?;
    let limits =
        Limits { bytes_max: 128 << 20, documents_max: DOCUMENTS_MAX, nodes_max: 20_000_000, ..Limits::default() };
    let mut all = Manifests::default();
    for path in paths {
        let (sources, skipped) = sources::read(path, dot_files, limits.bytes_max)?;
        note_skipped(&skipped);
        // Counting the separators is much faster than parsing.
        let marks: usize =
            sources.iter().map(|source| source.text.lines().filter(|line| line.starts_with("---")).count()).sum();
        if marks > DOCUMENTS_MAX + sources.len() {
            bail!("about {marks} manifests are too many: the limit is {DOCUMENTS_MAX}; nothing was sent");
        }
        let before = (all.documents.len(), all.errors.len());
        for source in sources {
            match manifest::parse(&source.name, &list::items(&source.text).unwrap_or(source.text), &limits) {
                Ok(documents) => all.documents.extend(documents),
                Err(errors) => all.errors.extend(errors.iter().map(ToString::to_string)),
            }
        }
        if before == (all.documents.len(), all.errors.len()) {
            all.empty.push(sources::name(path));
        }
    }
    for document in &mut all.documents {
        document.notes.iter().for_each(|note| output::note(&format!("{}: {}", note.at, note.text)));
        if namespace.name.is_some() && document.object.kind() == Kind::Service {
            match namespace.service(document.object.name()) {
                Ok(name) => document.object.metadata_mut().name = name,
                Err(error) => all.errors.push(located(document, "metadata.name", &error.0)),
            }
        }
    }
    Ok(all)
}

/// Prints the errors.
///
/// # Errors
/// If there are any.
pub fn reject(errors: &[String]) -> anyhow::Result<()> {
    if errors.is_empty() {
        return Ok(());
    }
    errors.iter().for_each(|error| output::diagnostic(error));
    bail!("{}; nothing was sent", count(errors.len(), "error"))
}

fn check(paths: &[PathBuf]) -> Result<(), UsageError> {
    if paths.iter().filter(|path| *path == Path::new("-")).count() > 1 {
        return Err(UsageError("`-` is given twice, but stdin can be read only once".into()));
    }
    let is_url = |path: &&PathBuf| (path.starts_with("http://") || path.starts_with("https://")) && !path.exists();
    match paths.iter().find(is_url) {
        Some(url) => Err(UsageError(format!("{} is a URL; download the file first", url.display()))),
        None => Ok(()),
    }
}

fn note_skipped(skipped: &[PathBuf]) {
    if skipped.is_empty() {
        return;
    }
    let mut names: Vec<_> = skipped.iter().take(SKIPPED_SHOWN).map(|path| path.display().to_string()).collect();
    if skipped.len() > SKIPPED_SHOWN {
        names.push(format!("and {} more", skipped.len() - SKIPPED_SHOWN));
    }
    output::note(&format!("skipped names that start with a dot: {}; pass one with -f to read it", names.join(", ")));
}
