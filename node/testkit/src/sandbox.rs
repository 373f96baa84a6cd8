//! A person without root, who runs commands in sandboxes.

use std::{
    fs::{self, Permissions},
    net::SocketAddr,
    os::unix::fs::{PermissionsExt, lchown},
    path::{Path, PathBuf},
    process::Stdio,
};

use tempfile::TempDir;
use tokio::process::Command;

use super::{
    cluster::{Cluster, DOMAIN},
    process::client_program,
    shell::Run,
    skip, soon,
};

/// The user and group of commands, if the test is root's.
const NOBODY: u32 = 65534;

pub struct Person {
    /// All below it is the person's, also what the test writes there.
    pub root: PathBuf,
    pub home: PathBuf,
    /// The working directory, in the home.
    pub project: PathBuf,
    /// `octeliumctl`
    pub program: PathBuf,
    https: SocketAddr,
    token: String,
    _directory: TempDir,
}

impl Person {
    pub fn at(cluster: &Cluster, access_token: &str) -> Option<Self> {
        Self::new(cluster.https, &cluster.node.ca_file, access_token)
    }

    /// Skips the test without bubblewrap. With an empty token, the person has yet to log in.
    pub fn new(https: SocketAddr, ca_file: &Path, access_token: &str) -> Option<Self> {
        let built = client_program("octeliumctl")?;
        if !Path::new("/usr/bin/bwrap").exists() {
            skip("there is no /usr/bin/bwrap; install bubblewrap");
            return None;
        }

        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
        let root = directory.path().join("person");
        let home = root.join("home");
        let project = home.join("project");
        fs::create_dir_all(&project).unwrap();
        fs::copy(ca_file, root.join("ca.pem")).unwrap();

        // The build may be in root's home. A copy that this process wrote would be busy while another test forks.
        let program = directory.path().join("octeliumctl");
        if fs::hard_link(&built, &program).is_err() {
            assert!(std::process::Command::new("cp").arg(built).arg(&program).status().unwrap().success());
        }
        Some(Self { root, home, project, program, https, token: access_token.to_owned(), _directory: directory })
    }

    /// A program outside any sandbox.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.current_dir(&self.project).env_clear().env("HOME", &self.home);
        command.env("PATH", "/usr/bin:/bin").env("NO_COLOR", "1");
        command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_ADDRESS", self.https.to_string());
        command.env("OCTELIUM_CA_FILE", self.root.join("ca.pem"));
        if !self.token.is_empty() {
            command.env("OCTELIUM_ACCESS_TOKEN", &self.token);
        }

        if rustix::process::geteuid().is_root() {
            give_away(&self.root);
            command.uid(NOBODY).gid(NOBODY);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    pub fn ctl(&self, arguments: &[&str]) -> Command {
        let mut command = self.command(&self.program);
        command.args(arguments);
        command
    }

    /// `run --sandbox` with a script of the shell.
    pub fn sandbox(&self, flags: &[&str], script: &str) -> Command {
        self.ctl(&[&["run", "--sandbox"], flags, &["--", "sh", "-c", script]].concat())
    }

    pub async fn run(&self, flags: &[&str], script: &str) -> Run {
        output(&mut self.sandbox(flags, script)).await
    }

    pub async fn outside(&self, script: &str) -> Run {
        output(self.command("sh").args(["-c", script])).await
    }
}

/// Runs a command to its end, without input. The code is -1 if a signal ended it.
pub async fn output(command: &mut Command) -> Run {
    let output = soon("the end of the command", command.stdin(Stdio::null()).output()).await.unwrap();
    Run {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        errors: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Follows no link. A running command may remove files meanwhile.
fn give_away(path: &Path) {
    lchown(path, Some(NOBODY), Some(NOBODY)).ok();
    if !path.is_symlink() {
        fs::read_dir(path).into_iter().flatten().flatten().for_each(|entry| give_away(&entry.path()));
    }
}
