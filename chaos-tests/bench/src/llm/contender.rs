//! Starts one gateway in front of the provider, and checks that it does the work that it is measured for.

use std::{
    cell::Cell,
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
/// The Python environment that `run` creates.
const PEERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools/llm-peers");
/// At its first start, LiteLLM compiles thousands of modules.
const START_PATIENCE: Duration = Duration::from_secs(300);
/// Nodes put their usage into the log once a minute.
const USAGE_PATIENCE: Duration = Duration::from_secs(90);
/// The cost of a response in millionths of a dollar, at the prices of `compare/llm.yaml`.
const COST: u64 = INPUT_TOKENS + 2 * OUTPUT_TOKENS;
/// The key of the peers' callers.
pub const PEER_KEY: &str = "sk-key-of-the-caller";

#[derive(Clone, Copy, PartialEq)]
pub enum Program {
    /// A node's Service of mode LLM.
    Llm,
    /// A node's Service of mode HTTP.
    Plain,
    TensorZero,
    LiteLlm,
    /// Mode LLM of another build.
    Baseline,
    Nginx,
}

impl Program {
    pub fn name(self) -> &'static str {
        ["mode LLM", "plain HTTP", "TensorZero", "LiteLLM", "baseline", "nginx"][self as usize]
    }

    pub fn model(self, chat: Chat) -> String {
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

    /// A node with its defaults, or nginx.
    pub async fn start_over(program: Program, transport: &Transport) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let target = |address| Target { address, tls: transport.client.clone() };
        if program == Program::Nginx {
            let (process, address) = transport.start_nginx(directory.path()).await?;
            return Self::new(program, process.into(), None, target(address), directory).await;
        }

        let node = transport.start_node(directory.path()).await?;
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
            None => PEER_KEY.to_owned(),
        };
        let host = format!("{}.{DOMAIN}", if program == Program::Plain { "plain" } else { "ai" });
        let administrator = node.map(Node::administrator);
        let started = Self { program, process, target, host, key, administrator, responses: Cell::new(0), directory };
        started.check().await?;
        Ok(started)
    }

    pub fn request(&self, chat: Chat) -> String {
        let request = self.request_with(&self.key, &chat.body(&self.program.model(chat)));
        if chat.is_responses { request.replacen(chat::PATH, chat::RESPONSES_PATH, 1) } else { request }
    }

    fn request_with(&self, key: &str, body: &str) -> String {
        let prefix = if self.program == Program::TensorZero { "/openai" } else { "" };
        format!(
            "POST {prefix}{} HTTP/1.1\r\nHost: {}\r\nUser-Agent: bench\r\nAccept: application/json\r\n\
             Authorization: Bearer {key}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            chat::PATH,
            self.host,
            body.len()
        )
    }

    /// It serves both kinds of chat, and refuses a wrong key and a forbidden model if it is set up to.
    async fn check(&self) -> Result<()> {
        let body = |model| Chat::small(Pace::Whole).body(model);
        let mut cases = [Pace::Whole, Pace::Streamed].map(|pace| (self.request(Chat::small(pace)), 200)).to_vec();
        if !matches!(self.program, Program::TensorZero | Program::Nginx) {
            cases.push((self.request_with("sk-wrong", &body("fast")), 401));
        }
        if self.program == Program::Llm {
            cases.push((self.request_with(&self.key, &body("forbidden")), 403));
        }
        for (request, expected) in cases {
            let mut connection = self.target.connect().await?;
            let (status, body) =
                timeout(6 * PATIENCE, connection.stream(&request, |_| ())).await.context("no response")??;
            if expected == 200 {
                chat::check(status, body)?;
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
        let (Program::Llm, Some(administrator)) = (self.program, &self.administrator) else { return Ok(()) };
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
        let (name, installed) = (self.program.name(), fs::read_to_string(format!("{PEERS}/requirements.txt"))?);
        let version = installed.lines().find_map(|line| line.strip_prefix(&name.to_lowercase())?.strip_prefix("=="));
        Ok(format!("{name} {}", version.context("no version")?))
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
    // The defaults are lower for one address, and higher in total than the limit of open files may allow.
    // One caller can't have the last eighth of a limit.
    let [connections, requests] = [connections, requests].map(|count| (count * 8 / 7 + 100).to_string());
    let limits = [
        ["--connections-max", &connections, "--connections-per-address-max", &connections],
        ["--requests-max", &requests, "--requests-per-address-max", &requests],
    ];
    let node = Node::start_from(
        file,
        directory,
        provider,
        true,
        &[limits.as_flattened(), &["--upstream-idle-max", "512"]].concat(),
    )
    .await?;
    node.ctl(&["apply", &configure("llm.yaml", directory, "llm.yaml", provider)?])?;
    Ok(node)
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
    let (python, log) = (format!("{PEERS}/bin/python"), directory.join("output.log"));
    ensure!(Path::new(&python).exists(), "it is not installed: use chaos-tests/bench/run --llm");
    let (mut command, output) = (pinned(&python), File::create(&log)?);
    command.current_dir(directory).stdout(output.try_clone()?).stderr(output);
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", directory).env("OPENAI_API_KEY", provider::KEY);
    command.env("ANTHROPIC_API_KEY", provider::KEY);
    let mut address = None;
    if program == Program::TensorZero {
        configure("tensorzero.toml", directory, "config.toml", provider)?;
        command.arg(format!("{COMPARE}/start_tensorzero.py"));
    } else {
        configure("litellm_keys.py", directory, "litellm_keys.py", provider)?;
        let (config, port) =
            (configure(litellm_config, directory, "config.yaml", provider)?, address.insert(free()?).port());
        command.arg(format!("{PEERS}/bin/litellm")).args(["--config", &config, "--telemetry", "False"]);
        command.args(["--host", "127.0.0.1", "--port", &port.to_string()]).env("CALLER_KEY", PEER_KEY);
        // It refuses to start without one.
        command.env("LITELLM_MASTER_KEY", format!("sk-{}", "0123456789abcdef".repeat(4)));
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
        ensure!(process.is_running() && Instant::now() < deadline, "it didn't start: {}", fs::read_to_string(&log)?);
        sleep(Duration::from_millis(100)).await;
    }
}
