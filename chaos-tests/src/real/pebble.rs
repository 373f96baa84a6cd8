//! Pebble, the test CA of Let's Encrypt, with its DNS server and a load balancer through which it reaches the nodes.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail};
use octelium_consensus::spawn::boxed;
use serde_json::json;
use tokio::{
    io::{AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    task::JoinSet,
};

use super::{
    client::{self, Message},
    network::LOOPBACK,
    nodes::{HTTP, HTTPS, METRICS},
    patiently,
    servers::accept,
};

/// Where `.ci/tools/acme` installs it.
const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tools/acme");
const START_WITHIN: Duration = Duration::from_secs(60);
/// A node that takes longer to say that it is ready gets no challenge.
const READY_WITHIN: Duration = Duration::from_secs(1);

/// It runs as long as this lives.
pub struct Pebble {
    address: SocketAddr,
    /// Its own, for HTTPS.
    certificate: String,
    /// What its certificates are signed by.
    pub root: String,
    log: PathBuf,
    _children: [Child; 2],
    _balancers: JoinSet<()>,
}

impl Pebble {
    pub fn is_installed() -> bool {
        Path::new(TOOLS).join("pebble").exists()
    }

    /// Starts it at `host`, with its files in `directory`.
    ///
    /// # Errors
    /// If it doesn't start.
    pub async fn start(host: Ipv4Addr, nodes: &Arc<Vec<Ipv4Addr>>, directory: &Path) -> Result<Self> {
        let (mut balancers, mut ports) = (JoinSet::new(), Vec::new());
        for port in [HTTP, HTTPS] {
            let (listener, nodes, turn) = (TcpListener::bind((LOOPBACK, 0)).await?, nodes.clone(), AtomicUsize::new(0));
            ports.push(listener.local_addr()?.port());
            let pass = move |stream| balance(stream, nodes.clone(), turn.fetch_add(1, Relaxed), port);
            balancers.spawn(boxed(accept(listener, pass)));
        }
        // All are held at once, so that they differ.
        let held = [host, host, LOOPBACK, LOOPBACK].map(|at| std::net::TcpListener::bind((at, 0)));
        let [address, management, dns, dns_management] = held.map(|listener| listener?.local_addr());
        let (address, management, dns) = (address?, management?, dns?);

        let made = rcgen::generate_simple_self_signed([host.to_string()])?;
        let certificate = made.cert.pem();
        let config = json!({ "pebble": {
            "listenAddress": address, "managementListenAddress": management, "httpPort": ports[0], "tlsPort": ports[1],
            "certificate": "pebble.pem", "privateKey": "pebble.key", "keyAlgorithm": "ecdsa",
        }});
        fs::write(directory.join("pebble.pem"), &certificate)?;
        fs::write(directory.join("pebble.key"), made.signing_key.serialize_pem())?;
        fs::write(directory.join("pebble.json"), config.to_string())?;
        let command = |name: &str| {
            let log = fs::File::create(directory.join(format!("{name}.log")))?;
            let mut command = Command::new(Path::new(TOOLS).join(name));
            command.env_clear().current_dir(directory).arg(format!("-dnsserver={dns}")).kill_on_drop(true);
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
            anyhow::Ok(command)
        };
        let dns_server = command("pebble-challtestsrv")?
            .args([format!("-management={}", dns_management?), format!("-defaultIPv4={LOOPBACK}")])
            .args(["-http01=", "-https01=", "-tlsalpn01=", "-doh=", "-defaultIPv6="])
            .spawn()?;
        let pebble = command("pebble")?
            .args(["-strict", "-config=pebble.json"])
            .envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_AUTHZREUSE", "0"), ("PEBBLE_WFE_NONCEREJECT", "0")])
            .spawn()?;
        let root = patiently(START_WITHIN, async || {
            TcpStream::connect(dns).await?;
            TcpStream::connect(address).await?;
            let mut stream = client::connect_tls(management, &host.to_string(), &certificate).await?;
            stream.write_all(client::request("GET /roots/0", "pebble", "User-Agent: chaos\r\n", "").as_bytes()).await?;
            Ok(Message::read(&mut stream).await?.body)
        });
        let (root, log) = (root.await.context("Pebble doesn't start")?, directory.join("pebble.log"));
        Ok(Self { address, certificate, root, log, _children: [dns_server, pebble], _balancers: balancers })
    }

    /// A ClusterConfig that uses it. Each `version` is another one.
    pub fn settings(&self, version: u64) -> String {
        let acme = json!({
            "email": format!("ops-{version}@example.com"), "agreeToTerms": true,
            "directoryURL": format!("https://{}/dir", self.address), "tls": { "trustedCAs": [self.certificate] },
        });
        format!("kind: ClusterConfig\nspec: {{acme: {acme}}}\n")
    }

    /// How many orders it has got, and how many of them were invalid.
    pub fn orders(&self) -> (usize, usize) {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        (log.matches("Added order").count(), log.matches("set INVALID by invalid authz").count())
    }
}

/// Passes a connection to the next node that is ready.
async fn balance(mut stream: TcpStream, nodes: Arc<Vec<Ipv4Addr>>, turn: usize, port: u16) -> Result<()> {
    for step in 0..nodes.len() {
        let node = nodes[(turn + step) % nodes.len()];
        let ready = client::get_once((node, METRICS).into(), "metrics", "/readyz", READY_WITHIN).await;
        if ready.is_ok_and(|answer| answer.status == 200) {
            copy_bidirectional(&mut stream, &mut TcpStream::connect((node, port)).await?).await?;
            return Ok(());
        }
    }
    bail!("no node is ready")
}
