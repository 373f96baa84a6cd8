//! Gives a sandbox a private copy of a repository's settings.
//!
//! git replaces `config` by renaming, which fails at a mount point inside, and removes that mount from outside. But git follows
//! a link first. So while runs last, `config` is a link into a directory beside it. Outside, that directory has the person's
//! file. Inside, the run's own directory is mounted over it.

use std::{
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::config::{Config, Key};
use crate::linux::files::{self, Content, Directory};

pub const DIRECTORY: &str = "octelium-config";
const TARGET: &str = "octelium-config/config";

#[derive(Serialize, Deserialize)]
pub struct ConfigCopy {
    repository: OsString,
    /// The directory that the sandbox sees.
    place: OsString,
    /// The settings at the start.
    pub base: Vec<u8>,
    /// Whether an end has dealt with it, so that the repository's settings are only the person's again.
    pub is_settled: bool,
}

impl ConfigCopy {
    /// `is_shared` says that another run has made the link, which its command may have replaced since.
    pub fn new(repository: &Path, place: &Path, is_shared: bool) -> io::Result<Self> {
        let Content::File { bytes, .. } = files::read(&source(repository, is_shared)?)? else {
            return Err(io::Error::other("it is no regular file"));
        };
        fs::write(place.join("config"), &bytes)?;
        Ok(Self { repository: repository.into(), place: place.into(), base: bytes, is_settled: false })
    }

    /// Makes the link, unless another run has.
    pub fn divert(&self, is_shared: bool) -> io::Result<()> {
        let repository = self.repository();
        let config = repository.join("config");
        let source = source(repository, is_shared)?;
        if is_shared && source != config {
            return Ok(());
        }

        let Content::File { bytes, mode } = files::read(&source)? else {
            return Err(io::Error::other("it is no regular file"));
        };
        files::create_directory(&repository.join(DIRECTORY))?;
        // It is a new file, since an earlier run may have made a hard link to the old one.
        files::write(&repository.join(TARGET), &bytes, mode)?;
        files::link(&config, TARGET).or_else(|error| restore(repository).and(Err(error)))
    }

    pub fn place(&self) -> &Path {
        self.place.as_ref()
    }

    pub fn repository(&self) -> &Path {
        self.repository.as_ref()
    }

    /// Whether the person's file is still in the directory beside `config`.
    pub fn is_diverted(&self) -> bool {
        outside(self.repository()).ends_with(TARGET)
    }

    /// The settings as the command has left them.
    pub fn read(&self) -> io::Result<Content> {
        let place = self.place();
        Directory::open(place)?.unlock(0o700);
        files::read(&place.join("config"))
    }

    /// Puts the person's file back, unless another run still needs the link.
    pub fn release(&self, is_shared: bool) -> io::Result<()> {
        if is_shared {
            files::link(&self.repository().join("config"), TARGET)?;
        } else {
            restore(self.repository())?;
        }
        self.restore_file_mode()
    }

    /// `git init` outside turns `core.filemode` off, because it tests that on the link.
    fn restore_file_mode(&self) -> io::Result<()> {
        let path = outside(self.repository());
        let Content::File { bytes, mode } = files::read(&path)? else { return Ok(()) };
        let Some((base, current)) = Config::parse(&self.base).zip(Config::parse(&bytes)) else { return Ok(()) };

        let key = Key { section: "core".into(), name: "filemode".into() };
        let earlier = base.get(&key).to_vec();
        if current.get(&key) == earlier || current.get(&key) != [Some("false".into())] {
            return Ok(());
        }
        files::write(&path, &current.with(&[(key, earlier)].into()), mode)
    }
}

/// The person's file at the start of a run.
fn source(repository: &Path, is_shared: bool) -> io::Result<PathBuf> {
    let config = repository.join("config");
    Ok(if is_shared || is_link(&files::read(&config)?) { outside(repository) } else { config })
}

fn restore(repository: &Path) -> io::Result<()> {
    files::rename(&repository.join(TARGET), &repository.join("config"))?;
    files::remove_directory(&repository.join(DIRECTORY)).ok(); // an editor may have left a backup there
    Ok(())
}

pub fn is_link(content: &Content) -> bool {
    matches!(content, Content::Link(target) if target == TARGET)
}

/// Where the person's settings are now.
pub fn outside(repository: &Path) -> PathBuf {
    let target = repository.join(TARGET);
    if files::metadata(&target).is_ok() { target } else { repository.join("config") }
}

/// The path at which git reads a file.
pub fn usual_path(path: &Path) -> PathBuf {
    match path.ancestors().nth(2) {
        Some(repository) if path.ends_with(TARGET) => repository.join("config"),
        _ => path.into(),
    }
}
