//! Nodes as real processes under real faults: callers go on meanwhile, and afterwards it is judged what they saw.

mod agents;
pub(crate) mod client;
mod faults;
mod features;
pub(crate) mod history;
pub(crate) mod load;
pub(crate) mod models;
pub(crate) mod network;
pub(crate) mod nodes;
mod partial;
mod pebble;
pub(crate) mod relay;
pub(crate) mod servers;
mod slots;
mod upgrade;

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use tokio::time::Instant;

use self::{
    faults::Faults, features::Features, history::History, load::World, network::Network, nodes::Nodes, pebble::Pebble,
    relay::Relay, servers::Servers, slots::Slots, upgrade::Release,
};

/// So long all is quiet at the end, and then every node is asked.
const QUIET: Duration = Duration::from_secs(2);
/// After the last fault all nodes are as far as the others within this time.
const EQUAL_WITHIN: Duration = Duration::from_secs(30);

/// How long a node that nothing is wrong with may let in whom the others lock out; twice that between regions.
const REVOKED_WITHIN: Duration = Duration::from_secs(1);
/// At the end each node answers within this time, by which callers may try again.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// What is run.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// How long faults are made, in minutes
    #[arg(long, default_value_t = 3.0, value_parser = minutes)]
    minutes: f64,
    /// Nodes of the cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=7))]
    nodes: u8,
    /// Decides which faults come when; default: another one each time
    #[arg(long)]
    seed: Option<u64>,
    /// The program of a node [default: octelium-node beside this program]
    #[arg(long, value_name = "FILE")]
    node_binary: Option<PathBuf>,
    /// Another version of that program: at first all nodes run it, then each takes turns between the two with each start. What
    /// version 0.2.0 doesn't have is left out
    #[arg(long, value_name = "FILE")]
    other_binary: Option<PathBuf>,
    /// An earlier release of that program: all nodes begin with it, and are upgraded one at a time in the first half of the run
    #[arg(long, value_name = "FILE", conflicts_with = "other_binary")]
    upgrade_from: Option<PathBuf>,
    /// With --upgrade-from: no new feature is used, and the nodes return to that release one at a time in the second half
    #[arg(long, requires = "upgrade_from", conflicts_with = "agents")]
    and_back: bool,
    /// Adds the callers of teams, approvals, batches and a full queue, and ends with `rotate --compromised`
    #[arg(long, conflicts_with_all = ["other_binary", "agents", "slots"])]
    all: bool,
    /// Only coding agents call, and spend budgets under kills, restarts and partitions
    #[arg(long, conflicts_with_all = ["other_binary", "loopback", "regions"])]
    agents: bool,
    /// Only a model with `maxConcurrent` is called, while the leader and a follower are killed, paused and cut off in turn
    #[arg(long, conflicts_with_all = ["other_binary", "upgrade_from", "agents", "loopback", "regions"])]
    slots: bool,
    /// With --slots: `viewAgeMax` is an hour, so a node that is cut off grants its own part of them
    #[arg(long, requires = "slots")]
    parts: bool,
    /// Partial failures, such as a one-way link or a flipped bit: each stays in place for 90 seconds, in a cluster of its own
    #[arg(long, conflicts_with_all = ["seed", "other_binary", "upgrade_from", "all", "agents", "slots", "loopback", "regions"])]
    partial: bool,
    /// With --partial: only this fault, which can be repeated. `none` injects nothing for --minutes
    #[arg(long = "fault", value_name = "NAME", requires = "partial")]
    faults: Vec<String>,
    /// With --partial: how many clusters run side by side
    #[arg(long, default_value_t = 12, requires = "partial", value_parser = clap::value_parser!(u8).range(1..=64))]
    jobs: u8,
    /// All nodes on loopback, without namespaces: the network isn't cut
    #[arg(long)]
    loopback: bool,
    /// Nodes on several continents: between any two it takes 80 to 300 ms to and fro, and one packet of a hundred is sent again. They are on
    /// loopback, behind relays of this program
    #[arg(long)]
    regions: bool,
    /// Keep logs and data also when nothing was broken
    #[arg(long)]
    keep: bool,
}

fn minutes(text: &str) -> Result<f64, String> {
    let minutes: f64 = text.parse().map_err(|_| "it is not a number".to_owned())?;
    match minutes > 0.0 && minutes <= 1_440.0 {
        true => Ok(minutes),
        false => Err("it is not between 0 and 1440".to_owned()),
    }
}

/// Runs it; success if nothing was broken.
///
/// # Errors
/// If the run itself can't be made.
pub fn run(options: &Options) -> Result<ExitCode> {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok(); // it is there already, if not
    let directory = std::env::temp_dir().join(format!("octelium-chaos-{}", std::process::id()));
    // Namespaces and disks have fixed names: a second run would take away those of the first.
    let lock = fs::File::create(std::env::temp_dir().join("octelium-chaos.lock"))?;
    if lock.try_lock().is_err() {
        bail!("another run is going on: wait until it has ended");
    }
    match options.partial {
        true => partial::run(options, &directory),
        false => until_interrupted(&directory, run_here(options, &directory)),
    }
}

/// Does the work on this thread, unless a signal ends it first.
fn until_interrupted<T>(directory: &Path, work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let work = Box::pin(work);
    runtime.block_on(async {
        let mut terminated = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        // Whatever was made but files is taken away when the run is dropped.
        tokio::select! {
            done = work => done,
            _ = tokio::signal::ctrl_c() => bail!("interrupted; what there is of logs is in {}", directory.display()),
            _ = terminated.recv() => bail!("told to stop; what there is of logs is in {}", directory.display()),
        }
    })
}

fn node_program(options: &Options) -> Result<PathBuf> {
    let program = match &options.node_binary {
        Some(program) => program.clone(),
        None => std::env::current_exe()?.with_file_name("octelium-node"),
    };
    if !program.exists() {
        bail!(
            "there is no {}: build it with `cargo build -p octelium-node`, or say where it is with --node-binary",
            program.display()
        );
    }
    Ok(program)
}

async fn run_here(options: &Options, directory: &Path) -> Result<ExitCode> {
    let program = node_program(options)?;
    let programs = options.other_binary.iter().chain(&options.upgrade_from).chain([&program]);
    let programs = programs.map(|program| program.canonicalize().with_context(|| program.display().to_string()));
    let programs = programs.collect::<Result<Vec<_>>>()?;
    let seed = options.seed.unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().0 % 1_000_000);
    fs::create_dir_all(directory)?;
    let count = usize::from(options.nodes);
    let network = Network::make(count, !options.loopback && !options.regions)?;
    let mut relays = Vec::new();
    for node in (0..count).filter(|_| options.regions) {
        let (from, to) = ((network.address(node), 0).into(), (network.address(node), nodes::CLUSTER).into());
        // The nearest is 80 ms away, the farthest 300.
        let round_trip = Duration::from_millis(80 + 220 * node as u64 / (count as u64 - 1));
        relays.push(Relay::start(from, to, round_trip, 1).await.context("making a long way to a node")?);
    }
    nodes::unmount_left_behind();
    let mut nodes = Nodes::new(network, programs, directory.to_owned(), count);
    nodes.upgraded = options.upgrade_from.as_ref().map(|_| 0);
    // People log in only over HTTPS, for which this program vouches as a proxy would.
    nodes.arguments = vec![format!("--trusted-hops={},127.0.0.1", nodes.network.host())];
    if options.parts {
        nodes.view_age_max = Duration::from_hours(1);
    }
    nodes.far = relays.iter().map(|relay| relay.address).collect();
    // Between regions changes are too few to use up the room that a log has ahead.
    if !options.regions
        && let Err(error) = nodes.mount(count - 1)
    {
        println!("no disk of its own for a node: {error:#}");
    }
    let result = in_directory(options, &mut nodes, directory, seed).await;
    let is_kept = options.keep || !matches!(result, Ok(0));
    if is_kept && let Err(error) = nodes.keep_disks() {
        println!("what was on the disk of a node isn't kept: {error:#}");
    }
    drop(nodes);
    if is_kept {
        println!("logs and data: {}", directory.display());
    } else {
        fs::remove_dir_all(directory)?;
    }
    match result? {
        0 => Ok(ExitCode::SUCCESS),
        _ => {
            println!(
                "to run the same faults again: cargo run -p octelium-chaos-tests -- real --seed {seed} --nodes {count} --minutes {}{}{}{}{}{}{}{}",
                options.minutes,
                options
                    .upgrade_from
                    .as_ref()
                    .map(|old| format!(" --upgrade-from {}", old.display()))
                    .unwrap_or_default(),
                if options.and_back { " --and-back" } else { "" },
                if options.regions { " --regions" } else { "" },
                if options.all { " --all" } else { "" },
                if options.agents { " --agents" } else { "" },
                if options.slots { " --slots" } else { "" },
                if options.parts { " --parts" } else { "" }
            );
            Ok(ExitCode::FAILURE)
        }
    }
}

/// How many promises were broken.
async fn in_directory(options: &Options, nodes: &mut Nodes, directory: &Path, seed: u64) -> Result<usize> {
    let (count, from) = (nodes.len(), options.upgrade_from.as_deref().map(Release::of).transpose()?);
    if options.agents && from == Some(Release::V0_2) {
        bail!("--agents needs budgets, which release 0.2.0 doesn't have");
    }
    if options.and_back && from < Some(Release::V0_4) {
        bail!("--and-back needs release 0.4.0 or later, since there is no way back to earlier ones");
    }
    nodes.is_old_excused = matches!(from, Some(Release::V0_2 | Release::V0_3));
    nodes.found().await?;
    let history = Arc::new(History::new(load::REGISTERS));
    let addresses = (0..count).map(|node| nodes.network.address(node)).collect();
    let (ca, token) = (directory.join("trusted.pem"), fs::read_to_string(nodes.data(0).join("root.token"))?);
    fs::copy(nodes.data(0).join("ca.pem"), &ca)?;
    let first_ca = fs::read_to_string(&ca)?;
    let world = World::new(history.clone(), addresses, ca, token);
    world.prepare().await.context("making the resources")?;
    if nodes.healed(EQUAL_WITHIN, 0.0).await.is_none() {
        bail!("the nodes don't become one cluster");
    }
    println!("{count} nodes, seed {seed}, {} minutes", options.minutes);
    let length = Duration::from_secs_f64(options.minutes * 60.0);
    if options.agents || options.slots {
        let made = match options.slots {
            true => Box::pin(slots::run(&world, nodes, length, seed)).await,
            false => Box::pin(agents::run(&world, nodes, length, seed)).await,
        };
        fs::write(directory.join("history.txt"), history.text())?;
        made?;
        return Ok(report(history.workloads(agents::PROMISE), &history.judge(REVOKED_WITHIN, agents::PROMISE)));
    }
    let mut tools = faults::Tools::find(nodes);
    let (host, has_new) = (nodes.network.host(), options.other_binary.is_none());
    let mut pebble = None;
    if has_new && Pebble::is_installed() {
        pebble = Some(Pebble::start(host, &world.addresses, directory).await?);
    } else if has_new {
        tools.missing.push("ACME (it needs .ci/tools/acme)".to_owned());
    }
    for missing in &tools.missing {
        if std::env::var_os("OCTELIUM_TEST_TOOLS").is_some() {
            bail!("OCTELIUM_TEST_TOOLS is set, and this would be left out: {missing}");
        }
        println!("left out: {missing}");
    }
    let (mut until, data) = (Instant::now() + length, (0..count).map(|node| nodes.data(node)).collect());
    let servers = Servers::start(host, history.clone()).await?;
    let features = Features::new(world.clone(), servers, pebble, data, length).await?;
    let (mut callers, mut faults) = (world.begin(seed), Faults::new(&history, tools, seed));
    features.begin_common(&mut callers, seed);
    let mut slots = None;
    let made = Box::pin(async {
        // Each workload begins as soon as all nodes can serve it.
        for release in
            [Release::V0_2, Release::V0_3, Release::V0_4, Release::V0_5, Release::V0_6].into_iter().filter(|_| has_new)
        {
            match release {
                Release::V0_2 | Release::V0_5 | Release::V0_6 => {}
                Release::V0_3 => features.begin_new(&mut callers, seed).await?,
                Release::V0_4 => {
                    let slots = slots.insert(Slots::begin(&world, nodes, &mut callers, seed).await?);
                    if options.all {
                        slots.judge_queue(&mut callers);
                        features.begin_all(&mut callers, seed).await?;
                    }
                }
            }
            if from == Some(release) {
                upgrade::run(&features, nodes, &mut faults, release, length / 2, options.and_back).await?;
                until = Instant::now() + length / 2;
            }
        }
        match options.and_back {
            true => upgrade::go_back(nodes, &mut faults, length / 2).await,
            false => faults.until(nodes, until).await,
        }
    })
    .await;
    // Also if the run can't go on: it says what was seen until then.
    if let Err(error) = made {
        callers.shutdown().await;
        fs::write(directory.join("history.txt"), history.text())?;
        return Err(error);
    }

    tokio::time::sleep(QUIET).await;
    callers.shutdown().await;
    if let Some(slots) = &slots {
        Box::pin(async { tokio::join!(features.finish_new(), slots.finish()) }).await;
    }
    if options.all {
        Box::pin(features.finish_all()).await;
    }
    if nodes.healed(EQUAL_WITHIN, 0.0).await.is_none() {
        history.inner.lock().broken.push("heal: at the end the nodes don't agree on the state".to_owned());
    }
    features.finish_common().await;
    for node in 0..count {
        for register in 0..load::REGISTERS {
            // A connection between nodes that a fault broke may be found broken only by the first who asks: like any caller, try again.
            let reading = async || world.read(node, register).await.then_some(()).context("no answer");
            if patiently(ANSWER_WITHIN, reading).await.is_err() {
                let sentence = format!("heal: at the end node {node} doesn't answer within {ANSWER_WITHIN:?}");
                history.inner.lock().broken.push(sentence);
            }
        }
    }
    let revoked_within = if options.regions { 2 * REVOKED_WITHIN } else { REVOKED_WITHIN };
    let mut broken = history.judge(revoked_within, features::PROMISE);
    let faults: Vec<_> = faults.counts.iter().map(|(fault, count)| format!("{count} × {fault}")).collect();
    let mut summary = vec![("faults", faults.join(", "))];
    summary.extend(history.summary());
    summary.extend(history.workloads(features::PROMISE));
    summary.push(("leaders of node 0's log", leaders(nodes).await));
    fs::write(directory.join("history.txt"), history.text())?;
    if options.all {
        println!("rotate --compromised");
        let history = features::compromised::run(&features, nodes, first_ca, seed).await;
        fs::write(directory.join("history-compromised.txt"), history.text())?;
        broken.extend(history.judge(revoked_within, features::PROMISE));
        summary.push(("\nduring `rotate --compromised`:", String::new()));
        summary.extend(history.workloads(features::PROMISE));
    }
    println!();
    Ok(report(summary, &broken))
}

/// Prints the result, and returns how many promises were broken.
fn report(summary: Vec<(&str, String)>, broken: &[String]) -> usize {
    for (what, found) in summary {
        println!("{what:<42}{found}");
    }
    for sentence in broken {
        println!("BROKEN  {sentence}");
    }
    println!("{}", if broken.is_empty() { "nothing was broken" } else { "promises were broken" });
    broken.len()
}

/// Tries until it succeeds, or the time is over.
pub(crate) async fn patiently<T>(within: Duration, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + within;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(Duration::from_millis(200)).await,
            result => return result,
        }
    }
}

async fn leaders(nodes: &Nodes) -> String {
    let metrics = nodes.metrics(0).await.unwrap_or_default();
    format!("term {}", metrics.value("octelium_raft_term"))
}
