//! The real binary.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Stdio,
    thread,
    time::Instant,
};

use tokio::process::{Child, Command};

use super::{PATIENCE, api::Api, cluster::DOMAIN, skip, soon, until, until_within};

/// A node that serves, as its own process; killed when dropped.
pub struct Process {
    child: Child,
    pub http: SocketAddr,
    pub https: SocketAddr,
    /// Where metrics and health checks are served, if they are.
    pub metrics: Option<SocketAddr>,
    pub data_dir: PathBuf,
    errors: PathBuf,
}

/// How a process ended.
#[derive(Debug)]
pub struct Exit {
    /// `None` if a signal ended it.
    pub code: Option<i32>,
    pub out: String,
    pub errors: String,
}

/// Cargo tells a library no program's path.
fn program(name: &str) -> PathBuf {
    crate::skip::profile_folder().join(name)
}

/// The binary, with an environment that is empty but for what tests set.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(program("octelium-node"));
    command.args(arguments).env_clear().env("NO_COLOR", "1").stdin(Stdio::null()).kill_on_drop(true);
    command.env(octelium_control::retirement::TODAY_VARIABLE, crate::RETIREMENTS_AS_OF);
    command
}

/// The path of `octeliumctl` or `octelium`. Skips the test if the program isn't built.
pub fn client_program(name: &str) -> Option<PathBuf> {
    let path = program(name);
    if !path.exists() {
        skip(&format!("there is no {}; `cargo programs` and `cargo test --workspace` build it", path.display()));
        return None;
    }
    Some(path)
}

/// Sends a signal, by its name.
pub async fn send(child: &Child, name: &str) {
    send_to(child.id().unwrap(), name);
}

/// The same by a process's ID. The shell has its own `kill`, while a system may lack the program.
pub fn send_to(id: u32, name: &str) {
    assert!(
        std::process::Command::new("/bin/sh").args(["-c", &format!("kill -s {name} {id}")]).status().unwrap().success()
    );

    // `kill` only wakes one thread, which then stops the others. On a busy machine, they go on until it gets a core.
    let deadline = Instant::now() + PATIENCE;
    while name == "STOP" && is_running(id) {
        assert!(Instant::now() < deadline, "the process {id} didn't stop");
        thread::yield_now();
    }
}

/// Whether a process has threads, and none has stopped or ended. Always false without Linux's `/proc`.
fn is_running(id: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten();
    let statuses: Vec<_> = threads.filter_map(|thread| fs::read_to_string(thread.path().join("status")).ok()).collect();
    !statuses.is_empty() && !statuses.iter().any(|status| status.contains("State:\tT") || status.contains("State:\tZ"))
}

/// Runs it to its end.
pub async fn run(arguments: &[&str]) -> Exit {
    let output = soon("the end of the process", command(arguments).output()).await.unwrap();
    Exit {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).unwrap(),
        errors: String::from_utf8(output.stderr).unwrap(),
    }
}

impl Process {
    /// Starts a node in `directory` and waits until it serves, or until it ended.
    pub async fn start(directory: &Path, more: &[&str], environment: &[(&str, &str)]) -> Result<Self, Exit> {
        Self::start_by(command(&[]), directory, more, environment).await
    }

    /// The same by a command that only lacks arguments.
    pub async fn start_by(
        mut command: Command,
        directory: &Path,
        more: &[&str],
        environment: &[(&str, &str)],
    ) -> Result<Self, Exit> {
        let data_dir = directory.join("data");
        let errors = directory.join("errors");
        let file = fs::File::create(&errors).unwrap();
        let (data, log) = (data_dir.display().to_string(), directory.join("access.log").display().to_string());
        let mut arguments = vec![
            "start",
            "--domain",
            DOMAIN,
            "--data-dir",
            &data,
            "--access-log",
            &log,
            "--listen",
            "http://127.0.0.1:0,https://127.0.0.1:0",
        ];
        if !more.contains(&"--workers") {
            arguments.extend(["--workers", "1"]);
        }
        if !more.contains(&"--drain-timeout") {
            arguments.extend(["--drain-timeout", "2s"]);
        }
        arguments.extend_from_slice(more);
        command.args(arguments).envs(environment.iter().copied()).stdout(Stdio::null()).stderr(file);
        let mut child = command.spawn().unwrap();
        // A member also waits for an election and catches up, perhaps on 10,000 Services and beside other tests.
        let started = until_within(9 * PATIENCE, "the node to serve", async || {
            let text = fs::read_to_string(&errors).unwrap();
            if let Some(line) = text.lines().find(|line| line.contains(" ready ")) {
                let metrics = text.lines().find(|line| line.contains("metrics and health"));
                let metrics = metrics.map(last_address);
                return Some(Ok((address(line, "http://"), address(line, "https://"), metrics)));
            }
            let ended = child.try_wait().unwrap()?;
            let errors = fs::read_to_string(&errors).unwrap();
            Some(Err(Exit { code: ended.code(), out: String::new(), errors }))
        });
        let (http, https, metrics) = started.await?;
        Ok(Self { child, http, https, metrics, data_dir, errors })
    }

    /// As the system numbers it.
    pub fn id(&self) -> u32 {
        self.child.id().unwrap()
    }

    pub fn ca_file(&self) -> PathBuf {
        self.data_dir.join("ca.pem")
    }

    /// The root User, by the token that the first start left.
    pub async fn api(&self) -> Api {
        // It is written just after the node serves.
        let file = self.data_dir.join("root.token");
        let token = until("the root User's token", async || fs::read_to_string(&file).ok()).await;
        Api::anonymous(self.https, &self.ca_file(), &format!("octelium-api.{DOMAIN}")).log_in(&token).await
    }

    /// Ends it as a crash does.
    pub async fn kill(mut self) {
        self.child.kill().await.unwrap();
    }

    /// Sends it a signal, by its name.
    pub async fn send(&self, name: &str) {
        send(&self.child, name).await;
    }

    /// Asks it to end, by a signal's name.
    pub async fn signal(self, name: &str) -> Exit {
        self.send(name).await;
        self.ended().await
    }

    /// Waits until it ends by itself.
    pub async fn ended(mut self) -> Exit {
        let status = soon("the end of the node", self.child.wait()).await.unwrap();
        Exit { code: status.code(), out: String::new(), errors: fs::read_to_string(&self.errors).unwrap() }
    }
}

/// The address in `listen="http://127.0.0.1:1,https://127.0.0.1:2"`.
fn address(line: &str, scheme: &str) -> SocketAddr {
    let (_, after) = line.split_once(scheme).unwrap_or_else(|| panic!("{line}"));
    last_address(after.split(',').next().unwrap())
}

fn last_address(text: &str) -> SocketAddr {
    let start = text.rfind("127.0.0.1:").unwrap_or_else(|| panic!("{text}"));
    let found: String = text[start..].chars().take_while(|c| c.is_ascii_digit() || matches!(c, '.' | ':')).collect();
    found.parse().unwrap_or_else(|_| panic!("{text}"))
}
