//! A node that a benchmark changes while it runs, and the requests for its Services.

use std::{
    fs,
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::Command,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    client::Target,
    load::{Expected, Load, Pattern},
    process::Process,
    upstream::BODY_BYTES,
};

/// Of the nodes.
pub const DOMAIN: &str = "bench.localhost";

/// A gateway and the request that it is sent.
pub struct Gateway {
    /// For the report.
    pub name: &'static str,
    /// Where it listens.
    pub address: SocketAddr,
    /// The request that counts.
    pub request: Rc<str>,
    /// One that must be refused, where the scenario has one.
    pub refused: Option<Rc<str>>,
    /// Its process; two scenarios may share one.
    pub process: Rc<Process>,
}

impl Gateway {
    /// Its request on so many connections.
    pub fn load(&self, connections: usize, pattern: Pattern) -> Load {
        let requests = vec![self.request.to_string()];
        Load { target: self.target(), requests, connections, pattern, expected: Expected::BytesMin(BODY_BYTES) }
    }

    /// The request reaches the upstream, and without its credential it doesn't.
    pub async fn check(&self) -> Result<()> {
        let response = self.target().fetch(&self.request).await?;
        ensure!(response.starts_with("http/1.1 200"), "the request got {response:.400}");
        if let Some(refused) = &self.refused {
            let response = self.target().fetch(refused).await?;
            ensure!(response.starts_with("http/1.1 401"), "a request without a token got {response:.400}");
        }
        Ok(())
    }

    fn target(&self) -> Target {
        Target { address: self.address, tls: None }
    }
}

/// A node with the bench's resources.
pub struct Node {
    /// Where it speaks plain HTTP.
    pub address: SocketAddr,
    /// An access token.
    pub token: String,
    process: Rc<Process>,
    arguments: Vec<String>,
    administrator: Administrator,
}

/// Runs octeliumctl against a node, as root.
#[derive(Clone)]
pub struct Administrator {
    program: String,
    home: String,
    tls_address: SocketAddr,
    data: PathBuf,
}

impl Administrator {
    /// The options by which a program finds the node.
    pub fn cluster(&self) -> Vec<String> {
        let (address, ca_file) = (self.tls_address.to_string(), self.data.join("ca.pem").display().to_string());
        ["--domain", DOMAIN, "--address", &address, "--ca-file", &ca_file].map(str::to_owned).into()
    }

    /// What it prints.
    pub fn ctl(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(&self.program)
            .args(["--homedir", &self.home])
            .args(self.cluster())
            .args(arguments)
            .env("OCTELIUM_AUTH_TOKEN", fs::read_to_string(self.data.join("root.token"))?.trim())
            .output()?;
        if !output.status.success() {
            bail!("octeliumctl {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Node {
    /// Starts it on core 0 and applies the resources.
    pub async fn start(directory: &Path, upstream: SocketAddr, has_log: bool) -> Result<Self> {
        Self::start_with(directory, upstream, has_log, &[]).await
    }

    /// The same with more flags.
    pub async fn start_with(directory: &Path, upstream: SocketAddr, has_log: bool, flags: &[&str]) -> Result<Self> {
        Self::start_from(&program("octelium-node")?, directory, upstream, has_log, flags).await
    }

    /// The same with another build.
    pub async fn start_from(
        file: &str,
        directory: &Path,
        upstream: SocketAddr,
        has_log: bool,
        flags: &[&str],
    ) -> Result<Self> {
        Self::start_programs([file, &program("octeliumctl")?], directory, upstream, has_log, flags).await
    }

    /// The same with another build of octeliumctl too.
    pub async fn start_programs(
        [file, cli]: [&str; 2],
        directory: &Path,
        upstream: SocketAddr,
        has_log: bool,
        flags: &[&str],
    ) -> Result<Self> {
        let mut node = Self::spawn([file, cli], directory, has_log, flags).await?;
        let file = directory.join("resources.yaml");
        fs::write(&file, include_str!("resources.yaml").replace("UPSTREAM", &upstream.to_string()))?;
        node.ctl(&["apply", &file.display().to_string()])?;

        let credential = node.ctl(&["create", "credential", "--rotate", "caller-oauth2", "-o", "json"])?;
        let credential: serde_json::Value = serde_json::from_str(&credential)?;
        let member = |name: &str| {
            credential["oauth2Credentials"][name].as_str().map(str::to_owned).context("no OAuth2 credential")
        };
        node.token = token(node.address, &member("clientID")?, &member("clientSecret")?).await?;
        Ok(node)
    }

    /// Starts another node of its cluster, with an access log. Only the first node can run octeliumctl.
    pub async fn add_node(&self, directory: &Path, flags: &[&str]) -> Result<Self> {
        let file = program("octelium-node")?;
        let created =
            Command::new(&file).args(["token", "create", "--data-dir"]).arg(&self.administrator.data).output()?;
        ensure!(created.status.success(), "token create: {}", String::from_utf8_lossy(&created.stderr));

        let flags = [flags, &["--join", str::from_utf8(&created.stdout)?.trim()]].concat();
        let node = Self::spawn([&file, &self.administrator.program], directory, true, &flags).await?;
        Ok(Self { token: self.token.clone(), ..node })
    }

    async fn spawn([file, cli]: [&str; 2], directory: &Path, has_log: bool, flags: &[&str]) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let (address, tls_address) = (free()?, free()?);
        let log = if has_log { directory.join("access.log").display().to_string() } else { "off".into() };
        let data = directory.join("data");
        let listen = format!("http://{address},https://{tls_address}");
        let data_dir = data.display().to_string();
        let arguments = ["start", "--domain", DOMAIN, "--data-dir", &data_dir, "--listen", &listen];
        let arguments = [&arguments[..], &["--workers", "1", "--access-log", &log, "--log", "warn"], flags].concat();
        let process = Process::start(file, &arguments)?;
        let arguments = arguments.into_iter().map(str::to_owned).collect();
        reachable(address).await?;
        let home = directory.join("home");
        fs::create_dir_all(&home)?;
        let administrator =
            Administrator { program: cli.to_owned(), home: home.display().to_string(), tls_address, data };
        Ok(Self { address, token: String::new(), process: Rc::new(process), arguments, administrator })
    }

    /// Ends it as a crash does, and starts it again.
    pub fn kill_and_restart(&mut self) -> Result<()> {
        self.kill()?;
        self.restart()
    }

    /// Ends it as a crash does, and returns its data directory.
    pub fn kill(&mut self) -> Result<&Path> {
        Command::new("kill").args(["-9", &self.pid().to_string()]).status()?;
        Rc::get_mut(&mut self.process).context("a gateway still uses the node")?.wait()?;
        Ok(&self.administrator.data)
    }

    /// Starts it again.
    pub fn restart(&mut self) -> Result<()> {
        let arguments: Vec<_> = self.arguments.iter().map(String::as_str).collect();
        self.process = Rc::new(Process::start(&program("octelium-node")?, &arguments)?);
        Ok(())
    }

    /// Where it speaks TLS.
    pub fn tls_address(&self) -> SocketAddr {
        self.administrator.tls_address
    }

    /// Its administrator.
    pub fn administrator(&self) -> Administrator {
        self.administrator.clone()
    }

    /// What octeliumctl prints.
    pub fn ctl(&self, arguments: &[&str]) -> Result<String> {
        self.administrator.ctl(arguments)
    }

    /// CPU time that it has used.
    pub fn cpu(&self) -> Result<Duration> {
        self.process.cpu()
    }

    /// The memory that it has allocated and touched.
    pub fn anonymous_kib(&self) -> Result<f64> {
        self.process.memory_kib("RssAnon")
    }

    /// Its process, which lives as long as anything holds it.
    pub fn process(&self) -> Rc<Process> {
        self.process.clone()
    }

    /// Its process ID.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// This node with the request for one of its Services.
    pub fn gateway(&self, name: &'static str, service: &str, has_token: bool) -> Gateway {
        let head =
            format!("GET /api/users HTTP/1.1\r\nHost: {service}.{DOMAIN}\r\nUser-Agent: bench\r\nAccept: */*\r\n");
        let request = if has_token {
            format!("{head}Authorization: Bearer {}\r\n\r\n", self.token)
        } else {
            format!("{head}\r\n")
        };
        let refused = has_token.then(|| format!("{head}\r\n").into());
        Gateway { name, address: self.address, request: request.into(), refused, process: self.process.clone() }
    }
}

async fn token(address: SocketAddr, id: &str, secret: &str) -> Result<String> {
    let form = format!("grant_type=client_credentials&client_id={id}&client_secret={secret}");
    let request = format!(
        "POST /oauth2/token HTTP/1.1\r\nHost: {DOMAIN}\r\nConnection: close\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let (_, body) = answer.split_once("\r\n\r\n").context("no answer to the token request")?;
    let body: serde_json::Value = serde_json::from_str(body)?;
    Ok(body["access_token"].as_str().context("no access token")?.to_owned())
}

/// The directory of the programs under test: `OCTELIUM_BIN`, or that of this program.
pub fn binaries() -> Result<PathBuf> {
    match std::env::var_os("OCTELIUM_BIN").filter(|directory| !directory.is_empty()) {
        Some(directory) => Ok(directory.into()),
        None => Ok(std::env::current_exe()?.with_file_name("")),
    }
}

/// The path of a program under test.
pub fn program(name: &str) -> Result<String> {
    let path = binaries()?.join(name);
    ensure!(path.exists(), "{} does not exist: cargo build --release -p octelium-node -p octelium-cli", path.display());
    Ok(path.display().to_string())
}

pub fn free() -> Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

pub async fn reachable(address: SocketAddr) -> Result<()> {
    let until = Instant::now() + Duration::from_secs(20);
    while TcpStream::connect(address).await.is_err() {
        if Instant::now() > until {
            bail!("nothing listens on {address}");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
