//! What a tunnel costs. One node reaches one upstream directly, through `ssh -R`, and through `octelium connect` by both
//! transports. The node and both ends of each tunnel share core 0, and the CPU time of all of them counts.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::sleep,
};

use crate::{
    Options,
    gateways::{self, Gateway, Node, free, program},
    load::Pattern,
    process::Process,
    statistics::{median, spread},
    upstream,
};

const LARGE_BYTES: usize = 1 << 30;
const IDLE_CLIENTS: usize = 1000;
/// How long they are watched: several heartbeats, and the allocator's time to give memory back.
const IDLE_FOR: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_secs(120);

/// One way from the node to the upstream.
struct Way {
    gateway: Gateway,
    /// The processes beside the node.
    ends: Vec<Process>,
}

/// The figures of one round, in the order of [`COLUMNS`].
type Figures = [f64; 6];

const COLUMNS: &str = "latency µs, median | p99 | CPU µs a request, alone | under load | 1 GiB, MB/s | MB a CPU second";

pub async fn run(options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (upstream, forwarded) = (upstream::start(0)?, free()?);
    let mut node = Node::start(&directory.path().join("node"), upstream, false).await?;
    let [udp, tls] = prepare(&node, directory.path(), upstream, forwarded)?;
    let way = |name, service, ends| Way { gateway: node.gateway(name, service, false), ends };

    // First, while the node has no freed memory that the clients could take.
    idle(&node, &udp).await?;
    let mut ways = vec![
        way("direct", "open", Vec::new()),
        way("`ssh -R`", "ssh", ssh(directory.path(), forwarded, upstream).await?),
        way("`octelium connect`, TLS", "tls", vec![tls.start()?]),
        way("`octelium connect`, WireGuard", "udp", vec![udp.start()?]),
    ];
    compare(&ways, options).await?;

    let _client = ways.pop().map(|way| way.ends);
    drop(ways);
    let mut times = Vec::new();
    for _ in 0..options.rounds {
        let killed = Instant::now();
        node.kill_and_restart()?;
        until_served(&node.gateway("", "udp", false)).await?;
        times.push(killed.elapsed().as_secs_f64());
    }
    let slowest = times.iter().copied().fold(0.0, f64::max);
    println!("\nServed again after kill -9 and a restart of the node: {:.2} s, at most {slowest:.2} s", median(&times));
    Ok(())
}

/// Applies the Services, and returns the clients for WireGuard and for TLS. `forwarded` is the port of `ssh -R`.
pub fn prepare(node: &Node, directory: &Path, upstream: SocketAddr, forwarded: SocketAddr) -> Result<[Client; 2]> {
    let text = include_str!("tunnel.yaml").replace("UPSTREAM", &upstream.to_string());
    let file = directory.join("tunnel.yaml");
    fs::write(&file, text.replace("FORWARDED", &forwarded.to_string()))?;
    node.ctl(&["apply", &file.display().to_string()])?;
    Ok([Client::new(node, "udp")?, Client::new(node, "tls")?])
}

async fn compare(ways: &[Way], options: &Options) -> Result<()> {
    for way in ways {
        until_served(&way.gateway).await?;
    }
    let mut figures: Vec<Vec<Figures>> = vec![Vec::new(); ways.len()];
    for round in 0..=options.rounds {
        for step in 0..ways.len() {
            let index = if round % 2 == 0 { step } else { ways.len() - 1 - step };
            let measured = measure(&ways[index], options).await.context(ways[index].gateway.name)?;
            figures[index].extend((round > 0).then_some(measured)); // the first round warms up
        }
    }
    println!("\n| upstream | {COLUMNS} |\n|---|---|---|---|---|---|---|");
    for (way, rounds) in ways.iter().zip(figures) {
        let cell = |column: usize| spread(&rounds.iter().map(|round| round[column]).collect::<Vec<_>>(), 0);
        println!("| {} | {} |", way.gateway.name, (0..6).map(cell).collect::<Vec<_>>().join(" | "));
    }
    Ok(())
}

async fn measure(way: &Way, options: &Options) -> Result<Figures> {
    let window = Duration::from_millis(options.window_ms);
    let cpu = || way.ends.iter().chain([&*way.gateway.process]).map(Process::cpu).sum::<Result<Duration>>();
    let micros = |time: Duration| time.as_secs_f64() * 1e6;
    let start = cpu()?;
    let alone = way.gateway.load(1, Pattern::KeepAlive).run(window).await?;
    let after_alone = cpu()?;
    let loaded = way.gateway.load(options.connections, Pattern::KeepAlive).run(window).await?.len();
    let (after_load, began) = (cpu()?, Instant::now());
    download(&way.gateway).await?;
    let (took, used, megabytes) = (began.elapsed(), cpu()? - after_load, LARGE_BYTES as f64 / 1e6);
    Ok([
        micros(alone[alone.len() / 2]),
        micros(alone[alone.len() * 99 / 100]),
        micros(after_alone - start) / alone.len() as f64,
        micros(after_load - after_alone) / loaded as f64,
        megabytes / took.as_secs_f64(),
        megabytes / used.as_secs_f64(),
    ])
}

async fn download(gateway: &Gateway) -> Result<()> {
    let mut stream = TcpStream::connect(gateway.address).await?;
    stream.write_all(gateway.request.replace("/api/users", &format!("/bytes/{LARGE_BYTES}")).as_bytes()).await?;
    let mut buffer = vec![0; 256 << 10];
    let first = stream.read(&mut buffer).await?;
    ensure!(buffer.starts_with(b"HTTP/1.1 200"), "the download was refused");
    let head = buffer[..first].windows(4).position(|window| window == b"\r\n\r\n").context("no whole head")?;
    let mut received = first - head - 4;
    while received < LARGE_BYTES {
        let read = stream.read(&mut buffer).await?;
        ensure!(read > 0, "the download ended after {received} bytes");
        received += read;
    }
    Ok(())
}

async fn until_served(gateway: &Gateway) -> Result<()> {
    let began = Instant::now();
    loop {
        match gateway.check().await {
            Err(_) if began.elapsed() < PATIENCE => sleep(Duration::from_millis(10)).await,
            result => return result.context(gateway.name),
        }
    }
}

/// Connects many clients at once, and measures what they cost the node while nothing happens.
async fn idle(node: &Node, client: &Client) -> Result<()> {
    let (before, began) = (node.anonymous_kib()?, Instant::now());
    let clients = (0..IDLE_CLIENTS).map(|_| client.start()).collect::<Result<Vec<_>>>()?;
    let connected = || {
        let sessions = node.ctl(&["get", "session", "--user", client.user, "-o", "json"])?;
        anyhow::Ok(sessions.matches("\"isConnected\": true").count())
    };
    while connected()? < IDLE_CLIENTS {
        ensure!(began.elapsed() < PATIENCE, "only {} clients have connected", connected()?);
        sleep(Duration::from_secs(2)).await;
    }
    let (took, cpu) = (began.elapsed(), node.cpu()?);
    sleep(IDLE_FOR).await;
    let share = 100.0 * (node.cpu()? - cpu).as_secs_f64() / IDLE_FOR.as_secs_f64();
    let each = (node.anonymous_kib()? - before) / IDLE_CLIENTS as f64;
    ensure!(connected()? == IDLE_CLIENTS, "idle clients were lost");
    println!("{IDLE_CLIENTS} clients started, logged in and connected within {took:.0?}");
    println!("Idle, they cost the node {each:.0} KiB each, with their Sessions, and {share:.1} % of a core together");
    drop(clients);
    Ok(())
}

/// Starts clients of the User that is named after a transport.
#[derive(Clone)]
pub struct Client {
    pub user: &'static str,
    cluster: Vec<String>,
    token: String,
}

impl Client {
    fn new(node: &Node, user: &'static str) -> Result<Self> {
        let credential = node.ctl(&["create", "credential", "--user", user, "-o", "json"])?;
        let credential: serde_json::Value = serde_json::from_str(&credential)?;
        let token = credential["authenticationToken"]["authenticationToken"].as_str().context("no token")?;
        Ok(Self { user, cluster: node.administrator().cluster(), token: token.to_owned() })
    }

    /// The same at another node of the cluster.
    pub fn at(&self, node: &Node) -> Self {
        Self { cluster: node.administrator().cluster(), ..self.clone() }
    }

    fn start(&self) -> Result<Process> {
        self.start_in("mem", &[])
    }

    /// One that keeps its Session in `home`, with `more` options of `connect`.
    pub fn start_in(&self, home: &str, more: &[&str]) -> Result<Process> {
        let cluster: Vec<_> = self.cluster.iter().map(String::as_str).collect();
        let own = ["--homedir", home, "connect", "--serve-all", "--transport", self.user, "--auth-token", &self.token];
        Process::start_quietly(&program("octelium")?, &[&cluster[..], &own, more].concat())
    }

    pub fn log_out(&self, home: &str) -> Result<()> {
        let output =
            Command::new(program("octelium")?).args(&self.cluster).args(["--homedir", home, "logout"]).output()?;
        ensure!(output.status.success(), "octelium logout: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

/// An SSH server of the bench's own, and a client that has it forward `forwarded` to `upstream`. Both choose their cipher.
async fn ssh(directory: &Path, forwarded: SocketAddr, upstream: SocketAddr) -> Result<Vec<Process>> {
    let (key, address) = (directory.join("key").display().to_string(), free()?);
    let made = Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", &key]).status();
    ensure!(
        made.context("OpenSSH is needed (Debian packages openssh-client, openssh-server)")?.success(),
        "ssh-keygen"
    );
    // As root, sshd needs this directory.
    fs::create_dir_all("/run/sshd").ok();
    let split = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let start =
        |program, line: String| Process::start(program, &split(&line).iter().map(String::as_str).collect::<Vec<_>>());
    let server = start(
        "/usr/sbin/sshd",
        format!(
            "-D -f /dev/null -h {key} -oListenAddress={address} -oAuthorizedKeysFile={key}.pub -oStrictModes=no -oPidFile=none -oPasswordAuthentication=no"
        ),
    )?;
    gateways::reachable(address).await?;
    let client = start(
        "ssh",
        format!(
            "-qN -F /dev/null -i {key} -oUserKnownHostsFile={key}.hosts -oStrictHostKeyChecking=accept-new -R {forwarded}:{upstream} -p {} {}",
            address.port(),
            address.ip()
        ),
    )?;
    Ok(vec![client, server])
}
