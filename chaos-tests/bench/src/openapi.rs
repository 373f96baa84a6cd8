//! Validation against an OpenAPI document beside a plain Service, and its operations as tools beside FastMCP.

mod github;

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::Path,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use crate::{
    Options,
    client::{PATIENCE, Response, Target, post},
    gateways::{DOMAIN, Node, free, program},
    llm::contender::configure,
    load::{Expected, Load, Pattern},
    mcp::client::Client,
    process::{Process, pinned},
    statistics::{ratios, spread},
    table::report::machine,
};

const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools");
const TOOL_CONNECTIONS: usize = 4;
const APPLIES_MAX: usize = 5;
const START_PATIENCE: Duration = Duration::from_secs(120);

/// A row of the table.
struct Contender<'a> {
    name: String,
    process: &'a Process,
    address: SocketAddr,
    request: String,
    connections: usize,
    /// The row that it is compared with.
    beside: Option<usize>,
}

/// Prints the table to standard output.
pub async fn run(options: &Options) -> Result<()> {
    let chosen = |file: &Option<String>, name| file.clone().map_or_else(|| program(name), Ok);
    let programs = [chosen(&options.node_binary, "octelium-node")?, chosen(&options.cli_binary, "octeliumctl")?];
    let (upstream, directory) = (github::start()?, tempfile::tempdir()?);
    let file = |name: &str| directory.path().join(name).display().to_string();
    let whole = format!("{TOOLS}/openapi/node_modules/@octokit/openapi/generated/api.github.com.json");
    let text = fs::read(&whole).context("GitHub's description is not installed: run .ci/tools/openapi")?;
    let document = serde_json::from_slice(&text)?;
    let count = github::operations(&document);
    fs::write(file("ten.json"), github::ten_operations(&document)?.to_string())?;
    drop((text, document));

    // Each on a new node, so that nothing is compiled already. The last one stays.
    let mut applies = Vec::new();
    let (node, key) = loop {
        let home = directory.path().join(format!("node-{}", applies.len()));
        let node = Node::start_programs([&programs[0], &programs[1]], &home, upstream, false, &[]).await?;
        node.ctl(&["apply", &configure("openapi.yaml", &home, "openapi.yaml", upstream)?])?;
        let key = node.ctl(&["create", "key", "bench", "--user", "caller", "--expire-in", "1d"])?.trim().to_owned();
        if applies.is_empty() {
            for (name, source) in [("ten", &file("ten.json")), ("github", &whole)] {
                let url = format!("http://{upstream}");
                let import =
                    ["import", "openapi", source, "--name", name, "--upstream", &url, "--policy", "developers"];
                fs::write(file(&format!("{name}.yaml")), node.ctl(&import)?)?;
            }
        }
        let started = Instant::now();
        node.ctl(&["apply", &file("github.yaml")])?;
        send(node.address, &create("github", &key, &github::issue())).await?.expect(200, github::TITLE)?;
        applies.push(started.elapsed().as_secs_f64());
        if applies.len() == options.rounds.min(APPLIES_MAX) {
            break (node, key);
        }
    };
    fs::write(file("tools.yaml"), format!("{}\n---\n{}", tools("ten"), tools("github")))?;
    for manifest in ["ten.yaml", "tools.yaml"] {
        node.ctl(&["apply", &file(manifest)])?;
    }
    let (peer, address) = start_fastmcp(directory.path(), upstream).await.context("FastMCP")?;
    check(node.address, address, &key).await?;

    let process = node.process();
    let posting = |name, service, beside| Contender {
        name,
        process: &process,
        address: node.address,
        request: create(service, &key, &github::issue()),
        connections: options.connections,
        beside,
    };
    let calling = |name, service| Contender {
        request: call(service, &key, github::issue()),
        connections: TOOL_CONNECTIONS,
        ..posting(name, service, Some(3))
    };
    let all = [
        posting("Plain POST".to_owned(), "plain", None),
        posting("Validated POST, 10 operations".to_owned(), "ten", Some(0)),
        posting(format!("Validated POST, {count} operations"), "github", Some(0)),
        Contender { process: &peer, address, beside: None, ..calling("FastMCP, 10 operations".to_owned(), "ten") },
        calling("Tool call, 10 operations".to_owned(), "ten"),
        calling(format!("Tool call, {count} operations"), "github"),
    ];
    compare(&all, options).await?;
    println!("\n`apply` of GitHub's description: {} s.", spread(&applies, 2));
    println!("Hardware: {}.\nRounds: {}, with windows of {} ms.", machine()?, options.rounds, options.window_ms);
    Ok(())
}

/// The rows take turns, in alternating order.
async fn compare(all: &[Contender<'_>], options: &Options) -> Result<()> {
    let (mut micros, mut busy) = (vec![Vec::new(); all.len()], vec![Vec::new(); all.len()]);
    // Round 0 fills pools and caches, and doesn't count.
    for round in 0..=options.rounds {
        for turn in 0..all.len() {
            let index = if round % 2 == 0 { turn } else { all.len() - 1 - turn };
            let window = Duration::from_millis(options.window_ms);
            let (cpu, share) = all[index].measure(window).await.with_context(|| all[index].name.clone())?;
            micros[index].extend((round > 0).then_some(cpu));
            busy[index].extend((round > 0).then_some(share));
        }
    }
    println!("| Request | CPU, µs | Busy, % | Beside | Ratio |\n|---|---|---|---|---|");
    for ((one, ours), busy) in all.iter().zip(&micros).zip(&busy) {
        let beside =
            one.beside.map(|other| format!("{} | {}", all[other].name, spread(&ratios(ours, &micros[other]), 3)));
        println!("| {} | {} | {} | {} |", one.name, spread(ours, 1), spread(busy, 0), beside.as_deref().unwrap_or("|"));
    }
    Ok(())
}

impl Contender<'_> {
    /// Microseconds of CPU for each request, and the percentage of its core that the gateway used.
    async fn measure(&self, window: Duration) -> Result<(f64, f64)> {
        let load = Load {
            target: Target { address: self.address, tls: None },
            requests: vec![self.request.clone()],
            connections: self.connections,
            pattern: Pattern::KeepAlive,
            expected: Expected::Text(github::TITLE),
        };
        let (before, calls, started) = (self.process.cpu()?, github::CALLS.load(Relaxed), Instant::now());
        let running = load.start();
        sleep(window).await;
        let count = running.stop().await?.len();
        let (elapsed, served) = (started.elapsed(), github::CALLS.load(Relaxed) - calls);
        ensure!(count > 0 && count as u64 == served, "{count} responses, and the upstream sent {served}");
        let cpu = self.process.cpu()? - before;
        Ok((cpu.as_secs_f64() * 1e6 / count as f64, cpu.div_duration_f64(elapsed) * 100.0))
    }
}

/// Each row does the work that it claims: the issue arrives unchanged, and the node refuses a wrong key and a wrong field.
async fn check(node: SocketAddr, fastmcp: SocketAddr, key: &str) -> Result<()> {
    let (issue, mut invalid) = (github::issue(), github::issue());
    invalid["issue_field_values"][1]["field_id"] = "nine".into();
    for (address, service) in [(node, "ten"), (node, "github"), (fastmcp, "ten")] {
        let response = send(address, &call(service, key, issue.clone())).await?;
        let result = &serde_json::from_str::<Value>(&response.body)?["result"];
        ensure!(result["isError"] != true && result["structuredContent"] == issue, "a call got {response}");
    }
    send(node, &create("plain", key, &invalid)).await?.expect(200, "nine")?;
    let calls = github::CALLS.load(Relaxed);
    send(node, &create("plain", "wrong", &issue)).await?.expect(401, "")?;
    for service in ["ten", "github"] {
        send(node, &create(service, "wrong", &issue)).await?.expect(401, "")?;
        send(node, &call(service, "wrong", issue.clone())).await?.expect(401, "")?;
        send(node, &create(service, key, &invalid)).await?.expect(400, "field_id")?;
        send(node, &call(service, key, invalid.clone())).await?.expect(200, "field_id")?;
    }
    ensure!(github::CALLS.load(Relaxed) == calls, "a refused request has reached the upstream");
    Ok(())
}

async fn send(address: SocketAddr, request: &str) -> Result<Response> {
    let mut connection = Target { address, tls: None }.connect().await?;
    timeout(PATIENCE, connection.exchange(request)).await.context("no response")?
}

fn create(service: &str, key: &str, issue: &Value) -> String {
    let headers = format!("User-Agent: bench\r\nAuthorization: Bearer {key}\r\nContent-Type: application/json");
    post(&format!("{service}.{DOMAIN}"), github::PATH, &headers, &issue.to_string())
}

/// The same as a tool of [`tools`], or of FastMCP.
fn call(service: &str, key: &str, mut arguments: Value) -> String {
    (arguments["owner"], arguments["repo"]) = ("example-org".into(), "shop".into());
    let (host, path) = (format!("{service}-tools.{DOMAIN}"), "/mcp".to_owned());
    let client = Client { host, path, key: key.to_owned(), is_modern: true, session: None };
    client.request("tools/call", json!({ "name": "issues_create", "arguments": arguments }))
}

/// The MCP Service for the API of another.
fn tools(service: &str) -> Value {
    let config = json!({ "mcp": { "servers": [{ "service": service, "prefix": "" }] } });
    let spec =
        json!({ "mode": "MCP", "isPublic": true, "authorization": { "policies": ["developers"] }, "config": config });
    json!({ "kind": "Service", "metadata": { "name": format!("{service}-tools") }, "spec": spec })
}

/// Serves `ten.json` of the directory.
async fn start_fastmcp(directory: &Path, upstream: SocketAddr) -> Result<(Process, SocketAddr)> {
    let (python, log) = (format!("{TOOLS}/mcp-peers/fastmcp/bin/python"), directory.join("fastmcp.log"));
    ensure!(Path::new(&python).exists(), "it is not installed: run .ci/tools/mcp-peers");
    let (mut command, output, address) = (pinned(&python), File::create(&log)?, free()?);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/compare/start_fastmcp.py"));
    command.args(["ten.json", &upstream.to_string(), &address.port().to_string()]);
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", directory).env("FASTMCP_CHECK_FOR_UPDATES", "off");
    command.current_dir(directory).stdout(output.try_clone()?).stderr(output);
    let (mut process, deadline) = (Process::spawn(&mut command)?, Instant::now() + START_PATIENCE);
    while TcpStream::connect(address).await.is_err() {
        ensure!(process.is_running() && Instant::now() < deadline, "it didn't start: {}", fs::read_to_string(&log)?);
        sleep(Duration::from_millis(100)).await;
    }
    Ok((process, address))
}
