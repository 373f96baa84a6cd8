//! `octeliumctl`, logged in to a cluster.

use std::{fs, path::PathBuf, process::Stdio};

use tokio::{io::AsyncWriteExt, process::Command};

use super::{
    cluster::{Cluster, DOMAIN},
    process::client_program,
    soon,
};

/// The content of `all.yaml` in each shell's directory.
pub const MANIFEST: &str = "
kind: Group
metadata: {name: staff}
spec: {}
---
kind: User
metadata: {name: alice, labels: {team: x}}
spec: {type: WORKLOAD, groups: [staff]}
---
kind: Secret
metadata: {name: api-key}
spec: {}
data: {value: not-for-anybody}
---
kind: Service
metadata: {name: api}
spec: {mode: HTTP, isPublic: true, config: {upstream: {url: 'http://127.0.0.1:9'}, http: {auth: {bearer: {fromSecret: api-key}}}}}
";

/// Somebody at a terminal's prompt, without the terminal.
pub struct Shell<'a> {
    cluster: &'a Cluster,
    binary: PathBuf,
    home: tempfile::TempDir,
}

#[derive(Debug)]
pub struct Run {
    pub code: i32,
    pub out: String,
    pub errors: String,
}

impl Run {
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}{}", self.out, self.errors);
        self.out
    }
}

impl Shell<'_> {
    pub fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    pub fn command(&self, arguments: &[&str], environment: &[(&str, &str)]) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(arguments).env_clear().env("NO_COLOR", "1").env("PATH", "/usr/bin:/bin");
        command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", self.home.path().join("home"));
        command.env("OCTELIUM_ADDRESS", self.cluster.https.to_string());
        command.env("OCTELIUM_CA_FILE", &self.cluster.node.ca_file).envs(environment.iter().copied());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command
    }

    pub async fn run(&self, arguments: &[&str]) -> Run {
        self.run_with(arguments, &[], "").await
    }

    pub async fn run_with(&self, arguments: &[&str], environment: &[(&str, &str)], input: &str) -> Run {
        let mut child = self.command(arguments, environment).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        // A command that doesn't read its input may have closed it already.
        stdin.write_all(input.as_bytes()).await.ok();
        drop(stdin);
        let output = soon("the end of octeliumctl", child.wait_with_output()).await.unwrap();
        Run {
            code: output.status.code().unwrap(),
            out: String::from_utf8(output.stdout).unwrap(),
            errors: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

/// Logged in as root, with the manifest in a file; `None` where there is no `octeliumctl`.
pub async fn shell(cluster: &Cluster) -> Option<Shell<'_>> {
    let shell = Shell { cluster, binary: client_program("octeliumctl")?, home: tempfile::tempdir().unwrap() };
    let token = cluster.node.root_token.clone().unwrap();
    shell.run_with(&["login", "--auth-token", "-"], &[], &token).await.ok();
    fs::write(shell.home.path().join("all.yaml"), MANIFEST).unwrap();
    Some(shell)
}
