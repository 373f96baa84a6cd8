//! Starts a node or a peer for one row.

use std::{
    cell::Cell,
    env,
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::{net::TcpStream, time::sleep};
use tokio_rustls::TlsConnector;

use super::{
    keys::{self, Tokens},
    peers::Peer,
    rows::Row,
};
use crate::{
    client::Target,
    gateways::free,
    process::{Process, pinned},
    upstream,
};

/// The length of the keys in `compare/customers.py`.
const KEY_CHARS: usize = 110;

/// What all rows share.
pub struct Setup {
    keys: TempDir,
    tls: TlsConnector,
    jwts: Tokens,
    http1: SocketAddr,
    http2: SocketAddr,
}

impl Setup {
    pub fn new() -> Result<Self> {
        let keys = tempfile::tempdir()?;
        let (tls, jwts) = (keys::certificate(keys.path())?, keys::jwts(keys.path())?);
        Ok(Self { keys, tls, jwts, http1: upstream::start(0)?, http2: upstream::http2::start()? })
    }
}

/// What the configuration of one gateway depends on.
pub struct Site<'a> {
    pub scenario: &'a str,
    pub customers: usize,
    pub directory: &'a Path,
    /// Holds the files of [`keys`].
    pub keys: &'a Path,
    pub plain: SocketAddr,
    pub tls: SocketAddr,
    pub upstream: SocketAddr,
    pub processor: SocketAddr,
}

#[derive(Clone, PartialEq)]
pub enum Program {
    /// The build in this directory.
    Node(PathBuf),
    Peer(Peer),
}

impl Program {
    pub fn file(&self) -> Result<PathBuf> {
        match self {
            Self::Node(directory) => {
                let file = directory.join("octelium-node");
                file.canonicalize().with_context(|| file.display().to_string())
            }
            Self::Peer(Peer::Floor) => Ok(env::current_exe()?),
            Self::Peer(peer) => installed(&peer.name().to_lowercase()),
        }
    }

    fn command(&self, site: &Site<'_>) -> Result<Command> {
        let file = self.file()?;
        match self {
            Self::Peer(peer) => peer.command(&file, site),
            Self::Node(binaries) => {
                let mut command = pinned("python3");
                command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/compare/start.py")).arg(site.scenario);
                command.args([site.plain.port().to_string(), site.tls.port().to_string(), site.upstream.to_string()]);
                command.args([site.directory, &site.keys.join("tls.pem"), &site.keys.join("tls.pem.key")]);
                command.env("OCTELIUM_BIN", binaries).env("PROCESSOR", site.processor.to_string());
                command.env("JWKS", site.keys.join("jwks.json")).env("CUSTOMERS", site.customers.to_string());
                Ok(command)
            }
        }
    }
}

/// Finds a program in `PATH`.
pub fn installed(name: &str) -> Result<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file());
    found.with_context(|| format!("{name} is not installed: use chaos-tests/bench/run"))
}

/// A gateway that listens.
pub struct Contender {
    pub process: Process,
    pub target: Target,
    pub tokens: Tokens,
    pub is_node: bool,
    pub tls_port: u16,
    /// The responses so far. Only the scenario `metered` counts all of them.
    pub responses: Cell<usize>,
    /// Declared after the process, so that it is removed after that has ended.
    pub directory: TempDir,
}

impl Contender {
    pub async fn start(program: &Program, row: &Row, setup: &Setup) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let site = Site {
            scenario: row.scenario,
            customers: row.customers,
            directory: directory.path(),
            keys: setup.keys.path(),
            plain: free()?,
            tls: free()?,
            upstream: if matches!(row.scenario, "h2up" | "grpc") { setup.http2 } else { setup.http1 },
            processor: setup.http2,
        };
        let log = site.directory.join("output.log");
        let output = File::create(&log)?;
        let mut process = Process::spawn(program.command(&site)?.stdout(output.try_clone()?).stderr(output))?;
        let target = Target {
            address: if row.is_tls { site.tls } else { site.plain },
            tls: row.is_tls.then(|| setup.tls.clone()),
        };
        let until = Instant::now() + Duration::from_secs(60) + Duration::from_millis(10 * row.customers as u64);
        while TcpStream::connect(target.address).await.is_err() {
            ensure!(process.is_running() && Instant::now() < until, "it didn't start: {}", fs::read_to_string(&log)?);
            sleep(Duration::from_millis(20)).await;
        }
        let is_node = matches!(program, Program::Node(_));
        let tokens = match row.scenario {
            "token" if is_node => access_tokens(site.directory)?,
            "metered" => api_keys(&site, is_node)?,
            _ => setup.jwts.clone(),
        };
        let tls_port = site.tls.port();
        Ok(Self { process, target, tokens, is_node, tls_port, responses: Cell::new(0), directory })
    }

    pub fn add_responses(&self, count: usize) {
        self.responses.set(self.responses.get() + count);
    }
}

/// The customers' keys. A peer takes any text for one.
fn api_keys(site: &Site<'_>, is_node: bool) -> Result<Tokens> {
    let allowed: Vec<String> = if is_node {
        let mut tokens: serde_json::Value = serde_json::from_slice(&fs::read(site.directory.join("tokens.json"))?)?;
        serde_json::from_value(tokens["customers"].take())?
    } else {
        (0..site.customers).map(|number| format!("{number:0KEY_CHARS$}")).collect()
    };
    Ok(Tokens { allowed, forged: "f".repeat(KEY_CHARS), ..Tokens::default() })
}

/// The tokens that the node has issued to `start.py`.
fn access_tokens(directory: &Path) -> Result<Tokens> {
    let tokens: serde_json::Value = serde_json::from_slice(&fs::read(directory.join("tokens.json"))?)?;
    let token = |name: &str| tokens[name].as_str().map(str::to_owned).with_context(|| format!("no token `{name}`"));
    Ok(Tokens { allowed: vec![token("good")?], denied: token("other")?, forged: token("forged")? })
}
