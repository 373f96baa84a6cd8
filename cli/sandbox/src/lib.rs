//! Confines a command with the system's bubblewrap, so that it reaches only chosen files and one Unix socket.

#[cfg(not(target_os = "linux"))]
mod elsewhere;
mod error;
#[cfg(target_os = "linux")]
mod linux;

use std::path::{Path, PathBuf};

#[cfg(not(target_os = "linux"))]
pub use elsewhere::{Sandbox, finish, init};
pub use error::Error;
#[cfg(target_os = "linux")]
pub use linux::{Sandbox, finish, init};

/// The home directory inside. Nothing is mounted below it, where an earlier run could have left links.
pub const HOME: &str = "/run/sandbox/home";

/// What a sandbox shows besides the system and the working directory, and what it hides.
pub struct Options<'a> {
    /// The command's program: a path, or a name in `PATH`.
    pub program: &'a Path,
    /// Further files and directories to read.
    pub read: &'a [PathBuf],
    /// Further files and directories to read and write.
    pub write: &'a [PathBuf],
    /// Files and directories to hide wherever they lie. They need not exist.
    pub secrets: &'a [PathBuf],
    /// The ports that this machine's other programs may reach.
    pub publish: &'a [Port],
    /// Whether to warn if the command can't start a sandbox of its own.
    pub tests_nesting: bool,
}

/// A port of 127.0.0.1 outside, and the loopback port inside that it leads to.
#[derive(Debug, Clone, Copy)]
pub struct Port {
    /// With 0, the system chooses one.
    pub outside: u16,
    /// The command's server listens here.
    pub inside: u16,
}

/// Prints messages for the person. The names in them are escaped.
#[derive(Clone, Copy)]
pub struct Output {
    /// Prints what needs no action.
    pub note: fn(&str),
    /// Prints what the person should check.
    pub warn: fn(&str),
}

/// What [`finish`] does with the sandboxes whose end could not search or disarm everything.
#[derive(Clone, Copy, PartialEq)]
pub enum Incomplete {
    /// Leaves them, unless a path that was missing is back.
    Skip,
    /// Tries again.
    Retry,
    /// Tries a last time, and forgets them.
    Discard,
}

/// What [`finish`] has found.
#[derive(Default)]
pub struct Finished {
    /// The number of sandboxes that it has finished.
    pub ended: usize,
    /// The number of sandboxes that are still running.
    pub running: usize,
    /// Whether something could not be searched or disarmed.
    pub is_incomplete: bool,
}

/// The sandbox's only network.
pub struct Bridge<'a> {
    /// The Unix socket outside that gets all connections.
    pub socket: &'a Path,
    /// The ports of 127.0.0.1 inside that lead there.
    pub ports: &'a [u16],
    /// Further names of 127.0.0.1 inside.
    pub names: &'a [String],
}
