//! The sandbox's file system, and the arguments with which `bwrap` makes it. No path here leads through a link.

use std::{
    collections::BTreeMap,
    io,
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
    process::Command,
};

use rustix::fs::{CWD, MemfdFlags, Mode, OFlags, ResolveFlags, memfd_create, openat2};

use crate::Error;

/// What is at a path inside.
pub enum Mount {
    Read(PathBuf),
    Write(PathBuf),
    Link(PathBuf),
    EmptyDirectory,
    /// A regular one, since git fails at a device such as `/dev/null`.
    EmptyFile,
}

/// By the path inside, so that a directory precedes what is in it.
#[derive(Default)]
pub struct Mounts(BTreeMap<PathBuf, Mount>);

impl Mounts {
    pub fn insert(&mut self, inside: impl AsRef<Path>, mount: Mount) {
        self.0.insert(inside.as_ref().into(), mount);
    }

    fn covering(&self, path: &Path) -> Option<&Mount> {
        path.ancestors().find_map(|above| self.0.get(above))
    }

    pub fn is_visible(&self, path: &Path) -> bool {
        matches!(self.covering(path), Some(Mount::Read(_) | Mount::Write(_) | Mount::Link(_)))
    }

    pub fn is_writable(&self, path: &Path) -> bool {
        matches!(self.covering(path), Some(Mount::Write(_)))
    }

    /// Makes a path read-only, if it is writable.
    pub fn protect(&mut self, path: &Path) {
        if self.is_writable(path) {
            self.insert(path, Mount::Read(path.into()));
            self.pin(path);
        }
    }

    /// Shows another directory in place of a writable one.
    pub fn replace(&mut self, path: &Path, source: PathBuf) {
        self.pin(path);
        self.insert(path, Mount::Write(source));
    }

    /// The mount points whose content outside can't be changed from inside.
    pub fn unchangeable(&self) -> impl Iterator<Item = &Path> {
        let others =
            self.0.iter().filter(|(inside, mount)| !matches!(mount, Mount::Write(source) if source == *inside));
        others.map(|(inside, _)| inside.as_path())
    }

    pub fn hide(&mut self, path: &Path) {
        self.0.retain(|inside, _| !inside.starts_with(path));
        if self.is_visible(path) {
            self.insert(path, if path.is_dir() { Mount::EmptyDirectory } else { Mount::EmptyFile });
            self.pin(path);
        }
    }

    /// Makes mount points of the directories above, which could otherwise be renamed and replaced.
    fn pin(&mut self, path: &Path) {
        for above in path.ancestors() {
            if self.is_writable(above) {
                self.insert(above, Mount::Write(above.into()));
            }
        }
    }

    /// Returns the descriptors that `bwrap` must inherit.
    pub fn add_arguments(&self, bubblewrap: &mut Command) -> Result<Vec<OwnedFd>, Error> {
        bubblewrap.args(["--proc", "/proc", "--dev", "/dev", "--tmpfs", "/tmp", "--tmpfs", "/var/tmp"]);

        let mut descriptors = Vec::new();
        for (inside, mount) in &self.0 {
            let (option, descriptor) = match mount {
                Mount::Read(source) => ("--ro-bind-fd", open(source)?),
                Mount::Write(source) => ("--bind-fd", open(source)?),
                Mount::EmptyFile => {
                    ("--ro-bind-data", memfd_create("empty", MemfdFlags::empty()).map_err(io::Error::from)?)
                }
                Mount::EmptyDirectory => {
                    bubblewrap.arg("--tmpfs").arg(inside).arg("--remount-ro").arg(inside);
                    continue;
                }
                Mount::Link(target) => {
                    if inside.parent().is_some_and(|directory| self.covering(directory).is_none()) {
                        bubblewrap.arg("--symlink").arg(target).arg(inside);
                    }
                    continue;
                }
            };
            bubblewrap.arg(option).arg(descriptor.as_raw_fd().to_string()).arg(inside);
            descriptors.push(descriptor);
        }

        // Otherwise, a file beside the project could be written, and would silently be lost.
        bubblewrap.args(["--remount-ro", "/"]);
        Ok(descriptors)
    }
}

/// Fails if a sandbox that is running has put a link into the path since it was checked.
fn open(source: &Path) -> Result<OwnedFd, Error> {
    openat2(CWD, source, OFlags::PATH, Mode::empty(), ResolveFlags::NO_SYMLINKS)
        .map_err(|error| Error::Path(source.into(), error.into()))
}
