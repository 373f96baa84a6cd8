//! Benchmarks of the real node. By default it prints the table of `docs/src/performance.md`.
//!
//! The gateways share core 0, one worker each; load and upstream share core 1. Windows are interleaved, and what counts is the
//! gateway processes' own CPU time as the scheduler accounts it, so that a drifting clock speed hits all alike.

#![allow(clippy::disallowed_methods, reason = "a measurement ends with its process, and so do its tasks")]

mod a2a;
mod client;
mod console;
mod floods;
mod gateways;
mod guards;
mod llm;
mod load;
mod login;
mod mcp;
mod names;
mod openapi;
mod pool;
mod process;
mod scim;
mod soak;
mod statistics;
mod table;
mod telemetry;
mod tunnel;
mod upstream;

use std::{net::SocketAddr, os::unix::process::CommandExt, path::PathBuf, process::Command, time::Duration};

use anyhow::{Context, Result, bail};
use clap::{Parser, builder::RangedU64ValueParser};
use tokio::signal::unix::{SignalKind, signal};

/// Measures the node beside nginx, HAProxy and Envoy. `chaos-tests/bench/run` installs those and starts this program.
///
/// The node's programs are taken from the directory OCTELIUM_BIN, or from beside this one.
#[derive(Parser)]
struct Options {
    /// The rows of the table, separated by commas [default: all but metered100k]
    #[arg(long, group = "mode", value_delimiter = ',', value_parser = table::row_names())]
    rows: Vec<String>,
    /// Compare with the octelium-node and octeliumctl in this directory instead of the peers; of --llm, only `responses` does
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["soak", "floods", "telemetry", "tunnel", "mcp", "a2a", "guards", "login", "scim", "names", "console", "openapi", "pool"])]
    baseline: Option<PathBuf>,
    /// Rounds; each has one window for each gateway
    #[arg(long, default_value_t = 12, value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    rounds: usize,
    /// Length of a window in milliseconds
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(50..))]
    window_ms: u64,
    /// Instead of the table: every kind of traffic for so many minutes, and what must hold of three nodes meanwhile
    #[arg(long, group = "mode", value_name = "MINUTES")]
    soak: Option<f64>,
    /// For --soak: the rate of its callers, except those that fill the nodes' stores
    #[arg(long, value_name = "PERCENT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..))]
    pace: u32,
    /// Instead of the table: floods, while honest callers go on; with a text only those whose name begins with it
    #[arg(long, group = "mode", value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
    floods: Option<String>,
    /// Instead of the table: the node with and without an access log and OTLP export
    #[arg(long, group = "mode")]
    telemetry: bool,
    /// Instead of the table: an upstream through `octelium connect`, beside a direct one and `ssh -R`
    #[arg(long, group = "mode")]
    tunnel: bool,
    /// Instead of the table: mode LLM beside nginx, a plain Service, SMG, TensorZero and LiteLLM [default: all parts]
    #[arg(long, group = "mode", value_name = "PARTS", num_args = 0.., value_delimiter = ',')]
    llm: Option<Vec<llm::Part>>,
    /// Instead of the table: mode MCP beside a plain Service and LiteLLM
    #[arg(long, group = "mode")]
    mcp: bool,
    /// Instead of the table: messages to an A2A agent beside a plain Service
    #[arg(long, group = "mode")]
    a2a: bool,
    /// Instead of the table: validation against OpenAPI documents beside a plain Service, and their tools beside FastMCP
    #[arg(long, groups = ["mode", "takes_binaries"])]
    openapi: bool,
    /// Instead of the table: a failing endpoint, prompt caches beside vllm-router, and scarce slots [default: all parts]
    #[arg(long, groups = ["mode", "takes_binaries"], value_name = "PARTS", num_args = 0.., value_delimiter = ',')]
    pool: Option<Vec<pool::Part>>,
    /// The octelium-node for --openapi and --pool
    #[arg(long, value_name = "FILE", requires = "takes_binaries")]
    node_binary: Option<String>,
    /// The octeliumctl for --openapi and --pool
    #[arg(long, value_name = "FILE", requires = "takes_binaries")]
    cli_binary: Option<String>,
    /// Instead of the table: how fast the built-in guards read prompts of up to 30 MiB
    #[arg(long, group = "mode")]
    guards: bool,
    /// Instead of the table: a person's cookie and the identity token, beside a token and oauth2-proxy
    #[arg(long, group = "mode")]
    login: bool,
    /// Instead of the table: an import of 10,000 people by SCIM, requests meanwhile, and deactivations
    #[arg(long, group = "mode")]
    scim: bool,
    /// Instead of the table: a node with so many host names and certificates, beside one with a single name
    #[arg(long, group = "mode", value_name = "N", num_args = 0..=1, default_missing_value = "10000")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    names: Option<usize>,
    /// Instead of the table: the time and size of the console's pages, with so many Services and ten times as many Sessions
    #[arg(long, group = "mode", value_name = "N", num_args = 0..=1, default_missing_value = "10000")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    console: Option<usize>,
    /// For --console: so many people, each with a key, a Budget and 13 months of usage
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = RangedU64ValueParser::<u32>::new().range(1..))]
    people: u32,
    /// Instead of the table: be the peer of the row `floor`, which copies bytes between callers and an upstream
    #[arg(long, group = "mode", num_args = 2, value_names = ["ADDRESS", "UPSTREAM"])]
    floor: Vec<SocketAddr>,
    /// Connections of the load generator, for --telemetry, --tunnel, --login, --names and --openapi
    #[arg(long, default_value_t = 32)]
    connections: usize,
    /// Length of each flood, and how long --llm holds its streams open
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Set when the process has pinned itself
    #[arg(long, hide = true)]
    pinned: bool,
}

fn main() -> Result<()> {
    let options = Options::parse();
    if let [address, upstream] = options.floor[..] {
        return table::floor::run(address, upstream);
    }
    if !options.pinned {
        return pin(options.llm.is_some() || options.mcp || options.login || options.openapi || options.pool.is_some());
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        // Dropping the benchmark stops its processes and removes its files.
        tokio::select! {
            result = Box::pin(run(&options)) => result,
            _ = interrupt.recv() => bail!("interrupted"),
            _ = terminate.recv() => bail!("terminated"),
        }
    })
}

/// Starts itself again on core 1. If `is_isolated`, its network has only loopback, so that no peer can reach its maker.
fn pin(is_isolated: bool) -> Result<()> {
    let mut command = Command::new("taskset");
    command.args(["-c", "1"]);
    if is_isolated {
        let script = r#"PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@""#;
        command.args(["unshare", "--map-root-user", "--net", "sh", "-c", script, "sh"]);
    }
    command.arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).arg("--pinned");
    Err(command.exec()).context("taskset (package util-linux) is needed")
}

async fn run(options: &Options) -> Result<()> {
    match (&options.floods, options.soak, &options.llm) {
        (Some(only), ..) => floods::run(Duration::from_secs_f64(options.seconds), only).await,
        (_, Some(minutes), _) => soak::run(Duration::from_secs_f64(minutes * 60.0), options.pace).await,
        (.., Some(parts)) => llm::run(parts, options).await,
        _ if options.mcp => mcp::run(options).await,
        _ if options.a2a => a2a::run(options).await,
        _ if options.openapi => openapi::run(options).await,
        _ if let Some(parts) = &options.pool => pool::run(parts, options).await,
        _ if options.guards => guards::run(),
        _ if options.login => login::run(options).await,
        _ if let Some(names) = options.names => names::run(names, options).await,
        _ if let Some(services) = options.console => console::run(services, options).await,
        _ if options.scim => scim::run().await,
        _ if options.telemetry => telemetry::run(options).await,
        _ if options.tunnel => tunnel::run(options).await,
        _ => table::run(options).await,
    }
}
