//! The flags that `apply`, `diff` and `test` share: which manifests to read, and which resources to prune.

use std::{path::PathBuf, time::SystemTime};

use anyhow::bail;
use octelium_api::Kind;

use super::{check, count};
use crate::{
    UsageError, kinds,
    manifests::{self, DOCUMENTS_MAX, DotFiles, Manifests},
    output,
    selector::Selector,
    targets::Namespace,
};

/// The annotation with the owner of a resource.
pub const OWNER: &str = "octelium-owner";
/// The longest value of an annotation, in bytes.
const OWNER_BYTES_MAX: usize = 63;

/// The manifests and the resources to prune.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// A file, a directory (its .yaml, .yml and .json files, recursively), or `-` for stdin
    #[arg(value_name = "FILE|DIR|-", required_unless_present = "filename", value_hint = clap::ValueHint::AnyPath)]
    paths: Vec<PathBuf>,
    /// Same as the argument. Repeatable
    #[arg(short, long, value_name = "FILE|DIR|-", value_hint = clap::ValueHint::AnyPath)]
    filename: Vec<PathBuf>,
    /// Accepted as for kubectl. Directories are always read recursively
    #[arg(short = 'R', long, hide = true)]
    recursive: bool,
    #[command(flatten)]
    pub namespace: Namespace,
    /// Succeed even if an argument contains no manifests
    #[arg(long)]
    allow_empty: bool,
    /// Also delete the resources that match --owner or --selector and are in no manifest
    #[arg(long)]
    pub prune: bool,
    /// With --prune: delete only resources of the applied kinds with these labels (key=value, key!=value, key or !key)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<Selector>,
    /// Annotate the resources with `octelium-owner: NAME`, so that --prune can find them later
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Also change resources that Kubernetes owns. They stop following their Kubernetes objects
    #[arg(long)]
    pub take_over: bool,
    /// Use only manifests of this kind. Repeatable
    #[arg(long, value_name = "KIND", value_parser = kinds::parse)]
    include: Vec<Kind>,
    /// Skip manifests of this kind. Repeatable
    #[arg(long, value_name = "KIND", value_parser = kinds::parse)]
    exclude: Vec<Kind>,
    /// Add Secrets to the kinds of --include. Without --include, Secrets are always included
    #[arg(long)]
    include_secret: bool,
}

impl Selection {
    /// [`Self::read_all`], for a command that skips the tests.
    ///
    /// # Errors
    /// As there.
    pub fn read(&self) -> anyhow::Result<Manifests> {
        let manifests = self.read_all()?;
        manifests::note_tests(&manifests);
        Ok(manifests)
    }

    /// Reads the manifests and tests, and validates them as far as possible without a server.
    ///
    /// # Errors
    /// If the flags contradict each other, the input is empty, or a manifest is invalid. All errors are printed.
    pub fn read_all(&self) -> anyhow::Result<Manifests> {
        let owner = self.owner()?;
        self.check_selector()?;
        // With --prune, skipping a file would delete its resources.
        let dot_files = if self.prune { DotFiles::Read } else { DotFiles::Skip };
        let paths = [self.filename.as_slice(), &self.paths].concat();
        let Manifests { mut documents, tests, mut errors, empty, .. } =
            manifests::read(&paths, dot_files, &self.namespace)?;
        let found = documents.len();
        documents.retain(|document| self.takes(document.object.kind()));
        if documents.len() < found {
            output::note(&format!("{} skipped by --include or --exclude", count(found - documents.len(), "manifest")));
        }
        if let Some(owner) = owner {
            for document in &mut documents {
                document.object.metadata_mut().annotations.insert(OWNER.to_owned(), owner.clone());
            }
        }
        errors.extend(check::errors(&documents, SystemTime::now()));
        errors.extend(check::test_errors(&tests));
        if documents.len() > DOCUMENTS_MAX {
            errors.push(format!("{} resources are too many: the limit is {DOCUMENTS_MAX}", documents.len()));
        }
        manifests::reject(&errors)?;
        if documents.is_empty() && self.prune {
            return Err(UsageError("there are no manifests, so --prune would delete everything".into()).into());
        }
        // An empty file or pipe usually means that the command before this one failed.
        if !empty.is_empty() && !self.allow_empty {
            empty.iter().for_each(|path| output::warning(&format!("{path} contains no manifests")));
            bail!("nothing was sent; pass --allow-empty if empty input is expected");
        }
        Ok(Manifests { documents, tests, ..Manifests::default() })
    }

    /// Whether some manifests come from stdin.
    pub fn reads_stdin(&self) -> bool {
        self.filename.iter().chain(&self.paths).any(|path| path.as_os_str() == "-")
    }

    /// Whether manifests of this kind are used.
    pub fn takes(&self, kind: Kind) -> bool {
        let included =
            self.include.is_empty() || self.include.contains(&kind) || (kind == Kind::Secret && self.include_secret);
        included && !self.exclude.contains(&kind)
    }

    /// The owner of the resources, if one is given.
    ///
    /// # Errors
    /// If it is no valid annotation value, or if --prune has neither an owner nor a selector.
    pub fn owner(&self) -> Result<Option<String>, UsageError> {
        let Some(owner) = &self.owner else {
            if !self.prune || self.selector.is_some() {
                return Ok(None);
            }
            return Err(UsageError("--prune needs --owner NAME, the same each time, or --selector key=value".into()));
        };
        match owner.len() {
            1..=OWNER_BYTES_MAX if !owner.chars().any(char::is_control) => Ok(Some(owner.clone())),
            length => Err(UsageError(format!(
                "--owner `{owner}` ({length} bytes) is invalid: expected 1 to {OWNER_BYTES_MAX} bytes"
            ))),
        }
    }

    fn check_selector(&self) -> Result<(), UsageError> {
        match &self.selector {
            // kubectl's -l filters the manifests. Its users must not be told to add --prune.
            Some(_) if !self.prune => Err(UsageError(
                "--selector does not filter manifests, it only limits pruning; --include KIND filters by kind".into(),
            )),
            Some(selector) if !selector.asks_for_a_label() => {
                Err(UsageError("--prune needs a selector that requires a label, such as key=value or key".into()))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        selection: Selection,
    }

    fn parse(line: &str) -> Result<Selection, clap::Error> {
        Line::try_parse_from(["apply"].into_iter().chain(line.split_whitespace())).map(|line| line.selection)
    }

    #[test]
    fn kinds_are_selected_by_any_of_their_names() {
        let takes = |line: &str, kind| parse(line).unwrap().takes(kind);
        assert!(takes("x", Kind::Secret) && takes("x --include-secret", Kind::Secret));
        assert!(takes("x --include svc --include Policy", Kind::Policy));
        assert!(!takes("x --include svc", Kind::Secret) && takes("x --include svc --include-secret", Kind::Secret));
        assert!(!takes("x --exclude user", Kind::User) && takes("x --exclude user", Kind::Group));
        assert!(parse("x --include Pod").is_err());
    }

    #[test]
    fn pruning_needs_an_owner_or_a_selector() {
        let owner = |line: &str| parse(line).unwrap().owner();
        assert_eq!(owner("x").unwrap(), None);
        let error = owner("x --prune").unwrap_err().to_string();
        assert!(error.contains("--owner NAME") && error.contains("--selector"), "{error}");
        assert_eq!(owner("- --owner team-a").unwrap().as_deref(), Some("team-a"));
        assert_eq!(owner("- --prune --owner team-a").unwrap().as_deref(), Some("team-a"));
        assert_eq!(owner("- --prune -l team=a").unwrap(), None);
        assert!(owner(&format!("- --owner {}", "x".repeat(64))).is_err());
        assert!(parse("x -l team=a").unwrap().check_selector().is_err());
    }
}
