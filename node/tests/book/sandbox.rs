//! One bash in mount, network and PID namespaces of its own, with a root directory of its own. See `sandbox.sh`.

use std::{
    collections::BTreeSet,
    env, fs,
    io::{BufRead, BufReader, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    process::{self, Child, Command, Stdio},
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use super::page::{manual, repository};
use crate::skip::skip;

const PATH: &str = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin";
const PROGRAMS: [&str; 11] =
    ["bash", "bwrap", "curl", "git", "ip", "jq", "openssl", "python3", "setpriv", "ss", "unshare"];
/// Longer than `wait_until` of `library.sh` waits, since its message is the better one.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);

/// Whether pages can run on this machine. If not, the test is skipped.
pub fn is_available() -> bool {
    static LACK: OnceLock<Option<String>> = OnceLock::new();
    let lack = LACK.get_or_init(|| {
        let is_installed = |program| env::split_paths(PATH).any(|directory| directory.join(program).exists());
        if let Some(program) = PROGRAMS.into_iter().find(|program| !is_installed(*program)) {
            return Some(format!("there is no {program}; .ci/tools/book installs it"));
        }
        let tried = unshare().args(["ip", "link", "set", "lo", "up"]).output().unwrap();
        (!tried.status.success()).then(|| format!("no namespaces: {}", String::from_utf8_lossy(&tried.stderr)))
    });
    lack.as_deref().inspect(|reason| skip(reason)).is_none()
}

/// When the calling thread ends, so do the namespaces and all of their processes.
fn unshare() -> Command {
    let mut command = Command::new("setpriv");
    command.env_clear().env("PATH", PATH).args(["--pdeathsig=KILL", "unshare"]);
    command.env(octelium_control::retirement::TODAY_VARIABLE, octelium_testkit::RETIREMENTS_AS_OF);
    if fs::metadata("/proc/self").unwrap().uid() != 0 {
        command.arg("--map-root-user");
    }
    command.args(["--mount", "--net", "--pid", "--uts", "--ipc", "--kill-child", "--mount-proc"]);
    command
}

/// The directory with the node and its clients.
fn binaries() -> PathBuf {
    let built = Path::new(env!("CARGO_BIN_EXE_octelium-node")).parent().unwrap();
    env::var_os("OCTELIUM_BOOK_PROGRAMS").map_or_else(|| built.to_owned(), PathBuf::from)
}

pub struct Sandbox {
    /// The only directory that both sides can write. Inside, it is `/book`.
    exchange: PathBuf,
    shell: Child,
    statuses: Receiver<String>,
    files: usize,
}

/// A file in `/book`.
#[derive(Clone)]
pub struct File(String);

impl std::fmt::Display for File {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "/book/{}", self.0)
    }
}

impl Sandbox {
    /// The host names in `text` resolve to 127.0.0.1.
    pub fn start(text: &str) -> Self {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let name = format!("octelium-book-{}-{}", process::id(), STARTED.fetch_add(1, Ordering::Relaxed));
        let exchange = env::temp_dir().join(name);
        fs::DirBuilder::new().mode(0o700).create(&exchange).unwrap();
        fs::write(exchange.join("hosts"), hosts(text)).unwrap();
        let mut shell = unshare()
            .arg("bash")
            .arg(repository().join("node/tests/book/sandbox.sh"))
            .args([&exchange, &manual(), &binaries(), &repository().join("target/tools")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(exchange.join("shell.out")).unwrap())
            .spawn()
            .unwrap();
        let lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        let (sender, statuses) = mpsc::sync_channel(1);
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { exchange, shell, statuses, files: 0 }
    }

    pub fn write(&mut self, text: &str) -> File {
        self.files += 1;
        let name = self.files.to_string();
        fs::write(self.exchange.join(&name), text).unwrap();
        File(name)
    }

    pub fn read(&self, file: &File) -> String {
        String::from_utf8_lossy(&fs::read(self.exchange.join(&file.0)).unwrap_or_default()).into_owned()
    }

    /// Runs `code` in the shell and appends what it prints to `output`. The error says how it failed.
    pub fn run(&mut self, code: &str, output: &File) -> Result<(), String> {
        let script = self.write(code);
        // If the shell is gone, the missing status reports that.
        writeln!(self.shell.stdin.as_ref().unwrap(), "{script} {output}").ok();
        match self.statuses.recv_timeout(STEP_TIMEOUT) {
            Ok(status) if status == "0" => Ok(()),
            Ok(status) => Err(format!("failed with status {status}")),
            Err(RecvTimeoutError::Timeout) => Err(format!("didn't end within {STEP_TIMEOUT:?}")),
            Err(RecvTimeoutError::Disconnected) => {
                Err(format!("ended the shell\n{}", self.read(&File("shell.out".to_owned()))))
            }
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // The kernel doesn't count the CPU time of processes that end with their namespace.
        if !thread::panicking() {
            let output = self.write("");
            self.run("stop '' KILL", &output).ok();
        }
        self.shell.kill().ok();
        self.shell.wait().ok();
        fs::remove_dir_all(&self.exchange).ok();
    }
}

fn hosts(text: &str) -> String {
    let words = text.split(|sign: char| !sign.is_ascii_alphanumeric() && !matches!(sign, '.' | '-'));
    let is_name = |word: &&str| [".example.com", ".localhost", ".internal"].iter().any(|end| word.ends_with(end));
    let mut names: BTreeSet<&str> = words.map(|word| word.trim_matches(['.', '-'])).filter(is_name).collect();
    names.extend(["localhost", "example.com", "octelium-api.example.com"]);
    names.into_iter().flat_map(|name| ["127.0.0.1 ", name, "\n"]).collect()
}
