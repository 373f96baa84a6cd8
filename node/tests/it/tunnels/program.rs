//! The program `octelium`, as its own process.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Stdio,
    sync::Arc,
};

use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::of_clients;
use crate::support::{
    cluster::Cluster,
    cluster::DOMAIN,
    process::{client_program, send},
    soon, until,
};

/// A machine with the program, a token, and a Session of its own.
#[derive(Clone)]
pub struct Machine {
    /// The program, with what has to be typed before it.
    pub program: Vec<PathBuf>,
    pub address: SocketAddr,
    /// Laid over the usual variables.
    pub environment: Vec<(&'static str, String)>,
    ca_file: PathBuf,
    token: String,
    home: Arc<TempDir>,
}

/// A running `octelium connect`; killed when dropped.
pub struct Connected {
    child: Child,
    output: tempfile::NamedTempFile,
}

impl Machine {
    /// `None` if the program isn't built.
    pub fn new(address: SocketAddr, ca_file: &Path, token: &str) -> Option<Self> {
        let program = vec![client_program("octelium")?];
        let home = Arc::new(tempfile::tempdir().unwrap());
        Some(Self {
            program,
            address,
            environment: Vec::new(),
            ca_file: ca_file.to_owned(),
            token: token.to_owned(),
            home,
        })
    }

    /// A machine of the WORKLOAD User `user`, who is made if need be.
    pub async fn of(cluster: &Cluster, user: &str) -> Option<Self> {
        Self::new(cluster.https, &cluster.node.ca_file, &cluster.api.login(user, of_clients(), &[]).await.shown)
    }

    /// Another machine with the same token.
    pub fn another(&self) -> Self {
        Self { home: Arc::new(tempfile::tempdir().unwrap()), ..self.clone() }
    }

    /// The environment suits the official program too.
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program[0]);
        command.args(&self.program[1..]).args(arguments).stdin(Stdio::null()).kill_on_drop(true);
        command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_ADDRESS", self.address.to_string());
        command.env("OCTELIUM_AUTH_TOKEN", &self.token).env("OCTELIUM_PRODUCTION", "true");
        command.envs(["OCTELIUM_CA_FILE", "SSL_CERT_FILE"].map(|name| (name, &self.ca_file)));
        command.envs(["OCTELIUM_HOME", "HOME"].map(|name| (name, self.home.path())));
        command.envs(self.environment.clone());
        command
    }

    /// Runs a command to its end. Returns its exit code and all that it printed.
    pub async fn run(&self, arguments: &[&str]) -> (i32, String) {
        self.start(arguments).ended().await
    }

    /// Runs `connect` until it has a tunnel.
    pub async fn connect(&self, arguments: &[&str]) -> Connected {
        let connected = self.start(&[&["connect"], arguments].concat());
        connected.says("Connected").await;
        connected
    }

    pub fn start(&self, arguments: &[&str]) -> Connected {
        let output = tempfile::NamedTempFile::new().unwrap();
        let file = || fs::File::options().append(true).open(output.path()).unwrap();
        Connected { child: self.command(arguments).stdout(file()).stderr(file()).spawn().unwrap(), output }
    }
}

impl Connected {
    pub fn output(&self) -> String {
        fs::read_to_string(self.output.path()).unwrap()
    }

    /// Waits until it has printed this.
    pub async fn says(&self, text: &str) {
        let mut shown = String::new();
        until(text, async || {
            let output = self.output();
            if output != shown {
                println!("{output}");
                shown = output;
            }
            shown.contains(text).then_some(())
        })
        .await;
    }

    pub async fn send(&self, signal: &str) {
        send(&self.child, signal).await;
    }

    pub async fn kill(mut self) {
        self.child.kill().await.unwrap();
    }

    /// Its exit code, and all that it printed.
    pub async fn ended(mut self) -> (i32, String) {
        let status = soon("the end of the client", self.child.wait()).await.unwrap();
        (status.code().unwrap_or(-1), self.output())
    }
}
