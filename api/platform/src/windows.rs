//! Windows. Files have no modes: they inherit the access list of their folder, which is private within a person's profile.

#![allow(missing_docs, reason = "linux.rs and unix.rs describe each item")]

use std::{
    convert::Infallible,
    env,
    fs::{self, File, OpenOptions, Permissions},
    io,
    net::UdpSocket,
    os::windows::process::CommandExt,
    path::Path,
    process::{Command, ExitStatus},
};

use tempfile::TempDir;
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::output_of;

pub const BROWSER: &str = "rundll32 url.dll,FileProtocolHandler";
pub const HAS_DESKTOP: bool = true;
pub const SETTINGS: (&str, &str) = ("APPDATA", "");
pub const LIST_SEPARATOR: char = ';';
pub const EDITOR: &str = "notepad";
pub const HAS_CMD: bool = true;
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;

pub fn host_name() -> Option<String> {
    env::var("COMPUTERNAME").ok()
}

pub fn machine_id() -> Option<String> {
    let entry = output_of("reg", &["query", r"HKLM\SOFTWARE\Microsoft\Cryptography", "/v", "MachineGuid"])?;
    Some(entry.split_once("REG_SZ")?.1.trim().to_owned())
}

/// No library offers the option here, so a narrow path needs the tunnel over TLS.
pub fn allow_fragments(_: &UdpSocket) {}

pub fn make_private_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

pub fn private_temporary_directory(prefix: &str) -> io::Result<TempDir> {
    TempDir::with_prefix(prefix)
}

pub fn private_file() -> OpenOptions {
    File::options()
}

pub fn shared_mode(_: &Permissions) -> Option<u32> {
    None
}

/// There is no such limit.
pub fn raise_open_files(wanted: u64) -> u64 {
    wanted
}

pub async fn connect_unix(_: &Path) -> io::Result<tokio::io::Empty> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "Unix sockets aren't supported on Windows"))
}

pub enum UnixListener {}

impl UnixListener {
    pub fn bind(_: &Path) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub async fn accept(&self) -> io::Result<(tokio::io::Empty, ())> {
        match *self {}
    }
}

pub fn editor_command(editor: &str, file: &Path) -> Command {
    let quote = if Path::new(editor).is_file() { "\"" } else { "" };
    let mut shell = Command::new("cmd");
    // As a variable, the path isn't searched for further variables. `/S` removes only the outer quotes.
    shell.env("OCTELIUM_FILE", file).raw_arg(format!(r#"/S /C "{quote}{editor}{quote} "%OCTELIUM_FILE%"""#));
    shell
}

/// `Command` tries only `.exe`, but npm installs programs as `.cmd`.
pub fn command(program: &Path) -> Command {
    if program.extension().is_some() || program.components().count() > 1 {
        return Command::new(program);
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path)
        .filter(|folder| folder.is_absolute())
        .flat_map(|folder| ["exe", "bat", "cmd"].map(|extension| folder.join(program).with_extension(extension)))
        .find(|file| file.is_file());
    Command::new(found.as_deref().unwrap_or(program))
}

pub fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or(1)
}

/// A console sends its events to all of its programs, so this one only has to outlive them.
pub struct SignalRelay {
    _handlers: (CtrlC, CtrlBreak, CtrlClose),
}

impl SignalRelay {
    pub fn new() -> io::Result<Self> {
        Ok(Self { _handlers: (ctrl_c()?, ctrl_break()?, ctrl_close()?) })
    }

    pub async fn pass_to(self, _: u32) -> Infallible {
        std::future::pending().await
    }
}

pub fn in_own_group(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

pub fn script_in_group(_: u32, _: &str) -> Option<Command> {
    None
}

/// A program without a window can't be asked, so this ends it with its descendants.
pub fn terminate_group(group: u32) {
    output_of("taskkill", &["/T", "/F", "/PID", &group.to_string()]);
}

/// Once the first process has ended, its ID may be another program's.
pub fn kill_group(_: u32) {}

pub fn outlive_interrupts() -> io::Result<impl Sized> {
    ctrl_c()
}

pub async fn terminated() {
    match ctrl_close() {
        Ok(mut close) => drop(close.recv().await),
        Err(_) => std::future::pending().await,
    }
}
