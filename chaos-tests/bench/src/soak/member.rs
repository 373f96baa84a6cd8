//! The nodes of the cluster, as callers reach them.

use std::{
    cell::Cell,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result};
use rustls::{
    ClientConfig, RootCertStore,
    crypto::aws_lc_rs as crypto,
    pki_types::{CertificateDer, pem::PemObject},
};
use serde_json::{Value, json};
use tokio_rustls::TlsConnector;

use super::{NODES, caller::Kept, control::CONTROL, disk};
use crate::{
    client::{Target, post},
    gateways::{DOMAIN, Node, free},
    login::{self, browser::Browser, provider::Provider},
};

/// On a busy machine, the defaults would refuse requests that are only late.
const TIMEOUTS: [&str; 3] = ["--head-timeout=60s", "--rate-limit-wait=30s", "--view-age-max=60s"];
/// With the defaults, the stores in memory would fill for hours.
const STORES: [&str; 3] = ["--memory-bytes-max=512MiB", "--cache-bytes-max=1MiB", "--recorded-content-bytes-max=1MiB"];

pub struct Member {
    pub name: String,
    pub node: Node,
    pub directory: PathBuf,
    /// Its listener with TLS.
    pub secure: Target,
    pub metrics: Target,
    /// The connection to its control API.
    pub control: Kept,
    /// Requests to Services whose head was begun. Each owes a record.
    pub requests: Cell<u64>,
}

/// Each has a zone of its own.
pub async fn start_all(parent: &Path, upstream: SocketAddr, provider: &Provider) -> Result<Vec<Member>> {
    let archive = parent.join("archive");
    fs::create_dir(&archive)?;

    let mut members = Vec::<Member>::new();
    for number in 1..=NODES {
        let name = format!("node-{number}");
        let directory = parent.join(&name);
        let metrics = Target { address: free()?, tls: None };
        let mut own: Vec<_> = disk::flags().collect();
        own.push(format!("--archive-directory={}", archive.display()));
        own.push(format!("--cluster-listen={}", free()?));
        own.push(format!("--metrics-listen={}", metrics.address));
        own.push(format!("--zone=zone-{number}"));
        let mut flags: Vec<_> = own.iter().map(String::as_str).chain(TIMEOUTS).chain(STORES).collect();

        let node = if let Some(first) = members.first() {
            flags.push("--trusted-hops=127.0.0.1");
            first.node.add_node(&directory, &flags).await?
        } else {
            flags.push("--edition=2");
            login::start_node(&directory, upstream, true, provider, &flags).await?
        };
        let secure = Target { address: node.tls_address(), tls: Some(trusting(&parent.join("node-1/data/ca.pem"))?) };
        members.push(Member {
            name,
            node,
            directory,
            secure,
            metrics,
            control: Kept::default(),
            requests: Cell::new(0),
        });
    }
    Ok(members)
}

impl Member {
    pub fn plain(&self) -> Target {
        Target { address: self.node.address, tls: None }
    }

    pub fn owe(&self, records: u64) {
        self.requests.set(self.requests.get() + records);
    }

    /// Calls a method of the control API. Without a token, the call is anonymous.
    pub async fn call(&self, token: Option<&str>, [service, method]: [&str; 2], body: &Value) -> Result<Value> {
        let host = format!("octelium-api.{DOMAIN}");
        let authorization = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        let headers = authorization + "Content-Type: application/json";
        let request = post(&host, &format!("/{service}/{method}"), &headers, &body.to_string());

        let response = self.control.exchange(&self.secure, &host, &request).await?;
        Ok(serde_json::from_str(&response.expect(200, "").context(method.to_owned())?.body)?)
    }

    /// The same as an administrator.
    pub async fn administer(&self, method: [&str; 2], body: Value) -> Result<Value> {
        self.call(Some(&self.node.token), method, &body).await
    }

    /// A node's clients for the identity provider and for Notifiers get a thread and four files at their first request.
    pub async fn warm_up(&self, provider: &Provider) -> Result<()> {
        self.administer([CONTROL, "CheckNotifier"], json!({ "name": "alerts" })).await?;

        let mut browser = Browser::new(self.plain());
        browser.log_in((&format!("named.{DOMAIN}"), "/"), provider, "dev-0").await?.expect(200, "")?;
        self.owe(browser.requests_to_services);
        Ok(())
    }
}

fn trusting(ca_file: &Path) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&fs::read(ca_file)?)?)?;
    let builder = ClientConfig::builder_with_provider(crypto::default_provider().into());
    let config = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    Ok(Arc::new(config).into())
}
