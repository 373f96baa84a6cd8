//! What `octeliumctl` and `octelium-node test` share: reading manifests and PolicyTests from files, checking them without
//! a server, and reporting the results of tests. Both also find their installed manual here.

pub mod check;
pub mod junit;
mod list;
pub mod manual;
mod report;
mod sources;
mod wording;

use std::path::{Path, PathBuf};

use anyhow::bail;
use octelium_api::{
    control::{Change, PolicyTest, change},
    manifest::{self, Document, Limits},
};

pub use report::Report;
pub use sources::{DotFiles, Source};
pub use wording::{count, plain, plain_json};

/// The most changes in one request to the server.
pub const DOCUMENTS_MAX: usize = 500_000;
/// The size of the largest file.
const FILE_BYTES_MAX: usize = 128 << 20;
/// The most skipped files that a note lists.
const SKIPPED_SHOWN: usize = 10;

/// The content of the files.
#[derive(Debug, Default)]
pub struct Manifests {
    /// The resources that could be read.
    pub documents: Vec<Document>,
    /// The tests that could be read.
    pub tests: Vec<Document<PolicyTest>>,
    /// The errors in the others, as `file:line:column: path: message`.
    pub errors: Vec<String>,
    /// What was skipped, and what may be a mistake.
    pub notes: Vec<String>,
    /// The arguments that contain nothing.
    pub empty: Vec<String>,
}

/// Reads files, directories and stdin (`-`).
///
/// # Errors
/// If a file can't be read, or there are too many manifests.
pub fn read(paths: &[PathBuf], dot_files: DotFiles) -> anyhow::Result<Manifests> {
    let limits =
        Limits { bytes_max: FILE_BYTES_MAX, documents_max: DOCUMENTS_MAX, nodes_max: 20_000_000, ..Limits::default() };
    let mut all = Manifests::default();
    for path in paths {
        let (sources, skipped) = sources::read(path, dot_files, limits.bytes_max)?;
        all.notes.extend(note_skipped(&skipped));
        // Counting the separators is much faster than parsing.
        let marks: usize =
            sources.iter().map(|source| source.text.lines().filter(|line| line.starts_with("---")).count()).sum();
        if marks > DOCUMENTS_MAX + sources.len() {
            bail!("about {marks} manifests are too many: the limit is {DOCUMENTS_MAX}; nothing was sent");
        }
        let before = (all.documents.len(), all.tests.len(), all.errors.len());
        for source in sources {
            match manifest::parse_all(&source.name, &list::items(&source.text).unwrap_or(source.text), &limits) {
                Ok(documents) => {
                    all.documents.extend(documents.resources);
                    all.tests.extend(documents.tests);
                }
                Err(errors) => all.errors.extend(errors.iter().map(ToString::to_string)),
            }
        }
        if before == (all.documents.len(), all.tests.len(), all.errors.len()) {
            all.empty.push(sources::name(path));
        }
    }
    let of_tests = all.tests.iter().flat_map(|test| &test.notes);
    let notes = all.documents.iter().flat_map(|document| &document.notes).chain(of_tests);
    all.notes.extend(notes.map(|note| format!("{}: {}", note.at, note.text)));
    Ok(all)
}

/// The text of a file, of the YAML and JSON files in a directory, or of stdin (`-`).
///
/// # Errors
/// If a file can't be read, is too large or isn't text.
pub fn texts(path: &Path) -> anyhow::Result<Vec<Source>> {
    Ok(sources::read(path, DotFiles::Skip, FILE_BYTES_MAX)?.0)
}

fn note_skipped(skipped: &[PathBuf]) -> Option<String> {
    let mut names: Vec<_> = skipped.iter().take(SKIPPED_SHOWN).map(|path| path.display().to_string()).collect();
    if skipped.len() > SKIPPED_SHOWN {
        names.push(format!("and {} more", skipped.len() - SKIPPED_SHOWN));
    }
    (!names.is_empty())
        .then(|| format!("skipped names that start with a dot: {}; pass one with -f to read it", names.join(", ")))
}

/// The change that writes a document.
pub fn put(document: &Document) -> Change {
    Change {
        kind: document.object.kind().name().to_owned(),
        change: Some(change::Change::Put(document.object.encode())),
        ..Change::default()
    }
}

/// Splits `changes[3].spec.port` into the change's index and the path in its resource.
pub fn change_of(field: &str) -> Option<(usize, &str)> {
    let (index, path) = field.strip_prefix("changes[")?.split_once(']')?;
    let index = index.parse().ok()?;
    match path.strip_prefix('.') {
        Some(path) => Some((index, path)),
        None if path.is_empty() => Some((index, "")),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_names_the_change_and_the_path_in_it() {
        for (field, expected) in [
            ("changes[3].spec.config.upstream.url", Some((3, "spec.config.upstream.url"))),
            ("changes[12]", Some((12, ""))),
            ("changes[0].spec.rules[1].effect", Some((0, "spec.rules[1].effect"))),
            ("changes[x].spec", None),
            ("changes[-1].spec", None),
            ("changes[1]spec", None),
            ("spec.port", None),
            ("", None),
        ] {
            assert_eq!(change_of(field), expected, "{field}");
        }
    }
}
