//! A node with thousands of host names and as many certificates, beside one with a single name.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ClientConfig, RootCertStore, client::Resumption, crypto::aws_lc_rs as crypto};
use serde_json::{Value, json};
use tokio::{net::TcpStream, time::sleep};
use tokio_rustls::TlsConnector;

use crate::{
    Options,
    client::Target,
    gateways::Node,
    load::{Expected, Load, Pattern},
    statistics::{ratios, spread},
    upstream::{self, BODY_BYTES},
};

const NAMES_PER_APPLY: usize = 1000;
/// The allocator returns freed memory within this time.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
const STARTED_WITHIN: Duration = Duration::from_mins(5);

type Issuer = CertifiedIssuer<'static, KeyPair>;

const ROWS: [(&str, usize); 5] = [
    ("CPU for a request, µs", 1),
    ("CPU for a TLS handshake, µs", 0),
    ("CPU for replacing one certificate, ms", 1),
    ("Start after SIGKILL, ms", 0),
    ("Anonymous memory after a start, MiB", 0),
];

struct Contender {
    node: Node,
    names: usize,
    /// Handshakes go through all names, over several windows.
    handshakes: usize,
    /// One list for each of [`ROWS`].
    figures: [Vec<f64>; ROWS.len()],
}

pub async fn run(names: usize, options: &Options) -> Result<()> {
    let (directory, upstream) = (tempfile::tempdir()?, upstream::start(0)?);
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "Bench CA");
    let issuer = Issuer::self_signed(params, KeyPair::generate()?)?;
    let mut roots = RootCertStore::empty();
    roots.add(issuer.der().clone())?;
    let builder = ClientConfig::builder_with_provider(crypto::default_provider().into());
    let mut config = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    config.resumption = Resumption::disabled();
    let (client, file) = (TlsConnector::from(Arc::new(config)), directory.path().join("names.yaml"));

    let mut contenders = Vec::new();
    for (place, names) in [("one", 1), ("many", names)] {
        eprintln!("creating {names} Service(s), each with a host name and a certificate");
        let node = Node::start(&directory.path().join(place), upstream, false).await?;
        for numbers in (0..names).collect::<Vec<_>>().chunks(NAMES_PER_APPLY) {
            let pairs = numbers.iter().map(|number| Ok([service(*number, upstream), certificate(*number, &issuer)?]));
            apply(&node, &file, pairs.collect::<Result<Vec<_>>>()?.as_flattened())?;
        }
        contenders.push(Contender { node, names, handshakes: 0, figures: Default::default() });
    }
    for contender in &mut contenders {
        contender.restart().await?;
    }
    let window = Duration::from_millis(options.window_ms);
    for _ in 0..options.rounds {
        for contender in &mut contenders {
            contender.requests(options.connections, window).await?;
            contender.handshakes(&client, window).await?;
            let before = contender.node.cpu()?;
            apply(&contender.node, &file, &[certificate(0, &issuer)?])?;
            contender.figures[2].push((contender.node.cpu()? - before).as_secs_f64() * 1e3);
        }
    }
    println!("| | 1 name | {names} names | Ratio |\n|---|---|---|---|");
    for (row, (title, decimals)) in ROWS.into_iter().enumerate() {
        let [one, many] = [0, 1].map(|index| &contenders[index].figures[row]);
        println!(
            "| {title} | {} | {} | {} |",
            spread(one, decimals),
            spread(many, decimals),
            spread(&ratios(many, one), 2)
        );
    }
    Ok(())
}

impl Contender {
    async fn restart(&mut self) -> Result<()> {
        for _ in 0..3 {
            self.node.kill_and_restart()?;
            let started = Instant::now();
            while TcpStream::connect(self.node.address).await.is_err() {
                ensure!(started.elapsed() < STARTED_WITHIN, "the node doesn't start");
                sleep(Duration::from_millis(2)).await;
            }
            self.figures[3].push(started.elapsed().as_secs_f64() * 1e3);
            sleep(SETTLED_AFTER).await;
            self.figures[4].push(self.node.anonymous_kib()? / 1024.0);
        }
        Ok(())
    }

    async fn requests(&mut self, connections: usize, window: Duration) -> Result<()> {
        let request = |number| format!("GET /api/users HTTP/1.1\r\nHost: {}\r\nAccept: */*\r\n\r\n", host(number));
        let (target, requests) =
            (Target { address: self.node.address, tls: None }, (0..self.names).map(request).collect());
        let load = Load {
            target,
            requests,
            connections,
            pattern: Pattern::KeepAlive,
            expected: Expected::BytesMin(BODY_BYTES),
        };
        let before = self.node.cpu()?;
        let count = load.run(window).await?.len();
        self.figures[0].push((self.node.cpu()? - before).as_secs_f64() * 1e6 / count as f64);
        Ok(())
    }

    /// The client verifies each certificate, so the cluster's own CA can't stand in unnoticed.
    async fn handshakes(&mut self, client: &TlsConnector, window: Duration) -> Result<()> {
        let (before, first, started) = (self.node.cpu()?, self.handshakes, Instant::now());
        while started.elapsed() < window {
            let stream = TcpStream::connect(self.node.tls_address()).await?;
            stream.set_nodelay(true)?;
            client.connect(host(self.handshakes % self.names).try_into()?, stream).await?;
            self.handshakes += 1;
        }
        self.figures[1].push((self.node.cpu()? - before).as_secs_f64() * 1e6 / (self.handshakes - first) as f64);
        Ok(())
    }
}

fn host(number: usize) -> String {
    format!("www.customer-{number:05}.test")
}

fn service(number: usize, upstream: SocketAddr) -> Value {
    let config = json!({ "upstream": { "url": format!("http://{upstream}") } });
    let spec =
        json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "hostnames": [host(number)], "config": config });
    json!({ "kind": "Service", "metadata": { "name": format!("customer-{number}") }, "spec": spec })
}

/// A Secret as ACME stores it, with a chain of two certificates.
fn certificate(number: usize, issuer: &Issuer) -> Result<Value> {
    let key = KeyPair::generate()?;
    let chain = CertificateParams::new([host(number)])?.signed_by(&key, issuer)?.pem() + &issuer.pem();
    Ok(json!({
        "kind": "Secret", "metadata": { "name": format!("crt-ns-acme-{number:024x}") },
        "spec": { "data": { "value": chain } }, "data": { "value": key.serialize_pem() },
    }))
}

pub fn apply(node: &Node, file: &Path, documents: &[Value]) -> Result<()> {
    fs::write(file, documents.iter().map(Value::to_string).collect::<Vec<_>>().join("\n---\n"))?;
    node.ctl(&["apply", &file.display().to_string()]).map(drop)
}
