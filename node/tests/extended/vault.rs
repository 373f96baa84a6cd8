//! A real Vault, used as `rotation.md` says.

use std::{path::PathBuf, process::Stdio};

use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::{
    ports,
    support::{process::Process, tool, until},
};

const PAGE: &str = include_str!("../../../docs/src/rotation.md");

pub struct Vault {
    server: Child,
    program: PathBuf,
    environment: [(&'static str, String); 4],
    _home: TempDir,
}

impl Vault {
    /// `None` where Vault isn't installed.
    pub async fn start() -> Option<Self> {
        let (program, home) = (tool("vault/bin/vault")?, tempfile::tempdir().unwrap());
        // It also listens at the next port, for its own cluster.
        let address = format!("127.0.0.1:{}", ports::reserve(2));
        let environment = [
            ("VAULT_ADDR", format!("http://{address}")),
            ("VAULT_TOKEN", "dummy".to_owned()),
            ("HOME", home.path().display().to_string()),
            ("PATH", format!("{}:/usr/bin:/bin", program.parent().unwrap().display())),
        ];
        let mut server = Command::new(&program);
        server.args(["server", "-dev", "-dev-root-token-id=dummy", &format!("-dev-listen-address={address}")]);
        server.env_clear().envs(environment.clone()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let vault = Self { server: server.spawn().unwrap(), program, environment, _home: home };
        for line in PAGE.lines().filter_map(|line| line.strip_prefix("vault ")) {
            until(line, async || vault.run(line).await.then_some(())).await;
        }
        Some(vault)
    }

    async fn run(&self, line: &str) -> bool {
        let mut command = Command::new(&self.program);
        command
            .args(line.split(' '))
            .env_clear()
            .envs(self.environment.clone())
            .output()
            .await
            .unwrap()
            .status
            .success()
    }

    /// The node's flags. The commands get an environment of their own, and so the real time.
    pub fn flags(&self) -> Vec<String> {
        let environment = self.environment.each_ref().map(|(name, value)| format!("{name}={value}")).join(",");
        let flag = |(flag, setting): (&str, &str)| {
            let list = PAGE.lines().find_map(|line| line.strip_prefix(setting)?.strip_suffix(']')).unwrap();
            format!("{flag}=/usr/bin/env,-i,{environment},{}", list.replace(' ', ""))
        };
        [("--sealing-key-wrap", "sealingKeyWrap: ["), ("--sealing-key-unwrap", "sealingKeyUnwrap: [")].map(flag).into()
    }

    pub async fn stop(&mut self) {
        self.server.kill().await.unwrap();
    }
}

#[tokio::test]
async fn a_data_directory_opens_only_while_vault_answers() {
    let Some(mut vault) = Vault::start().await else { return };
    let (directory, flags) = (tempfile::tempdir().unwrap(), vault.flags());
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    Process::start(directory.path(), &flags, &[]).await.unwrap().kill().await;
    assert!(vault.run("write -f transit/keys/octelium/rotate").await);
    let node = Process::start(directory.path(), &flags, &[]).await.unwrap();
    vault.stop().await;
    node.api().await;
    node.kill().await;
    let exit = Process::start(directory.path(), &flags, &[]).await.err().unwrap();
    assert!(
        exit.errors.contains("`sealingKeyUnwrap` failed") && exit.errors.contains("connection refused"),
        "{exit:?}"
    );
}
