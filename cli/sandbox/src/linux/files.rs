//! Reads and changes files that a sandbox could write, without following a link in any part of their paths.

use std::{
    ffi::OsString,
    fs::{self, File, Metadata, Permissions},
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind, Read, Write},
    os::{
        fd::AsRawFd,
        unix::{
            ffi::OsStrExt,
            fs::{MetadataExt, OpenOptionsExt, PermissionsExt, symlink},
        },
    },
    path::{Component, Path, PathBuf},
    time::SystemTime,
};

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use serde::{Deserialize, Serialize};

/// Follows the name of a file that was moved aside. The digits after it are random, so the command can't take the name.
pub const ASIDE: &str = ".disarmed-";
pub const OWNER_ONLY: u32 = 0o600;
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What is at a path.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum Content {
    File {
        bytes: Vec<u8>,
        mode: u32,
    },
    Link(OsString),
    /// A regular file that only needs to be compared.
    Digest(Vec<u8>),
    /// A directory, a pipe, or a file that is too large or can't be read.
    Other {
        inode: u64,
        changed: Changed,
    },
}

/// The time of an inode's last change, which no program can set.
#[derive(Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Changed(i64, i64);

impl Changed {
    pub fn of(metadata: &Metadata) -> Self {
        Self(metadata.ctime(), metadata.ctime_nsec())
    }
}

/// Tells a directory from a later one at its path, which may get the same inode.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct Identity(u64, Option<SystemTime>);

impl Identity {
    pub fn of(directory: &Path) -> Option<Self> {
        let metadata = Directory::open(directory).ok()?.metadata;
        Some(Self(metadata.ino(), metadata.created().ok()))
    }
}

/// An open directory, whose `path` leads to it even if a running sandbox puts a link in its place.
pub struct Directory {
    pub path: PathBuf,
    pub metadata: Metadata,
    _descriptor: File,
}

impl Directory {
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let descriptor = File::from(openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?);
        let path = format!("/proc/self/fd/{}", descriptor.as_raw_fd()).into();
        Ok(Self { path, metadata: descriptor.metadata()?, _descriptor: descriptor })
    }

    /// Gives its owner these permissions, which a command may have taken away to protect what it has left there.
    pub fn unlock(&self, permissions: u32) {
        let mode = self.metadata.mode();
        if mode & permissions != permissions {
            fs::set_permissions(&self.path, Permissions::from_mode(mode | permissions)).ok(); // it may be another user's
        }
    }
}

/// Calls `action` with a path that leads to the same entry, through its open directory.
fn at_entry<T>(path: &Path, permissions: u32, action: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let (parent, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::InvalidInput)?;
    let directory = Directory::open(parent)?;
    directory.unlock(permissions);
    action(&directory.path.join(name))
}

fn change<T>(path: &Path, action: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    at_entry(path, 0o700, action)
}

pub fn metadata(path: &Path) -> io::Result<Metadata> {
    at_entry(path, 0, |entry| entry.symlink_metadata())
}

pub fn read(path: &Path) -> io::Result<Content> {
    read_up_to(path, FILE_BYTES_MAX)
}

pub fn read_up_to(path: &Path, bytes_max: u64) -> io::Result<Content> {
    at_entry(path, 0, |entry| {
        let metadata = entry.symlink_metadata()?;
        if metadata.is_symlink() {
            return Ok(Content::Link(entry.read_link()?.into()));
        }

        let mut bytes = Vec::new();
        let is_read = metadata.is_file()
            && metadata.len() <= bytes_max
            && (File::options().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(entry))
                .and_then(|file| file.take(bytes_max).read_to_end(&mut bytes))
                .is_ok();
        Ok(match is_read {
            true => Content::File { bytes, mode: metadata.mode() & 0o777 },
            false => Content::Other { inode: metadata.ino(), changed: Changed::of(&metadata) },
        })
    })
}

/// Replaces a file at once.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    replace(path, |new| {
        let mut file = File::options().write(true).create_new(true).mode(OWNER_ONLY).open(new)?;
        file.write_all(bytes)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_data()
    })
}

/// Replaces a file with a link at once.
pub fn link(path: &Path, target: impl AsRef<Path>) -> io::Result<()> {
    replace(path, |new| symlink(target, new))
}

fn replace(path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    change(path, |entry| {
        let new = entry.with_file_name(format!("new-{}", random_name()));
        create(&new).and_then(|()| fs::rename(&new, entry)).inspect_err(|_| drop(fs::remove_file(&new)))
    })
}

pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    change(from, |from| change(to, |to| fs::rename(from, to)))
}

/// It may exist.
pub fn create_directory(path: &Path) -> io::Result<()> {
    match change(path, |entry| fs::create_dir(entry)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// It must be empty.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    change(path, |entry| fs::remove_dir(entry))
}

/// Renames a file within its directory, which needs no space, and returns its new path.
pub fn move_aside(path: &Path) -> io::Result<PathBuf> {
    let aside = aside_of(path);
    rename(path, &aside)?;
    // A later run could make git use a link under its new name too.
    if let Content::Link(target) = read(&aside)? {
        write(&aside, target.as_bytes(), OWNER_ONLY)?;
    }
    Ok(aside)
}

pub fn aside_of(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!("{name:.48}{ASIDE}{}", random_name()))
}

pub fn random_name() -> String {
    format!("{:08x}", RandomState::new().hash_one(0) >> 32)
}

/// Resolves a path without the file system. `None` if `..` follows a name, which could be a link.
pub fn join(directory: &Path, path: impl AsRef<Path>) -> Option<PathBuf> {
    let mut joined = directory.to_owned();
    let mut has_name = false;
    for component in path.as_ref().components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if has_name => return None,
            Component::ParentDir => {
                joined.pop();
            }
            _ => {
                has_name = true;
                joined.push(component);
            }
        }
    }
    Some(joined)
}
