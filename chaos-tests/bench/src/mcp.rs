//! The MCP gateway's table of `docs/src/performance.md`: mode MCP beside a plain HTTP Service and LiteLLM.

pub mod client;
pub mod server;

use std::{fs, path::Path, sync::atomic::Ordering::Relaxed, time::Duration};

use anyhow::{Context, Result, ensure};
use tokio::time::{sleep, timeout};

use self::client::Client;
use crate::{
    Options,
    client::{PATIENCE, Target},
    gateways::{DOMAIN, Node},
    llm::contender::{PEER_KEY, Program, configure, start_peer},
    load::{Expected, Load, Pattern},
    process::Process,
    statistics::{median, ratios, spread},
    table::report::machine,
};

pub const CONNECTIONS: usize = 4;
/// Gateways write records after they have responded.
pub const AFTERMATH: Duration = Duration::from_millis(100);

struct Contender<'a> {
    name: &'static str,
    process: &'a Process,
    target: Target,
    key: &'a str,
    /// The Service that takes all requests. Otherwise each server has its own.
    service: Option<&'static str>,
    /// LiteLLM refuses version 2026-07-28, and serves the one before it without a session.
    is_modern: bool,
}

/// Prints the table to standard output.
pub async fn run(options: &Options) -> Result<()> {
    let (server, ours, theirs) = (server::start()?, tempfile::tempdir()?, tempfile::tempdir()?);
    let node = Node::start_with(ours.path(), server, true, &[]).await?;
    node.ctl(&["apply", &configure("mcp.yaml", ours.path(), "mcp.yaml", server)?])?;
    let (peer, address) =
        start_peer(Program::LiteLlm, theirs.path(), server, "litellm-mcp.yaml").await.context("LiteLLM")?;
    let (process, target) = (node.process(), Target { address: node.address, tls: None });
    let of_node = |name, service| Contender {
        name,
        process: &process,
        target: target.clone(),
        key: &node.token,
        service,
        is_modern: true,
    };
    let (mcp, plain) = (of_node("mode MCP", None), of_node("plain HTTP", Some("plain")));
    let litellm = Contender {
        name: "LiteLLM",
        process: &peer,
        target: Target { address, tls: None },
        key: PEER_KEY,
        service: None,
        is_modern: false,
    };
    for one in [&mcp, &litellm] {
        one.check().await.context(one.name)?;
    }

    let log = ours.path().join("access.log");
    println!("| Measured | Mode MCP | Beside | Ratio |\n|---|---|---|---|");
    let [mcp, plain, litellm] = [&mcp, &plain, &litellm].map(|one| (one.name, one));
    compare("CPU: a tool call of 1 KiB", &[mcp, plain, litellm], options, &log, async |one, window| {
        let (cpu, calls) = (one.process.cpu()?, server::CALLS.load(Relaxed));
        let count = one.load(one.call("create_issue", one.key), CONNECTIONS, server::RESULT, window).await?.len();
        sleep(AFTERMATH).await;
        let served = server::CALLS.load(Relaxed) - calls;
        ensure!(count as u64 == served, "{count} responses, but the server sent {served}");
        Ok((one.process.cpu()? - cpu) / u32::try_from(count)?)
    })
    .await?;
    compare("Latency: median for a filtered list of 500 tools", &[mcp, litellm], options, &log, async |one, window| {
        let mut latencies = one.load(one.list(), 1, "many-tool_499", window).await?;
        latencies.sort_unstable();
        Ok(latencies[latencies.len() / 2])
    })
    .await?;
    println!("\nHardware: {}.\nRounds: {}, with windows of {} ms.", machine()?, options.rounds, options.window_ms);
    Ok(())
}

/// Prints a row for each named contender but the first. They take turns, in alternating order.
pub async fn compare<T: Copy>(
    title: &str,
    all: &[(&'static str, T)],
    options: &Options,
    log: &Path,
    measure: impl AsyncFn(T, Duration) -> Result<Duration>,
) -> Result<()> {
    let mut figures = vec![Vec::new(); all.len()];
    // Round 0 fills pools and caches, and doesn't count.
    for round in 0..=options.rounds {
        for turn in 0..all.len() {
            // Keeps a long run from filling the disk.
            fs::write(log, "")?;
            let index = if round % 2 == 0 { turn } else { all.len() - 1 - turn };
            let (name, contender) = all[index];
            let figure = measure(contender, Duration::from_millis(options.window_ms)).await.context(name)?;
            figures[index].extend((round > 0).then_some(figure.as_secs_f64() * 1e6));
        }
    }
    for ((other, _), theirs) in all.iter().zip(&figures).skip(1) {
        let ratio = spread(&ratios(&figures[0], theirs), 4);
        println!("| {title} | {:.1} µs | {other}: {:.1} µs | {ratio} |", median(&figures[0]), median(theirs));
    }
    Ok(())
}

impl Contender<'_> {
    /// It refuses a wrong key, and neither lists nor calls the forbidden tool.
    async fn check(&self) -> Result<()> {
        let fetch = async |request: String| {
            let mut connection = self.target.connect().await?;
            let (_, body) = timeout(PATIENCE, connection.stream(&request, |_| ())).await.context("no response")??;
            anyhow::Ok(String::from_utf8_lossy(body).into_owned())
        };
        let list = fetch(self.list()).await?;
        ensure!(list.matches("\"many-tool_").count() == 500 && !list.contains("delete_repo"), "it lists {list:.400}");
        let called = fetch(self.call("create_issue", self.key)).await?;
        ensure!(called.contains(server::RESULT), "a call got {called:.400}");
        for request in [self.call("delete_repo", self.key), self.call("create_issue", "sk-wrong")] {
            ensure!(!fetch(request.clone()).await?.contains(server::RESULT), "it allowed {request:.400}");
        }
        Ok(())
    }

    /// The latencies of all responses, each of which must have `text`.
    async fn load(
        &self,
        request: String,
        connections: usize,
        text: &'static str,
        window: Duration,
    ) -> Result<Vec<Duration>> {
        let (target, expected) = (self.target.clone(), Expected::Text(text));
        let running =
            Load { target, requests: vec![request], connections, pattern: Pattern::KeepAlive, expected }.start();
        sleep(window).await;
        let latencies = running.stop().await?;
        ensure!(!latencies.is_empty(), "no request got a response");
        Ok(latencies)
    }

    fn call(&self, tool: &str, key: &str) -> String {
        self.client("few", key).call(&format!("few-{tool}"))
    }

    fn list(&self) -> String {
        self.client("many", self.key).list()
    }

    fn client(&self, server: &str, key: &str) -> Client {
        let (host, path) = (format!("{}.{DOMAIN}", self.service.unwrap_or(server)), format!("/{server}/mcp"));
        Client { host, path, key: key.to_owned(), is_modern: self.is_modern, session: None }
    }
}
