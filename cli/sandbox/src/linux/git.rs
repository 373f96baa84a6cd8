//! Shows the repository of a worktree or submodule, and protects the files that make git run programs outside.
//! git itself isn't asked, since it would obey what an earlier run has written.
//!
//! `private.rs` gives the sandbox a copy of the settings, `config.rs` reads and edits them, and `settings.rs` carries over the
//! harmless ones. `targets.rs` judges the paths and URLs in git's files, and `references.rs` finds the files that the
//! person's own settings lead to. `index.rs` judges the paths in an index.

pub mod config;
pub mod index;
pub mod private;
pub mod references;
pub mod settings;
pub mod targets;

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};

use super::{at, children, layout::Layout};
use crate::Error;

const PROTECTED: [&str; 4] = ["hooks", "config.worktree", "commondir", "gitdir"];
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The repository that the file `.git` in this directory names, unless it is writable anyway.
pub fn repository_outside(tree: &Path, writable: &[PathBuf]) -> Result<Option<PathBuf>, Error> {
    let Some(directory) = named_directory(tree) else { return Ok(None) };
    if directory.starts_with(tree) || writable.iter().flat_map(fs::canonicalize).any(|top| directory.starts_with(top)) {
        return Ok(None);
    }

    // Its place tells a worktree's repository. `commondir` could name any other.
    let common = directory.parent().filter(|parent| parent.ends_with("worktrees")).and_then(Path::parent);
    let repository = common.unwrap_or(&directory);
    let is_repository = repository.join("HEAD").is_file() && repository.join("objects").is_dir();
    if is_repository && working_tree(&directory).is_some_and(|named| named == tree) {
        return Ok(Some(repository.into()));
    }
    Err(Error::ForeignRepository(tree.join(".git"), directory))
}

fn named_directory(tree: &Path) -> Option<PathBuf> {
    tree.join(read(&tree.join(".git"))?.strip_prefix("gitdir: ")?.trim_end()).canonicalize().ok()
}

/// The worktree or submodule that one of git's directories belongs to.
fn working_tree(directory: &Path) -> Option<PathBuf> {
    if let Some(file) = read(&directory.join("gitdir")) {
        return directory.join(file.trim_end()).parent()?.canonicalize().ok();
    }
    let config = read(&private::outside(directory))?;
    let tree = config.lines().find_map(|line| line.trim().strip_prefix("worktree = "))?;
    directory.join(tree.trim_matches('"')).canonicalize().ok()
}

/// The file may be a link, a pipe, or huge.
fn read(path: &Path) -> Option<String> {
    let file = File::options().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(path).ok()?;
    io::read_to_string(file.take(FILE_BYTES_MAX)).ok()
}

/// Protects the repositories of these trees. A path that is itself among `writable` stays so.
pub fn protect(layout: &mut Layout, trees: &[PathBuf], writable: &[PathBuf]) -> Result<(), Error> {
    let mut files = Vec::new();
    let mut pending: Vec<_> = writable.iter().filter(|path| is_git_directory(path)).cloned().collect();
    for tree in trees {
        let entry = tree.join(".git");
        if is_directory(&entry) {
            pending.push(entry);
        } else {
            pending.extend(named_directory(tree).filter(|directory| is_git_directory(directory)));
            files.push(entry);
        }
    }

    while let Some(directory) = pending.pop() {
        if !layout.mounts.is_writable(&directory) {
            continue;
        }
        // An earlier run may have taken away the permissions, which the next could restore.
        let is_worktree = directory.join("gitdir").try_exists().map_err(at(&directory))?
            && directory.parent().is_some_and(|parent| parent.ends_with("worktrees"));
        if !is_git_directory(&directory) {
            // The name of a submodule may have several parts.
            pending.extend(subdirectories(&directory));
            continue;
        }

        let tree = working_tree(&directory).filter(|tree| layout.mounts.is_writable(tree));
        if is_worktree && tree.is_none() {
            // `git gc` would prune a worktree that it can't see.
            files.push(directory);
            continue;
        }
        if !is_worktree {
            prepare_repository(layout, &directory, writable);
        }
        files.extend(tree.map(|tree| tree.join(".git")).filter(|file| file.is_file()));
        files.extend(PROTECTED.map(|name| directory.join(name)));
        pending.extend(["modules", "worktrees"].iter().flat_map(|name| subdirectories(&directory.join(name))));
    }

    for file in files.iter().filter(|file| !writable.contains(file)) {
        protect_file(layout, file);
    }

    let top = layout.project.ancestors().find(|above| above.join(".git").exists());
    if let Some(top) = top.filter(|top| !layout.mounts.is_visible(top) && !layout.home.starts_with(top)) {
        layout.warnings.insert(format!("git won't find its repository in the sandbox, unless you add --write {top:?}"));
    }
    Ok(())
}

pub fn protect_file(layout: &mut Layout, file: &Path) {
    if file.is_symlink() && layout.mounts.is_writable(file) {
        layout.warnings.insert(format!("{file:?} is a symbolic link, so the command can change what git runs outside"));
    } else if file.exists() {
        layout.mounts.protect(file);
    }
}

fn prepare_repository(layout: &mut Layout, directory: &Path, writable: &[PathBuf]) {
    // Only what exists can be made read-only.
    fs::create_dir(directory.join("hooks")).ok();

    let redirection = directory.join("commondir");
    if redirection.symlink_metadata().is_ok() {
        layout
            .warnings
            .insert(format!("{redirection:?} gives git other settings and hooks; remove it unless it is yours"));
    }

    let config = directory.join("config");
    if !writable.contains(&config) {
        layout.repositories.insert(directory.into());
    }
    if read(&private::outside(directory)).is_some_and(|text| text.lines().any(has_credential)) {
        layout.warnings.insert(format!("{config:?} seems to hold a credential, which the command can read"));
    }
}

fn has_credential(line: &str) -> bool {
    let user = line.split_once("://").and_then(|(_, rest)| rest.split('/').next()?.split_once('@'));
    user.is_some_and(|(user, _)| user.contains(':')) || line.to_ascii_lowercase().contains("authorization:")
}

/// Below a `.git`, it looks only for protected files, since a run could remove any other.
fn is_git_directory(path: &Path) -> bool {
    let belongs_to_git = path.ancestors().any(|above| above.as_os_str().as_encoded_bytes().ends_with(b".git"));
    (belongs_to_git || path.join("HEAD").is_file()) && ["config", "gitdir"].iter().any(|name| path.join(name).is_file())
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|file| file.is_dir())
}

fn subdirectories(path: &Path) -> Vec<PathBuf> {
    if is_directory(path) {
        children(path).into_iter().filter(|child| is_directory(child)).collect()
    } else {
        Vec::new()
    }
}
