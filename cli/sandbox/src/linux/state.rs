//! What lasts between runs: the projects' homes, the records of runs, and sets of paths. No sandbox sees more of it than
//! its own home and its copies of git's settings. A set is a directory of links, which needs no lock.

use std::{
    env, fs,
    io::{self, ErrorKind},
    os::unix::{ffi::OsStrExt, fs::symlink},
    path::{Path, PathBuf},
};

use aws_lc_rs::digest::{SHA256, digest};
use octelium_platform::make_private_directory;

use super::at;
use crate::Error;

/// The set of paths that any sandbox could write.
pub const WRITABLE: &str = "writable";
/// The set of directories that were found to hold secrets.
pub const SECRET: &str = "secret";

pub struct State {
    pub directory: PathBuf,
}

impl State {
    pub fn open(home: &Path) -> Result<Self, Error> {
        Ok(Self { directory: make(&location(home))? })
    }

    /// `None` if this person has never run a sandbox.
    pub fn existing() -> Option<Self> {
        Some(Self { directory: location(&env::home_dir()?).canonicalize().ok()? })
    }

    pub fn runs(&self) -> Result<PathBuf, Error> {
        make(&self.directory.join("runs"))
    }

    /// All that any sandbox could write, which includes the homes.
    pub fn ever_writable(&self) -> Result<Vec<PathBuf>, Error> {
        Ok([self.extend(WRITABLE, &[])?, vec![self.directory.clone()]].concat())
    }

    pub fn home_of(&self, project: &Path) -> Result<PathBuf, Error> {
        make(&self.directory.join("homes").join(name_of(project)))
    }

    /// Adds paths to a set, and returns all of it.
    pub fn extend(&self, set: &str, paths: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
        let directory = make(&self.directory.join(set))?;
        for path in paths {
            match symlink(path, directory.join(name_of(path))) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(Error::Path(directory, error)),
                _ => {}
            }
        }
        let entries = fs::read_dir(&directory).map_err(at(&directory))?;
        entries.map(|entry| entry?.path().read_link()).collect::<io::Result<_>>().map_err(at(&directory))
    }
}

fn location(home: &Path) -> PathBuf {
    let base = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    base.unwrap_or_else(|| home.join(".local/state")).join("octelium/sandbox")
}

pub fn make(directory: &Path) -> Result<PathBuf, Error> {
    make_private_directory(directory).and_then(|()| directory.canonicalize()).map_err(at(directory))
}

/// A file name that a person recognises, and that no other path has.
fn name_of(path: &Path) -> String {
    let last = path.file_name().unwrap_or_default().to_string_lossy();
    let hash = digest(&SHA256, path.as_os_str().as_bytes());
    hash.as_ref()[..16].iter().fold(format!("{last:.32}-"), |name, byte| format!("{name}{byte:02x}"))
}
