//! Reads the manifests that a command line names.

use std::path::{Path, PathBuf};

use anyhow::bail;
use octelium_api::Kind;
use octelium_files::count;
pub use octelium_files::{DOCUMENTS_MAX, DotFiles, Manifests};

use crate::{UsageError, output, targets::Namespace};

/// Reads files, directories and stdin (`-`). Services without a Namespace are put into `namespace`.
///
/// # Errors
/// If a file can't be read, or there are too many manifests.
pub fn read(paths: &[PathBuf], dot_files: DotFiles, namespace: &Namespace) -> anyhow::Result<Manifests> {
    check(paths)?;
    let mut all = octelium_files::read(paths, dot_files)?;
    all.notes.iter().for_each(|note| output::note(note));
    for document in &mut all.documents {
        if namespace.name.is_some() && document.object.kind() == Kind::Service {
            match namespace.service(document.object.name()) {
                Ok(name) => document.object.metadata_mut().name = name,
                Err(error) => all.errors.push(document.located("metadata.name", &error.0)),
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

/// Says that the tests among the manifests are left out.
pub fn note_tests(manifests: &Manifests) {
    if !manifests.tests.is_empty() {
        output::note(&format!("{} skipped; `octeliumctl test` runs tests", count(manifests.tests.len(), "PolicyTest")));
    }
}
