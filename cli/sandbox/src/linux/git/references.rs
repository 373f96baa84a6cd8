//! Finds the files that the person's own settings and links lead git to. A command could change them instead of the settings.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{config::Config, private::ConfigCopy};
use crate::linux::{
    files::{self, Content},
    inventory::{Entries, Kind},
};

/// The names in githooks(5). A directory in `core.hooksPath` may have other files too.
const HOOKS: &str = "applypatch-msg commit-msg fsmonitor-watchman p4-changelist p4-post-changelist p4-pre-submit \
    p4-prepare-changelist post-applypatch post-checkout post-commit post-index-change post-merge post-receive post-rewrite \
    post-update pre-applypatch pre-auto-gc pre-commit pre-merge-commit pre-push pre-rebase pre-receive prepare-commit-msg \
    proc-receive push-to-checkout reference-transaction sendemail-validate update";
const FILES_MAX: usize = 1_000;

#[derive(Default, Serialize, Deserialize)]
pub struct References {
    /// They need not exist.
    pub files: BTreeMap<OsString, Kind>,
    /// A relative one applies in each working tree, also in a new one.
    hook_directories: BTreeSet<OsString>,
}

impl References {
    pub fn of(entries: &Entries, copies: &[ConfigCopy], home: &Path) -> Self {
        let mut references = Self::default();
        for copy in copies {
            // No mount can forbid these new names, so they are checked even if the search is cut short.
            references.files.insert(copy.repository().join("commondir").into(), Kind::CommonDirectory);
            references.files.insert(copy.repository().join("config.worktree").into(), Kind::Config);
        }

        let mut pending: Vec<_> =
            entries.iter().map(|(path, it)| (PathBuf::from(path), it.kind, it.content.clone())).collect();
        let count_max = references.files.len() + FILES_MAX;
        while let Some((path, kind, content)) = pending.pop() {
            for target in references.targets_of(&path, kind, &content, home) {
                let is_new = references.files.len() < count_max && !references.files.contains_key(target.as_os_str());
                if is_new {
                    references.files.insert(target.clone().into(), kind);
                    pending.extend(files::read(&target).ok().map(|content| (target, kind, content)));
                }
            }
        }
        references
    }

    /// Returns the files that stand in for this one, and notes the directories of hooks that it names.
    fn targets_of(&mut self, path: &Path, kind: Kind, content: &Content, home: &Path) -> Vec<PathBuf> {
        let directory = path.parent().unwrap_or(path);
        let mut targets = Vec::new();
        match (kind, content) {
            (Kind::Config | Kind::Hook | Kind::Unasked, Content::Link(target)) => {
                targets.extend(files::join(directory, target));
            }
            (Kind::Link, Content::Link(target)) if path.ends_with("hooks") => {
                self.hook_directories.extend(files::join(directory, target).map(OsString::from));
            }
            (Kind::Config, Content::File { bytes, .. }) => {
                for (key, values) in Config::parse(bytes).unwrap_or_default().values {
                    let paths = values.iter().flatten().map(|value| match value.strip_prefix("~/") {
                        Some(rest) => home.join(rest),
                        None => value.into(),
                    });
                    match key.pattern().as_str() {
                        "include.path" | "includeif.*.path" => {
                            targets.extend(paths.filter_map(|path| files::join(directory, path)));
                        }
                        "core.hookspath" => self.hook_directories.extend(paths.map(OsString::from)),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
        targets
    }

    pub fn hooks_of(&self, tree: &Path) -> impl Iterator<Item = PathBuf> {
        let directories = self.hook_directories.iter().filter_map(|directory| files::join(tree, directory));
        directories.flat_map(|directory| HOOKS.split_whitespace().map(move |name| directory.join(name)))
    }
}
