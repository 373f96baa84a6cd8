//! A provider and the gateways that stand before it, with TLS on both sides or on neither.

use std::{
    env,
    fs::{self, Permissions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::Arc,
    time::Instant,
};

use anyhow::Result;
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs as crypto,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tempfile::TempDir;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{
    chat::{self, Chat, Pace},
    contender::{Program, configure, keep_waiting},
    provider,
};
use crate::{
    client::{PATIENCE, SERVER_NAME, Target, post},
    gateways::{Node, free, program, reachable},
    process::{Process, pinned},
    table::keys,
    upstream,
};

pub struct Transport {
    pub provider: SocketAddr,
    pub client: Option<TlsConnector>,
    /// The file that the provider and the gateways present, and that all trust.
    certificate: String,
    _directory: TempDir,
}

impl Transport {
    pub fn start(is_tls: bool) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let client = keys::certificate(directory.path())?;
        let certificate = directory.path().join("tls.pem").display().to_string();
        if !is_tls {
            return Ok(Self { provider: provider::start()?, client: None, certificate, _directory: directory });
        }

        let key = PrivateKeyDer::from_pem_file(format!("{certificate}.key"))?;
        let config = ServerConfig::builder_with_provider(crypto::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![CertificateDer::from_pem_file(&certificate)?], key)?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let provider = upstream::listen(0, move |stream| {
            let handshake = acceptor.accept(stream);
            async { provider::serve(handshake.await?).await }
        })?;
        Ok(Self { provider, client: Some(client), certificate, _directory: directory })
    }

    pub fn name(&self) -> &'static str {
        if self.client.is_some() { "with TLS" } else { "without TLS" }
    }

    /// But for `more_flags`, it has the default limits, records and access log. It has the resources of `compare/turn.yaml`.
    pub async fn start_node(&self, directory: &Path, more_flags: &[String]) -> Result<Node> {
        let (script, certificate) = (directory.join("node").display().to_string(), &self.certificate);
        let node = program("octelium-node")?;
        fs::write(&script, format!("#!/bin/sh\nSSL_CERT_FILE='{certificate}' exec '{node}' \"$@\"\n"))?;
        fs::set_permissions(&script, Permissions::from_mode(0o700))?;
        let flags = ["--tls-certificate", certificate, "--tls-key", &format!("{certificate}.key")];
        let flags: Vec<_> = flags.into_iter().chain(more_flags.iter().map(String::as_str)).collect();
        let node = Node::start_from(&script, directory, self.provider, true, &flags).await?;
        for name in ["llm.yaml", "turn.yaml"] {
            let file = configure(name, directory, name, self.provider)?;
            if self.client.is_some() {
                fs::write(&file, fs::read_to_string(&file)?.replace("http://", "https://"))?;
            }
            node.ctl(&["apply", &file])?;
        }
        Ok(node)
    }

    pub async fn start_nginx(&self, program: Program, directory: &Path) -> Result<(Process, SocketAddr)> {
        let (file, address) = (configure("nginx-llm.conf", directory, "nginx.conf", self.provider)?, free()?);
        let mut text = fs::read_to_string(&file)?.replace("%ADDRESS%", &address.to_string());
        if self.client.is_none() {
            text = text.replace(" ssl ", " ").replace("https://", "http://");
        }
        let mut command = pinned("nginx");
        if program == Program::RecentNginx {
            command = program.command("sbin/nginx", directory)?;
            // Only this one takes part in the search for the most streams, each of which has two connections.
            text = text.replace("worker_connections 6000", "worker_connections 16000");
        }
        fs::write(&file, text.replace("%CERTIFICATE%", &self.certificate))?;
        let process = Process::spawn(command.args(["-e", "stderr", "-c", &file, "-p"]).arg(directory))?;
        reachable(address).await?;
        Ok((process, address))
    }

    pub async fn start_smg(&self, directory: &Path) -> Result<(Process, SocketAddr)> {
        let address = free()?;
        let scheme = if self.client.is_some() { "https" } else { "http" };
        let mut command = Program::Smg.command("bin/smg", directory)?;
        command.args(["launch", "--host", "127.0.0.1", "--port", &address.port().to_string()]);
        command.args(["--prometheus-host", "127.0.0.1", "--prometheus-port", &free()?.port().to_string()]);
        command.args(["--backend", "openai", "--worker-urls", &format!("{scheme}://{}", self.provider)]);
        command.args(["--api-key", provider::KEY, "--policy", "round_robin", "--max-concurrent-requests", "0"]);
        // The provider has no endpoints for health and load, and a retry would hide a failure.
        command.args(["--disable-health-check", "--disable-load-monitoring", "--disable-retries"]);
        command.args(["--shutdown-grace-period-secs", "1"]);
        if self.client.is_some() {
            command.args([
                "--tls-cert-path",
                &self.certificate,
                "--tls-key-path",
                &format!("{}.key", self.certificate),
            ]);
            // Its list of models is fetched without regard to --ca-cert-paths.
            command.env("SSL_CERT_FILE", &self.certificate);
        }
        let mut process = Process::spawn(&mut command)?;

        // It listens before it knows the provider's models.
        let target = Target { address, tls: self.client.clone() };
        let headers = format!("Authorization: Bearer {}\r\nContent-Type: application/json", provider::KEY);
        let request = post(SERVER_NAME, chat::PATH, &headers, &Chat::small(Pace::Whole).body("fast"));
        let deadline = Instant::now() + 3 * PATIENCE;
        while !target.fetch(&request).await.is_ok_and(|response| response.starts_with("http/1.1 200")) {
            keep_waiting(&mut process, deadline, directory).await?;
        }
        Ok((process, address))
    }

    /// With TLS, it copies the encrypted bytes.
    pub async fn start_floor(&self) -> Result<(Process, SocketAddr)> {
        let address = free()?;
        let this = env::current_exe()?.display().to_string();
        let process = Process::start(&this, &["--floor", &address.to_string(), &self.provider.to_string()])?;
        reachable(address).await?;
        Ok((process, address))
    }
}
