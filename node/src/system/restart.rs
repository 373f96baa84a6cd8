//! Starts the program again in the same process. Some repairs need a stopped node, but a container that ends takes
//! `kubectl exec` with it and comes back only after a growing delay.

use std::{os::unix::process::CommandExt, process::Command};

/// The error with which a node asks to be started again. What the next start has to do is noted in its data directory.
#[derive(Debug, Clone, thiserror::Error)]
#[error("starting again: {0}")]
pub struct Restart(pub String);

/// Replaces this program with a new start of it. Returns only if that fails.
pub fn exec() -> std::io::Error {
    match std::env::current_exe() {
        Ok(program) => Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    }
}
