//! Judges the paths and URLs that a command has written into git's files.
//!
//! They must not lead to a repository that a sandbox can arm unseen: one in a sandbox's home, which isn't searched, or one
//! among the files of a working tree, which a later checkout could fill again.

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    path::{Component, Path, PathBuf},
};

use super::private::ConfigCopy;
use crate::linux::{
    files::{self, Content, Directory},
    inventory::Inventory,
};

const SCHEMES: [&str; 4] = ["https", "http", "ssh", "git"];

pub struct Targets<'a> {
    pub inventory: &'a Inventory,
    pub copies: &'a [ConfigCopy],
    pub ever_writable: &'a [PathBuf],
}

impl Targets<'_> {
    /// The directory that the file `.git` of this tree names, if that is where git keeps a submodule or worktree.
    pub fn git_directory_of(&self, tree: &Path) -> Option<PathBuf> {
        let directory = self.named_by(tree, ".git", "gitdir: ")?;
        let is_owner = |owner: &Path| owner.ends_with(".git") || self.copies.iter().any(|it| it.repository() == owner);
        let mut lists = directory.ancestors().skip(1).filter(|it| it.ends_with("modules") || it.ends_with("worktrees"));
        lists.any(|list| list.parent().is_some_and(is_owner)).then_some(directory)
    }

    /// Whether the `commondir` of this directory names the repository that has it among its worktrees.
    pub fn is_worktree(&self, directory: &Path) -> bool {
        let list = self.named_by(directory, "commondir", "").map(|common| common.join("worktrees"));
        list.is_some() && list.as_deref() == directory.parent()
    }

    /// Whether a value of `core.worktree` names the submodule that points back at this directory.
    pub fn is_tree_of(&self, directory: &Path, value: &str) -> bool {
        files::join(directory, value).is_some_and(|tree| {
            !self.inventory.is_in_git(&tree) && self.git_directory_of(&tree).is_some_and(|named| named == directory)
        })
    }

    /// The searched directory of git that a file names after a prefix.
    fn named_by(&self, directory: &Path, name: &str, prefix: &str) -> Option<PathBuf> {
        let entry = self.inventory.entries.get(directory.join(name).as_os_str())?;
        let Content::File { bytes, .. } = &entry.content else { return None };
        let line = bytes.strip_prefix(prefix.as_bytes())?;
        let path = line.strip_suffix(b"\n").unwrap_or(line);
        // git would remove further line breaks, and so read another path.
        let named =
            files::join(directory, OsStr::from_bytes(path)).filter(|_| !path.iter().any(u8::is_ascii_control))?;
        self.inventory.git_directories.contains(&named).then_some(named)
    }

    /// Refuses remote helpers such as `ext::`, and hosts that `ssh` or a shell would take for more than a name.
    pub fn is_harmless_url(&self, url: &str) -> bool {
        let local = url.strip_prefix("file://").unwrap_or(url);
        if local.starts_with('/') {
            return !local.contains('%') && self.is_harmless_path(local.as_ref());
        }

        let authority = match url.split_once("://") {
            Some((scheme, rest)) => rest.split('/').next().filter(|_| SCHEMES.contains(&scheme)),
            None => url.split_once(':').filter(|(_, path)| !path.starts_with([':', '-'])).map(|(host, _)| host),
        };
        let is_name = |part: &str| {
            part.starts_with(|sign: char| sign.is_ascii_alphanumeric())
                && part.chars().all(|sign| sign.is_ascii_alphanumeric() || "-._:".contains(sign))
        };
        authority.is_some_and(|authority| authority.split('@').all(is_name)) && !url.contains(char::is_whitespace)
    }

    /// A push to a path runs the hooks there.
    fn is_harmless_path(&self, path: &Path) -> bool {
        let is_harmless = |path: &Path, is_disarmed: bool| {
            let is_fixed = self.inventory.scope.roots.contains(path)
                || !self.ever_writable.iter().any(|top| path.starts_with(top));
            (is_disarmed || is_fixed) && Directory::open(path).is_ok()
        };

        // `git clone ../library` stores the path through the project. No link may ever replace the directory that it leaves.
        let mut parts = path.components().peekable();
        let mut target = PathBuf::from_iter(std::iter::from_fn(|| parts.next_if(|part| *part != Component::ParentDir)));
        if parts.peek().is_some() && !is_harmless(&target, false) {
            return false;
        }
        while parts.next_if_eq(&Component::ParentDir).is_some() {
            target.pop();
        }
        target.extend(parts);

        !target.components().any(|part| part == Component::ParentDir)
            && is_harmless(&target, self.inventory.git_directories.contains(&target.join(".git")))
    }
}
