//! A provider and the gateways that stand before it, with TLS on both sides or on neither.

use std::{
    fs::{self, Permissions},
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::Arc,
};

use anyhow::Result;
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs as crypto,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tempfile::TempDir;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{contender::configure, provider};
use crate::{
    gateways::{Node, free, program, reachable},
    process::Process,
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

    /// It has the default limits, records and access log, and the resources of `compare/turn.yaml`.
    pub async fn start_node(&self, directory: &Path) -> Result<Node> {
        let (script, certificate) = (directory.join("node").display().to_string(), &self.certificate);
        let node = program("octelium-node")?;
        fs::write(&script, format!("#!/bin/sh\nSSL_CERT_FILE='{certificate}' exec '{node}' \"$@\"\n"))?;
        fs::set_permissions(&script, Permissions::from_mode(0o700))?;
        let flags = ["--tls-certificate", certificate, "--tls-key", &format!("{certificate}.key")];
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

    pub async fn start_nginx(&self, directory: &Path) -> Result<(Process, SocketAddr)> {
        let (file, address) = (configure("nginx-llm.conf", directory, "nginx.conf", self.provider)?, free()?);
        let mut text = fs::read_to_string(&file)?.replace("%ADDRESS%", &address.to_string());
        if self.client.is_none() {
            text = text.replace(" ssl ", " ").replace("https://", "http://");
        }
        fs::write(&file, text.replace("%CERTIFICATE%", &self.certificate))?;
        let process = Process::start("nginx", &["-e", "stderr", "-p", &directory.display().to_string(), "-c", &file])?;
        reachable(address).await?;
        Ok((process, address))
    }
}
