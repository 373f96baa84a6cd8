//! Starts `bwrap`, and waits for it.
//!
//! `layout.rs` decides what is visible, with `programs.rs`, `git.rs` and `search.rs`. `mounts.rs` turns that into
//! arguments. `state.rs` knows what earlier runs could write. `init.rs` and `seccomp.rs` run inside, and `ports.rs`
//! on both sides. `record.rs` keeps the `inventory.rs` of a run's start, with which `disarm.rs` compares that of its end.
//! They reach the project only through `files.rs`.

mod disarm;
mod files;
mod git;
mod init;
mod inventory;
mod layout;
mod mounts;
mod ports;
mod programs;
mod record;
mod search;
mod seccomp;
mod state;

use std::{
    convert::Infallible,
    env,
    ffi::OsString,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use octelium_platform::SignalRelay;
use rustix::{
    io::Errno,
    process::{getgid, getpgrp, getuid, test_kill_process_group},
    termios::{tcgetpgrp, tcsetpgrp},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    process::Child,
};

pub use self::{init::init, record::finish};
use self::{layout::Layout, mounts::Mount, ports::Published, record::Run};
use crate::{Bridge, Error, HOME, Options, Output};

/// `PATH` isn't searched, since it may lead into the project.
const BUBBLEWRAP: [&str; 2] = ["/usr/bin/bwrap", "/usr/local/bin/bwrap"];
const ISOLATION: [&str; 6] =
    ["--unshare-all", "--unshare-user", "--die-with-parent", "--as-pid-1", "--cap-drop", "ALL"];

/// A sandbox for the working directory, whose paths have been checked.
pub struct Sandbox {
    bubblewrap: PathBuf,
    layout: Layout,
    published: Vec<Published>,
    tests_nesting: bool,
}

impl Sandbox {
    /// Decides what is visible, and creates the project's home.
    ///
    /// # Errors
    /// If bubblewrap is missing, a path can't be shown safely, or a port is taken.
    pub fn new(options: &Options) -> Result<Self, Error> {
        let bubblewrap =
            BUBBLEWRAP.iter().flat_map(fs::canonicalize).find(|file| is_protected(file)).ok_or(Error::NoBubblewrap)?;
        let layout = Layout::new(options, &bubblewrap)?;
        let published = options.publish.iter().map(Published::bind).collect::<Result<_, _>>()?;
        Ok(Self { bubblewrap, layout, published, tests_nesting: options.tests_nesting })
    }

    /// Returns the command's exit code. It gets only the variables that were set on it, and may read `shared`.
    /// The sandbox ends with this future, and with the thread that first polls it. If either ends before the command,
    /// [`finish`] must disarm what the command has left.
    ///
    /// # Errors
    /// If the command can't be confined. It hasn't run then.
    pub async fn run(
        mut self,
        command: &Command,
        shared: &Path,
        bridge: Bridge<'_>,
        output: Output,
    ) -> Result<i32, Error> {
        let run = Run::begin(&mut self.layout)?;
        self.layout.warnings.iter().for_each(|warning| (output.warn)(warning));
        self.published.iter().for_each(|port| (output.note)(&port.to_string()));

        let code = self.confine(command, shared, bridge).await;
        if let Err(error) = run.end(&self.layout.state, output) {
            (output.warn)(&format!("run `octeliumctl finish sandbox` before you use git: {error}"));
        }
        code
    }

    async fn confine(&mut self, command: &Command, shared: &Path, bridge: Bridge<'_>) -> Result<i32, Error> {
        let directory = octelium_platform::private_temporary_directory("octelium-init-")?;
        let control = directory.path().join("control");
        let listener = UnixListener::bind(&control).map_err(at(&control))?;

        self.show(shared, shared)?;
        self.show(bridge.socket, init::RELAY)?;
        self.show(&control, init::CONTROL)?;
        self.show(&env::current_exe()?, init::PROGRAM)?;
        for (name, text) in generated_files(bridge.names) {
            let file = directory.path().join(name);
            fs::write(&file, text)?;
            self.show(&file, Path::new("/etc").join(name))?;
        }

        let signals = SignalRelay::new()?;
        let mut child = self.spawn(command, bridge.ports)?;
        let (connection, _) = tokio::select! {
            accepted = listener.accept() => accepted?,
            _ = child.wait() => return Err(Error::NotConfined),
        };
        let _forwarding = ports::publish(self.published.drain(..), listener);
        let status = tokio::select! {
            status = child.wait() => status?,
            Err(error) = supervise(connection, signals) => {
                child.kill().await?;
                return Err(error.into());
            }
        };

        reclaim_terminal().ok(); // there may be none
        Ok(octelium_platform::exit_code(status))
    }

    fn show(&mut self, source: &Path, inside: impl AsRef<Path>) -> Result<(), Error> {
        self.layout.mounts.insert(inside, Mount::Read(source.canonicalize().map_err(at(source))?));
        Ok(())
    }

    fn spawn(&self, command: &Command, ports: &[u16]) -> Result<Child, Error> {
        let mut bubblewrap = Command::new(&self.bubblewrap);
        bubblewrap.env_clear().args(ISOLATION).args(["--hostname", "sandbox"]);
        // A new session keeps `kill 0` inside, but would cost the command its terminal.
        bubblewrap.args(File::open("/dev/tty").is_err().then_some("--new-session"));
        let _descriptors = self.layout.mounts.add_arguments(&mut bubblewrap)?;
        bubblewrap.arg("--chdir").arg(&self.layout.project);
        bubblewrap.args(["--", init::PROGRAM]).arg(command.get_program()).args(command.get_args());

        let ports: Vec<_> = ports.iter().map(u16::to_string).collect();
        bubblewrap.env(init::PORTS, ports.join(" "));
        bubblewrap.envs(self.tests_nesting.then_some((init::NESTED, &self.bubblewrap)));
        for (name, value) in command.get_envs() {
            let mut prefixed = OsString::from(init::VARIABLE_PREFIX);
            prefixed.push(name);
            bubblewrap.envs(value.map(|value| (prefixed, value)));
        }

        // Otherwise, Ctrl-C would end `bwrap`, and that would kill the command.
        let spawn = || tokio::process::Command::from(bubblewrap).kill_on_drop(true).spawn();
        Ok(with_signal_mask(init::FORWARDED.into_iter().collect(), spawn)?)
    }
}

/// In a user namespace, root's files seem to be another user's.
fn is_protected(program: &Path) -> bool {
    program
        .metadata()
        .is_ok_and(|file| (file.uid() == 0 || file.uid() != getuid().as_raw()) && file.mode() & 0o022 == 0)
}

/// The files of `/etc` that differ inside. Some programs take the home from `passwd`.
fn generated_files(names: &[String]) -> [(&'static str, String); 3] {
    let user = getuid().as_raw();
    let group = getgid().as_raw();
    let further: String = names.iter().map(|name| format!("127.0.0.1 {name}\n")).collect();
    [
        ("hosts", format!("127.0.0.1 localhost sandbox\n::1 localhost\n{further}")),
        ("passwd", format!("sandbox:x:{user}:{group}:sandbox:{HOME}:/bin/sh\n")),
        ("group", format!("sandbox:x:{group}:\n")),
    ]
}

/// Lets the sandbox's first process start the command, and sends it signals from then on.
async fn supervise(mut connection: UnixStream, signals: SignalRelay) -> io::Result<Infallible> {
    let process = connection.peer_cred()?.pid().ok_or(Errno::SRCH)?;
    connection.write_u8(0).await?;
    if connection.read_u8().await.is_err() {
        // It has said why, and its exit code follows.
        return std::future::pending().await;
    }
    signals.pass_to(process.cast_unsigned()).await
}

/// An interactive shell inside takes the terminal, and can't return it to a process group that it doesn't see.
fn reclaim_terminal() -> io::Result<()> {
    let terminal = File::open("/dev/tty")?;
    if test_kill_process_group(tcgetpgrp(&terminal)?) == Err(Errno::SRCH) {
        with_signal_mask(Signal::SIGTTOU.into(), || Ok(tcsetpgrp(&terminal, getpgrp())?))?;
    }
    Ok(())
}

/// Blocks exactly these signals meanwhile. A child inherits that.
fn with_signal_mask<T>(mask: SigSet, action: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let before = mask.thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let result = action();
    before.thread_set_mask()?;
    result
}

/// Adds the path to an error.
fn at(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::Path(path.into(), error)
}

/// The paths in a directory, as far as it can be read.
fn children(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}
