//! Finds the files that git or another tool would run, in all that a sandbox can write.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ffi::OsString,
    fs::{self, FileType},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::LazyLock,
};

use aws_lc_rs::digest::{SHA256, digest};
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};

use super::{
    files::{self, ASIDE, Changed, Content, Directory},
    git::{private, references::References},
};

/// Bounds both time and memory. It lasts for more than a million files.
const BUDGET_BYTES: usize = 256 << 20;
/// What listing an entry costs, besides its path.
const ENTRY_BYTES: usize = 64;
/// What reading a file costs, besides its content.
const FILE_BYTES: usize = 4096;
/// A file in the last two is a remote of the old style, which can lead git to any repository.
const LIKE_HOOKS: [&str; 3] = ["hooks", "branches", "remotes"];
/// The directories that git uses in a repository. A bare one may have worktrees beside them.
const OF_GIT: &str = "branches common hooks info lfs logs lost-found modules notes_merge_worktree objects \
    octelium-config rebase-apply rebase-merge refs reftable remotes rr-cache sequencer svn worktrees";

/// The name of the directory, which is empty for any, and the name in it.
static UNASKED: LazyLock<BTreeSet<(&str, &str)>> = LazyLock::new(|| {
    let lines = include_str!("unasked.txt").lines().filter(|line| !line.starts_with('#'));
    lines.flat_map(str::split_whitespace).map(|path| path.split_once('/').unwrap_or(("", path))).collect()
});

/// What a file means to git.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Kind {
    Config,
    Hook,
    /// A `.git` that isn't a directory.
    GitFile,
    CommonDirectory,
    /// The steps of an interrupted rebase.
    Rebase,
    /// A link in one of git's directories, through which git would read or write anywhere.
    Link,
    /// Not git but another tool runs it.
    Unasked,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Entry {
    pub kind: Kind,
    pub content: Content,
}

/// By path. serde refuses a `PathBuf` that isn't UTF-8.
pub type Entries = BTreeMap<OsString, Entry>;

/// Where to search.
pub struct Scope {
    /// Each comes before those inside it.
    pub roots: BTreeSet<PathBuf>,
    /// The directories that the sandbox could not change, so that all in them is the person's.
    pub trusted: BTreeSet<PathBuf>,
    /// When the run began, if it is over. Directories that were locked since then are unlocked.
    pub began: Option<Changed>,
}

pub struct Inventory {
    pub scope: Scope,
    pub entries: Entries,
    pub git_directories: BTreeSet<PathBuf>,
    /// They are too large to keep, so only the end reads them.
    pub indexes: Vec<PathBuf>,
    /// The first path that could not be searched, and why.
    pub gap: Option<(PathBuf, io::Error)>,
    /// The directories that have a `.git`.
    trees: Vec<PathBuf>,
    spent_bytes: usize,
}

/// A directory to search.
struct Pending {
    path: PathBuf,
    is_in_git: bool,
    /// Whether it is one of [`LIKE_HOOKS`].
    is_hooks: bool,
    is_unasked: bool,
}

/// An entry of a directory.
struct Child {
    name: OsString,
    /// Some file systems ignore case.
    folded: String,
    file_type: FileType,
}

impl Inventory {
    /// Searches level by level, so that the budget ends in the deepest directories.
    pub fn of(scope: Scope) -> Self {
        let mut inventory = Self {
            scope,
            entries: Entries::new(),
            git_directories: BTreeSet::new(),
            indexes: Vec::new(),
            gap: None,
            trees: Vec::new(),
            spent_bytes: 0,
        };

        for root in inventory.scope.roots.clone() {
            if let Err(error) = files::metadata(&root) {
                // It may have been renamed, or its disk may not be mounted.
                inventory.gap.get_or_insert((root, error));
                continue;
            }

            let is_in_git = inventory.is_in_git(&root);
            let is_unasked = is_listed(&folded(root.parent().unwrap_or(&root)), &folded(&root));
            let mut queue = VecDeque::from([Pending { path: root, is_in_git, is_hooks: false, is_unasked }]);
            while let Some(directory) = queue.pop_front() {
                if let Err(error) = inventory.search(&directory, &mut queue) {
                    inventory.note_gap(&directory.path, error);
                }
                if inventory.spent_bytes > BUDGET_BYTES {
                    break;
                }
            }
        }
        inventory
    }

    /// Whether it is one of the git directories that were found, or git's part of one.
    pub fn is_in_git(&self, path: &Path) -> bool {
        let mut steps = path.ancestors().zip(path.ancestors().skip(1));
        self.git_directories.contains(path)
            || steps
                .any(|(child, above)| self.git_directories.contains(above) && is_gits(&folded(above), &folded(child)))
    }

    fn search(&mut self, directory: &Pending, queue: &mut VecDeque<Pending>) -> io::Result<()> {
        if self.scope.trusted.contains(&directory.path) {
            return Ok(());
        }
        let children = self.list(&directory.path)?;
        let has = |name: &str| children.iter().any(|child| child.folded == name);
        if has(".git") {
            self.trees.push(directory.path.clone());
        }

        let own_name = folded(&directory.path);
        let is_git = own_name == ".git" || has("head") && (has("commondir") || has("objects") && has("refs"));
        if is_git {
            self.git_directories.insert(directory.path.clone());
        }
        let is_in_git = is_git || directory.is_in_git;

        for Child { name, folded, file_type } in &children {
            let is_unasked = directory.is_unasked
                || is_listed(&own_name, folded)
                || file_type.is_symlink() && UNASKED.iter().any(|(parent, _)| parent == folded);
            if file_type.is_dir() {
                let path = directory.path.join(name);
                if !self.scope.roots.contains(&path) {
                    let is_in_git = directory.is_in_git || is_git && is_gits(&own_name, folded);
                    let is_hooks = is_git && LIKE_HOOKS.contains(&folded.as_str());
                    queue.push_back(Pending { path, is_in_git, is_hooks, is_unasked });
                }
                continue;
            }

            let is_index = || folded == "index" || folded.starts_with("sharedindex.") && !folded.contains(ASIDE);
            if is_git && file_type.is_file() && is_index() {
                self.spend(FILE_BYTES)?;
                self.indexes.push(directory.path.join(name));
            }

            let is_inert = directory.is_hooks && (folded.ends_with(".sample") || folded.contains(ASIDE));
            let kind = match folded.as_str() {
                ".git" => Kind::GitFile,
                "config" | "config.worktree" if is_git => Kind::Config,
                "config" if is_in_git && own_name == private::DIRECTORY => Kind::Config,
                "commondir" if is_git => Kind::CommonDirectory,
                "git-rebase-todo" if is_in_git => Kind::Rebase,
                _ if is_inert => continue,
                _ if directory.is_hooks => Kind::Hook,
                _ if is_in_git && file_type.is_symlink() => Kind::Link,
                // Many packages are published with their authors' settings, which no tool reads there.
                _ if is_unasked && !directory.path.iter().any(|part| part == "node_modules") => Kind::Unasked,
                _ => continue,
            };
            self.examine(&directory.path.join(name), kind);
        }
        Ok(())
    }

    fn list(&mut self, path: &Path) -> io::Result<Vec<Child>> {
        let directory = Directory::open(path)?;
        if self.scope.began.is_some_and(|began| Changed::of(&directory.metadata) >= began) {
            directory.unlock(0o500);
        }

        let mut children = Vec::new();
        for entry in fs::read_dir(&directory.path)? {
            let entry = entry?;
            let name = entry.file_name();
            self.spend(ENTRY_BYTES + path.as_os_str().len() + name.len())?;
            // A program outside may remove it meanwhile.
            if let Ok(file_type) = entry.file_type() {
                children.push(Child { folded: name.to_string_lossy().to_ascii_lowercase(), name, file_type });
            }
        }
        Ok(children)
    }

    /// Adds the files that the person's settings lead to. They have a budget of their own, since git is sure to use them.
    pub fn add(&mut self, references: &References) {
        self.spent_bytes = 0;
        for (path, kind) in &references.files {
            self.follow(Path::new(path), *kind);
        }
        for tree in self.trees.clone() {
            references.hooks_of(&tree).for_each(|hook| self.follow(&hook, Kind::Hook));
        }
    }

    /// Examines a file, or else the link on the way to it.
    fn follow(&mut self, path: &Path, kind: Kind) {
        let Scope { roots, trusted, .. } = &self.scope;
        let is_writable = |path: &&Path| {
            let nearest = path.ancestors().find(|above| roots.contains(*above) || trusted.contains(*above));
            nearest.is_some_and(|nearest| !trusted.contains(nearest))
        };
        let mut writable = path.ancestors().take_while(is_writable);
        let Some((found, metadata)) = writable.find_map(|above| Some((above, files::metadata(above).ok()?))) else {
            return;
        };

        let is_known = self.entries.get(found.as_os_str()).is_some_and(|entry| entry.kind != Kind::Unasked);
        if found == path && !metadata.is_dir() && !is_known {
            self.examine(path, kind);
        } else if metadata.is_symlink() && !is_known {
            self.examine(found, if kind == Kind::Unasked { kind } else { Kind::Link });
        }
    }

    fn examine(&mut self, path: &Path, kind: Kind) {
        let mut content = match self.spend(FILE_BYTES).and_then(|()| files::read(path)) {
            Ok(content) => content,
            Err(error) => return self.note_gap(path, error),
        };
        if let Content::File { bytes, .. } = &content {
            if let Err(error) = self.spend(bytes.len()) {
                self.note_gap(path, error);
            }
            if kind == Kind::Unasked {
                // It may hold secrets, and is never restored.
                content = Content::Digest(digest(&SHA256, bytes).as_ref().to_vec());
            }
        }

        let is_repository_config =
            path.ends_with("config") && path.parent().is_some_and(|directory| self.git_directories.contains(directory));
        if !(is_repository_config && private::is_link(&content)) {
            self.entries.insert(path.into(), Entry { kind, content });
        }
    }

    fn spend(&mut self, bytes: usize) -> io::Result<()> {
        self.spent_bytes += bytes;
        if self.spent_bytes > BUDGET_BYTES { Err(io::Error::other("there are too many files")) } else { Ok(()) }
    }

    fn note_gap(&mut self, path: &Path, error: io::Error) {
        let is_empty = match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => true,
            // Neither the command nor git can enter it.
            ErrorKind::PermissionDenied => access(path, Access::EXEC_OK).is_err(),
            _ => false,
        };
        if !is_empty {
            self.gap.get_or_insert((path.into(), error));
        }
    }
}

/// Whether a directory in a git directory belongs to git.
fn is_gits(git_directory: &str, name: &str) -> bool {
    git_directory == ".git" || OF_GIT.split_whitespace().any(|own| own == name)
}

fn is_listed(directory: &str, name: &str) -> bool {
    UNASKED.contains(&("", name)) || UNASKED.contains(&(directory, name))
}

fn folded(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}
