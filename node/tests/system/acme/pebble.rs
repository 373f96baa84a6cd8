//! Pebble with its DNS server, and the load balancer through which it reaches the nodes. All of it is on loopback.

use std::{
    fs,
    io::{Read, Write},
    net::SocketAddr,
    path::PathBuf,
    process::Stdio,
    sync::{Arc, Mutex},
};

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    sync::watch,
    task::JoinSet,
};

use crate::{
    ports::free,
    support::{
        http::{Answer, Connection, get, post},
        manifest::{merge, resource},
        tool, until,
        upstream::Authority,
    },
};

/// Holds the CA's connections until it is told where they go.
pub struct Balancer {
    pub address: SocketAddr,
    targets: watch::Sender<Option<Vec<SocketAddr>>>,
    /// Where each connection went.
    pub used: Arc<Mutex<Vec<SocketAddr>>>,
    _tasks: JoinSet<()>,
}

impl Balancer {
    async fn start() -> Self {
        let listener = TcpListener::bind(free()).await.unwrap();
        let (address, used) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let ((targets, known), mut tasks) = (watch::channel(None::<Vec<SocketAddr>>), JoinSet::new());
        let noted = used.clone();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            for turn in 0..usize::MAX {
                let (mut stream, mut known, noted) = (listener.accept().await.unwrap().0, known.clone(), noted.clone());
                connections.spawn(async move {
                    let targets = known.wait_for(Option::is_some).await.ok()?.clone()?;
                    let target = *targets.iter().cycle().nth(turn)?;
                    noted.lock().unwrap().push(target);
                    tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(target).await.ok()?).await.ok()
                });
            }
        });
        Self { address, targets, used, _tasks: tasks }
    }

    /// Connections go to these in turn. Without any, they are closed.
    pub fn lead_to(&self, targets: &[SocketAddr]) {
        self.targets.send_replace(Some(targets.to_vec()));
    }
}

#[derive(Default)]
pub struct Options {
    /// Laid over Pebble's configuration.
    pub config: Option<Value>,
    /// A DNS server in place of Pebble's own.
    pub dns: Option<SocketAddr>,
    pub rejects_nonces: bool,
}

pub struct Pebble {
    pub directory: String,
    /// It answers 127.0.0.1 for every name.
    pub dns: SocketAddr,
    pub dns_management: SocketAddr,
    /// Stands for port 443.
    pub https: Balancer,
    /// Stands for port 80.
    pub http: Balancer,
    management: SocketAddr,
    files: TempDir,
    _children: [Child; 2],
}

pub async fn listening(address: SocketAddr) {
    until("a server to listen", async || TcpStream::connect(address).await.ok()).await;
}

/// Calls the management API of Pebble's DNS server. It blocks, so that a mock's handler can use it.
pub fn manage_dns(management: SocketAddr, path: &str, body: &Value) {
    let mut stream = std::net::TcpStream::connect(management).unwrap();
    stream.write_all(&post("dns:80", path, body.to_string()).header("Connection", "close").bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

impl Pebble {
    /// `None` if it isn't installed.
    pub async fn start(options: Options) -> Option<Self> {
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
        let (pebble, dns_server) = (tool("acme/pebble")?, tool("acme/pebble-challtestsrv")?);
        let (files, authority) = (tempfile::tempdir().unwrap(), Authority::new());
        let [listen, management, dns, dns_management] = [(); 4].map(|()| free());
        let (https, http) = (Balancer::start().await, Balancer::start().await);
        let (certificate, key) = authority.certificate(&["127.0.0.1"]);
        let mut config = json!({
            "listenAddress": listen, "managementListenAddress": management, "certificate": "tls.pem", "privateKey": "tls.key",
            "tlsPort": https.address.port(), "httpPort": http.address.port(), "keyAlgorithm": "ecdsa",
        });
        merge(&mut config, options.config.unwrap_or(json!({})));
        let config = json!({ "pebble": config }).to_string();
        for (name, text) in [
            ("ca.pem", authority.pem),
            ("tls.pem", certificate.pem()),
            ("tls.key", key.serialize_pem()),
            ("pebble.json", config),
        ] {
            fs::write(files.path().join(name), text).unwrap();
        }
        let command = |program: PathBuf, log: &str| {
            let (mut command, log) = (Command::new(program), fs::File::create(files.path().join(log)).unwrap());
            command.env_clear().current_dir(&files).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
            command.kill_on_drop(true);
            command
        };
        let mut dns_server = command(dns_server, "dns.log");
        dns_server.args([format!("-dnsserver={dns}"), format!("-management={dns_management}")]);
        dns_server.args(["-http01=", "-https01=", "-tlsalpn01=", "-doh=", "-defaultIPv6="]);
        let mut pebble = command(pebble, "pebble.log");
        pebble.args(["-strict", "-config=pebble.json", &format!("-dnsserver={}", options.dns.unwrap_or(dns))]);
        pebble.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_AUTHZREUSE", "0");
        // By default, it rejects some at random.
        pebble.env("PEBBLE_WFE_NONCEREJECT", if options.rejects_nonces { "100" } else { "0" });
        let children = [dns_server.spawn().unwrap(), pebble.spawn().unwrap()];
        for address in [listen, management, dns, dns_management] {
            listening(address).await;
        }
        let directory = format!("https://{listen}/dir");
        let this = Self { directory, dns, dns_management, https, http, management, files, _children: children };
        fs::write(this.root(), this.manage("/roots/0", None).await.body).unwrap();
        Some(this)
    }

    /// Calls its management API.
    pub async fn manage(&self, path: &str, body: Option<Value>) -> Answer {
        let call = body.map_or_else(|| get("pebble:443", path), |body| post("pebble:443", path, body.to_string()));
        let call = call.header("User-Agent", "test");
        let answer = Connection::tls_as(self.management, "127.0.0.1", &self.ca_file()).await.call(&call).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer
    }

    /// What its own HTTPS is signed by.
    pub fn ca_file(&self) -> PathBuf {
        self.files.path().join("ca.pem")
    }

    /// What its certificates are signed by.
    pub fn root(&self) -> PathBuf {
        self.files.path().join("root.pem")
    }

    /// A ClusterConfig that uses it; `more` is laid over `spec.acme`.
    pub fn config(&self, more: Value) -> Value {
        let trusted = fs::read_to_string(self.ca_file()).unwrap();
        let mut acme =
            json!({ "agreeToTerms": true, "directoryURL": self.directory, "tls": { "trustedCAs": [trusted] } });
        merge(&mut acme, more);
        resource("ClusterConfig", "default", json!({ "acme": acme }))
    }

    /// How often its log has this text.
    pub fn logged(&self, text: &str) -> usize {
        fs::read_to_string(self.files.path().join("pebble.log")).unwrap().matches(text).count()
    }

    pub fn orders(&self) -> usize {
        self.logged("Added order")
    }
}
