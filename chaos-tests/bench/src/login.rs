//! The table for people in `README.md`: a request with a cookie, beside one with a token and oauth2-proxy.

pub mod browser;
pub mod oidc;
pub mod provider;

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::sleep;

use self::{browser::Browser, provider::Provider};
use crate::{
    Options,
    client::Target,
    gateways::{DOMAIN, Node, free, reachable},
    llm::contender::configure,
    load::{Expected, Load, Pattern},
    process::{Process, pinned},
    statistics::{median, ratios, spread},
    table::report::machine,
    upstream::{self, BODY_BYTES},
};

/// Where `run` installs it.
const PEER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools/login-peer/oauth2-proxy");
const WARM_UP: Duration = Duration::from_millis(100);

struct Contender<'a> {
    name: &'static str,
    process: &'a Process,
    target: Target,
    host: String,
    /// The header line by which the caller is known.
    credential: String,
}

/// Prints the table to standard output.
pub async fn run(options: &Options) -> Result<()> {
    let (directory, upstream, provider) = (tempfile::tempdir()?, upstream::start(0)?, provider::start()?);
    let directory = directory.path();
    let node = start_node(directory, upstream, false, provider, &[]).await?;
    let config = configure("oauth2-proxy.cfg", directory, "oauth2-proxy.cfg", upstream)?;
    let (peer, theirs) = start_peer(directory, &config, provider).await.context("oauth2-proxy")?;

    let (process, ours) = (node.process(), Target { address: node.address, tls: None });
    let token = format!("Authorization: Bearer {}", node.token);
    let mut all = [
        ("a token", &*process, &ours, "plain", token),
        ("a cookie", &*process, &ours, "plain", String::new()),
        ("a cookie and the identity token", &*process, &ours, "named", String::new()),
        ("oauth2-proxy", &peer, &theirs, "plain", String::new()),
    ]
    .map(|(name, process, target, service, credential)| {
        let (target, host) = (target.clone(), format!("{service}.{DOMAIN}"));
        Contender { name, process, target, host, credential }
    });
    for (one, identity) in all.iter_mut().zip([None, None, Some("x-octelium-identity: "), Some("x-forwarded-email: ")])
    {
        one.prepare(provider, identity).await.context(one.name)?;
    }

    let mut figures = all.each_ref().map(|_| Vec::new());
    // Round 0 fills pools and caches, and doesn't count.
    for round in 0..=options.rounds {
        for turn in 0..all.len() {
            let index = if round % 2 == 0 { turn } else { all.len() - 1 - turn };
            let micros = all[index].measure(options).await.context(all[index].name)?;
            figures[index].extend((round > 0).then_some(micros));
        }
    }
    println!("| CPU for a request with | Node | Beside | Ratio |\n|---|---|---|---|");
    for (one, other) in [(1, 0), (2, 0), (1, 3), (2, 3)] {
        let (ours, theirs) = (median(&figures[one]), median(&figures[other]));
        let ratio = spread(&ratios(&figures[one], &figures[other]), 3);
        println!("| {} | {ours:.1} µs | {}: {theirs:.1} µs | {ratio} |", all[one].name, all[other].name);
    }
    println!("\nHardware: {}.\nRounds: {}, with windows of {} ms.", machine()?, options.rounds, options.window_ms);
    Ok(())
}

/// A node at which people log in with `provider`.
pub async fn start_node(
    directory: &Path,
    upstream: SocketAddr,
    has_log: bool,
    provider: &Provider,
    flags: &[&str],
) -> Result<Node> {
    // People log in only over HTTPS. A proxy's word for it keeps the cost of TLS from hiding the differences.
    let node =
        Node::start_with(directory, upstream, has_log, &[&["--trusted-hops", "127.0.0.1"], flags].concat()).await?;
    let manifest = configure("login.yaml", directory, "login.yaml", upstream)?;
    let text = fs::read_to_string(&manifest)?.replace("%ISSUER%", &provider.issuer);
    fs::write(&manifest, text.replace("%CERTIFICATE%", &json!(provider.certificate).to_string()))?;
    node.ctl(&["apply", &manifest])?;
    Ok(node)
}

async fn start_peer(directory: &Path, config: &str, provider: &Provider) -> Result<(Process, Target)> {
    ensure!(Path::new(PEER).exists(), "it is not installed: use chaos-tests/bench/run --login");
    let (address, certificate, log) = (free()?, directory.join("provider.pem"), directory.join("peer.log"));
    fs::write(&certificate, &provider.certificate)?;
    let (mut command, output) = (pinned(PEER), File::create(&log)?);
    command.env_clear().env("PATH", "/usr/bin:/bin").stdout(output.try_clone()?).stderr(output);
    command.args(["--config", config, "--http-address", &address.to_string(), "--oidc-issuer-url", &provider.issuer]);
    let process = Process::spawn(command.arg("--provider-ca-file").arg(certificate))?;
    reachable(address).await.with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    Ok((process, Target { address, tls: None }))
}

/// What a browser sends when it opens a page.
pub fn request(host: &str, path: &str, credential: &str) -> String {
    format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64)\r\nAccept: text/html\r\n\
         Sec-Fetch-Site: none\r\nSec-Fetch-Mode: navigate\r\nX-Forwarded-Proto: https\r\n{credential}\r\n\r\n"
    )
}

impl Contender<'_> {
    /// Logs in unless it has a token. Then it must refuse a forged credential and a person of another group, and give the
    /// upstream the `identity` header.
    async fn prepare(&mut self, provider: &Provider, identity: Option<&str>) -> Result<()> {
        if self.credential.is_empty() {
            for (person, status) in [("guest", 403), ("dev", 200)] {
                let mut browser = Browser::new(self.target.clone());
                browser.log_in((&self.host, "/"), provider, person).await?.expect(status, "")?;
                self.credential = browser.cookies(&self.host);
            }
        }
        let fetch = async |credential: &str| self.target.fetch(&request(&self.host, "/headers", credential)).await;
        let seen = fetch(&self.credential).await?;
        ensure!(
            seen.contains("get /headers") && identity.is_none_or(|line| seen.contains(line)),
            "it got {seen:.2000}"
        );
        // No header's or cookie's name has one of these digits.
        let forged = fetch(&self.credential.replace(|sign| matches!(sign, '3'..='9'), "0")).await?;
        ensure!(forged.starts_with("http/1.1 30"), "a forged credential got {forged:.400}");
        Ok(())
    }

    /// The CPU time for a request, in µs.
    async fn measure(&self, options: &Options) -> Result<f64> {
        let load = Load {
            target: self.target.clone(),
            requests: vec![request(&self.host, "/api/users", &self.credential)],
            connections: options.connections,
            pattern: Pattern::KeepAlive,
            expected: Expected::BytesMin(BODY_BYTES),
        }
        .start();
        sleep(WARM_UP).await;
        let before = self.process.cpu()?;
        load.take_latencies();
        sleep(Duration::from_millis(options.window_ms)).await;
        let (count, cpu) = (load.take_latencies().len(), self.process.cpu()? - before);
        load.stop().await?;
        ensure!(count > 0, "no request got a response");
        Ok(cpu.as_secs_f64() * 1e6 / count as f64)
    }
}
