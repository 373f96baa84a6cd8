//! Finds log-ins, nodes' data directories, Unix sockets and git's working trees below a directory.

use std::{
    collections::VecDeque,
    fs,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

/// These bound the time in a large project. The directory's own entries are all examined, and deeper ones level by level.
const DIRECTORIES_MAX: usize = 2_000;
const ENTRIES_MAX: usize = 20_000;
const SKIPPED: [&str; 3] = [".git", "node_modules", "site-packages"];

#[derive(Default)]
pub struct Found {
    pub secrets: Vec<PathBuf>,
    pub sockets: Vec<PathBuf>,
    pub working_trees: Vec<PathBuf>,
}

impl Found {
    pub fn search(&mut self, top: &Path) {
        let mut queue = VecDeque::from([top.to_owned()]);
        let mut directories = 0;
        let mut entries = 0;
        while let Some(directory) = queue.pop_front() {
            if holds_secrets(&directory) {
                self.secrets.push(directory);
                continue;
            }
            if directory.join(".git").symlink_metadata().is_ok() {
                self.working_trees.push(directory.clone());
            }

            for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
                if directory != top && (directories >= DIRECTORIES_MAX || entries >= ENTRIES_MAX) {
                    break;
                }
                entries += 1;
                let Ok(kind) = entry.file_type() else { continue };
                if kind.is_socket() {
                    self.sockets.push(entry.path());
                } else if kind.is_dir() && SKIPPED.iter().all(|name| entry.file_name() != *name) {
                    directories += 1;
                    queue.push_back(entry.path());
                }
            }
        }
    }
}

/// Whether it is a node's data directory, or has a log-in.
pub fn holds_secrets(directory: &Path) -> bool {
    let marks = [["sealing.key", "raft"], ["octelium.db", "octelium.db.lock"]];
    marks.iter().any(|names| names.iter().all(|name| directory.join(name).exists()))
}
