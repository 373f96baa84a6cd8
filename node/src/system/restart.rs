//! Starts the program again in the same process: for an upgrade, and for repairs that need a stopped node. A container that
//! ends takes `kubectl exec` with it and comes back only after a growing delay.

use std::{
    env, io,
    os::unix::process::CommandExt,
    path::{self, Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

use super::handover;

/// The running program, even if its file was deleted.
pub const RUNNING: &str = "/proc/self/exe";

/// The error with which a node asks to be started again. What the next start has to do is noted in its data directory.
#[derive(Debug, Clone, thiserror::Error)]
#[error("starting again: {0}")]
pub struct Restart(pub String);

/// The path by which this program was started. Links aren't resolved, since an upgrade may replace one. The first call
/// must come before an upgrade can.
pub fn program() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        let name = PathBuf::from(env::args_os().next().unwrap_or_default());
        if name.components().count() > 1 {
            return path::absolute(&name).unwrap_or(name);
        }
        let (running, folders) = (env::current_exe().unwrap_or_default(), env::var_os("PATH").unwrap_or_default());
        let mut paths = env::split_paths(&folders).map(|folder| folder.join(&name));
        paths.find(|path| path.canonicalize().is_ok_and(|real| real == running)).unwrap_or(running)
    })
}

fn command(file: &Path) -> Command {
    let mut command = Command::new(file);
    command.arg0(program()).args(env::args_os().skip(1)).env_remove(handover::VARIABLE);
    command
}

/// Replaces this program with a new start of it. Returns only if that fails.
pub fn exec() -> io::Error {
    command(program()).exec()
}

/// The same with the program in `file`, which takes over the sockets.
pub fn hand_over(file: &Path) -> io::Error {
    match handover::pack() {
        Ok((sockets, notes)) => command(file).stdin(sockets).env(handover::VARIABLE, notes).exec(),
        Err(error) => error,
    }
}
