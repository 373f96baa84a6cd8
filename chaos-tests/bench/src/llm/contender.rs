//! Starts one gateway in front of the provider, and checks that it does the work that it is measured for.

use std::{
    cell::Cell,
    fmt,
    fs::{self, File},
    net::SocketAddr,
    path::Path,
    process::Command,
    rc::Rc,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    chat::{self, Chat, Pace},
    provider::{self, ACCEPTED, INPUT_TOKENS, OUTPUT_TOKENS},
    transport::Transport,
};
use crate::{
    client::{PATIENCE, Target},
    gateways::{Administrator, DOMAIN, Node, free, program},
    load::{Expected, Load, Pattern},
    process::{Process, pinned},
};

const COMPARE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compare");
/// Where `run` installs the peers.
const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools");
/// At its first start, LiteLLM compiles thousands of modules.
const START_PATIENCE: Duration = Duration::from_secs(300);
/// Nodes put their usage into the log once a minute.
const USAGE_PATIENCE: Duration = Duration::from_secs(90);
/// The cost of a response in millionths of a dollar, at the prices of `compare/llm.yaml`.
const COST: u64 = INPUT_TOKENS + 2 * OUTPUT_TOKENS;
/// The key of the peers' callers.
pub const PEER_KEY: &str = "sk-key-of-the-caller";
/// LiteLLM refuses to start without one. Without a database, its Rust gateway knows no other key.
const MASTER_KEY: &str = concat!("sk-", "0123456789abcdef0123456789abcdef", "0123456789abcdef0123456789abcdef");

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Program {
    /// A node's Service of mode LLM.
    Llm,
    /// A node's Service of mode HTTP.
    Plain,
    TensorZero,
    LiteLlm,
    /// Mode LLM of another build.
    Baseline,
    /// Debian's nginx.
    Nginx,
    /// The nginx of conda-forge.
    RecentNginx,
    Smg,
    /// LiteLLM with `LITELLM_RUST_FIRST`, whose Rust gateway serves only Messages.
    LiteLlmRust,
    /// Mode LLM for a caller who speaks Messages, as the provider does.
    Messages,
    /// This program as a relay that only copies: see [`crate::table::floor`].
    Floor,
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Self::Llm => "mode LLM",
            Self::Plain => "plain HTTP",
            Self::TensorZero => "TensorZero",
            Self::LiteLlm => "LiteLLM (Python proxy)",
            Self::Baseline => "baseline",
            Self::Nginx => "nginx",
            Self::RecentNginx => "nginx (conda-forge)",
            Self::Smg => "SMG",
            Self::LiteLlmRust => "LiteLLM (Rust gateway, Messages)",
            Self::Messages => "mode LLM (Messages)",
            Self::Floor => "the floor",
        }
    }

    pub fn is_mode_llm(self) -> bool {
        matches!(self, Self::Llm | Self::Messages)
    }

    pub fn speaks_messages(self) -> bool {
        matches!(self, Self::LiteLlmRust | Self::Messages)
    }

    /// The header by which a response shows that it took the path that is measured.
    pub fn proof(self) -> Option<&'static str> {
        (self == Self::LiteLlmRust).then_some("x-litellm-gateway: rust")
    }

    /// The directory of an installed peer, and the file there that lists its packages once the installation is complete.
    fn installation(self) -> [String; 2] {
        let (directory, list) = match self {
            Self::RecentNginx => ("nginx", "installed"),
            Self::Smg => ("smg", "requirements.txt"),
            Self::LiteLlmRust => ("litellm-rust", "requirements.txt"),
            _ => ("llm-peers", "requirements.txt"),
        };
        [format!("{TOOLS}/{directory}"), format!("{TOOLS}/{directory}/{list}")]
    }

    /// Runs this file of an installed peer, with `directory` as its home and its output in `output.log` there.
    pub fn command(self, file: &str, directory: &Path) -> Result<Command> {
        let [installed, list] = self.installation();
        ensure!(Path::new(&list).exists(), "it is not installed: use chaos-tests/bench/run --llm");
        let output = File::create(directory.join("output.log"))?;
        let mut command = pinned(&format!("{installed}/{file}"));
        command.current_dir(directory).stdout(output.try_clone()?).stderr(output);
        command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", directory);
        Ok(command)
    }

    pub fn model(self, chat: Chat) -> String {
        if self.speaks_messages() {
            return "messages".to_owned();
        }
        let prefix = if self == Self::TensorZero { "tensorzero::model_name::" } else { "" };
        format!("{prefix}{}", if chat.is_translated { "translated" } else { "fast" })
    }
}

pub struct Contender {
    pub program: Program,
    pub process: Rc<Process>,
    pub target: Target,
    pub host: String,
    pub key: String,
    administrator: Option<Administrator>,
    /// All that the provider has sent through it.
    responses: Cell<u64>,
    /// Declared after the process, so that it is removed after that has ended.
    directory: TempDir,
}

impl Contender {
    /// A node gets room for so many `connections` and `requests` of one caller.
    pub async fn start(program: Program, provider: SocketAddr, connections: usize, requests: usize) -> Result<Self> {
        Self::start_from(&self::program("octelium-node")?, program, provider, connections, requests).await
    }

    /// The same with this file as the node.
    pub async fn start_from(
        file: &str,
        program: Program,
        provider: SocketAddr,
        connections: usize,
        requests: usize,
    ) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        if matches!(program, Program::TensorZero | Program::LiteLlm) {
            let (process, address) = start_peer(program, directory.path(), provider, "litellm.yaml").await?;
            return Self::new(program, process.into(), None, Target { address, tls: None }, directory).await;
        }
        let node = start_node(file, directory.path(), provider, connections, requests).await?;
        Self::new(program, node.process(), Some(&node), Target { address: node.address, tls: None }, directory).await
    }

    /// A peer, or a node with its defaults but for `node_flags`.
    pub async fn start_over(program: Program, transport: &Transport, node_flags: &[String]) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let target = |address| Target { address, tls: transport.client.clone() };
        let peer = match program {
            Program::Nginx | Program::RecentNginx => Some(transport.start_nginx(program, directory.path()).await?),
            Program::Smg => Some(transport.start_smg(directory.path()).await?),
            Program::Floor => Some(transport.start_floor().await?),
            Program::LiteLlmRust => {
                ensure!(transport.client.is_none(), "it doesn't serve TLS");
                Some(start_peer(program, directory.path(), transport.provider, "litellm-rust.yaml").await?)
            }
            _ => None,
        };
        if let Some((process, address)) = peer {
            return Self::new(program, process.into(), None, target(address), directory).await;
        }

        let node = transport.start_node(directory.path(), node_flags).await?;
        let address = if transport.client.is_some() { node.tls_address() } else { node.address };
        Self::new(program, node.process(), Some(&node), target(address), directory).await
    }

    async fn new(
        program: Program,
        process: Rc<Process>,
        node: Option<&Node>,
        target: Target,
        directory: TempDir,
    ) -> Result<Self> {
        let key = match node {
            Some(node) if program == Program::Plain => node.token.clone(),
            Some(node) => create_key(node)?,
            // These pass the caller's key on.
            None if matches!(program, Program::Smg | Program::Floor) => provider::KEY.to_owned(),
            None if program == Program::LiteLlmRust => MASTER_KEY.to_owned(),
            None => PEER_KEY.to_owned(),
        };
        let host = format!("{}.{DOMAIN}", if program == Program::Plain { "plain" } else { "ai" });
        let administrator = node.map(Node::administrator);
        let started = Self { program, process, target, host, key, administrator, responses: Cell::new(0), directory };
        started.check().await?;
        Ok(started)
    }

    pub fn request(&self, chat: Chat) -> String {
        let request = self.request_with(&self.key, &self.body(chat, &self.program.model(chat)));
        if chat.is_responses { request.replacen(chat::PATH, chat::RESPONSES_PATH, 1) } else { request }
    }

    fn body(&self, chat: Chat, model: &str) -> String {
        Chat { is_messages: self.program.speaks_messages(), ..chat }.body(model)
    }

    fn request_with(&self, key: &str, body: &str) -> String {
        let prefix = if self.program == Program::TensorZero { "/openai" } else { "" };
        let path = if self.program.speaks_messages() { chat::MESSAGES_PATH } else { chat::PATH };
        let version = if self.program.speaks_messages() { "Anthropic-Version: 2023-06-01\r\n" } else { "" };
        format!(
            "POST {prefix}{path} HTTP/1.1\r\nHost: {}\r\nUser-Agent: bench\r\nAccept: application/json\r\n{version}\
             Authorization: Bearer {key}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.host,
            body.len()
        )
    }

    /// It serves both kinds of chat, and refuses a wrong key and a forbidden model if it is set up to.
    async fn check(&self) -> Result<()> {
        let body = |model| self.body(Chat::small(Pace::Whole), model);
        let mut cases = [Pace::Whole, Pace::Streamed].map(|pace| (self.request(Chat::small(pace)), 200)).to_vec();
        if !matches!(self.program, Program::TensorZero | Program::Nginx | Program::RecentNginx | Program::Floor) {
            cases.push((self.request_with("sk-wrong", &body("fast")), 401));
        }
        if self.program.is_mode_llm() {
            cases.push((self.request_with(&self.key, &body("forbidden")), 403));
        }
        for (request, expected) in cases {
            let mut connection = self.target.connect().await?;
            let (status, body) =
                timeout(6 * PATIENCE, connection.stream(&request, |_| ())).await.context("no response")??;
            if expected == 200 {
                chat::check(status, body)?;
                self.program.proof().map_or(Ok(()), |header| connection.expect_header(header))?;
                self.count(1);
            }
            ensure!(status == expected, "a request got status {status} instead of {expected}");
        }
        Ok(())
    }

    /// Gives mode LLM the Budget and the guard of `compare/turn.yaml`.
    pub async fn guard(&self, provider: SocketAddr) -> Result<()> {
        let administrator = self.administrator.as_ref().context("it is no node")?;
        administrator.ctl(&["apply", &configure("turn.yaml", self.directory.path(), "turn.yaml", provider)?])?;
        self.check_guard().await
    }

    /// The guard refuses a secret.
    pub async fn check_guard(&self) -> Result<()> {
        let body = Chat::turn().body("translated").replacen("def ", concat!("AKIA", "Q2W3E4R5T6Y7U2I3 "), 1);
        let response = self.target.connect().await?.exchange(&self.request_with(&self.key, &body)).await?;
        let is_denied = response.headers("x-octelium-error").eq(["GUARD_DENIED"]);
        ensure!(is_denied, "a secret got status {}: {:.400}", response.status, response.body);
        Ok(())
    }

    /// Returns the latencies within `window` in ascending order, and the number of all responses.
    pub async fn run(
        &self,
        chat: Chat,
        connections: usize,
        pattern: Pattern,
        expected: Expected,
        window: Duration,
    ) -> Result<(Vec<Duration>, u64)> {
        // Keeps a long run from filling the disk.
        fs::write(self.directory.path().join("access.log"), "")?;
        let before = ACCEPTED.load(Relaxed);
        let load =
            Load { target: self.target.clone(), requests: vec![self.request(chat)], connections, pattern, expected };
        let running = load.start();
        sleep(window).await;
        let mut latencies = running.stop().await?;
        let (responses, accepted) = (latencies.len() as u64, ACCEPTED.load(Relaxed) - before);
        ensure!(responses > 0 && responses == accepted, "{responses} responses, but the provider sent {accepted}");
        self.count(responses);
        latencies.sort_unstable();
        Ok((latencies, responses))
    }

    pub fn count(&self, responses: u64) {
        self.responses.set(self.responses.get() + responses);
    }

    /// Mode LLM has counted the tokens and the cost of each response, exactly once, and has charged the budget.
    pub async fn check_usage(&self) -> Result<()> {
        let Some(administrator) = self.administrator.as_ref().filter(|_| self.program.is_mode_llm()) else {
            return Ok(());
        };
        let expected = [INPUT_TOKENS, OUTPUT_TOKENS, COST].map(|each| each * self.responses.get());
        let deadline = Instant::now() + USAGE_PATIENCE;
        loop {
            let usage: Value = serde_json::from_str(&administrator.ctl(&["usage", "get", "-o", "json"])?)?;
            let counted = ["inputTokens", "outputTokens", "microDollars"].map(|name| number(&usage["total"][name]));
            let records = fs::read_to_string(self.directory.path().join("access.log"))?;
            let last = records.lines().rfind(|line| line.contains("\"budgets\"")).unwrap_or_default();
            let record: Value = serde_json::from_str(last).unwrap_or_default();
            if counted == expected && number(&record["entry"]["info"]["llm"]["budgets"][0]["charged"]) == COST {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "tokens in, tokens out and cost aren't {expected:?}: {usage} {record}");
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Its name and version.
    pub fn version(&self) -> Result<String> {
        if self.administrator.is_some() {
            let output = String::from_utf8(Command::new(program("octelium-node")?).arg("--version").output()?.stdout)?;
            return Ok(format!("Octelium {}", output.split_whitespace().nth(1).context("no version")?));
        }
        let name = self.program.name();
        let package = name.split(' ').next().unwrap_or(name).to_lowercase();
        let [_, list] = self.program.installation();
        let installed = fs::read_to_string(list)?;
        let version = installed.lines().find_map(|line| line.strip_prefix(&package)?.strip_prefix('='));
        Ok(format!("{name} {}", version.context("no version")?.trim_start_matches('=')))
    }
}

/// A record has 64-bit numbers as text.
fn number(value: &Value) -> u64 {
    value.to_string().trim_matches('"').parse().unwrap_or_default()
}

/// Copies a file of `compare` into `directory`, with the provider's address in it.
pub fn configure(name: &str, directory: &Path, new_name: &str, provider: SocketAddr) -> Result<String> {
    let (text, path) = (fs::read_to_string(format!("{COMPARE}/{name}"))?, directory.join(new_name));
    fs::write(&path, text.replace("UPSTREAM", &provider.to_string()))?;
    Ok(path.display().to_string())
}

async fn start_node(
    file: &str,
    directory: &Path,
    provider: SocketAddr,
    connections: usize,
    requests: usize,
) -> Result<Node> {
    let limits = limits(connections, requests);
    let flags: Vec<_> = limits.iter().map(String::as_str).collect();
    let node = Node::start_from(file, directory, provider, true, &flags).await?;
    node.ctl(&["apply", &configure("llm.yaml", directory, "llm.yaml", provider)?])?;
    Ok(node)
}

/// The flags that give a node room for so many `connections` and `requests` of one caller.
pub fn limits(connections: usize, requests: usize) -> Vec<String> {
    // The defaults are lower for one address, and higher in total than the limit of open files may allow.
    // One caller can't have the last eighth of a limit.
    let [connections, requests] = [connections, requests].map(|count| (count * 8 / 7 + 100).to_string());
    let limits = [
        ["--connections-max", &connections, "--connections-per-address-max", &connections],
        ["--requests-max", &requests, "--requests-per-address-max", &requests],
    ];
    limits.into_iter().flatten().chain(["--upstream-idle-max", "512"]).map(str::to_owned).collect()
}

pub fn create_key(node: &Node) -> Result<String> {
    Ok(node.ctl(&["create", "key", "caller-key", "--user", "caller", "--expire-in", "90d"])?.trim().to_owned())
}

/// `litellm_config` names a file of `compare`.
pub async fn start_peer(
    program: Program,
    directory: &Path,
    provider: SocketAddr,
    litellm_config: &str,
) -> Result<(Process, SocketAddr)> {
    let mut command = program.command("bin/python", directory)?;
    command.env("OPENAI_API_KEY", provider::KEY).env("ANTHROPIC_API_KEY", provider::KEY);
    let mut address = None;
    if program == Program::TensorZero {
        configure("tensorzero.toml", directory, "config.toml", provider)?;
        command.arg(format!("{COMPARE}/start_tensorzero.py"));
    } else {
        configure("litellm_keys.py", directory, "litellm_keys.py", provider)?;
        let (config, port) =
            (configure(litellm_config, directory, "config.yaml", provider)?, address.insert(free()?).port());
        let [installed, _] = program.installation();
        command.arg(format!("{installed}/bin/litellm")).args(["--config", &config, "--telemetry", "False"]);
        command.args(["--host", "127.0.0.1", "--port", &port.to_string()]).env("CALLER_KEY", PEER_KEY);
        command.env("LITELLM_MASTER_KEY", MASTER_KEY).env("LITELLM_TELEMETRY_DISABLED", "true");
        if program == Program::LiteLlmRust {
            command.env("LITELLM_RUST_FIRST", "true");
        }
        // Otherwise it tries to download these.
        for table in
            ["MODEL_COST_MAP", "ANTHROPIC_BETA_HEADERS", "AUTOROUTER_PRESETS", "BLOG_POSTS", "POLICY_TEMPLATES"]
        {
            command.env(format!("LITELLM_LOCAL_{table}"), "True");
        }
    }
    let (mut process, deadline) = (Process::spawn(&mut command)?, Instant::now() + START_PATIENCE);
    loop {
        // TensorZero chooses its own port.
        let chosen = || fs::read_to_string(directory.join("url")).ok()?.split('/').nth(2)?.parse().ok();
        if let Some(address) = address.or_else(chosen)
            && TcpStream::connect(address).await.is_ok()
        {
            return Ok((process, address));
        }
        keep_waiting(&mut process, deadline, directory).await?;
    }
}

/// Pauses while a peer of [`Program::command`] may still start, and fails with its output otherwise.
pub async fn keep_waiting(process: &mut Process, deadline: Instant, directory: &Path) -> Result<()> {
    let log = directory.join("output.log");
    ensure!(process.is_running() && Instant::now() < deadline, "it didn't start: {}", fs::read_to_string(log)?);
    // A peer gives no signal when it is ready, so the caller polls.
    sleep(Duration::from_millis(100)).await;
    Ok(())
}
