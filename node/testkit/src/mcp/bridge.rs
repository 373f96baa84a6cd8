//! `octeliumctl mcp serve`, as its own process.

use std::{ffi::OsStr, fs, net::SocketAddr, process::Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::super::{process::client_program, soon, until};

/// A stdio server for `python3`. Its tool `note` keeps the words of `text`, and returns all that it has.
pub const SERVER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/mcp/stdio.py");

/// Killed when dropped. Its servers then end too.
pub struct Bridge {
    pub address: SocketAddr,
    child: Child,
    home: TempDir,
}

impl Bridge {
    /// `None` if the program isn't built.
    pub async fn start(server: &[impl AsRef<OsStr>]) -> Option<Self> {
        Self::with(|command| command.arg("--").args(server)).await
    }

    /// `complete` adds the arguments after `--listen`.
    pub async fn with(complete: impl FnOnce(&mut Command) -> &mut Command) -> Option<Self> {
        let (home, mut command) = (tempfile::tempdir().unwrap(), Command::new(client_program("octeliumctl")?));
        command.args(["mcp", "serve", "--listen", "127.0.0.1:0"]).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", home.path()).kill_on_drop(true);
        command.stdin(Stdio::null()).stderr(fs::File::create(home.path().join("errors")).unwrap());
        let mut this = Self { address: ([0; 4], 0).into(), child: complete(&mut command).spawn().unwrap(), home };
        let address = until("the bridge to serve", async || {
            assert!(this.child.try_wait().unwrap().is_none(), "{}", this.output());
            this.output().split_once("Serving at http://")?.1.split_once('/')?.0.parse().ok()
        });
        this.address = address.await;
        Some(this)
    }

    pub fn url(&self) -> String {
        format!("http://{}/mcp", self.address)
    }

    pub fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.home.path().join("errors")).unwrap()).into_owned()
    }

    /// The process that it started last.
    pub fn server(&self) -> Option<Pid> {
        Pid::from_raw(self.output().rsplit_once("as process ")?.1.split_once('\n')?.0.parse().ok()?)
    }

    /// How many processes it has started.
    pub fn starts(&self) -> usize {
        self.output().matches("Started the server").count()
    }

    /// Kills that process, and waits until the bridge has noticed.
    pub async fn kill_server(&self) {
        let ends = || self.output().matches("the server has ended").count();
        let before = ends();
        kill_process(self.server().unwrap(), Signal::KILL).unwrap();
        until("the bridge to notice", async || (ends() > before).then_some(())).await;
    }

    /// Sends SIGTERM, and returns the exit code.
    pub async fn stop(&mut self) -> Option<i32> {
        super::super::process::send(&self.child, "TERM").await;
        soon("the end of the bridge", self.child.wait()).await.unwrap().code()
    }
}
