//! What Linux and macOS share.

mod relay;

use std::{
    fs::{DirBuilder, File, OpenOptions, Permissions},
    io,
    os::unix::{
        fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
        process::{CommandExt, ExitStatusExt},
    },
    path::Path,
    process::{Command, ExitStatus},
};

use rustix::{
    io::Errno,
    process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process_group, setrlimit},
};
use tempfile::TempDir;
pub use tokio::net::UnixListener;
use tokio::{
    net::UnixStream,
    signal::unix::{SignalKind, signal},
};

pub use self::relay::SignalRelay;

/// The variable that names a person's own directory, and the place of programs' settings in it.
pub const SETTINGS: (&str, &str) = ("HOME", ".config");
/// What separates the entries of a variable such as `PATH`.
pub const LIST_SEPARATOR: char = ':';
/// An editor that every installation has.
pub const EDITOR: &str = "vi";
/// Whether there is a `cmd.exe`.
pub const HAS_CMD: bool = false;

/// Creates a directory that only its owner may enter. An existing directory is not changed.
///
/// # Errors
/// If it can't be created.
pub fn make_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// A temporary directory that only its owner may enter.
///
/// # Errors
/// If it can't be created.
pub fn private_temporary_directory(prefix: &str) -> io::Result<TempDir> {
    tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).prefix(prefix).tempdir()
}

/// Options with which only its owner may read a new file.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.mode(0o600);
    options
}

/// The mode of a file, if it gives rights to others than its owner.
pub fn shared_mode(permissions: &Permissions) -> Option<u32> {
    Some(permissions.mode() & 0o777).filter(|mode| mode & 0o077 != 0)
}

/// Raises the limit of open files towards `wanted`, as far as that needs no privileges. Returns the limit then.
pub fn raise_open_files(wanted: u64) -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.unwrap_or(u64::MAX);
    let possible = limit.maximum.unwrap_or(crate::OPEN_FILES_MAX).min(wanted);
    let raise = || setrlimit(Resource::Nofile, Rlimit { current: Some(possible), ..limit });
    if current < possible && raise().is_ok() { possible } else { current }
}

/// Whether this error of `connect` says only that the handshake has begun. Its `io::ErrorKind` isn't stable yet.
pub fn is_in_progress(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::INPROGRESS)
}

/// Connects to a Unix socket.
///
/// # Errors
/// If nothing listens there.
pub async fn connect_unix(path: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(path).await
}

/// Opens a file with the value of a variable such as `EDITOR`, which may hold arguments.
pub fn editor_command(editor: &str, file: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{editor} \"$1\"")).arg("sh").arg(file);
    shell
}

/// The program that a shell would start for this name.
pub fn command(program: &Path) -> Command {
    Command::new(program)
}

/// The exit code, as a shell gives it.
pub fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default())
}

/// Starts a command in a process group of its own, which Ctrl-C doesn't reach.
pub fn in_own_group(command: &mut Command) {
    command.process_group(0);
}

/// Runs a POSIX shell's script in a process group, if the system has both.
pub fn script_in_group(group: u32, script: &str) -> Option<Command> {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", script]).process_group(group.try_into().ok()?);
    Some(shell)
}

/// Asks the processes of a group to end.
pub fn terminate_group(group: u32) {
    signal_group(group, Signal::TERM);
}

/// Ends the processes of a group.
pub fn kill_group(group: u32) {
    signal_group(group, Signal::KILL);
}

fn signal_group(group: u32, signal: Signal) {
    if let Some(group) = i32::try_from(group).ok().and_then(Pid::from_raw) {
        kill_process_group(group, signal).ok(); // it fails if the whole group has ended already
    }
}

/// Keeps Ctrl-C from ending this process, at least while the result lives.
///
/// # Errors
/// If no handler can be registered.
pub fn outlive_interrupts() -> io::Result<impl Sized> {
    signal(SignalKind::interrupt())
}

/// Waits until the system asks this process to end.
pub async fn terminated() {
    match signal(SignalKind::terminate()) {
        Ok(mut terminate) => drop(terminate.recv().await),
        Err(_) => std::future::pending().await,
    }
}
