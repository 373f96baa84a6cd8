//! Why a command isn't run. Paths are quoted, since an earlier run may have chosen them.

use std::{io, path::PathBuf};

/// Why a command isn't run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This is another system.
    #[error("--sandbox needs Linux; run it in a Linux virtual machine")]
    NeedsLinux,
    /// The system has no `bwrap` that can be trusted.
    #[error(
        "--sandbox needs a /usr/bin/bwrap or /usr/local/bin/bwrap that only root can change; install the package \
         bubblewrap, as with `sudo apt install bubblewrap`"
    )]
    NoBubblewrap,
    /// `bwrap` has failed, and has printed why.
    #[error(
        "bubblewrap could not make the sandbox, so the command was not run. It needs --bind-fd (0.10) and \
         unprivileged user namespaces, which containers often forbid. On Ubuntu 24.04, load the AppArmor profile \
         bwrap-userns-restrict from the package apparmor-profiles"
    )]
    NotConfined,
    /// The home can't be kept out if it is unknown.
    #[error("--sandbox needs HOME to name your home directory")]
    NoHome,
    /// The first path contains the second.
    #[error("the sandbox can't have {0:?}, since that includes {1:?}; use a directory of the project's own")]
    TooWide(PathBuf, PathBuf),
    /// The first path lies in the second.
    #[error("the sandbox can't have {0:?}, since {1:?} is hidden from it; use another path")]
    Hidden(PathBuf, PathBuf),
    /// A link, and where the path through it ends.
    #[error("a sandbox may have made the symbolic link {0:?}; if you do mean {1:?}, use that path")]
    UntrustedLink(PathBuf, PathBuf),
    /// A program, and the flags that would show it.
    #[error("{0:?} is not visible in the sandbox; if you trust it, add{1}")]
    ProgramOutside(PathBuf, String),
    /// A file `.git`, and the directory that it names.
    #[error(
        "{0:?} names the repository {1:?}, which doesn't point back; check that file, since a sandbox may have written it"
    )]
    ForeignRepository(PathBuf, PathBuf),
    /// A port outside is taken or forbidden.
    #[error("cannot publish at 127.0.0.1:{0}; choose another port with --publish OUTSIDE:INSIDE")]
    Publish(u16, #[source] io::Error),
    /// The record of a run is damaged, or is that of another version.
    #[error("cannot read {0:?}; finish that sandbox with the version that has started it, or remove the file")]
    Record(PathBuf, #[source] io::Error),
    /// A path can't be examined or made.
    #[error("cannot prepare {0:?} for the sandbox")]
    Path(PathBuf, #[source] io::Error),
    /// Another system call has failed.
    #[error("cannot start the sandbox")]
    System(#[from] io::Error),
}
