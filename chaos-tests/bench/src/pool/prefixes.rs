//! How much of their prompts conversations find in the servers' caches, through three nodes and through `vllm-router`.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::Path,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tokio::{task::JoinSet, time::sleep};

use super::{
    cluster::{Caller, Cluster, balanced, chat, model_service},
    mix,
    server::Server,
};
use crate::{
    client::Target,
    gateways::free,
    process::{Process, pinned},
    statistics::{ratios, spread},
};

const ROUTER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/tools/pool-peer/bin/vllm-router");
/// The first is the one that all rows are compared with. With its defaults, it would ignore the load of so few callers.
const PEERS: [(&str, &[&str]); 4] = [
    ("`vllm-router`, `cache_aware`", &["--policy", "cache_aware"]),
    ("The same, balancing from 16 calls on", &["--policy", "cache_aware", "--balance-abs-threshold", "16"]),
    ("`vllm-router`, `consistent_hash` of a session's ID", &["--policy", "consistent_hash"]),
    ("`vllm-router`, `round_robin`", &["--policy", "round_robin"]),
];
const START_PATIENCE: Duration = Duration::from_secs(60);
const SERVERS: usize = 4;
const CALLERS: u64 = 32;
/// Each caller takes turns with so many. Together they fill 70 % of all caches, so no server can keep them all.
const CONVERSATIONS: u64 = 6;
const TURNS: u64 = 6;
const ROUNDS_MAX: usize = 3;

#[derive(Clone, Copy)]
enum Workload {
    /// Only the system prompt is shared. It is below the 30 % at which `cache_aware` follows a match.
    Distinct,
    /// The first user message is shared too, so all conversations have the same hash.
    Shared,
}

struct Contender {
    name: &'static str,
    addresses: Vec<SocketAddr>,
    processes: Vec<Rc<Process>>,
}

/// One of each for a round.
#[derive(Clone, Default)]
struct Figures {
    cached_percent: Vec<f64>,
    busiest_percent: Vec<f64>,
    cpu_micros: Vec<f64>,
}

pub async fn run(cluster: &Cluster, rounds: usize) -> Result<()> {
    let mut servers = Vec::new();
    for _ in 0..SERVERS {
        servers.push(Server::start().await?);
    }
    cluster.apply(&[model_service("prefixes", balanced(&servers), None)]).await?;
    let (addresses, processes) = (cluster.addresses.clone(), cluster.processes.clone());
    let mut all = vec![Contender { name: "Three nodes", addresses, processes }];
    for (name, flags) in PEERS {
        all.push(start_router(name, flags, &cluster.directory, &servers).await.context(name)?);
    }
    for (workload, title) in [(Workload::Distinct, "Distinct conversations"), (Workload::Shared, "One shared start")] {
        let mut figures = vec![Figures::default(); all.len()];
        for round in 0..rounds.min(ROUNDS_MAX) {
            // New texts, since the peer remembers the old ones.
            let seed = mix(2 * round as u64 + workload as u64);
            for turn in 0..all.len() {
                let index = if round % 2 == 0 { turn } else { all.len() - 1 - turn };
                let measuring = all[index].measure(&servers, &cluster.key, workload, seed, &mut figures[index]);
                measuring.await.context(all[index].name)?;
            }
        }
        println!(
            "| {title} | Cached tokens, % | Ratio | Busiest server, % | CPU, µs | Ratio |\n|---|---|---|---|---|---|"
        );
        for (one, ours) in all.iter().zip(&figures) {
            let cells = [
                spread(&ours.cached_percent, 1),
                spread(&ratios(&ours.cached_percent, &figures[1].cached_percent), 3),
                spread(&ours.busiest_percent, 0),
                spread(&ours.cpu_micros, 0),
                spread(&ratios(&ours.cpu_micros, &figures[1].cpu_micros), 2),
            ];
            println!("| {} | {} |", one.name, cells.join(" | "));
        }
        println!();
    }
    Ok(())
}

impl Contender {
    async fn measure(
        &self,
        servers: &[Server],
        key: &str,
        workload: Workload,
        seed: u64,
        figures: &mut Figures,
    ) -> Result<()> {
        servers.iter().for_each(Server::reset);
        let cpu = || self.processes.iter().map(|process| process.cpu()).sum::<Result<Duration>>();
        let (before, mut callers) = (cpu()?, JoinSet::new());
        for number in 0..CALLERS {
            callers.spawn(converse(self.addresses.clone(), key.to_owned(), workload, seed, number));
        }
        let (mut tokens, mut cached) = (0, 0);
        for counts in callers.join_all().await {
            let counts = counts?;
            (tokens, cached) = (tokens + counts.0, cached + counts.1);
        }
        let (used, sent) = (cpu()? - before, CALLERS * CONVERSATIONS * TURNS);
        let served: Vec<_> = servers.iter().map(|server| server.state.lock().ended).collect();
        ensure!(served.iter().sum::<u64>() == sent, "{sent} calls were sent, and the servers had {served:?}");
        figures.cached_percent.push(cached as f64 * 100.0 / tokens as f64);
        figures.busiest_percent.push(served.into_iter().fold(0, u64::max) as f64 * 100.0 / sent as f64);
        figures.cpu_micros.push(used.as_secs_f64() * 1e6 / sent as f64);
        Ok(())
    }
}

/// Holds one caller's conversations. Returns the tokens of their prompts, and how many of those the servers had cached.
async fn converse(
    addresses: Vec<SocketAddr>,
    key: String,
    workload: Workload,
    seed: u64,
    number: u64,
) -> Result<(u64, u64)> {
    let mut caller = Caller::connect(&addresses).await?;
    let ids = number * CONVERSATIONS..(number + 1) * CONVERSATIONS;
    let opening = |id: u64| match workload {
        Workload::Distinct => vec![text(seed, 1_024), text(mix(seed ^ (id + 2)), 3_072)],
        Workload::Shared => vec![text(seed, 1_024), text(seed ^ 1, 3_072)],
    };
    let mut conversations: Vec<_> = ids.map(|id| (id, opening(id))).collect();
    let (mut tokens, mut cached) = (0, 0);
    for turn in 0..TURNS {
        for (id, messages) in &mut conversations {
            let random = mix(mix(seed ^ (*id << 16)) ^ turn);
            messages.extend([text(random, 768), text(random ^ 1, 256)]);
            // Only `consistent_hash` reads the session's ID.
            let headers = format!("Authorization: Bearer {key}\r\nX-Session-ID: {:x}", mix(seed ^ *id));
            let response = caller.complete(*id + turn, &chat("prefixes", &headers, messages, 25 + random % 50)).await?;
            let count = |at: &str| response.pointer(at).and_then(|count| count.as_u64()).context("no usage");
            tokens += count("/usage/prompt_tokens")?;
            cached += count("/usage/prompt_tokens_details/cached_tokens")?;
        }
    }
    Ok((tokens, cached))
}

/// Words that no other seed gives.
fn text(seed: u64, bytes: usize) -> String {
    let start = mix(seed);
    (0..bytes as u64 / 8).map(|word| format!("{:07x} ", mix(start.wrapping_add(word)) >> 36)).collect()
}

async fn start_router(name: &'static str, flags: &[&str], directory: &Path, servers: &[Server]) -> Result<Contender> {
    ensure!(Path::new(ROUTER).exists(), "it is not installed: use chaos-tests/bench/run --pool");
    let (address, metrics) = (free()?, free()?);
    let log = directory.join(format!("router-{}.log", address.port()));
    let (mut command, output) = (pinned(ROUTER), File::create(&log)?);
    command.args(["--host", "127.0.0.1", "--port", &address.port().to_string()]);
    command.args(["--prometheus-host", "127.0.0.1", "--prometheus-port", &metrics.port().to_string()]);
    command.args(["--log-level", "error", "--worker-startup-check-interval", "1"]).args(flags);
    command.arg("--worker-urls").args(servers.iter().map(Server::url));
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", directory);
    command.current_dir(directory).stdout(output.try_clone()?).stderr(output);
    let (mut process, deadline) = (Process::spawn(&mut command)?, Instant::now() + START_PATIENCE);
    let request = chat("prefixes", "X-Session-ID: first", &[text(0, 64), text(1, 64)], 1);
    while !(Target { address, tls: None }).fetch(&request).await.is_ok_and(|text| text.starts_with("http/1.1 200")) {
        ensure!(process.is_running() && Instant::now() < deadline, "it didn't start: {}", fs::read_to_string(&log)?);
        sleep(Duration::from_millis(100)).await;
    }
    if flags.contains(&"cache_aware") {
        // Without tokens from the servers it would silently go by load alone, and be an easy peer.
        let target = Target { address: metrics, tls: None };
        let text = target.fetch("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
        ensure!(text.contains("prefix_miss") && !text.contains("missing_tokens"), "it doesn't route by prefix");
    }
    Ok(Contender { name, addresses: vec![address], processes: vec![Rc::new(process)] })
}
