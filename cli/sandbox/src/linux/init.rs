//! The sandbox's first process. It completes the confinement, starts the command, and serves the bridge.
//! When it exits, the kernel kills all others.

use std::{
    env,
    ffi::OsStr,
    fs::{self, File},
    io::{self, ErrorKind},
    mem::ManuallyDrop,
    os::{
        fd::RawFd,
        unix::{ffi::OsStrExt, process::ExitStatusExt},
    },
    process::{self, Command, ExitStatus},
};

use nix::{
    libc,
    sys::{
        signal::{SigSet, Signal, kill},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::{Pid, close},
};
use rustix::process::{DumpableBehavior, WaitOptions, set_dumpable_behavior, wait};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    task::{JoinSet, spawn_blocking},
};

use super::{ports, seccomp, with_signal_mask};
use crate::HOME;

/// The name by which this program knows that it is the first process.
pub const PROGRAM: &str = "/run/sandbox/init";
pub const RELAY: &str = "/run/sandbox/relay";
/// The socket of the process outside. One byte from there permits the start, and one in return confirms it. Later
/// connections serve published ports.
pub const CONTROL: &str = "/run/sandbox/control";
/// The variable with the bridge's ports.
pub const PORTS: &str = "PORTS";
/// The variable with the path of `bwrap`, if nesting is to be tested.
pub const NESTED: &str = "NESTED";
/// Precedes the command's variables. As arguments, all users could read them. Under their own names, those such as
/// `LD_PRELOAD` would act on `bwrap` outside.
pub const VARIABLE_PREFIX: &str = "COMMAND_";
pub const FORWARDED: [Signal; 6] =
    [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM, Signal::SIGUSR1, Signal::SIGUSR2];

const OPEN_FILES: u64 = 16_384;
/// The exit codes of shells.
const CANNOT_RUN: i32 = 126;
const NOT_FOUND: i32 = 127;
const SIGNALLED: i32 = 128;

/// If this is the first process of a sandbox, runs the command and exits with its code. Call it before any file is opened.
pub fn init(warn: fn(&str), report_error: fn(&str)) {
    let mut words = env::args_os();
    if words.next().is_none_or(|name| name != PROGRAM) || process::id() != 1 {
        return;
    }

    let program = words.next().unwrap_or_default();
    let mut command = Command::new(&program);
    command.args(words).env_clear();
    for (name, value) in env::vars_os() {
        if let Some(name) = name.as_bytes().strip_prefix(VARIABLE_PREFIX.as_bytes()) {
            command.env(OsStr::from_bytes(name), value);
        }
    }
    command.env("HOME", HOME);

    let runtime = confine().and_then(|()| tokio::runtime::Builder::new_current_thread().enable_all().build());
    // Dropping the runtime would wait for the command.
    let code = runtime.map(ManuallyDrop::new).and_then(|runtime| runtime.block_on(run(command, warn))).unwrap_or_else(
        |error| {
            report_error(&format!("cannot run {} in the sandbox: {error}", program.display()));
            if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN }
        },
    );
    process::exit(code)
}

fn confine() -> io::Result<()> {
    // `bwrap` passes on all that the caller's shell had open.
    let open: Vec<_> = fs::read_dir("/proc/self/fd")?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?;
    for path in open {
        let descriptor = path.file_name().and_then(|name| name.to_str()?.parse::<RawFd>().ok());
        if let Some(descriptor @ 3..) = descriptor {
            close(descriptor).ok(); // the listing's own is closed already
        }
    }

    // The command can't trace this process to keep it alive.
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    seccomp::apply().map_err(io::Error::other)
}

async fn run(mut command: Command, warn: fn(&str)) -> io::Result<i32> {
    let mut control = UnixStream::connect(CONTROL).await?;
    control.read_u8().await?;
    if ["/dev/stdin", "/dev/stdout", "/dev/stderr"].iter().flat_map(fs::metadata).any(|stream| stream.is_dir()) {
        return Err(io::Error::other("a standard stream is a directory, which would lead outside"));
    }
    if env::var_os(NESTED).is_some_and(|bubblewrap| !can_nest(&bubblewrap)) {
        warn(
            "this system allows no sandbox inside another, so turn off the agent's own if its commands fail \
             (codex: --sandbox danger-full-access)",
        );
    }

    let mut bridges = JoinSet::new();
    for port in env::var(PORTS).unwrap_or_default().split_whitespace() {
        let port: u16 = port.parse().map_err(io::Error::other)?;
        bridges.spawn(ports::bridge(port).await?);
    }
    bridges.spawn(ports::receive());

    let mask: SigSet = FORWARDED.into_iter().chain([Signal::SIGCHLD]).collect();
    mask.thread_block()?;
    if let Some(early) = SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK)?.read_signal()? {
        return Ok(SIGNALLED + early.ssi_signo.cast_signed());
    }

    let child = with_signal_mask(SigSet::empty(), || command.spawn())?;
    octelium_platform::raise_open_files(OPEN_FILES);
    control.write_u8(0).await?;
    tokio::select! {
        code = spawn_blocking(move || wait_for(Pid::from_raw(child.id().cast_signed()), &mask)) => code?,
        // `--die-with-parent` misses a parent that dies early.
        _ = control.read_u8() => Ok(SIGNALLED + libc::SIGKILL),
    }
}

fn can_nest(bubblewrap: &OsStr) -> bool {
    let arguments = ["--unshare-user", "--unshare-net", "--ro-bind", "/", "/", "/bin/true"];
    Command::new(bubblewrap).args(arguments).output().is_ok_and(|output| output.status.success())
}

/// Returns the command's exit code. Meanwhile, it passes signals on and reaps orphans.
fn wait_for(command: Pid, blocked: &SigSet) -> io::Result<i32> {
    let signals = SignalFd::new(blocked)?;
    loop {
        while let Some((process, status)) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED)? {
            if process.as_raw_pid() != command.as_raw() {
                continue;
            }
            match status.stopping_signal() {
                None => return Ok(octelium_platform::exit_code(ExitStatus::from_raw(status.as_raw()))),
                // A program that reads Ctrl-Z as a key may stop only itself, and the shell would go on waiting.
                Some(libc::SIGSTOP | libc::SIGTSTP) if File::open("/dev/tty").is_ok() => {
                    kill(Pid::from_raw(0), Signal::SIGTSTP)?;
                }
                Some(_) => {}
            }
        }

        let Some(signal) = signals.read_signal()? else { continue };
        // Only those of a process outside. The terminal's reach the command by themselves.
        if signal.ssi_code == libc::SI_USER && signal.ssi_pid == 0 {
            kill(command, Signal::try_from(signal.ssi_signo.cast_signed())?)?;
        }
    }
}
